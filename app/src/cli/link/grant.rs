//! `chronik-server link grant`: lets a link's user read the source, without locking anybody out.
//!
//! With `allow.everyone.if.no.acl.found=true`, the first ACL on a resource denies all other users.
//! Kafka does not reveal that setting, so the link's user asks for names that no ACL mentions. If
//! it may use those, it gets ACLs only on patterns that have some already.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use admin::acls::{self, Acl, ALLOW, LITERAL};
use clap::{Arg, ArgMatches, Command};
use net::text::counted;
use net::ErrorCode;
use serde_json::json;
use shards::metadata::access::Operation::{Describe, DescribeConfigs, Read};
use shards::metadata::access::{Resource, CLUSTER_NAME};

use super::{sources, switch};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};
use crate::input::path;

const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn command() -> Command {
    let file = Arg::new("source").value_name("FILE").required(true).value_parser(path::parser());
    let principal = Arg::new("principal").long("principal").value_name("USER").required(true);
    Command::new("grant")
        .about("In the source, give a link's user read access without locking out other clients")
        .arg(file.help("The link's properties file; -b and --command-config name the same cluster and its administrator"))
        .arg(principal.help("The user who logs in with that file"))
        .arg(switch("dry-run", "Show how many ACLs would be created"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let file = matches.get_one::<PathBuf>("source").expect("it is required");
    let (addresses, credentials) = sources::read(file)?;
    let user = matches.get_one::<String>("principal").expect("it is required");
    let principal = format!("User:{}", user.strip_prefix("User:").unwrap_or(user));
    let is_dry = matches.get_flag("dry-run");
    let (access, count) = in_session(async move |admin: Session| {
        let known = match acls::list(&admin).await {
            Err(it) if it.code == Some(ErrorCode::SecurityDisabled) => return Ok(("open", 0)),
            listed => listed?,
        };
        // A new user takes a moment to reach all brokers.
        let credentials = Arc::new(credentials);
        let open = async || {
            Session::open(admin.shard().clone(), addresses.clone(), credentials.clone()).await
        };
        let link = client::with_retries(&admin, open).await?;
        let is_closed = is_closed(&admin, &link, &known).await?;
        let wanted = missing(&known, &principal, is_closed);
        for some in wanted.chunks(super::access::ACLS_AT_ONCE).filter(|_| !is_dry) {
            acls::create(&admin, some).await?.into_iter().collect::<Result<(), _>>()?;
        }
        if !is_dry {
            confirm(&admin, &link).await?;
        }
        let is_closed = is_closed[0] || has_wildcard(&known, Resource::Topic);
        Ok((if is_closed { "closed" } else { "open" }, wanted.len()))
    })?;
    let done = if is_dry { "would be created" } else { "created" };
    Format::of(matches).show(
        &format!("{} {done}; topics without ACLs are {access}\n", counted(count, "ACL")),
        &json!({ "acls": count, "topics_without_acls": access, "dry_run": is_dry }),
    );
    Ok(())
}

/// Whether the link's user is denied an unknown topic, an unknown group, and the cluster.
async fn is_closed(admin: &Session, link: &Session, known: &[Acl]) -> Result<[bool; 3], Failure> {
    let names = ["-", ".", "_", "0"].map(|it| format!("{it}chronik-{}", link.shard().random()));
    let unused = names.iter().find(|name| !known.iter().any(|it| name.starts_with(&it.name)));
    let name = unused.ok_or(Failure::new(Exit::Failed, "prefixed ACLs cover the probed names"))?;
    let metadata = link.metadata(Some(std::slice::from_ref(name)), false).await?;
    if metadata.cluster_id != admin.metadata(Some(&[]), false).await?.cluster_id {
        let failure = Failure::new(Exit::Usage, "the file leads to another cluster than -b");
        return Err(failure.hint("name the source with -b and --command-config"));
    }
    let cluster = acls::list(link).await.err().and_then(|it| it.code);
    Ok([
        metadata
            .topics
            .iter()
            .any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code()),
        admin::groups::is_denied(link, name).await?,
        cluster == Some(ErrorCode::ClusterAuthorizationFailed),
    ])
}

/// A link cannot report a topic that the source hides from it.
async fn confirm(admin: &Session, link: &Session) -> Result<(), Failure> {
    let deadline = link.shard().now() + PROPAGATION_TIMEOUT;
    loop {
        let all = admin.metadata(None, false).await?.topics.into_iter().filter_map(|it| it.name);
        let visible = link.metadata(None, false).await?.topics.into_iter().filter_map(|it| it.name);
        let hidden = &BTreeSet::from_iter(all) - &BTreeSet::from_iter(visible);
        let Some(topic) = hidden.first() else { return Ok(()) };
        if link.shard().now() >= deadline {
            let message = format!(
                "the ACLs exist, but the file's user cannot see topic {:?}",
                topic.as_str()
            );
            let hint = "check that --principal names that user, and that no ACL denies it";
            return Err(Failure::new(Exit::Failed, message).hint(hint));
        }
        link.shard().sleep(super::RETRY_PAUSE).await;
    }
}

fn has_wildcard(known: &[Acl], resource: Resource) -> bool {
    known.iter().any(|it| (it.resource, &*it.name, it.pattern) == (resource as i8, "*", LITERAL))
}

fn missing(known: &[Acl], principal: &str, is_closed: [bool; 3]) -> Vec<Acl> {
    let needs = [
        (Resource::Topic, "*", &[Read, Describe, DescribeConfigs][..]),
        (Resource::Group, "*", &[Describe, DescribeConfigs]),
        (Resource::Cluster, CLUSTER_NAME, &[Describe, DescribeConfigs]),
    ];
    let mut wanted = Vec::new();
    for ((resource, all, operations), is_closed) in needs.into_iter().zip(is_closed) {
        let mut patterns = BTreeSet::new();
        if is_closed || has_wildcard(known, resource) {
            patterns.insert((all, LITERAL));
        } else {
            let protected = known.iter().filter(|it| it.resource == resource as i8);
            patterns.extend(protected.map(|it| (&*it.name, it.pattern)));
        }
        for (name, pattern) in patterns {
            wanted.extend(operations.iter().map(|operation| Acl {
                principal: principal.to_owned(),
                resource: resource as i8,
                name: name.to_owned(),
                pattern,
                permission: ALLOW,
                operation: *operation as i8,
                host: "*".to_owned(),
            }));
        }
    }
    wanted.retain(|it| known.binary_search(it).is_err());
    wanted
}
