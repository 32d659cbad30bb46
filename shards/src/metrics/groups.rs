//! The consumer groups of the whole cluster, with their members and committed offsets.
//!
//! Each partition of the offsets topic is read from its coordinator, page by page. So a group is
//! found once even while its coordinator changes. On shard 0.

use std::time::Duration;

use metadata::GroupId;
use serde::{Deserialize, Serialize};

use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

pub(super) const GROUPS: Rpc<Page, Vec<Group>> = Rpc::json(RpcId::GroupOffsets);
const TIMEOUT: Duration = Duration::from_secs(2);
const PAGE_GROUPS: usize = 32;

#[derive(Serialize, Deserialize)]
pub(super) struct Page {
    raft_group: u64,
    partition: i32,
    after: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Group {
    pub id: String,
    /// As in ListGroups.
    pub kind: String,
    pub members: usize,
    /// Topics, each with its partitions and their offsets.
    pub offsets: Vec<(String, Vec<(i32, i64)>)>,
}

/// The groups in one partition of the offsets topic. None if it has no coordinator that responds.
pub(crate) async fn of_partition(
    broker: &Broker,
    partition: i32,
    group: GroupId,
) -> Option<Vec<Group>> {
    let node = broker.cluster().leader_of(group)?;
    let mut all = Vec::<Group>::new();
    loop {
        let page =
            Page { raft_group: group.0, partition, after: all.last().map(|last| last.id.clone()) };
        let some = GROUPS.send_if_alive(broker, node, &page, TIMEOUT).await?;
        let is_last = some.len() < PAGE_GROUPS;
        all.extend(some);
        if is_last {
            return Some(all);
        }
    }
}

pub(super) async fn read(broker: &Broker, page: Page) -> Option<Vec<Group>> {
    broker.shard().yield_now().await;
    let overviews = broker.call(broker.shard_of(GroupId(page.raft_group)), async move |broker| {
        broker.coordinators().overviews(page.partition, page.after.as_deref(), PAGE_GROUPS, true)
    });
    let groups = overviews.await.ok()?.into_iter().map(|group| Group {
        id: group.listing.group,
        kind: group.listing.kind.to_owned(),
        members: group.members,
        offsets: group.offsets,
    });
    Some(groups.collect())
}
