//! Says why a user may or may not do something, by asking a [`Caller`] as a request does. Any shard.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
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
/// The addresses that are tried for a request without a host. With more, the host is demanded.
const ADDRESSES_MAX: usize = 256;

/// The parameters of `/security/explain`.
pub struct ExplainRequest<'a> {
    pub user: &'a str,
    pub operation: &'a str,
    pub resource_type: &'a str,
    pub resource_name: &'a str,
    /// If it is empty, the explanation says whether the host matters.
    pub host: &'a str,
    /// Those that an OAuth token would list, separated by commas.
    pub groups: &'a str,
}

#[derive(Serialize, Deserialize)]
pub struct Explanation {
    /// If it depends on the host: the verdict for a host that no ACL names.
    pub allowed: bool,
    /// The request names no host, and the verdict differs between hosts.
    #[serde(default)]
    pub depends_on_host: bool,
    pub reason: String,
    pub groups: Vec<String>,
    /// Those that allow or deny the operation.
    pub acls: Vec<String>,
    /// Those that would too if ACLs for groups were switched on.
    pub inactive_acls: Vec<String>,
}

/// The error says what is wrong with the request.
pub fn explain(broker: &Broker, request: &ExplainRequest<'_>) -> Result<Explanation, String> {
    let operation = named("operation", request.operation, |code| {
        Operation::from_code(code).filter(|it| *it != Operation::All)
    })?;
    let resource = named("resource_type", request.resource_type, Resource::from_code)?;
    let name = if resource == Resource::Cluster { CLUSTER_NAME } else { request.resource_name };
    let user = request.user.strip_prefix("User:").unwrap_or(request.user);
    if user.is_empty() || name.is_empty() {
        return Err("name a `user` and a `resource_name`".into());
    }
    if user.starts_with(metadata::access::GROUP_PREFIX) {
        return Err("name any user as `user`, and the group without its prefix in `groups`".into());
    }
    let claimed = request.groups.split(',').map(str::trim).filter(|it| !it.is_empty());
    let mut claimed = Vec::from_iter(claimed.map(str::to_owned));
    claimed.sort();
    let asked = Asked { user, claimed: &claimed, operation, resource, name };
    match request.host {
        "" => Ok(from_any_host(broker, asked)),
        host => Ok(from_host(broker, asked, host.parse().map_err(|_| "`host` is an IP address")?)),
    }
}

/// A request without its host.
#[derive(Clone, Copy)]
struct Asked<'a> {
    user: &'a str,
    claimed: &'a [String],
    operation: Operation,
    resource: Resource,
    name: &'a str,
}

/// A verdict can change only where the block of an ACL begins or ends, so these addresses are tried.
fn from_any_host(broker: &Broker, asked: Asked<'_>) -> Explanation {
    let (image, principal) = (broker.image(), format!("User:{}", asked.user));
    let mut found = from_host(broker, asked, Ipv4Addr::UNSPECIFIED.into());
    let has_substitute = SUBSTITUTES.iter().any(|it| it.usual == (asked.operation, asked.resource));
    let is_of_user = |other: &str| match other.strip_prefix(metadata::access::GROUP_PREFIX) {
        Some(group) => found.groups.iter().any(|it| it == group),
        None => other == principal || other == "User:*",
    };
    let relevant = image.access().acls.iter().filter(|acl| {
        (has_substitute || acl.resource == asked.resource && acl.applies_to(asked.name))
            && is_of_user(&acl.grant.principal)
    });
    let mut addresses = BTreeSet::from([Ipv6Addr::UNSPECIFIED.into()]);
    addresses.extend(relevant.filter_map(|acl| edges(acl.grant.host.text())).flatten());
    let tried = addresses.iter().take(ADDRESSES_MAX).map(|it| from_host(broker, asked, *it));
    let (mut differs, mut acls) = (false, BTreeSet::new());
    for other in tried {
        differs |= other.allowed != found.allowed;
        acls.extend(other.acls);
    }
    let reason = match (differs, addresses.len() > ADDRESSES_MAX) {
        (true, _) => "the ACLs allow it from some hosts, and not from others",
        (false, true) => "the ACLs name too many hosts to check all",
        (false, false) => return found,
    };
    acls.extend(found.acls);
    found.acls = acls.into_iter().take(ACLS_MAX).collect();
    Explanation { depends_on_host: true, reason: reason.to_owned(), ..found }
}

/// The first address of a block, and the one after its last. None for `*`.
fn edges(host: &str) -> Option<[IpAddr; 2]> {
    let (address, length) = host.split_once('/').unwrap_or((host, "128"));
    let kept_bits: u32 = length.parse().ok()?;
    Some(match address.parse().ok()? {
        IpAddr::V4(it) => {
            let rest = u32::MAX.unbounded_shr(kept_bits);
            let bits = [it.to_bits() & !rest, (it.to_bits() | rest).wrapping_add(1)];
            bits.map(|it| Ipv4Addr::from_bits(it).into())
        }
        IpAddr::V6(it) => {
            let rest = u128::MAX.unbounded_shr(kept_bits);
            let bits = [it.to_bits() & !rest, (it.to_bits() | rest).wrapping_add(1)];
            bits.map(|it| Ipv6Addr::from_bits(it).into())
        }
    })
}

fn from_host(broker: &Broker, asked: Asked<'_>, address: IpAddr) -> Explanation {
    let Asked { user, claimed, operation, resource, name } = asked;
    let peer = SocketAddr::new(address, 0);
    let context = Rc::new(ConnectionContext::new(0, peer, peer, "HTTP".into()));
    context.set_user(user);
    context.set_groups(claimed);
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
    let [now, then] = [&**image.policy(), &switched_on].map(|it| Subject::of(client, claimed, it));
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
    let groups = then.stored.into_iter().flatten().chain(claimed).cloned().collect();
    let [acls, inactive_acls] =
        [active, inactive].map(|all| all.iter().map(ToString::to_string).collect());
    let reason = reason.to_owned();
    Explanation { allowed, depends_on_host: false, reason, groups, acls, inactive_acls }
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
