//! Groups as the console shows them. Getters of the coordinator; pure.
//!
//! Like the metrics, they do not wait for the log. So they may show a commit that is then lost, and
//! no consumer is ever told them.

use std::ops::Bound;

use super::coordinator::Coordinator;
use super::group::Group;
use super::history::Rebalance;
use super::types::Listing;
use super::{share_protocol, streams_protocol};

#[derive(Clone, Debug)]
pub struct Overview {
    pub listing: Listing,
    pub members: usize,
    pub last_rebalance_ms: Option<i64>,
    /// Also known if `offsets` was not asked for.
    pub has_offsets: bool,
    /// Topics, each with its partitions and their offsets. For a share group, these are the start offsets plus the
    /// finished records after them.
    pub offsets: Vec<(String, Vec<(i32, i64)>)>,
    /// The topics to which its consumers subscribe, if `offsets` was asked for.
    pub subscribed: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Portrait {
    pub overview: Overview,
    pub assignor: Option<String>,
    /// The newest comes first.
    pub rebalances: Vec<Rebalance>,
    /// The producers whose open transactions have offsets of the group.
    pub pending_producers: Vec<i64>,
}

impl Coordinator {
    /// The first `count` groups whose ids follow `after`.
    pub(crate) fn overviews(
        &self,
        after: Option<&str>,
        count: usize,
        with_offsets: bool,
    ) -> Vec<Overview> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let groups = self.groups.range::<str, _>(range).take(count);
        groups.map(|(_, group)| self.overview(group, with_offsets)).collect()
    }

    pub(crate) fn portrait(&self, id: &str) -> Option<Portrait> {
        let group = self.groups.get(id)?;
        let assignor = match &group.consumers {
            Some(it) => Some(it.assignor(&self.config.consumer.assignors).name().to_owned()),
            None if group.share_group.is_some() => Some(share_protocol::ASSIGNOR.to_owned()),
            None if group.streams.is_some() => Some(streams_protocol::ASSIGNOR.to_owned()),
            None => group.protocol.clone(),
        };
        let (overview, rebalances) = (self.overview(group, true), self.history.of(group.trace));
        let pending = self.open_transactions.iter();
        let pending = pending.filter(|(_, keys)| keys.iter().any(|key| key.group == id));
        let pending_producers = pending.map(|(producer, _)| *producer).collect();
        Some(Portrait { overview, assignor, rebalances, pending_producers })
    }

    fn overview(&self, group: &Group, with_offsets: bool) -> Overview {
        let topics = group.offsets.iter().take_while(|_| with_offsets).map(|(topic, offsets)| {
            let id = self.catalog.topic(topic).map(|(id, _)| id);
            let live = offsets.iter().filter(|(_, value)| value.is_of(id));
            (topic.clone(), Vec::from_iter(live.map(|(number, value)| (*number, value.offset))))
        });
        let windows = group.share_group.iter().filter(|_| with_offsets);
        let topics = topics.chain(windows.flat_map(|it| it.progress(&*self.catalog)));
        let of_consumers = group.consumers.iter().flat_map(|it| it.topic_names());
        let subscribed = group.subscribed_topics().chain(of_consumers);
        Overview {
            subscribed: subscribed
                .take_while(|_| with_offsets && group.size() > 0)
                .cloned()
                .collect(),
            listing: group.listing(),
            members: group.size(),
            last_rebalance_ms: group.trace.last_ms,
            has_offsets: !group.offsets.is_empty()
                || group.share_group.as_ref().is_some_and(|it| it.windows_bytes > 0),
            offsets: topics.filter(|(_, offsets)| !offsets.is_empty()).collect(),
        }
    }
}
