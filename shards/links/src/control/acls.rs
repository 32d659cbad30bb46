//! Compares the ACLs that protect the copied data with the source's, and can keep them in sync.
//!
//! ACLs on the cluster, users and tokens are left alone, so a link cannot lock out administrators.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{ALLOW, LITERAL, PREFIXED};
use kafka_protocol::messages::ApiVersionsRequest;
use net::audit::Origin;
use net::text::counted;
use net::ErrorCode;
use shards::metadata::access::{Acl, Change, Grant, Host, Operation, Resource};
use shards::metadata::{is_internal, Command, Image, Stage};
use shards::Broker;

use super::wider_access::{self, Circumstances};
use crate::notes;
use crate::source::{shortened, Described, Source};

const CHANGES_AT_ONCE: usize = 500;

pub(super) struct Difference {
    /// What would make our ACLs equal to the source's. No prefix of it allows what both sides deny.
    changes: Vec<Change>,
    /// Why equal ACLs may still allow more here.
    pub wider: Vec<String>,
}

/// After a promotion, this cluster has clients of its own, and the source may be dismantled.
pub(super) fn are_synced(image: &Image, link: &str) -> bool {
    notes::syncs_acls(link).exists(image) && !has_promoted(image, link)
}

pub(super) fn has_promoted(image: &Image, link: &str) -> bool {
    let is_final = |stage| matches!(stage, Stage::Forced | Stage::Closing | Stage::Promoted);
    image.links().of(link).any(|it| is_final(it.stage))
}

/// `None` if the source has no authorizer.
async fn compare(
    broker: &Broker,
    source: &Source,
    syncs: bool,
) -> Result<Option<Difference>, String> {
    let session = source.session()?;
    let listing = async {
        match admin::acls::list(&*session).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            listed => listed.map(Some),
        }
    };
    let Some(mut listed) = source.in_time(listing).await? else { return Ok(None) };
    listed.retain(|it| Resource::from_code(it.resource).is_some_and(protects_data));
    // Only such a host makes it worth a request.
    let is_source_chronik = listed.iter().any(|it| it.has_host_that_kafka_ignores())
        && is_chronik(source, &session).await;
    let (image, security) = (broker.image(), &broker.options().security);
    let is_open = security.allows_without_acl;
    let is_compared = |acl: &Acl| protects_data(acl.resource) && !is_seal(acl, is_open);
    let theirs = BTreeSet::from_iter(listed.iter().filter_map(stored).filter(is_compared));
    let ours = BTreeSet::from_iter(image.access().acls.iter().filter(is_compared));
    let mut changes = Vec::new();
    for allows in [false, true] {
        let added = theirs.difference(&ours).filter(|it| it.grant.allows == allows);
        changes.extend(added.cloned().map(Change::AddAcl));
    }
    for allows in [true, false] {
        let removed = ours.difference(&theirs).filter(|it| it.grant.allows == allows);
        changes.extend(removed.cloned().map(Change::RemoveAcl));
    }
    let (policy, has_groups_claim) =
        (image.policy(), broker.options().security.groups_claim.is_some());
    let here = Circumstances { policy, has_groups_claim, is_open, is_source_chronik, syncs };
    let mut wider =
        Vec::from_iter(wider_access::warnings(&listed, &here).iter().map(|it| shortened(it)));
    if !security.has_acls && !theirs.is_empty() && changes.is_empty() {
        wider.push("the copied ACLs deny nothing: set acls_enabled in this cluster".to_owned());
    }
    Ok(Some(Difference { changes, wider }))
}

/// As [`compare`], for a link that is to apply the result. A topic that only this cluster has
/// keeps the ACLs that protect it.
pub(super) async fn plan(
    broker: &Broker,
    source: &Source,
    described: &Described,
) -> Result<Difference, String> {
    broker.options().security.has_acls.then_some(()).ok_or("set acls_enabled in this cluster")?;
    let mut difference =
        compare(broker, source, true).await?.ok_or("the source has no authorizer")?;
    let image = broker.image();
    let mut own = Vec::from_iter(image.topics().map(|it| &*it.name));
    own.retain(|it| !is_internal(it) && !described.topics.contains_key(*it));
    let is_kept =
        |acl: &Acl| protects_topics(broker, acl) && own.iter().any(|it| acl.applies_to(it));
    difference.changes.retain(|it| !matches!(it, Change::RemoveAcl(acl) if is_kept(acl)));
    Ok(difference)
}

/// In an open cluster, an Allow denies all other users.
fn protects_topics(broker: &Broker, acl: &Acl) -> bool {
    acl.resource == Resource::Topic
        && (!acl.grant.allows || broker.options().security.allows_without_acl)
}

/// Names a difference, and the ACLs whose copies may allow more than they do.
pub(super) async fn warnings(broker: &Broker, source: &Source, link: &str) -> Vec<String> {
    match compare(broker, source, are_synced(&broker.image(), link)).await {
        Ok(Some(Difference { changes, wider })) => {
            example(broker, link, &changes).iter().map(|it| shortened(it)).chain(wider).collect()
        }
        Ok(None) => Vec::new(),
        Err(why) => vec![shortened(&format!("the ACLs cannot be compared: {why}"))],
    }
}

fn example(broker: &Broker, link: &str, changes: &[Change]) -> Option<String> {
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
    let Difference { changes, .. } = plan(broker, source, described).await?;
    let mut missing = Vec::new();
    for some in changes.chunks(CHANGES_AT_ONCE) {
        // A slow source may respond after a forced promotion.
        if are_synced(&broker.image(), link) {
            let command = Command::ChangeAccess { changes: some.to_vec() };
            notes::commit(broker, Origin::Link(link.to_owned()), command).await?;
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
    pub(crate) fn deletions(&self) -> usize {
        self.changes.iter().filter(|it| matches!(it, Change::RemoveAcl(_))).count()
    }
}

/// A Deny of all writes seals the source before a promotion, and must not seal the promoted topic.
/// An open cluster has no seals, because they would lock out consumers too.
pub(super) fn is_seal(acl: &Acl, is_open: bool) -> bool {
    let Grant { principal, host, operation, allows } = &acl.grant;
    !is_open
        && !allows
        && *operation == Operation::Write
        && principal == "User:*"
        && host.text() == "*"
}

fn protects_data(resource: Resource) -> bool {
    matches!(resource, Resource::Topic | Resource::Group | Resource::TransactionalId)
}

/// False if the source does not say so.
async fn is_chronik(source: &Source, session: &client::Session) -> bool {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(client::text("chronik"))
        .with_client_software_version(client::text(env!("CARGO_PKG_VERSION")));
    let response = source.in_time(session.exchange(None, &request, 3)).await;
    response.is_ok_and(|it| it.finalized_features.iter().any(|it| &*it.name == "chronik.version"))
}

/// `None` for an unknown operation, or an unknown type of resource or pattern.
pub(super) fn stored(acl: &admin::acls::Acl) -> Option<Acl> {
    let acl = [LITERAL, PREFIXED].contains(&acl.pattern).then(|| acl.clone().with_valid_host())?;
    let grant = Grant {
        principal: acl.principal,
        host: Host::parse(&acl.host)?,
        operation: Operation::from_code(acl.operation)?,
        allows: acl.permission == ALLOW,
    };
    let resource = Resource::from_code(acl.resource)?;
    Some(Acl { resource, is_prefix: acl.pattern == PREFIXED, name: acl.name, grant })
}
