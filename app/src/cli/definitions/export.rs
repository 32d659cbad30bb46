//! `export`: prints a cluster's definitions in the format that `apply` reads.
//!
//! The output is sorted and has no time, so that two exports differ only where the clusters do. Nothing is printed
//! unless every selected kind was read. It declares no scope, because the caller may not see everything.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use admin::acls::{Acl, ALLOW, LITERAL};
use admin::settings::for_broker;
use clap::ArgMatches;
use shards::metadata::access::{Resource, CLUSTER_NAME};

use super::model::{Configs, Entity, Kind, Limits, Scope, ENTITY_KEYS};
use super::{selected, state, subjects};
use crate::cli::access::acl::entry::{word, OPERATIONS, PATTERNS, PERMISSIONS, RESOURCES};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::output::{note, print};
use crate::cli::topic::flags::many;
use crate::failure::Failure;
use crate::input::text::{FILE_MAX_BYTES, FOREIGN};

const HEAD: &str = "\
# Definitions for `chronik-server diff` and `chronik-server apply`.
# `apply --prune` deletes only within a scope, such as:
#   [scope]
#   topics = [\"pay-*\"]
";

pub(super) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let matches = matches.clone();
    let text = in_session(async move |session| {
        let (mut text, mut scope) = (HEAD.to_owned(), Scope::default());
        let mut prefixes = many::<String>(&matches, "prefix");
        prefixes.resize(prefixes.len().max(1), String::new());
        for kind in selected(&matches) {
            prefixes.iter().for_each(|prefix| scope.add(kind, format!("{prefix}*")));
            match section(&session, &matches, kind, &scope).await {
                Ok(Some(section)) => text += &section,
                Ok(None) => note(&format!("note: {}, so none are exported", super::lack(kind))),
                Err(failure) => {
                    return Err(super::unread(kind, failure).detail("nothing was exported"))
                }
            }
        }
        Ok(text)
    })?;
    if text.len() as u64 > FILE_MAX_BYTES {
        let max = FILE_MAX_BYTES >> 20;
        note(&format!("warning: `apply` reads files of up to {max} MiB; split this one"));
    }
    print(&text);
    Ok(())
}

async fn section(
    session: &Session,
    matches: &ArgMatches,
    kind: Kind,
    scope: &Scope,
) -> Result<Option<String>, Failure> {
    let is_wanted = |name: &str| scope.contains(kind, name);
    let mut out = String::new();
    match kind {
        Kind::Topic => {
            let mut all = state::topics(session, is_wanted).await?;
            state::anticipate_reassignments(session, &mut all).await;
            for (name, live) in all {
                if live.is_mirror {
                    _ = writeln!(out, "\n# The topic {} is a mirror of a link.", quoted(&name));
                    continue;
                }
                begin(&mut out, kind, &name);
                live.topic.partitions.inspect(|it| _ = writeln!(out, "partitions = {it}"));
                let factor = live.topic.replication_factor;
                factor.inspect(|it| _ = writeln!(out, "replication_factor = {it}"));
                configs(&mut out, &live.topic.configs);
            }
        }
        Kind::Group => {
            let Some(names) = state::group_names(session).await? else { return Ok(None) };
            let names = names.into_iter().filter(|it| is_wanted(it)).collect();
            for (name, own) in state::groups(session, names).await? {
                if !own.is_empty() {
                    begin(&mut out, kind, &name);
                    configs(&mut out, &own);
                }
            }
        }
        Kind::Acl => {
            let Some(all) = state::acls(session).await? else { return Ok(None) };
            acls(&mut out, all.into_iter().filter(|it| scope.contains_acl(it)));
        }
        Kind::Quota => {
            let all = state::quotas(session).await?.into_iter();
            all.filter(|it| scope.contains_quota(&it.0))
                .for_each(|it| quota(&mut out, &it.0, &it.1));
        }
        Kind::UserGroup => {
            let Some(all) = state::user_groups(session).await? else { return Ok(None) };
            for (name, members) in all.groups.iter().filter(|(name, _)| is_wanted(name)) {
                begin(&mut out, kind, name);
                _ = writeln!(out, "members = {}", array(members.iter().map(String::as_str)));
            }
        }
        Kind::Subject => {
            return subjects::export(matches, state::has_schemas_topic(session).await?, scope);
        }
    }
    Ok(Some(out))
}

pub(super) fn begin(out: &mut String, kind: Kind, name: &str) {
    _ = writeln!(out, "\n[[{}]]\nname = {}", kind.word(), quoted(name));
}

fn configs(out: &mut String, configs: &Configs) {
    for (name, value) in configs {
        _ = writeln!(out, "config.{} = {}", quoted(name), quoted(&with_unit(name, value)));
    }
}

/// The value in the largest unit that means exactly the same to `apply`.
pub(super) fn with_unit(name: &str, value: &str) -> String {
    const TIMES: [(&str, i64); 4] =
        [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1_000)];
    const SIZES: [(&str, i64); 4] =
        [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let number = value.parse::<i64>().unwrap_or_default();
    let units = TIMES.iter().chain(&SIZES).filter(|(_, size)| number > 0 && number % size == 0);
    let mut spellings = units.map(|(unit, size)| format!("{}{unit}", number / size));
    spellings.find(|it| for_broker(name, it).is_ok_and(|it| it == value)).unwrap_or(value.into())
}

/// ACLs that differ only in their operation share a table.
fn acls(out: &mut String, all: impl Iterator<Item = Acl>) {
    let mut tables = BTreeMap::<Acl, Vec<&str>>::new();
    for acl in all {
        let operation = word(OPERATIONS, acl.operation);
        tables.entry(Acl { operation: 0, ..acl }).or_default().push(operation);
    }
    for (acl, operations) in tables {
        let is_cluster = acl.resource == Resource::Cluster as i8 && acl.name == CLUSTER_NAME;
        let lines = [
            ("principal", quoted(&acl.principal), true),
            ("permission", quoted(word(PERMISSIONS, acl.permission)), acl.permission != ALLOW),
            ("operations", array(operations.into_iter()), true),
            ("resource", quoted(word(RESOURCES, acl.resource)), true),
            ("name", quoted(&acl.name), !is_cluster),
            (
                "pattern",
                quoted(word(PATTERNS, acl.pattern)),
                acl.pattern != LITERAL || has_star(&acl),
            ),
            ("host", quoted(&acl.host), acl.host != "*"),
        ];
        out.push_str("\n[[acls]]\n");
        lines
            .iter()
            .filter(|it| it.2)
            .for_each(|(key, value, _)| _ = writeln!(out, "{key} = {value}"));
    }
}

/// Such a name needs its pattern spelled out, because the star is no wildcard.
fn has_star(acl: &Acl) -> bool {
    acl.name.contains('*') && acl.name != "*"
}

fn quota(out: &mut String, entity: &Entity, limits: &Limits) {
    out.push_str("\n[[quotas]]\n");
    for (kind, key) in ENTITY_KEYS {
        match entity.get(kind) {
            Some(Some(name)) => _ = writeln!(out, "{key} = {}", quoted(name)),
            Some(None) => _ = writeln!(out, "default_{key} = true"),
            None => {}
        }
    }
    for (rate, limit) in limits {
        // An integer of TOML has 64 bits.
        _ = if *limit < 1e18 {
            writeln!(out, "{rate} = {limit}")
        } else {
            writeln!(out, "{rate} = {limit:e}")
        };
    }
}

fn array<'a>(texts: impl Iterator<Item = &'a str>) -> String {
    format!("[{}]", Vec::from_iter(texts.map(quoted)).join(", "))
}

/// A string of TOML on one line. Unlike the library's, it also escapes what could control a terminal.
pub(super) fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => out.extend(['\\', character]),
            '\n' => out.push_str("\\n"),
            _ if is_plain(character) => out.push(character),
            _ => _ = write!(out, "\\U{:08X}", character as u32),
        }
    }
    out + "\""
}

/// Whether a character survives a terminal and the reader of text files.
pub(super) fn is_plain(character: char) -> bool {
    let mut buffer = [0; 4];
    let text = &*character.encode_utf8(&mut buffer);
    net::text::line(text) == text && ![FOREIGN, '\u{feff}'].contains(&character)
}
