//! Compares the ACLs that protect the copied data with the source's, and can keep them in sync.
//!
//! ACLs on the cluster, users and tokens are left alone, so a link cannot lock out administrators.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{ALLOW, PREFIXED};
use net::text::counted;
use net::ErrorCode;
use shards::metadata::access::{Acl, Change, Grant, Host, Operation, Resource};
use shards::metadata::{is_internal, Command, Image, Stage};
use shards::Broker;

use crate::notes;
use crate::source::{Described, Source};

const CHANGES_AT_ONCE: usize = 500;

/// What would make our ACLs equal to the source's. No prefix of it allows what both sides deny.
pub(super) struct Difference(Vec<Change>);

/// After a promotion, this cluster has clients of its own, and the source may be dismantled.
pub(super) fn are_synced(image: &Image, link: &str) -> bool {
    notes::syncs_acls(link).exists(image) && !has_promoted(image, link)
}

pub(super) fn has_promoted(image: &Image, link: &str) -> bool {
    let is_final = |stage| matches!(stage, Stage::Forced | Stage::Closing | Stage::Promoted);
    image.links().of(link).any(|it| is_final(it.stage))
}

/// `None` if the source has no authorizer.
pub(super) async fn compare(
    broker: &Broker,
    source: &Source,
) -> Result<Option<Difference>, String> {
    let session = source.session()?;
    let listing = async {
        match admin::acls::list(&*session).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            listed => listed.map(Some),
        }
    };
    let Some(listed) = source.in_time(listing).await? else { return Ok(None) };
    let is_compared = |acl: &Acl| is_compared(acl, broker.options().security.allows_without_acl);
    let theirs = BTreeSet::from_iter(listed.into_iter().filter_map(stored).filter(is_compared));
    let ours = BTreeSet::from_iter(broker.image().access().acls.iter().filter(is_compared));
    let mut changes = Vec::new();
    for allows in [false, true] {
        let added = theirs.difference(&ours).filter(|it| it.grant.allows == allows);
        changes.extend(added.cloned().map(Change::AddAcl));
    }
    for allows in [true, false] {
        let removed = ours.difference(&theirs).filter(|it| it.grant.allows == allows);
        changes.extend(removed.cloned().map(Change::RemoveAcl));
    }
    Ok(Some(Difference(changes)))
}

/// As [`compare`], for a link that is to apply the result. A topic that only this cluster has
/// keeps the ACLs that protect it.
pub(super) async fn plan(
    broker: &Broker,
    source: &Source,
    described: &Described,
) -> Result<Difference, String> {
    broker.options().security.has_acls.then_some(()).ok_or("set acls_enabled in this cluster")?;
    let mut difference = compare(broker, source).await?.ok_or("the source has no authorizer")?;
    let image = broker.image();
    let mut own = Vec::from_iter(image.topics().map(|it| &*it.name));
    own.retain(|it| !is_internal(it) && !described.topics.contains_key(*it));
    let is_kept =
        |acl: &Acl| protects_topics(broker, acl) && own.iter().any(|it| acl.applies_to(it));
    difference.0.retain(|it| !matches!(it, Change::RemoveAcl(acl) if is_kept(acl)));
    Ok(difference)
}

/// In an open cluster, an Allow denies all other users.
fn protects_topics(broker: &Broker, acl: &Acl) -> bool {
    acl.resource == Resource::Topic
        && (!acl.grant.allows || broker.options().security.allows_without_acl)
}

/// Names a difference.
pub(super) async fn warning(broker: &Broker, source: &Source, link: &str) -> Option<String> {
    let Difference(changes) = match compare(broker, source).await {
        Ok(difference) => difference?,
        Err(why) => return Some(format!("the ACLs cannot be compared: {why}")),
    };
    let missing = changes.iter().filter(|it| matches!(it, Change::AddAcl(_))).count();
    let example = match changes.first()? {
        Change::AddAcl(acl) => {
            format!("this cluster lacks {} of the source, such as {acl}", counted(missing, "ACL"))
        }
        Change::RemoveAcl(acl) => {
            return Some(format!(
                "the source lacks {} of this cluster, such as {acl}",
                counted(changes.len(), "ACL")
            ))
        }
        _ => return None,
    };
    // `copy-access` would copy the seals too.
    let advice = match has_promoted(&broker.image(), link) {
        true => "add those that should apply here with `acl create`",
        false => "run `link copy-access`, or create the link with --sync-acls",
    };
    Some(format!("{example}: {advice}"))
}

/// After a promotion it changes nothing, and returns the missing ACLs that protect topics.
pub(super) async fn sync(
    broker: &Broker,
    source: &Source,
    link: &str,
    described: &Described,
) -> Result<Vec<Acl>, String> {
    let Difference(changes) = plan(broker, source, described).await?;
    let mut missing = Vec::new();
    for some in changes.chunks(CHANGES_AT_ONCE) {
        // A slow source may respond after a forced promotion.
        if are_synced(&broker.image(), link) {
            notes::commit(broker, Command::ChangeAccess { changes: some.to_vec() }).await?;
            tracing::info!("link {link}: {} synced", counted(some.len(), "ACL"));
            continue;
        }
        missing.extend(some.iter().filter_map(|change| match change {
            Change::AddAcl(acl) if protects_topics(broker, acl) => Some(acl.clone()),
            _ => None,
        }));
    }
    Ok(missing)
}

/// Those of the topics to which our ACLs deny writes, or allow none, each with the remedy.
pub(super) fn write_restrictions(broker: &Broker, topics: &[String]) -> BTreeMap<String, String> {
    let (image, security) = (broker.image(), &broker.options().security);
    let all =
        Vec::from_iter(image.access().acls.iter().filter(|it| it.resource == Resource::Topic));
    let restriction = |topic: &String| {
        let mut acls = Vec::from_iter(all.iter().filter(|it| it.applies_to(topic)));
        let is_open = acls.is_empty() && security.allows_without_acl;
        acls.retain(|it| matches!(it.grant.operation, Operation::Write | Operation::All));
        let denials = acls.iter().filter(|it| !it.grant.allows);
        let why = match denials.max_by_key(|it| it.grant.principal == "User:*") {
            Some(acl) => format!(
                "an ACL of this cluster denies writes ({acl}); if it was meant for the source, \
                 remove it here with `acl delete`"
            ),
            None if is_open || !acls.is_empty() => return None,
            None => "no ACL allows writes, so only super users can write; run `acl create`".into(),
        };
        Some((topic.clone(), why))
    };
    topics.iter().filter(|_| security.has_acls).filter_map(restriction).collect()
}

impl Difference {
    /// A warning if a new Deny is for another principal than a user, and so may deny nothing here.
    pub fn idle_denial(&self) -> Option<String> {
        let is_idle = |acl: &Acl| !acl.grant.allows && !acl.grant.principal.starts_with("User:");
        self.0.iter().find_map(|change| match change {
            Change::AddAcl(acl) if is_idle(acl) => Some(format!(
                "a Deny of the source may deny nothing here ({acl}): only one for a Group: can \
                 match, after `security group-acls on`"
            )),
            _ => None,
        })
    }

    pub fn deletions(&self) -> usize {
        self.0.iter().filter(|it| matches!(it, Change::RemoveAcl(_))).count()
    }
}

/// A Deny of all writes seals the source before a promotion, and must not seal the promoted topic.
/// An open cluster has no seals, because they would lock out consumers too.
fn is_compared(acl: &Acl, is_open: bool) -> bool {
    let Grant { principal, host, operation, allows } = &acl.grant;
    let is_seal = !is_open
        && !allows
        && *operation == Operation::Write
        && principal == "User:*"
        && host.text() == "*";
    !is_seal
        && matches!(acl.resource, Resource::Topic | Resource::Group | Resource::TransactionalId)
}

/// `None` for an unknown operation or resource type.
fn stored(acl: admin::acls::Acl) -> Option<Acl> {
    let acl = acl.with_valid_host();
    let grant = Grant {
        principal: acl.principal,
        host: Host::parse(&acl.host)?,
        operation: Operation::from_code(acl.operation)?,
        allows: acl.permission == ALLOW,
    };
    let resource = Resource::from_code(acl.resource)?;
    Some(Acl { resource, is_prefix: acl.pattern == PREFIXED, name: acl.name, grant })
}
