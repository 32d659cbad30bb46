//! Tells the other nodes which partitions this one leads, and their in-sync replicas. On shard 0.
//!
//! Changes are sent at once. One-way messages can be lost, so all leaderships are repeated from time to time.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use rt::{Notify, Shard};
use wal::GroupId;

use super::relayed_leaders::Led;
use crate::shard::cluster_view::ClusterView;
use crate::shard::rpc::{OneWay, OneWayId};

/// Groups that the sender leads.
pub(crate) const LEADERS: OneWay<Vec<Led>> = OneWay::new(OneWayId::Leaders);
/// Groups in one message: with all the replicas that there can be, it is not too long.
const LEADERS_MAX: usize = 900;
const _: () = assert!(LEADERS_MAX * (20 + 4 * raft::REPLICAS_MAX) < replication::ONE_WAY_MAX_BYTES);
/// Between two full messages, which share their connection with heartbeats.
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct Announcements {
    due: RefCell<BTreeSet<GroupId>>,
    added: Notify,
}

impl Announcements {
    pub(crate) fn add(&self, groups: impl Iterator<Item = GroupId>) {
        self.due.borrow_mut().extend(groups);
        self.added.notify_one();
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(shard: Shard, cluster: Rc<ClusterView>) {
    let Some(network) = cluster.nodes.network() else { return };
    let Announcements { due, added } = cluster.nodes.announcements();
    loop {
        let groups = std::iter::from_fn(|| due.borrow_mut().pop_first()).take(LEADERS_MAX);
        let in_sync =
            |group| cluster.metadata.with_image(|image| cluster.nodes.in_sync(image, group));
        let led = Vec::from_iter(
            groups.filter_map(|group| Some((group, cluster.led_in(group)?, in_sync(group)))),
        );
        if !led.is_empty() {
            LEADERS.broadcast(network, &led);
        }
        let is_done = due.borrow().is_empty();
        match is_done {
            true => added.notified().await,
            false => shard.sleep(PAUSE).await,
        }
    }
}
