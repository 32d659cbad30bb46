//! Whether this node has caught up since its start: then the next one may be restarted.
//!
//! Its replicas must have been in sync once, all at the same time. Partitions without a leader do not count, because
//! they may wait for the very node that is to be restarted.

use std::sync::Arc;
use std::time::Duration;

use metadata::{AddressedPartition, Topic};

use crate::shard::Broker;

/// Between two looks.
const INTERVAL: Duration = Duration::from_millis(250);
const TOPICS_AT_ONCE: usize = 512;

/// The partitions whose leaders do not count this node's replica as in sync, by topic and number.
/// `counts_added` includes the replicas that a reassignment is adding, except for the balancer's,
/// whose throttle would hold up a rolling restart.
pub(crate) fn lagging(broker: &Broker, counts_added: bool) -> Vec<(String, i32)> {
    lagging_in(broker, broker.image().topics(), counts_added)
}

fn lagging_in<'a>(
    broker: &Broker,
    topics: impl Iterator<Item = &'a Arc<Topic>>,
    counts_added: bool,
) -> Vec<(String, i32)> {
    let own = broker.node_id();
    let image = broker.image();
    // The vote of a new replica may wait for the end of a grant, which waits for this node to sync.
    let has_grant = image.stops().grants.contains_key(&own);
    let counts_added = |group| counts_added && !image.balancing().is_reassigning(&image, group);
    let all = topics.flat_map(|topic| {
        (0..).zip(&topic.partitions).map(move |(number, partition)| AddressedPartition {
            topic,
            number,
            partition,
        })
    });
    let lags = |it: &AddressedPartition<'_>| {
        let is_wanted = it
            .partition
            .replica_on(own)
            .is_some_and(|replica| !(has_grant && it.partition.is_new(replica)))
            && it.partition.reassignment.as_ref().is_none_or(|reassignment| {
                reassignment.to.contains(&own)
                    && (reassignment.from.contains(&own) || counts_added(it.partition.group))
            });
        let group = it.partition.group;
        is_wanted && broker.cluster().led_in(group).is_none() && broker.nodes().lags_behind(group)
    };
    all.filter(lags).map(|it| (it.topic.name.to_string(), it.number)).collect()
}

async fn lags(broker: &Broker) -> bool {
    let image = broker.image();
    let mut topics = image.topics().peekable();
    while topics.peek().is_some() {
        if !lagging_in(broker, topics.by_ref().take(TOPICS_AT_ONCE), true).is_empty() {
            return true;
        }
        broker.shard().yield_now().await;
    }
    false
}

/// Tells every shard when the node has caught up. On shard 0.
pub(crate) async fn watch(broker: Broker) {
    // A new leader needs two looks at the replicas to find those that lag.
    let settled_after = 3 * broker.options().replication.lag_check_interval;
    let mut lagged_at = broker.shard().now();
    while broker.shard().now().saturating_since(lagged_at) < settled_after {
        broker.shard().sleep(INTERVAL).await;
        if !broker.image().is_formed() || lags(&broker).await {
            lagged_at = broker.shard().now();
        }
    }
    let note = |broker: Broker| {
        broker.nodes().note_synced();
        std::future::ready(())
    };
    broker.call_all(note).await;
}
