//! The consumer groups that this node coordinates: their lag, its history, and their rebalances.
//!
//! The broker measures the lag in seconds (`shards/src/shard/lag`). On shard 0.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use net::ErrorCode;
use rt::{Notify, Shard, Yielder};
use shards::coordinators::consumer_groups::overview::Overview;
use shards::coordinators::consumer_groups::OFFSETS_TOPIC;
use shards::metadata::Image;
use shards::shard::leader_rpc::home_of;
use shards::Broker;

use super::positions::{self, Asked, PAGE_TIMEOUT};
use super::uncommitted::{unread, Uncommitted};
use crate::error::Result;
use crate::nodes::{Kind, NodeRequest};
use crate::Console;

/// A round takes processor time from clients, so the pause after it grows with the offsets.
const PAUSE_PER_OFFSET: Duration = Duration::from_millis(10);
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// How long a request waits for the round that it has started.
const FRESH_ROUND_WAIT: Duration = Duration::from_secs(1);
/// At least half an hour.
const POINTS_MAX: usize = 180;
/// Of a node. Further groups have their lag only on their own pages.
const WATCHED_GROUPS_MAX: usize = 5_000;
const WATCHED_OFFSETS_MAX: usize = 100_000;
/// Of a node's list of groups.
const LISTED_MAX_BYTES: usize = 4 << 20;
const GROUPS_AT_ONCE: usize = 16;
/// How long a round waits for ages that need the bucket, or many reads.
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Lags {
    groups: RefCell<BTreeMap<String, Watched>>,
    is_incomplete: Cell<bool>,
    /// Whether somebody has asked since the last round began.
    is_asked: Cell<bool>,
    /// Whether the lags are older than they would be if somebody had asked.
    is_stale: Cell<bool>,
    asked: Notify,
    measured: Notify,
}

#[derive(Default)]
struct Watched {
    topics: Vec<TopicLag>,
    history: VecDeque<LagPoint>,
    round: u64,
}

#[derive(Clone, prost::Message)]
pub(crate) struct Summary {
    #[prost(string, tag = 1)]
    pub id: String,
    #[prost(string, tag = 2)]
    pub protocol: String,
    #[prost(string, tag = 3)]
    pub state: String,
    #[prost(uint64, tag = 4)]
    pub members: u64,
    #[prost(int64, optional, tag = 5)]
    pub last_rebalance_ms: Option<i64>,
    #[prost(message, repeated, tag = 6)]
    pub topics: Vec<TopicLag>,
    #[prost(bool, tag = 7)]
    pub has_offsets: bool,
}

#[derive(Clone, prost::Message)]
pub(crate) struct TopicLag {
    #[prost(string, tag = 1)]
    pub topic: String,
    #[prost(int64, optional, tag = 2)]
    pub records: Option<i64>,
    #[prost(int64, optional, tag = 3)]
    pub age_ms: Option<i64>,
    /// A partition has not responded.
    #[prost(bool, tag = 4)]
    pub is_partial: bool,
    /// The offsets of the partitions without a commit. Whether they are lag depends on `auto.offset.reset`.
    #[prost(int64, tag = 5)]
    pub uncommitted: i64,
}

#[derive(Clone, Copy, prost::Message, serde::Serialize)]
pub(crate) struct LagPoint {
    #[prost(int64, tag = 1)]
    time_ms: i64,
    #[prost(int64, tag = 2)]
    records: i64,
    #[prost(double, tag = 3)]
    seconds: f64,
}

/// Records and their age, as far as they are known.
pub(crate) type Lag = (Option<i64>, Option<i64>);

/// The sum of records, and the highest age. If a part is missing, both are lower bounds.
pub(crate) fn total(parts: impl Iterator<Item = Lag>) -> Lag {
    let (mut sum, mut oldest, mut lacks_age, mut lacks_part) = (None, None, false, false);
    for (records, age_ms) in parts {
        sum = records.into_iter().chain(sum).reduce(i64::saturating_add);
        oldest = oldest.max(age_ms);
        lacks_age |= records.is_some() && age_ms.is_none();
        lacks_part |= records.is_none();
    }
    (sum, oldest.filter(|age_ms| !lacks_age && (*age_ms > 0 || !lacks_part)))
}

impl Lags {
    /// Keeps the rounds frequent, and starts one if the lags are stale.
    fn note_request(&self) {
        self.is_asked.set(true);
        self.asked.notify_all();
    }

    /// The same, and waits a little for that round.
    async fn ask(&self, shard: &Shard) {
        self.note_request();
        if self.is_stale.get() {
            let _ = shard.timeout(FRESH_ROUND_WAIT, self.measured.notified()).await;
        }
    }

    /// Waits until the next round is due. `offsets` is the number of offsets in the last round.
    async fn pause(&self, shard: &Shard, offsets: usize) {
        let usual = (PAUSE_PER_OFFSET * offsets as u32).clamp(PAUSE_MIN, PAUSE_MAX);
        shard.sleep(usual).await;
        let more = super::unasked_pause(offsets).saturating_sub(usual);
        if !self.is_asked.take() && !more.is_zero() {
            self.is_stale.set(true);
            let _ = shard.timeout(more, self.asked.notified()).await;
        }
    }
}

impl TopicLag {
    pub(crate) fn lag(&self) -> Lag {
        (self.records, self.age_ms)
    }
}

impl LagPoint {
    /// None for a part of the lag, which would look like progress.
    fn of(time_ms: i64, topics: &[TopicLag]) -> Option<LagPoint> {
        if topics.iter().any(|it| it.is_partial) {
            return None;
        }
        let (records, age_ms) = total(topics.iter().map(TopicLag::lag));
        Some(LagPoint { time_ms, records: records?, seconds: age_ms? as f64 / 1e3 })
    }
}

impl Summary {
    fn of(group: Overview, topics: Vec<TopicLag>) -> Summary {
        Summary {
            id: group.listing.group,
            protocol: group.listing.kind.to_owned(),
            state: group.listing.state.to_owned(),
            members: group.members as u64,
            last_rebalance_ms: group.last_rebalance_ms,
            topics,
            has_offsets: group.has_offsets,
        }
    }
}

/// The groups as they are now, with the lag of the last round, and notes on what is missing.
pub(super) async fn summaries(console: &Console) -> (Vec<Summary>, Vec<String>) {
    let lags = &console.observed.lags;
    lags.ask(console.shard()).await;
    let (groups, is_whole) = list(&console.broker, false).await;
    let mut all = Vec::new();
    let mut yielder = Yielder::in_background(console.shard());
    for group in groups {
        let topics = lags.groups.borrow().get(&group.listing.group).map(|it| it.topics.clone());
        all.push(Summary::of(group, topics.unwrap_or_default()));
        yielder.steps(2).await;
    }
    let node = console.broker.node_id();
    let notes = [
        (!is_whole)
            .then(|| format!("Node {node} still loads groups, or has too many to list all.")),
        lags.is_stale
            .get()
            .then(|| format!("Node {node} still measures: its lags may be minutes old.")),
        lags.is_incomplete.get().then(|| {
            format!("Node {node} has too many groups to list every lag. Open a group to see it.")
        }),
    ];
    (all, notes.into_iter().flatten().collect())
}

/// Also says whether these are all.
async fn list(broker: &Broker, with_offsets: bool) -> (Vec<Overview>, bool) {
    let (mut all, mut is_whole) = (Vec::new(), true);
    let (mut bytes, mut offsets) = (0, 0);
    let led = broker.call_all(async |it: Broker| (it.shard().id(), it.coordinators().partitions()));
    let mut yielder = Yielder::in_background(broker.shard());
    for (shard, partitions) in led.await {
        for partition in partitions {
            let mut after: Option<String> = None;
            loop {
                let some = broker.call(shard, async move |it| {
                    let groups = it.coordinators();
                    groups.overviews(partition, after.as_deref(), GROUPS_AT_ONCE, with_offsets)
                });
                let some = some.await.inspect_err(|_| is_whole = false).unwrap_or_default();
                after = some.get(GROUPS_AT_ONCE - 1).map(|it| it.listing.group.clone());
                for group in some {
                    if bytes > LISTED_MAX_BYTES || offsets > WATCHED_OFFSETS_MAX {
                        return (all, false);
                    }
                    bytes += size_of::<Summary>() + group.listing.group.len();
                    offsets += group.offsets.iter().map(|(_, it)| it.len()).sum::<usize>();
                    all.push(group);
                    yielder.steps(4).await;
                }
                if after.is_none() {
                    break;
                }
            }
        }
    }
    (all, is_whole)
}

/// Measures the lag of all groups, round after round.
pub(super) async fn record(console: Console) {
    let lags = &console.observed.lags;
    let mut offsets = 0;
    for round in 0..u64::MAX {
        lags.pause(console.shard(), offsets).await;
        let (mut groups, _) = list(&console.broker, true).await;
        groups.retain(|group| !group.offsets.is_empty());
        offsets = groups.iter().flat_map(|it| &it.offsets).map(|(_, it)| it.len()).sum();
        lags.is_incomplete.set(groups.len() > WATCHED_GROUPS_MAX || offsets > WATCHED_OFFSETS_MAX);
        groups.truncate(WATCHED_GROUPS_MAX);
        let measured = measure(&console, &groups, ROUND_TIMEOUT).await;
        let time_ms = console.shard().wall_ms();
        let mut yielder = Yielder::in_background(console.shard());
        for (group, topics) in groups.into_iter().zip(measured) {
            yielder.steps(2).await;
            let mut all = lags.groups.borrow_mut();
            let watched = all.entry(group.listing.group).or_default();
            if let Some(point) = LagPoint::of(time_ms, &topics) {
                if watched.history.len() >= POINTS_MAX {
                    watched.history.pop_front();
                }
                watched.history.push_back(point);
            }
            (watched.topics, watched.round) = (topics, round);
        }
        lags.groups.borrow_mut().retain(|_, watched| watched.round == round);
        lags.is_stale.set(false);
        lags.measured.notify_all();
    }
}

/// The lag of each group, by topic.
async fn measure(console: &Console, groups: &[Overview], timeout: Duration) -> Vec<Vec<TopicLag>> {
    let image = console.broker.image();
    let mut yielder = Yielder::in_background(console.shard());
    let (mut asked, mut spans) = (Vec::new(), Vec::<Range<usize>>::new());
    for (topic, offsets) in groups.iter().flat_map(|group| &group.offsets) {
        let first = asked.len();
        asked.extend(offsets.iter().filter_map(|(number, it)| about(&image, topic, *number, *it)));
        spans.push(first..asked.len());
        yielder.steps(offsets.len()).await;
    }
    let found = positions::with_ages(console, &asked, timeout).await;
    let lag = |slot: usize| -> Lag {
        let records = found[slot].zip(asked[slot].offset).map(|(it, offset)| it.lag(offset));
        (records, found[slot].and_then(|it| it.age_ms))
    };
    let uncommitted = Uncommitted::measure(console, &image, groups).await;
    let (mut spans, mut all) = (spans.into_iter(), Vec::new());
    for group in groups {
        let topics = group.offsets.iter().zip(&mut spans).map(|((topic, offsets), span)| {
            let rest = uncommitted.of(topic, offsets);
            let is_partial = rest.silent > 0 || found[span.clone()].iter().any(Option::is_none);
            let (records, age_ms) = total(span.map(lag));
            TopicLag {
                topic: topic.clone(),
                records,
                age_ms,
                is_partial,
                uncommitted: rest.records,
            }
        });
        let others = unread(group).map(|topic| {
            let uncommitted = uncommitted.of(topic, &[]).records;
            let (records, age_ms) = (Some(0), Some(0));
            TopicLag { topic: topic.clone(), records, age_ms, is_partial: false, uncommitted }
        });
        all.push(topics.chain(others.filter(|it| it.uncommitted > 0)).collect());
        yielder.steps(2).await;
    }
    all
}

/// The request about a committed offset.
pub(crate) fn about(image: &Image, topic: &str, partition: i32, offset: i64) -> Option<Asked> {
    let group = image.topic(topic)?.partition(partition)?.group;
    Some(Asked::at(group, offset))
}

#[derive(Clone, prost::Message)]
pub(crate) struct AboutGroup {
    #[prost(string, tag = 1)]
    pub id: String,
}

#[derive(Clone, prost::Message)]
pub(crate) struct Details {
    #[prost(message, required, tag = 1)]
    pub summary: Summary,
    #[prost(message, repeated, tag = 2)]
    pub lag_history: Vec<LagPoint>,
    /// As JSON, so that an older node passes on causes that it does not know.
    #[prost(string, tag = 3)]
    pub rebalances: String,
    #[prost(string, optional, tag = 4)]
    pub assignor: Option<String>,
}

impl NodeRequest for AboutGroup {
    const KIND: Kind = Kind::Group;
    type Response = Details;

    async fn respond(self, console: &Console) -> Result<Details> {
        console.observed.lags.note_request();
        let (broker, id) = (&console.broker, self.id.clone());
        let home = home_of(&broker.image(), OFFSETS_TOPIC, &id);
        let (group, partition) = home.ok_or(ErrorCode::NotCoordinator)?;
        let found = broker.call(broker.shard_of(group), async move |broker| {
            broker.coordinators().portrait(partition, &id)
        });
        let found = found.await.map_err(|_| ErrorCode::NotCoordinator)?;
        let found = found.ok_or(ErrorCode::GroupIdNotFound)?;
        let topics =
            measure(console, std::slice::from_ref(&found.overview), PAGE_TIMEOUT).await.concat();
        let mut lag_history = Vec::new();
        if let Some(watched) = console.observed.lags.groups.borrow_mut().get_mut(&self.id) {
            // The list then agrees with the page.
            watched.topics.clone_from(&topics);
            lag_history.extend(&watched.history);
        }
        lag_history.extend(LagPoint::of(console.shard().wall_ms(), &topics));
        Ok(Details {
            lag_history,
            rebalances: super::rebalances::described(&found.rebalances).to_string(),
            summary: Summary::of(found.overview, topics),
            assignor: found.assignor,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_lags_are_measured_seldom_unless_somebody_asks() {
        rt::sim::run(1, |shard| async move {
            let lags = Lags::default();
            let seconds = async |offsets| {
                let began = shard.now();
                lags.pause(&shard, offsets).await;
                shard.now().saturating_since(began).as_secs()
            };
            assert_eq!([seconds(1).await, seconds(900).await], [10, 45]);
            let request = async {
                shard.sleep(Duration::from_secs(23)).await;
                lags.ask(&shard).await;
            };
            let first = rt::either(request, seconds(900)).await;
            assert!(matches!(first, rt::Either::Right(23)), "a question waits for a new round");
            assert_eq!([seconds(900).await, seconds(900).await], [10, 45]);
        });
    }

    #[test]
    fn an_unknown_age_is_not_shown_as_zero() {
        let (idle, old, unread) = ((Some(0), Some(0)), (Some(5), Some(9)), (Some(7), None));
        assert_eq!(total([idle, idle].into_iter()), idle);
        assert_eq!(total([idle, unread].into_iter()), unread);
        assert_eq!(total([old, unread].into_iter()), (Some(12), None));
        assert_eq!(total([old, (None, None)].into_iter()), old);
        assert_eq!(total([].into_iter()), (None, None));
    }
}
