//! Turns files into definitions. It finds the mistakes that need no cluster.
//!
//! Names that a new ACL or quota may not have pass here, because an export can contain them.

use std::collections::btree_map;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::PathBuf;

use admin::acls::{Acl, ALLOW, LITERAL};
use admin::names::{name, user_name, USER_PREFIX};
use admin::quotas::address;
use admin::rates::RATES;
use admin::settings::for_broker;
use shards::metadata::access::{Resource, CLUSTER_NAME, GROUP_PREFIX};

use super::files::{self, Fields};
use super::model::*;
use super::plan::{acl_name, entity_name};
use super::subjects;
use crate::cli::access::acl::entry::{code, OPERATIONS, PATTERNS, PERMISSIONS, RESOURCES};
use crate::cli::topic::flags::within;
use crate::failure::Failure;

pub(super) fn read(paths: &[PathBuf]) -> Result<Definitions, Failure> {
    let (mut all, mut problems) = (Definitions::default(), Vec::new());
    for file in files::find(paths)? {
        let read = file.parse().and_then(|table| {
            let mut root = Fields::of(&file, &table, 0);
            if let Some(fields) = root.table("scope")? {
                problems.extend(scope(fields, &mut all.scope).err());
            }
            for kind in Kind::ALL {
                let tables = root.tables(kind.word())?.into_iter();
                problems.extend(tables.filter_map(|fields| add(kind, fields, &mut all).err()));
            }
            root.finish()
        });
        problems.extend(read.err());
    }
    fail_on(problems).map(|()| all)
}

fn scope(mut fields: Fields<'_>, scope: &mut Scope) -> Result<(), Failure> {
    let pattern = |text: &str| match text.strip_suffix('*').unwrap_or(text) {
        _ if text.is_empty() => Err("a name is empty; \"*\" stands for all names"),
        start if start.contains('*') => Err("`*` can only stand at the end of a prefix"),
        _ => Ok(text.to_owned()),
    };
    for kind in Kind::ALL {
        let patterns = fields.list(kind.word(), pattern)?.unwrap_or_default();
        patterns.into_iter().for_each(|it| scope.add(kind, it));
    }
    fields.finish().map(drop)
}

fn add(kind: Kind, mut fields: Fields<'_>, all: &mut Definitions) -> Result<(), Failure> {
    let shown = |name: &String| format!("{} `{name}`", kind.singular());
    match kind {
        Kind::Topic => {
            let (name, topic) = (fields.required("name", name)?, topic(&mut fields)?);
            if is_internal(&name) {
                let message = format!("topic `{name}` is internal, and cannot be defined");
                return Err(fields.source.mistake("name", message));
            }
            define(&mut all.topics, name, topic, fields.finish()?, shown)
        }
        Kind::Group => {
            let (name, configs) = (fields.required("name", name)?, configs(&mut fields)?);
            define(&mut all.groups, name, configs, fields.finish()?, shown)
        }
        Kind::Acl => {
            let (acls, source) = (acls(&mut fields)?, fields.finish()?);
            let shown = |acl: &Acl| format!("the ACL `{}`", acl_name(acl));
            acls.into_iter().try_for_each(|it| define(&mut all.acls, it, (), source.clone(), shown))
        }
        Kind::Quota => {
            let (entity, limits) = (entity(&mut fields)?, limits(&mut fields)?);
            let source = fields.finish()?;
            if entity.is_empty() {
                return Err(source.mistake("", "a quota needs a user, a client id or an address"));
            }
            let shown = |it: &Entity| format!("the quota of `{}`", entity_name(it));
            define(&mut all.quotas, entity, limits, source, shown)
        }
        Kind::UserGroup => {
            let bare = |text: &str| stored_name(text.strip_prefix(GROUP_PREFIX).unwrap_or(text));
            let member = |text: &str| stored_name(&user_name(text).unwrap_or_default());
            let name = fields.required("name", bare)?;
            let members =
                fields.list("members", member)?.ok_or_else(|| fields.missing("members"))?;
            define(
                &mut all.user_groups,
                name,
                BTreeSet::from_iter(members),
                fields.finish()?,
                shown,
            )
        }
        Kind::Subject => {
            let (name, subject) = (fields.required("name", name)?, subjects::parse(&mut fields)?);
            define(&mut all.subjects, name, subject, fields.finish()?, shown)
        }
    }
}

fn define<K: Ord, T>(
    defined: &mut Defined<K, T>,
    key: K,
    value: T,
    source: Source,
    shown: impl Fn(&K) -> String,
) -> Result<(), Failure> {
    match defined.entry(key) {
        btree_map::Entry::Vacant(place) => {
            place.insert(Entry { value, source });
            Ok(())
        }
        btree_map::Entry::Occupied(first) => {
            let (what, place) = (shown(first.key()), first.get().source.place(""));
            Err(source.mistake("", format!("{what} is already defined at {place}")))
        }
    }
}

fn topic(fields: &mut Fields<'_>) -> Result<Topic, Failure> {
    Ok(Topic {
        partitions: fields.optional("partitions", within(1..=i32::MAX))?,
        replication_factor: fields.optional("replication_factor", within(1..=i16::MAX))?,
        configs: configs(fields)?,
    })
}

/// The values have no units. Their lines join those of the definition.
fn configs(fields: &mut Fields<'_>) -> Result<Configs, Failure> {
    let (mut flat, mut configs) = (Vec::new(), Configs::new());
    fields.table("config")?.map(|table| table.flattened("", &mut flat)).transpose()?;
    for files::Flat { name, text, line } in flat {
        let first = fields.source.place(&name);
        fields.locate(&name, line);
        let mistake = |reason: String| fields.source.mistake(&name, format!("{name}: {reason}"));
        let value = for_broker(&name, text.trim()).map_err(|error| mistake(error.to_string()))?;
        if THROTTLES.contains(&name.as_str()) {
            return Err(mistake("it belongs to a reassignment, and cannot be defined".into()));
        }
        if configs.insert(name.clone(), value).is_some() {
            return Err(mistake(format!("it is also defined at {first}")));
        }
    }
    Ok(configs)
}

fn acls(fields: &mut Fields<'_>) -> Result<BTreeSet<Acl>, Failure> {
    let as_it_is = |text: &str| Ok::<_, Infallible>(text.to_owned());
    let principal = |text: &str| match text.contains(':') {
        true => name(text),
        false => name(text).map(|it| format!("{USER_PREFIX}{it}")),
    };
    let principal = fields.required("principal", principal)?;
    let permission = fields.optional("permission", |it| code(PERMISSIONS, it))?.unwrap_or(ALLOW);
    let operations = fields.list("operations", |it| code(OPERATIONS, it))?;
    let operations = operations.filter(|it| !it.is_empty());
    let operations = operations.ok_or_else(|| fields.missing("operations"))?;
    let resource = fields.required("resource", |it| code(RESOURCES, it))?;
    let name = match resource == Resource::Cluster as i8 {
        true => fields.optional("name", name)?.unwrap_or(CLUSTER_NAME.into()),
        false => fields.required("name", name)?,
    };
    let pattern = fields.optional("pattern", |it| code(&PATTERNS[..2], it))?.unwrap_or(LITERAL);
    let host = fields.optional("host", as_it_is)?.unwrap_or("*".into());
    let acl = Acl { principal, resource, name, pattern, permission, operation: 0, host };
    Ok(operations.into_iter().map(|operation| Acl { operation, ..acl.clone() }).collect())
}

fn entity(fields: &mut Fields<'_>) -> Result<Entity, Failure> {
    let mut entity = Entity::new();
    for (kind, key) in ENTITY_KEYS {
        let named = match kind {
            "ip" => {
                fields.optional(key, |it| Ok::<_, Infallible>(address(it).unwrap_or(it.into())))?
            }
            _ => fields.optional(key, name)?,
        };
        let default_key = format!("default_{key}");
        match (named, fields.optional(&default_key, str::parse::<bool>)?.unwrap_or(false)) {
            (None, false) => {}
            (Some(_), true) => {
                let message = format!("write either `{key}` or `{default_key}`");
                return Err(fields.source.mistake(&default_key, message));
            }
            (named, _) => _ = entity.insert(kind.to_owned(), named),
        }
    }
    Ok(entity)
}

fn limits(fields: &mut Fields<'_>) -> Result<Limits, Failure> {
    let mut limits = Limits::new();
    for rate in RATES {
        // A bare number of TOML is never ambiguous, and the broker checks its range.
        let is_number = fields.is_number(rate.name);
        let read = |text: &str| match text.parse::<f64>() {
            Ok(number) if is_number && number > 0.0 && number.is_finite() => Ok(number),
            _ => (rate.parse)(text),
        };
        limits.extend(fields.optional(rate.name, read)?.map(|it| (rate.name.to_owned(), it)));
    }
    Ok(limits)
}

fn stored_name(text: &str) -> Result<String, &'static str> {
    use shards::http::security::{is_legal_name, NAME_RULE};
    is_legal_name(text).then(|| text.to_owned()).ok_or(NAME_RULE)
}
