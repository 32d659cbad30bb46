//! Says why a user may or may not do something, by asking a [`Caller`] as a request does. Any shard.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::rc::Rc;

use metadata::access::{Client, Operation, Resource, Subject, CLUSTER_NAME};
use metadata::policy::Policy;
use net::{ApiKey, ConnectionContext};
use serde::{Deserialize, Serialize};

use super::caller::{Caller, Ground};
use super::table::{Substitute, SUBSTITUTES};
use crate::shard::Broker;

/// Of each list in an explanation.
const ACLS_MAX: usize = 100;

/// The parameters of `/security/explain`.
pub struct Question<'a> {
    pub user: &'a str,
    pub operation: &'a str,
    pub resource_type: &'a str,
    pub resource_name: &'a str,
    /// If it is empty, only the ACLs for all hosts match.
    pub host: &'a str,
    /// Those that an OAuth token would list, separated by commas.
    pub groups: &'a str,
}

#[derive(Serialize, Deserialize)]
pub struct Explanation {
    pub allowed: bool,
    pub reason: String,
    pub groups: Vec<String>,
    /// Those that allow or deny the operation.
    pub acls: Vec<String>,
    /// Those that would too if ACLs for groups were switched on.
    pub inactive_acls: Vec<String>,
}

/// The error says what is wrong with the question.
pub fn explain(broker: &Broker, question: &Question<'_>) -> Result<Explanation, String> {
    let operation = named("operation", question.operation, |code| {
        Operation::from_code(code).filter(|it| *it != Operation::All)
    })?;
    let resource = named("resource_type", question.resource_type, Resource::from_code)?;
    let name = if resource == Resource::Cluster { CLUSTER_NAME } else { question.resource_name };
    let user = question.user.strip_prefix("User:").unwrap_or(question.user);
    if user.is_empty() || name.is_empty() {
        return Err("name a `user` and a `resource_name`".into());
    }
    if user.starts_with(metadata::access::GROUP_PREFIX) {
        return Err("name any user as `user`, and the group without its prefix in `groups`".into());
    }
    let address = match question.host {
        "" => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        host => host.parse().map_err(|_| "`host` is an IP address")?,
    };
    let claimed = question.groups.split(',').map(str::trim).filter(|it| !it.is_empty());
    let mut claimed = Vec::from_iter(claimed.map(str::to_owned));
    claimed.sort();
    let peer = SocketAddr::new(address, 0);
    let context = Rc::new(ConnectionContext::new(0, peer, peer, "HTTP".into()));
    context.set_user(user);
    context.set_groups(&claimed);
    let substitute = SUBSTITUTES.iter().find(|it| it.usual == (operation, resource));
    let api = substitute.map_or(ApiKey::Metadata, |it| it.api);
    let (image, caller) = (broker.image(), Caller::of_context(broker, &context, api, 0));
    let ground = caller.as_ref().map(|it| it.ground(operation, resource, name));
    let substitute = substitute
        .filter(|_| matches!(ground, Some(None)) && caller.iter().all(Caller::has_substitute));
    // The ACLs to list are those that have decided.
    let (resource, name) = match substitute {
        Some(Substitute { on: Resource::Cluster, .. }) => (Resource::Cluster, CLUSTER_NAME),
        _ => (resource, name),
    };
    let (client, acls) = (Client { principal: context.principal(), address }, &image.access().acls);
    let switched_on = Policy { matches_groups: true, ..Policy::clone(image.policy()) };
    let [now, then] = [&**image.policy(), &switched_on].map(|it| Subject::of(client, &claimed, it));
    let matching =
        |who| Vec::from_iter(acls.matching(who, operation, resource, name).take(ACLS_MAX));
    let (active, mut inactive) = (matching(now), matching(then));
    inactive.retain(|acl| !active.contains(acl));
    let (allowed, reason) = match (ground, substitute) {
        (None, _) => (true, "ACLs are not enabled"),
        (Some(Some(Ground::SuperUser)), _) => (true, "the user is in super_users"),
        (Some(Some(Ground::Acl)), _) => (true, "an ACL allows it, and none denies it"),
        (Some(Some(Ground::NoAclFound)), _) => {
            (true, "the resource has no ACL, and allow_everyone_if_no_acl_found is set")
        }
        (Some(None), Some(substitute)) => (true, substitute.reason),
        (Some(None), None) if active.is_empty() => (false, "no ACL allows it"),
        (Some(None), None) => {
            (false, "an ACL denies it, which takes precedence over any that allows it")
        }
    };
    let groups = then.stored.into_iter().flatten().chain(&claimed).cloned().collect();
    let [acls, inactive_acls] =
        [active, inactive].map(|all| all.iter().map(ToString::to_string).collect());
    Ok(Explanation { allowed, reason: reason.to_owned(), groups, acls, inactive_acls })
}

/// Case, dashes and underscores do not matter.
fn named<T: std::fmt::Debug>(
    field: &str,
    text: &str,
    of_code: fn(i8) -> Option<T>,
) -> Result<T, String> {
    let (all, wanted) = (|| (0..i8::MAX).filter_map(of_code), text.replace(['_', '-'], ""));
    let found = all().find(|it| format!("{it:?}").eq_ignore_ascii_case(&wanted));
    found.ok_or_else(|| format!("`{field}` is one of {:?}", Vec::from_iter(all())))
}
