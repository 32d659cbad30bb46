//! `chronik-server link copy-access`: copies ACLs and quotas once, as a client of both clusters.
//!
//! It only adds, and only reads the source. Passwords cannot be read, so it lists the users that are missing.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use admin::acls::{self, Acl, DENY};
use admin::{quotas, users};
use clap::{Arg, ArgMatches, Command};
use client::Error;
use net::text::counted;
use net::ErrorCode;
use serde_json::json;
use shards::metadata::access::{Host, Operation};

use super::{sources, switch};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::output::{list, note, plain};
use crate::cli::report::Format;
use crate::failure::Failure;
use crate::input::path;

pub(super) const ACLS_AT_ONCE: usize = 200;

pub(crate) fn command() -> Command {
    let file = Arg::new("source").value_name("FILE").required(true).value_parser(path::parser());
    Command::new("copy-access")
        .about("Copy the ACLs and quotas of another cluster, and list the users that are missing here")
        .arg(file.help("A client properties file for the source, whose user may Describe and DescribeConfigs the cluster"))
        .arg(switch("dry-run", "Show what would be copied"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (addresses, credentials) =
        sources::read(matches.get_one::<PathBuf>("source").expect("it is required"))?;
    let is_dry = matches.get_flag("dry-run");
    let (acls, quotas, missing, failures) = in_session(async move |target: Session| {
        let source =
            client::Session::open(target.shard().clone(), addresses, Arc::new(credentials));
        let source = source.await.map_err(of_source)?;
        let mut failures = Vec::new();
        let theirs = available("ACLs", acls::list(&source).await, &mut failures);
        let limits = available("quotas", quotas::list(&source).await, &mut failures);
        let users = available("SCRAM users", users::describe(&source, &[]).await, &mut failures);
        let mut missing = BTreeSet::from_iter(users.into_keys());
        missing.extend(
            theirs.iter().filter_map(|acl| acl.principal.strip_prefix("User:")).map(str::to_owned),
        );
        let known = users::describe(&target, &[]).await?;
        missing.retain(|user| {
            !known.contains_key(user) && !["*", "ANONYMOUS"].contains(&user.as_str())
        });
        let acls = copy_acls(&target, theirs, is_dry, &mut failures).await;
        let acls = acls.map_err(|it| failures.push(it)).unwrap_or(0);
        Ok((acls, copy_quotas(&target, limits, is_dry, &mut failures).await?, missing, failures))
    })?;
    let done = if is_dry { "would be copied" } else { "copied" };
    let mut text = format!("{} and {} {done}\n", counted(acls, "ACL"), counted(quotas, "quota"));
    if !missing.is_empty() {
        text += &format!(
            "these users have no password here; `chronik-server user create` adds one: {}\n",
            list(&missing)
        );
    }
    Format::of(matches).show(
        &text,
        &json!({ "acls": acls, "quotas": quotas, "missing_users": missing, "dry_run": is_dry }),
    );
    failures.into_iter().reduce(|first, next| first.detail(next.message)).map_or(Ok(()), Err)
}

fn of_source(error: Error) -> Failure {
    let failure = Failure::from(error);
    Failure { message: format!("the source: {}", failure.message), ..failure }
}

/// A list that the source does not give is empty, so that the others are still copied.
fn available<T: Default>(what: &str, list: Result<T, Error>, failures: &mut Vec<Failure>) -> T {
    list.unwrap_or_else(|error| {
        match (error.code(), error) {
            (Some(ErrorCode::SecurityDisabled), _) => {}
            (Some(ErrorCode::UnsupportedVersion), _) | (_, Error::Unsupported { .. }) => {
                note(&format!("warning: the source has no API that lists its {what}"))
            }
            (_, error) => failures.push(of_source(error)),
        }
        T::default()
    })
}

/// Returns how many are copied. No Allow is copied before every Deny is, so a failure opens nothing.
async fn copy_acls(
    target: &Session,
    mut wanted: Vec<Acl>,
    is_dry: bool,
    failures: &mut Vec<Failure>,
) -> Result<usize, Failure> {
    for Acl { principal, name, host, .. } in
        wanted.iter().filter(|it| Host::parse(&it.host).is_none())
    {
        note(&plain(&format!(
            "warning: an ACL of `{principal}` on `{name}` never matches, because `{host}` is no IP address; its copy has the host 0.0.0.0"
        )));
    }
    let is_wider = |it: &&Acl| it.permission != DENY && it.has_host_that_kafka_ignores();
    if let Some(Acl { principal, host, .. }) = wanted.iter().find(is_wider) {
        note(&plain(&format!(
            "warning: the copy of an Allow for `{principal}` matches the host `{host}`; if the source is Kafka, the original matches nobody"
        )));
    }
    let denied = BTreeSet::from_iter(
        wanted.iter().filter(|it| it.permission == DENY).map(|it| &it.principal),
    );
    for limit in denied.into_iter().filter_map(|it| crate::cli::access::acl::limit_of(it)) {
        note(&format!("warning: a Deny of the source may deny nothing here: {limit}"));
    }
    wanted = wanted.into_iter().map(Acl::with_valid_host).collect();
    crate::cli::access::acl::refuse_inactive_deny(target, &wanted).await?;
    if !wanted.is_empty() {
        let known = acls::list(target).await?;
        wanted.retain(|acl| known.binary_search(acl).is_err());
    }
    let is_seal = |it: &&Acl| {
        (it.permission, it.operation, &*it.principal) == (DENY, Operation::Write as i8, "User:*")
    };
    for Acl { name, .. } in wanted.iter().filter(is_seal) {
        note(&plain(&format!("warning: a copied ACL denies all writes to `{name}`; if it only seals the source, delete it here")));
    }
    if is_dry {
        return Ok(wanted.len());
    }
    let (denying, allowing): (Vec<_>, Vec<_>) =
        wanted.into_iter().partition(|acl| acl.permission == DENY);
    for some in denying.chunks(ACLS_AT_ONCE) {
        let created = acls::create(target, some).await?.into_iter().collect::<Result<(), _>>();
        created.map_err(|it| Failure::from(it).detail("without this Deny, no Allow is copied"))?;
    }
    let mut count = denying.len();
    for some in allowing.chunks(ACLS_AT_ONCE) {
        for result in acls::create(target, some).await? {
            count += result.map_err(|it| failures.push(it.into())).map_or(0, |()| 1);
        }
    }
    Ok(count)
}

/// Returns how many limits were missing. One that is set here stays.
async fn copy_quotas(
    target: &Session,
    wanted: Vec<quotas::Quotas>,
    is_dry: bool,
    failures: &mut Vec<Failure>,
) -> Result<usize, Failure> {
    let (known, mut count) = (quotas::list(target).await?, 0);
    for quotas::Quotas { entity, mut limits } in wanted {
        let is_same =
            |it: &&quotas::Quotas| BTreeSet::from_iter(&it.entity) == BTreeSet::from_iter(&entity);
        limits.retain(|key, _| !known.iter().filter(is_same).any(|it| it.limits.contains_key(key)));
        let limits = Vec::from_iter(limits.into_iter().map(|(key, it)| (key, Some(it))));
        if !is_dry
            && !limits.is_empty()
            && let Err(failure) = quotas::alter(target, &entity, &limits).await
        {
            failures.push(failure);
            continue;
        }
        count += limits.len();
    }
    Ok(count)
}
