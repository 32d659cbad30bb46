//! Fetch (key 1), versions 4 to 18.
//!
//! KIP-74 (limits of the whole answer), KIP-227 (sessions), KIP-320 (epochs), KIP-392 (followers serve
//! consumers), KIP-516 (topic ids from version 13), KIP-595 (diverging epoch), KIP-951 (current leader).
//!
//! Departures: only whole batches are sent. A consumer that names its rack is sent to a follower there
//! without any `replica.selector.class`. Followers do not use Fetch, since replication has its own port.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use metadata::access::Rate;
use metadata::{Image, NodeId, Topic, TopicId};
use net::limits::Charge;
use net::wire::{
    encode_fetch, AbortedTransaction, EpochEnd, FetchAnswer, FetchPartition, FetchTopic,
};
use net::{Answer, ApiKey, ErrorCode, Request};
use rt::ShardId;
use uuid::Uuid;

use crate::api::authorization::Caller;
use crate::api::quotas;
use crate::api::records::current_leaders::CurrentLeaders;
use crate::config::spare_replicas::shown;
use crate::fetch::sessions::{Ask, LastAnswer, Plan, SessionRequest, TopicKey};
use crate::fetch::waves::Waves;
use crate::fetch::{self, FetchedPartition, Item};
use crate::shard::health::{Failures, Operation};
use crate::shard::Broker;

/// From this version on topics are named by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// From this version on consumers can be sent to a follower (KIP-392), so only these know what to do with one.
const FOLLOWERS_SINCE: i16 = 11;
/// `replica_id` of ordinary consumers, and of the debugging consumer.
const CONSUMER_IDS: [i32; 2] = [-1, -2];
/// A request with more partitions must name each one once, because each costs a read.
const REPEATS_MAX: usize = 16;
/// Requests that hold this much memory wait at most so long for records, and again for more memory.
const LONG_REQUEST_BYTES: usize = 16 << 10;
const LONG_REQUEST_WAIT: Duration = Duration::from_secs(20);
const LONGEST_REQUEST_BYTES: usize = 1 << 20;
/// The time for the last read of a request that has waited until the end of its SASL session.
const LAST_READ_MAX: Duration = Duration::from_secs(5);

pub async fn handle(broker: Broker, request: Request, body: FetchRequest) -> Answer {
    let version = request.version;
    let replica = if version >= 15 { body.replica_state.replica_id } else { body.replica_id };
    let stranger = !CONSUMER_IDS.contains(&replica.0);
    if !(0..=1).contains(&body.isolation_level) {
        return refuse(&broker, ErrorCode::InvalidRequest, version);
    }
    let by_id = version >= TOPIC_IDS_SINCE;
    let now = broker.shard().now();
    let random = broker.shard().random();
    let plan = broker.sessions().borrow_mut().plan(session_request(&body, by_id), now, random);
    let plan = match plan {
        Ok(plan) => plan,
        Err(refused) => return refuse(&broker, refused.0, version),
    };
    let quota = quotas::Quota::of(&broker, &request, Rate::Fetch);
    if let Some(throttle_time_ms @ 1..) = quota.as_ref().map(|it| it.charge(&request.context, 0)) {
        // An empty answer cannot begin a session.
        let answer = FetchAnswer {
            throttle_time_ms,
            ..empty(if plan.incremental { plan.session_id } else { 0 })
        };
        return Answer::Encoded(encode_fetch(answer, version));
    }
    let burst_bytes = quota.map_or(u32::MAX, |it| it.burst() as u32);
    let mut limits = Limits::of(
        &body,
        broker.config().fetch_max_bytes.min(burst_bytes),
        request.context.request_bytes.get(),
    );
    let session_end = request.context.session_end.get();
    if let Some(end) = session_end {
        limits.max_wait = limits.max_wait.min(end.saturating_since(now));
    }
    let read_committed = body.isolation_level == 1;
    let mut slots = Slots::resolve(&broker, &plan, read_committed, version >= FOLLOWERS_SINCE);
    let caller = Caller::of(&broker, &request);
    if let Some(caller) = &caller {
        slots.deny(&plan, |topic| !caller.may_fetch(topic, stranger));
    }
    if !body.rack_id.is_empty() {
        slots.send_to_rack(&broker, &body.rack_id);
    }
    if stranger {
        slots.refuse();
    }
    // Reserves the memory until this handler returns the answer; from then on the connection
    // accounts for it.
    let Some(_held) = slots.read_until_enough(&broker, &limits).await else {
        return Answer::Close { reason: "a long Fetch has waited too long for memory" };
    };
    if session_end.is_some_and(|end| broker.shard().now() > end + LAST_READ_MAX) {
        return Answer::Close { reason: "the session has expired while a Fetch waited for memory" };
    }
    // After the last read, so that no record is sent that was written after a revocation.
    if let Some(caller) = caller.and_then(Caller::with_newer_image) {
        slots.deny(&plan, |topic| !caller.may_fetch(topic, stranger));
    }
    let found = slots.fit(limits.max_bytes);
    answer(&broker, &request, &plan, found, read_committed)
}

/// An answer with a top-level error and without topics.
fn refuse(broker: &Broker, error: ErrorCode, version: i16) -> Answer {
    broker.stats().told(ApiKey::Fetch, error.code());
    let answer = FetchAnswer { error, ..empty(0) };
    Answer::Encoded(encode_fetch(answer, version))
}

fn empty(session_id: i32) -> FetchAnswer {
    FetchAnswer {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        session_id,
        topics: Vec::new(),
        node_endpoints: Vec::new(),
    }
}

/// Builds the answer from what was read. An incremental answer contains only partitions that have
/// changed.
fn answer(
    broker: &Broker,
    request: &Request,
    plan: &Plan,
    found: Vec<FetchedPartition>,
    read_committed: bool,
) -> Answer {
    let mut answer = empty(plan.session_id);
    let (mut bytes, image) = (0, broker.image());
    let mut leaders = CurrentLeaders::new(broker, &request.context);
    for ((topic, partition, _), found) in plan.partitions.iter().zip(found) {
        let told = LastAnswer { high_watermark: found.high_watermark, log_start: found.log_start };
        let has_news = !found.records.is_empty() || found.ends_wait() || !found.error.is_none();
        let mut sessions = broker.sessions().borrow_mut();
        let changed = sessions.note(plan.session_id, topic, *partition, told, has_news);
        if plan.incremental && !changed {
            continue;
        }
        bytes += found.bytes();
        broker.stats().told(ApiKey::Fetch, found.error.code());
        let group = || Some(topic_of(&image, topic)?.partition(*partition)?.group);
        if let Some(group) = (found.error == ErrorCode::KafkaStorageError).then(group).flatten() {
            Failures::failed_on_node(broker.shard(), Operation::Fetch(group), found.error.name());
        }
        let current_leader = match found.error {
            ErrorCode::None => None,
            error => leaders.after(error, group()),
        };
        let data = partition_data(*partition, found, read_committed);
        let data = FetchPartition { current_leader, ..data };
        match answer.topics.last_mut().filter(|last| is_topic(last, topic)) {
            Some(last) => last.partitions.push(data),
            None => {
                let (name, id) = match topic {
                    TopicKey::Name(name) => (StrBytes::from_string(name.clone()), Uuid::nil()),
                    TopicKey::Id(id) => (StrBytes::default(), *id),
                };
                answer.topics.push(FetchTopic { name, id, partitions: vec![data] });
            }
        }
    }
    answer.throttle_time_ms = quotas::charge(broker, request, Rate::Fetch, bytes);
    broker.stats().fetched(bytes as u64);
    answer.node_endpoints = leaders.endpoints();
    Answer::Encoded(encode_fetch(answer, request.version))
}

fn is_topic(answered: &FetchTopic, topic: &TopicKey) -> bool {
    match topic {
        TopicKey::Name(name) => *answered.name == **name,
        TopicKey::Id(id) => answered.id == *id,
    }
}

fn partition_data(index: i32, found: FetchedPartition, read_committed: bool) -> FetchPartition {
    // If Kafka refuses a partition without looking at it, the list is empty and not null.
    let unknown =
        matches!(found.error, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
    let aborted = found.aborted.iter().map(|it| AbortedTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
    });
    let diverging_epoch = found.diverging.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset });
    FetchPartition {
        index,
        error: found.error,
        high_watermark: found.high_watermark,
        last_stable_offset: found.last_stable_offset,
        log_start_offset: found.log_start,
        diverging_epoch,
        current_leader: None,
        aborted_transactions: (read_committed || unknown).then(|| aborted.collect()),
        preferred_read_replica: found.nearer.map_or(-1, |node| node.0),
        records: found.records,
    }
}

/// How much a request may return, and how long it waits.
struct Limits {
    min_bytes: usize,
    max_bytes: usize,
    max_wait: Duration,
    /// What the request itself holds of the memory budget.
    own_bytes: usize,
}

impl Limits {
    fn of(body: &FetchRequest, broker_max_bytes: u32, own_bytes: usize) -> Limits {
        let unsigned = |n: i32| usize::try_from(n).unwrap_or(0);
        let max_bytes = unsigned(body.max_bytes).min(broker_max_bytes as usize);
        let max_wait = Duration::from_millis(unsigned(body.max_wait_ms) as u64);
        Limits {
            min_bytes: unsigned(body.min_bytes).min(max_bytes),
            max_bytes,
            max_wait: if own_bytes < LONG_REQUEST_BYTES {
                max_wait
            } else {
                max_wait.min(LONG_REQUEST_WAIT)
            },
            own_bytes,
        }
    }

    /// Reserves memory for records. A long request holds memory itself, so an unlimited wait could deadlock. If memory
    /// is short, the longest requests take up to their own size without waiting. Other long ones wait with a timeout.
    async fn reserve(&self, broker: &Broker) -> Option<Charge> {
        let memory = &broker.network().memory;
        match self.own_bytes {
            ..LONG_REQUEST_BYTES => Some(memory.grant(self.max_bytes).await),
            own @ LONGEST_REQUEST_BYTES.. if memory.is_short() => {
                Some(memory.charge(self.max_bytes.min(own)))
            }
            _ => broker.shard().timeout(LONG_REQUEST_WAIT, memory.grant(self.max_bytes)).await.ok(),
        }
    }
}

fn session_request(body: &FetchRequest, by_id: bool) -> SessionRequest {
    let key = |name: &TopicName, id| {
        if by_id {
            TopicKey::Id(id)
        } else {
            TopicKey::Name(name.0.to_string())
        }
    };
    let mut asks = Vec::new();
    for topic in &body.topics {
        for partition in &topic.partitions {
            let ask = Ask {
                fetch_offset: partition.fetch_offset,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                max_bytes: partition.partition_max_bytes,
            };
            asks.push((key(&topic.topic, topic.topic_id), partition.partition, ask));
        }
    }
    let mut forgotten = Vec::new();
    for topic in &body.forgotten_topics_data {
        for partition in &topic.partitions {
            forgotten.push((key(&topic.topic, topic.topic_id), *partition));
        }
    }
    SessionRequest {
        session_id: body.session_id,
        session_epoch: body.session_epoch,
        by_id,
        asks,
        forgotten,
    }
}

/// The partitions of one request, in order: either to be read by a shard, or already refused.
struct Slots {
    items: BTreeMap<ShardId, Vec<Item>>,
    found: Vec<Option<FetchedPartition>>,
    /// If a read returns this many bytes, memory was its limit.
    room_bytes: usize,
}

impl Slots {
    fn resolve(broker: &Broker, plan: &Plan, read_committed: bool, followers: bool) -> Slots {
        let image = broker.image();
        let found = vec![None; plan.partitions.len()];
        let mut slots = Slots { items: BTreeMap::new(), found, room_bytes: usize::MAX };
        let (has_many, mut known) = (plan.partitions.len() > REPEATS_MAX, BTreeSet::new());
        for (slot, (key, partition, ask)) in plan.partitions.iter().enumerate() {
            let located = topic_of(&image, key).and_then(|topic| topic.partition(*partition));
            match located {
                Some(located) if has_many && !known.insert(located.group) => {
                    slots.found[slot] =
                        Some(FetchedPartition::failed(slot, ErrorCode::InvalidRequest));
                }
                Some(located) => {
                    let group = located.group;
                    let from_follower = followers && !broker.nodes().lags_behind(group);
                    let may_be_outdated = broker.nodes().may_be_outdated(&image, group);
                    let item = Item {
                        slot,
                        group,
                        ask: *ask,
                        read_committed,
                        from_follower,
                        may_be_outdated,
                    };
                    slots.items.entry(broker.shard_of(group)).or_default().push(item);
                }
                None => {
                    let code = match key {
                        TopicKey::Id(_) if topic_of(&image, key).is_none() => {
                            ErrorCode::UnknownTopicId
                        }
                        _ => ErrorCode::UnknownTopicOrPartition,
                    };
                    slots.found[slot] = Some(FetchedPartition::failed(slot, code));
                }
            }
        }
        slots
    }

    /// Refuses topics, also those that only the session names: ACLs may have changed since.
    fn deny(&mut self, plan: &Plan, is_denied: impl Fn(&TopicKey) -> bool) {
        for (slot, (topic, ..)) in plan.partitions.iter().enumerate() {
            let denied = ErrorCode::TopicAuthorizationFailed;
            if self.found[slot].as_ref().is_none_or(|it| it.error != denied) && is_denied(topic) {
                self.found[slot] = Some(FetchedPartition::failed(slot, denied));
            }
        }
        for items in self.items.values_mut() {
            items.retain(|item| self.found[item.slot].is_none());
        }
    }

    /// Names a follower in the consumer's rack for each partition that this node leads from another rack.
    fn send_to_rack(&mut self, broker: &Broker, rack: &str) {
        if broker.options().settings.rack() == Some(rack) {
            return;
        }
        let (image, nodes) = (broker.image(), broker.nodes());
        let is_there = |node: &NodeId| {
            let registered = image.broker(*node);
            registered.is_some_and(|it| it.rack.as_deref() == Some(rack))
                && nodes.is_alive(*node)
                && !broker.is_draining(*node)
        };
        for items in self.items.values_mut() {
            items.retain(|item| {
                let is_led = broker.led_in(item.group).is_some();
                // Java's consumer ignores a replica that Metadata does not show, and would ask again for ever.
                let is_shown = |node: &NodeId| {
                    let (found, leader) = (image.partition_by_group(item.group), broker.node_id());
                    found.is_some_and(|it| {
                        shown(it.topic, it.partition, Some(leader)).contains(node)
                    })
                };
                let is_usable = |node: &NodeId| is_there(node) && is_shown(node);
                let nearer =
                    is_led.then(|| nodes.in_sync(&image, item.group).into_iter().find(is_usable));
                let Some(nearer) = nearer.flatten() else { return true };
                let answer = FetchedPartition::failed(item.slot, ErrorCode::None);
                self.found[item.slot] = Some(FetchedPartition { nearer: Some(nearer), ..answer });
                false
            });
        }
    }

    /// For a client that calls itself a replica: there is nothing here that it could follow.
    fn refuse(&mut self) {
        for item in std::mem::take(&mut self.items).into_values().flatten() {
            let refused = FetchedPartition::failed(item.slot, ErrorCode::NotLeaderOrFollower);
            self.found[item.slot] = Some(refused);
        }
    }

    /// Reads until the answer has `min_bytes`, contains an error, or the time is over.
    async fn read_until_enough(&mut self, broker: &Broker, limits: &Limits) -> Option<Charge> {
        let deadline = broker.shard().now() + limits.max_wait;
        loop {
            let held = self.read(broker, limits).await?;
            let ends_wait = self.found.iter().flatten().any(FetchedPartition::ends_wait);
            if self.bytes() >= limits.min_bytes.min(self.room_bytes) || ends_wait {
                return Some(held);
            }
            let left = deadline.saturating_since(broker.shard().now());
            if left.is_zero() {
                return Some(held);
            }
            let waits = self.waits(broker);
            let woken = broker.shard().timeout(left, waits).await.is_ok();
            // The next read replaces the data of this one.
            drop(held);
            if !woken {
                // Data that arrived in the meantime is sent even if it is less than `min_bytes`.
                return self.read(broker, limits).await;
            }
        }
    }

    /// The bytes of all records that were read.
    fn bytes(&self) -> usize {
        self.found.iter().flatten().map(FetchedPartition::bytes).sum()
    }

    /// Reads as much as the request memory of this shard allows; waits if none is free. After a
    /// short answer, the client sends another request. The memory stays reserved for the data.
    async fn read(&mut self, broker: &Broker, limits: &Limits) -> Option<Charge> {
        let (mut held, max_bytes) = (limits.reserve(broker).await?, limits.max_bytes);
        let granted = held.bytes();
        // Half of the limit counts as full, because the next batch may not have fitted.
        self.room_bytes = if granted < max_bytes { granted / 2 } else { usize::MAX };
        let max_bytes = granted.min(max_bytes);
        let waves = Waves::plan(self.items.values().flatten(), max_bytes);
        let recent_from = waves.as_ref().map_or(usize::MAX, Waves::first_spared);
        self.read_wave(broker, self.items.clone(), max_bytes, recent_from).await;
        if let Some(mut waves) = waves {
            self.room_bytes = self.room_bytes.min(waves.full_bytes());
            while let Some((items, left)) = waves.next(&self.found) {
                let mut by_shard = BTreeMap::<_, Vec<_>>::new();
                for item in items {
                    by_shard.entry(broker.shard_of(item.group)).or_default().push(item);
                }
                self.read_wave(broker, by_shard, left, usize::MAX).await;
            }
        }
        held.set(self.bytes());
        Some(held)
    }

    async fn read_wave(
        &mut self,
        broker: &Broker,
        items: BTreeMap<ShardId, Vec<Item>>,
        max_bytes: usize,
        recent_from: usize,
    ) {
        let call = |(shard, items)| {
            broker.call(shard, move |broker| async move {
                let find = |group| broker.find_partition(group);
                fetch::read_sparingly(&find, items, max_bytes, recent_from).await
            })
        };
        let calls: Vec<_> = items.into_iter().map(call).collect();
        for call in calls {
            for found in call.await {
                let slot = found.slot;
                self.found[slot] = Some(found);
            }
        }
        // Each shard may have read a first batch beyond its partition's limit. Only that of the answer may stay.
        let first = self.found.iter().flatten().find(|it| !it.records.is_empty()).map(|it| it.slot);
        for item in self.items.values().flatten().filter(|item| Some(item.slot) != first) {
            if let Some(found) = &mut self.found[item.slot] {
                fetch::fit(&mut found.records, item.asked_bytes(), false);
            }
        }
    }

    /// Resolves when one of the partitions has more data than was read.
    async fn waits(&self, broker: &Broker) {
        let calls: Vec<_> = self
            .items
            .iter()
            .map(|(shard, items)| {
                let items: Vec<Item> = items.iter().map(|item| self.after_found(item)).collect();
                broker.call(*shard, move |broker| async move {
                    fetch::wait(&|group| broker.find_partition(group), items).await
                })
            })
            .collect();
        if calls.is_empty() {
            std::future::pending::<()>().await;
        }
        rt::first(calls).await
    }

    /// The item, with its offset after all available data, so that the wait is for new data. Data
    /// that did not fit into the answer would not fit the next time either.
    fn after_found(&self, item: &Item) -> Item {
        let mut item = *item;
        if let Some(found) = &self.found[item.slot] {
            if found.error.is_none() && !found.is_loading {
                item.ask.fetch_offset = item.ask.fetch_offset.max(found.end_for(&item));
            }
        }
        item
    }

    /// Applies the size limit of the answer to the partitions of all shards, in request order.
    fn fit(self, max_bytes: usize) -> Vec<FetchedPartition> {
        let mut left = max_bytes;
        let mut empty = true;
        let mut all = Vec::with_capacity(self.found.len());
        for (slot, found) in self.found.into_iter().enumerate() {
            let mut found = found.unwrap_or_else(|| {
                FetchedPartition::failed(slot, ErrorCode::UnknownTopicOrPartition)
            });
            fetch::fit(&mut found.records, left, empty);
            left = left.saturating_sub(found.bytes());
            empty &= found.records.is_empty();
            all.push(found);
        }
        all
    }
}

fn topic_of<'a>(image: &'a Image, key: &TopicKey) -> Option<&'a Topic> {
    match key {
        TopicKey::Name(name) => image.topic(name).map(|topic| &**topic),
        TopicKey::Id(id) => image.topic_by_id(TopicId(*id)).map(|topic| &**topic),
    }
}
