//! `chronik-server link copy-access`: copies ACLs and quotas once, as a client of both clusters.
//!
//! It only adds, and only reads the source. Passwords cannot be read, so it lists the users that are missing.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use admin::acls::{self, Acl, DENY};
use admin::{quotas, users};
use clap::{Arg, ArgMatches, Command};
use net::text::counted;
use net::ErrorCode;
use serde_json::json;

use super::{sources, switch};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::output::list;
use crate::cli::report::Format;
use crate::failure::Failure;
use crate::input::path;

const ACLS_AT_ONCE: usize = 200;

pub fn command() -> Command {
    let file = Arg::new("source").value_name("FILE").required(true).value_parser(path::parser());
    Command::new("copy-access")
        .about("Copy the ACLs and quotas of another cluster, and list the users that are missing here")
        .arg(file.help("A client properties file for the source, whose user may Describe and DescribeConfigs the cluster"))
        .arg(switch("dry-run", "Show what would be copied"))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (addresses, credentials) =
        sources::read(matches.get_one::<PathBuf>("source").expect("it is required"))?;
    let is_dry = matches.get_flag("dry-run");
    let (acls, quotas, missing) = in_session(async move |target: Session| {
        let of_source = |failure: Failure| Failure {
            message: format!("the source: {}", failure.message),
            ..failure
        };
        let source = Session::open(target.shard().clone(), addresses, Arc::new(credentials))
            .await
            .map_err(of_source)?;
        let theirs = match acls::list(&source).await {
            Err(failure) if failure.code == Some(ErrorCode::SecurityDisabled) => Vec::new(),
            listed => listed.map_err(of_source)?,
        };
        let limits = quotas::list(&source).await.map_err(of_source)?;
        let mut missing = BTreeSet::from_iter(
            users::describe(&source, &[]).await.map_err(of_source)?.into_keys(),
        );
        missing.extend(
            theirs.iter().filter_map(|acl| acl.principal.strip_prefix("User:")).map(str::to_owned),
        );
        let known = users::describe(&target, &[]).await?;
        missing.retain(|user| {
            !known.contains_key(user) && !["*", "ANONYMOUS"].contains(&user.as_str())
        });
        Ok((
            copy_acls(&target, theirs, is_dry).await?,
            copy_quotas(&target, limits, is_dry).await?,
            missing,
        ))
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
    Ok(())
}

/// Returns how many were missing. No Allow is copied before every Deny is, so a failure opens nothing.
async fn copy_acls(target: &Session, mut wanted: Vec<Acl>, is_dry: bool) -> Result<usize, Failure> {
    if !wanted.is_empty() {
        let known = acls::list(target).await?;
        wanted.retain(|acl| known.binary_search(acl).is_err());
    }
    let (denying, allowing): (Vec<_>, Vec<_>) =
        wanted.into_iter().partition(|acl| acl.permission == DENY);
    for some in
        denying.chunks(ACLS_AT_ONCE).chain(allowing.chunks(ACLS_AT_ONCE)).filter(|_| !is_dry)
    {
        acls::create(target, some).await?.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(denying.len() + allowing.len())
}

/// Returns how many limits were missing. One that is set here stays.
async fn copy_quotas(
    target: &Session,
    wanted: Vec<quotas::Quotas>,
    is_dry: bool,
) -> Result<usize, Failure> {
    let (known, mut count) = (quotas::list(target).await?, 0);
    for quotas::Quotas { entity, mut limits } in wanted {
        let is_same =
            |it: &&quotas::Quotas| BTreeSet::from_iter(&it.entity) == BTreeSet::from_iter(&entity);
        limits.retain(|key, _| !known.iter().filter(is_same).any(|it| it.limits.contains_key(key)));
        count += limits.len();
        if !is_dry && !limits.is_empty() {
            quotas::alter(
                target,
                &entity,
                &Vec::from_iter(limits.into_iter().map(|(key, it)| (key, Some(it)))),
            )
            .await?;
        }
    }
    Ok(count)
}
