//! Finds the ACLs of a source whose copies may allow more here than they do there. Pure.
//!
//! A link cannot prevent that: it sees neither the members of the source's groups, nor how the source
//! compares principals and hosts. So it warns for as long as such an ACL exists.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{Acl, ALLOW};
use shards::metadata::access::{Host, GROUP_PREFIX};
use shards::metadata::policy::Policy;

use super::acls::{is_seal, stored};

/// What decides the meaning of a copy.
pub(super) struct Circumstances<'a> {
    pub policy: &'a Policy,
    /// Users can have groups that the policy does not list.
    pub has_groups_claim: bool,
    /// This cluster has `allow.everyone.if.no.acl.found`.
    pub is_open: bool,
    /// The source compares hosts as addresses too.
    pub is_source_chronik: bool,
    /// The link keeps the ACLs equal to the source's.
    pub syncs: bool,
}

/// One warning for each reason, with an example.
pub(super) fn warnings(theirs: &[Acl], here: &Circumstances<'_>) -> Vec<String> {
    let groups = here.policy.groups.values().flat_map(|it| it.iter());
    let with_members = BTreeSet::from_iter(groups.map(String::as_str));
    let mut examples = BTreeMap::new();
    for acl in theirs {
        if let Some(reason) = reason(acl, here, &with_members) {
            examples.entry(reason).or_insert(acl);
        }
    }
    let text = |((what, why), acl): ((&str, &str), &Acl)| match stored(acl) {
        // The copy of an invalid host is another one.
        Some(copy) if copy.grant.host.text() == acl.host => format!("{what} ({copy}): {why}"),
        _ => format!("{what} ({acl:?}): {why}"),
    };
    let for_groups = |acl: &Acl| acl.principal.starts_with(GROUP_PREFIX);
    let unknown_members = (here.policy.matches_groups && theirs.iter().any(for_groups)).then(|| {
        "ACLs of the source name groups, whose members a link does not copy: keep them equal in \
         both clusters"
            .to_owned()
    });
    examples.into_iter().map(text).chain(unknown_members).collect()
}

fn reason(
    acl: &Acl,
    here: &Circumstances<'_>,
    with_members: &BTreeSet<&str>,
) -> Option<(&'static str, &'static str)> {
    const IDLE: &str = "a Deny of the source may deny nothing here";
    let allows = acl.permission == ALLOW;
    let Some(copy) = stored(acl) else {
        // In an open cluster, an Allow denies all other users.
        let why = "this release does not know its operation or its type of pattern";
        return (!allows || here.is_open).then_some(("an ACL of the source is not copied", why));
    };
    let group = acl.principal.strip_prefix(GROUP_PREFIX).filter(|_| here.policy.matches_groups);
    Some(match group {
        _ if allows && acl.has_host_that_kafka_ignores() && !here.is_source_chronik => (
            "an Allow of the source may allow more here",
            "Kafka compares its host as text, and Chronik as an address or a CIDR block",
        ),
        _ if allows => return None,
        _ if is_seal(&copy, here.is_open) => {
            let why = "if it is not only for the migration, create it here before the promotion";
            return here.syncs.then_some(("a Deny of all writes is not copied", why));
        }
        _ if Host::parse(&acl.host).is_none() => (IDLE, "its host is no IP address"),
        Some(group) if !here.has_groups_claim && !with_members.contains(group) => {
            (IDLE, "the group has no members here, and `security groups` adds them")
        }
        None if !acl.principal.starts_with("User:") => {
            (IDLE, "only one for a Group: can match, after `security group-acls on`")
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use admin::acls::{DENY, LITERAL, MATCH};

    use super::*;

    fn acl(permission: i8, principal: &str, host: &str) -> Acl {
        let (principal, name, host) = (principal.into(), "wages".into(), host.into());
        Acl { principal, resource: 2, name, pattern: LITERAL, permission, operation: 3, host }
    }

    fn said(acl: Acl, policy: &Policy, is_source_chronik: bool) -> String {
        let (has_groups_claim, is_open, syncs) = (false, false, true);
        let here = Circumstances { policy, has_groups_claim, is_open, is_source_chronik, syncs };
        warnings(&[acl], &here).join("\n")
    }

    #[test]
    fn each_copy_that_may_allow_more_is_named() {
        let policy = &Policy::default();
        for (acl, word) in [
            (acl(DENY, "Group:temps", "*"), "group-acls on"),
            (acl(DENY, "Role:temps", "*"), "Role:temps"),
            (acl(DENY, "User:al", "fe80:0:0:0:0:0:0:1%2"), "%2"),
            (acl(ALLOW, "User:al", "10.0.0.0/8"), "allow more"),
            (acl(ALLOW, "User:al", "::1"), "allow more"),
            (Acl { operation: 99, ..acl(DENY, "User:al", "*") }, "not copied"),
            (Acl { pattern: MATCH, ..acl(DENY, "User:al", "*") }, "not copied"),
            (Acl { operation: 4, ..acl(DENY, "User:*", "*") }, "all writes"),
        ] {
            assert!(said(acl.clone(), policy, false).contains(word), "{acl:?}");
        }
        for host in ["*", "10.0.0.1", "0:0:0:0:0:0:0:1"] {
            let both = [ALLOW, DENY].map(|it| said(acl(it, "User:al", host), policy, false));
            assert_eq!(both, ["", ""]);
        }
        assert_eq!(said(acl(ALLOW, "Group:temps", "*"), policy, false), "");
        assert_eq!(said(acl(ALLOW, "User:al", "10.0.0.0/8"), policy, true), "");
    }

    #[test]
    fn a_group_needs_members_here_and_they_may_differ() {
        let mut policy = Policy { matches_groups: true, ..Policy::default() };
        let denial = acl(DENY, "Group:temps", "*");
        assert!(said(denial.clone(), &policy, true).contains("no members here"));
        policy.groups.insert("al".into(), Arc::new(["temps".to_owned()].into()));
        assert!(said(denial, &policy, true).starts_with("ACLs of the source name groups"));
    }
}
