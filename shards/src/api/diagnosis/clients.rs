//! Merges what the nodes know of each client into the lists of a diagnosis, as far as the viewer may see it. Pure.

use std::collections::BTreeMap;
use std::net::IpAddr;

use metadata::access::{Operation, QuotaEntity, QuotaName, Rate, Resource};

use super::commands::{self, entity_flags};
use super::documents::{Cause, Client, Denial, Diagnosis, Membership, Throttle, Who};
use super::node::{is_member, Report, Reviewed};
use super::viewer::Viewer;
use crate::metrics::activity::{GroupUse, Names, Rejected};
use crate::shard::audit::access::quota_key;

/// A client that a quota keeps throttling is delayed again within this time.
const CURRENT_MS: i64 = 10_000;

/// One client on all nodes.
pub(super) struct Known {
    pub names: Names,
    /// With the ids of their nodes.
    pub reports: Vec<(i32, Report)>,
}

impl Known {
    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> {
        self.reports.iter().map(|(_, report)| report)
    }

    /// The groups that it has used. Their coordinators may have changed.
    pub(super) fn groups(&self) -> BTreeMap<&str, GroupUse> {
        let mut groups = BTreeMap::<_, GroupUse>::new();
        for (id, new) in self.reports().flat_map(|it| &it.groups).filter(|it| is_member(it.1)) {
            let sum = groups.entry(id.as_str()).or_default();
            sum.heartbeat_ms = sum.heartbeat_ms.max(new.heartbeat_ms);
            sum.commit_ms = sum.commit_ms.max(new.commit_ms);
            if new.left_ms > sum.left_ms {
                (sum.left_ms, sum.leave_reason) = (new.left_ms, new.leave_reason.clone());
            }
        }
        groups
    }

    /// `rejected` has the addresses whose connections nodes have rejected, with the ids of these nodes.
    pub(super) fn add_to(
        &self,
        all: &mut Diagnosis,
        rejected: &[(i32, IpAddr, Rejected)],
        viewer: &Viewer<'_>,
    ) {
        let groups = self.groups();
        let joined = groups.iter().filter(|(_, it)| it.heartbeat_ms.is_some()).map(|it| *it.0);
        let who = viewer.who(&self.names, joined);
        all.denials.extend(self.denials().filter_map(|it| denial(&who, &it, viewer)));
        all.throttles.extend(self.throttles(&who, rejected, all.time_ms, viewer));
        let groups = groups.into_iter().map(|(id, it)| {
            let (group, has_left) =
                (viewer.name(Resource::Group, id), it.left_ms >= it.heartbeat_ms);
            Membership {
                leave_reason: it.leave_reason.filter(|_| has_left && group.is_some()),
                group,
                last_heartbeat_ms: it.heartbeat_ms,
                last_commit_ms: it.commit_ms,
                left_ms: it.left_ms.filter(|_| has_left),
            }
        });
        let last_fetch_ms = self.reports().filter_map(|it| Some(it.fetch?.last_ms)).max();
        all.clients.push(Client { who, last_fetch_ms, groups: groups.collect() });
    }

    /// The newest of each kind, with the count of all.
    fn denials(&self) -> impl Iterator<Item = Counted<'_>> {
        let mut sums = BTreeMap::new();
        for it in self.reports().flat_map(|it| &it.denials) {
            let key = (it.resource, &it.name, it.operation);
            let sum = sums.entry(key).or_insert(Counted { last: it, count: 0 });
            sum.count += it.count;
            sum.last = std::cmp::max_by_key(sum.last, it, |it| it.last_ms);
        }
        sums.into_values()
    }

    fn throttles(
        &self,
        who: &Who,
        rejected: &[(i32, IpAddr, Rejected)],
        now_ms: i64,
        viewer: &Viewer<'_>,
    ) -> Vec<Throttle> {
        let throttle =
            |node, quota: &str, entity, limit, last_ms, delay_ms: Option<i32>| Throttle {
                who: who.clone(),
                quota: quota.to_owned(),
                entity,
                limit: viewer.limit(limit),
                nodes: vec![node],
                last_ms,
                delay_ms,
                is_current: now_ms < last_ms + i64::from(delay_ms.unwrap_or(0)) + CURRENT_MS,
            };
        let delays = self.reports.iter().flat_map(|(node, report)| {
            report.throttles.iter().map(|it| {
                throttle(
                    *node,
                    &it.quota,
                    it.entity.clone(),
                    it.limit,
                    it.last_ms,
                    Some(it.delay_ms),
                )
            })
        });
        let rejections =
            rejected.iter().filter(|it| it.1 == self.names.host).map(|(node, _, it)| {
                let address = QuotaName::Exact(who.host.clone().unwrap_or("ADDRESS".into()));
                let ip = if it.is_default { QuotaName::Default } else { address };
                let entity = entity_flags(&QuotaEntity { ip, ..QuotaEntity::default() });
                throttle(*node, quota_key(Rate::Connections), entity, it.limit, it.last_ms, None)
            });
        let mut sums = Vec::<Throttle>::new();
        for mut new in delays.chain(rejections) {
            let is_same = |it: &&mut Throttle| (&it.quota, &it.entity) == (&new.quota, &new.entity);
            let Some(sum) = sums.iter_mut().find(is_same) else {
                sums.push(new);
                continue;
            };
            let nodes = [&sum.nodes[..], &new.nodes].concat();
            if (new.is_current, new.last_ms) > (sum.is_current, sum.last_ms) {
                std::mem::swap(sum, &mut new);
            }
            sum.nodes = nodes;
        }
        sums
    }
}

struct Counted<'a> {
    last: &'a Reviewed,
    count: u64,
}

fn denial(who: &Who, Counted { last, count }: &Counted<'_>, viewer: &Viewer<'_>) -> Option<Denial> {
    let (operation, resource) =
        (Operation::from_code(last.operation)?, Resource::from_code(last.resource)?);
    let name = viewer.name(resource, &last.name);
    let missing = name.as_ref().filter(|_| last.cause == Cause::MissingAllow);
    let command = missing.and_then(|name| commands::grant(&who.user, operation, resource, name));
    let advice = match (last.cause, operation, resource) {
        (Cause::AllowedNow, ..) => None,
        (Cause::Unknown, ..) => {
            Some("A name is too long to be kept. `acl explain` takes the whole one.")
        }
        (Cause::MatchingDeny, ..) => {
            Some("No Allow overrides a Deny. Delete it, or make it narrower.")
        }
        _ if name.is_none() => None,
        _ if command.is_none() => Some("No ACL can name exactly this. Correct the client."),
        (_, Operation::Describe, Resource::Topic) => {
            Some("A consumer needs Read instead, and a producer Write. Both include Describe.")
        }
        (_, Operation::Describe, Resource::Group) => {
            Some("A consumer needs Read instead, which includes Describe.")
        }
        (_, Operation::Describe, Resource::TransactionalId) => {
            Some("A producer needs Write instead, which includes Describe.")
        }
        (_, Operation::IdempotentWrite, _) => Some("Write on any topic allows this too."),
        _ => None,
    };
    Some(Denial {
        who: who.clone(),
        operation: format!("{operation:?}"),
        resource_type: format!("{resource:?}"),
        acls: name.iter().flat_map(|_| last.acls.clone()).collect(),
        resource_name: name,
        api: last.api.clone(),
        count: *count,
        last_ms: last.last_ms,
        cause: last.cause,
        command,
        advice: advice.map(str::to_owned),
    })
}
