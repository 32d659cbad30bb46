//! Notes the fetches of clients and their use of groups, at most once a second for each connection and kind.
//!
//! A request that is not sampled costs a comparison. On the shard of the connection.

use net::clients::Sampled;
use net::{ConnectionContext, RequestKind};
use rt::Shard;

use crate::api::records::fetch::locate;
use crate::fetch::sessions::{Plan, Sessions};
use crate::metrics::activity::{self, shortened, Fetched, GroupUse, READS_MAX};
use crate::shard::metadata_cache::MetadataCache;

/// The member epoch with which a heartbeat leaves its group. A static member's is lower.
const LEAVE_EPOCH: i32 = -1;

/// For a Fetch that its connection has chosen as a sample.
pub(in crate::api) fn note_fetch(
    shard: &Shard,
    metadata: &MetadataCache,
    sessions: &Sessions,
    context: &ConnectionContext,
    plan: &Plan,
    read_committed: bool,
) {
    let named = plan.partitions.iter().map(|it| (&it.0, it.1, it.2.fetch_offset));
    let all = named
        .chain(plan.incremental.then(|| sessions.offsets(plan.session_id)).into_iter().flatten());
    // One more than fit, so that the row knows that it lacks some.
    let all = all.take(if read_committed { READS_MAX + 1 } else { 0 });
    let offsets = metadata.with_image(|image| {
        let located = |(topic, number, offset)| Some((locate(image, topic, number).ok()?, offset));
        Vec::from_iter(all.filter_map(located))
    });
    activity::sample(shard, context, |row, last_ms| {
        row.fetch = Some(Fetched { last_ms, read_committed: Some(read_committed) });
        row.note_reads(&offsets, last_ms);
    });
}

/// For any request that has passed authorization.
pub(in crate::api) fn note_request(shard: &Shard, context: &ConnectionContext, body: &RequestKind) {
    use RequestKind as Q;
    let (kind, group, epoch) = match body {
        Q::JoinGroup(q) => (Sampled::Heartbeat, &q.group_id.0, 0),
        Q::Heartbeat(q) => (Sampled::Heartbeat, &q.group_id.0, 0),
        Q::LeaveGroup(q) => (Sampled::Heartbeat, &q.group_id.0, LEAVE_EPOCH),
        Q::ConsumerGroupHeartbeat(q) => (Sampled::Heartbeat, &q.group_id.0, q.member_epoch),
        Q::ShareGroupHeartbeat(q) => (Sampled::Heartbeat, &q.group_id.0, q.member_epoch),
        Q::StreamsGroupHeartbeat(q) => (Sampled::Heartbeat, &q.group_id.0, q.member_epoch),
        Q::OffsetCommit(q) => (Sampled::Commit, &q.group_id.0, 0),
        Q::TxnOffsetCommit(q) => (Sampled::Commit, &q.group_id.0, 0),
        Q::FindCoordinator(q) if q.key_type == 0 => {
            (Sampled::Lookup, q.coordinator_keys.first().unwrap_or(&q.key), 0)
        }
        Q::ShareFetch(_) => return note_share_fetch(shard, context),
        _ => return,
    };
    let leaves = epoch <= LEAVE_EPOCH;
    if !context.takes_sample(kind, shard.now()) && !leaves {
        return;
    }
    let reason = match body {
        Q::LeaveGroup(q) => q.members.first().and_then(|it| it.reason.as_deref()),
        _ => None,
    };
    activity::sample(shard, context, |row, now_ms| {
        row.note_group(group, now_ms, |it: &mut GroupUse| match kind {
            _ if leaves => (it.left_ms, it.leave_reason) = (Some(now_ms), reason.map(shortened)),
            Sampled::Heartbeat => it.heartbeat_ms = Some(now_ms),
            Sampled::Commit => it.commit_ms = Some(now_ms),
            Sampled::Lookup | Sampled::Fetch => {}
        });
    });
}

fn note_share_fetch(shard: &Shard, context: &ConnectionContext) {
    if context.takes_sample(Sampled::Fetch, shard.now()) {
        activity::sample(shard, context, |row, last_ms| {
            row.fetch = Some(Fetched { last_ms, read_committed: None });
        });
    }
}
