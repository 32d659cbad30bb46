//! Enforces quotas (KIP-13, KIP-124,  KIP-219, KIP-599, KIP-612). They hold for each broker, also for super users.
//!
//! Each quota is a token bucket that all shards share, behind a lock that only clients with a quota
//! take. A client that overdraws its bucket gets a response at once with the time that repays the debt, and
//! its connection starts no request for that time. A Fetch gets no records while there is a debt.
//!
//! These buckets are no [`rt::RateLimiter`], which keeps a debt as time. As in Kafka, a quota keeps what was
//! used in bytes or partitions, so a changed quota changes the throttle time at once, and charges can be refunded.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::slice;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsResponse, CreateTopicsResponse, DeleteTopicsResponse, TopicName,
};
use metadata::access::QuotaName::{self, Absent, Exact};
use metadata::access::{QuotaEntity, Rate};
use metadata::{Image, TopicId};
use net::{
    ApiKey, ConnectionContext, ErrorCode, LocalFuture, Request, RequestKind, Response, ResponseKind,
};
use rt::{Instant, Shard};
use uuid::Uuid;

use super::table;
use super::topics::{create_partitions, create_topics};
use crate::config::Options;
use crate::metrics::activity::{self, Rejected, Throttled};
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::Broker;

/// Further clients share one bucket, and so do names that differ only after this length.
const BUCKETS_MAX: usize = 50_000;
const NAME_MAX_CHARS: usize = 255;
/// How often full buckets are forgotten.
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// What each request is charged for reading and decoding it and for its response, which are not timed.
const REQUEST_OVERHEAD: Duration = Duration::from_micros(20);
/// As in Kafka, so that heartbeats still arrive.
const REQUEST_THROTTLE_MAX_MS: i32 = 1000;

/// The parts of a shard that find and charge quotas. It only borrows them.
#[derive(Clone, Copy)]
pub(crate) struct Quotas<'a> {
    shard: &'a Shard,
    options: &'a Options,
    metadata: &'a MetadataCache,
    network: &'a net::Network,
}

/// The quota that applies to a client.
pub(crate) struct Quota {
    /// Who shares the bucket.
    key: (QuotaEntity, Rate),
    /// As it is configured.
    entity: QuotaEntity,
    per_second: f64,
}

#[derive(Default)]
struct Buckets {
    all: BTreeMap<(QuotaEntity, Rate), Bucket>,
    sweep_at: Option<Instant>,
}

struct Bucket {
    used: f64,
    at: Instant,
    per_second: f64,
}

impl Bucket {
    fn used_at(&self, now: Instant) -> f64 {
        (self.used - now.saturating_since(self.at).as_secs_f64() * self.per_second).max(0.0)
    }
}

impl<'a> Quotas<'a> {
    pub(crate) fn of(broker: &'a Broker) -> Quotas<'a> {
        Quotas {
            shard: broker.shard(),
            options: broker.options(),
            metadata: broker.metadata(),
            network: broker.network(),
        }
    }

    /// The most specific quota of the client of a request. The user counts more than the client id.
    pub(crate) fn find(&self, request: &Request, rate: Rate) -> Option<Quota> {
        let image = self.metadata.image_with_quotas()?;
        if awaits_login(self.options, &request.context) {
            // An unauthenticated client may claim any client id, and is not the anonymous user of other listeners.
            return None;
        }
        let (user, client) = (request.context.user(), request.client_id.as_deref().unwrap_or(""));
        let choices = |name: &str| [Exact(name.to_owned()), QuotaName::Default, Absent];
        let sharing = |chosen: &QuotaName, name: &str| {
            if *chosen == Absent {
                Absent
            } else {
                Exact(format!("{name:.NAME_MAX_CHARS$}"))
            }
        };
        let mut wanted = (QuotaEntity::default(), rate);
        for of_user in choices(user) {
            wanted.0.user = of_user;
            for of_client in choices(client) {
                wanted.0.client_id = of_client;
                let Some(limit) = image.access().quotas.get(&wanted) else { continue };
                let (user, client_id) =
                    (sharing(&wanted.0.user, user), sharing(&wanted.0.client_id, client));
                let key = (QuotaEntity { user, client_id, ip: Absent }, rate);
                let (entity, per_second) = (wanted.0, limit.per_second());
                return Some(Quota { key, entity, per_second });
            }
        }
        None
    }

    /// Charges the bytes of a Produce or a Fetch, and returns `throttle_time_ms`.
    pub(crate) fn charge_bytes(&self, request: &Request, rate: Rate, bytes: usize) -> i32 {
        let charge = |rate, amount| {
            self.find(request, rate)
                .map_or(0, |quota| self.charge(&quota, &request.context, amount))
        };
        charge(rate, bytes).max(charge(Rate::RequestTime, 0))
    }

    /// Charges an amount, mutes the connection if it is too much, and returns `throttle_time_ms`.
    pub(crate) fn charge(&self, quota: &Quota, context: &ConnectionContext, amount: usize) -> i32 {
        let max_ms =
            if quota.key.1 == Rate::RequestTime { REQUEST_THROTTLE_MAX_MS } else { i32::MAX };
        let throttle_ms = self.add(quota, amount as f64).min(max_ms);
        if throttle_ms > 0 {
            mute(self.shard, context, Duration::from_millis(throttle_ms as u64));
            let (entity, limit) = (quota.entity.clone(), quota.per_second);
            activity::note(self.shard, context, |row, last_ms| {
                let throttled = Throttled { entity, limit, last_ms, delay_ms: throttle_ms };
                row.throttles.insert(quota.key.1, throttled);
            });
        }
        throttle_ms
    }

    /// Returns the milliseconds that repay the debt.
    fn add(&self, quota: &Quota, amount: f64) -> i32 {
        self.update(quota, |_| amount)
    }

    /// As `add`, but `amount` is given the milliseconds needed to repay the present debt. Both
    /// steps happen under one lock.
    fn update(&self, quota: &Quota, amount: impl FnOnce(i32) -> f64) -> i32 {
        let (shard, per_second) = (self.shard, quota.per_second);
        let shared = shard.common(Arc::<Mutex<Buckets>>::default);
        let mut buckets = shared.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let now = shard.now();
        if buckets.sweep_at.is_none_or(|at| at <= now) {
            buckets.all.retain(|_, bucket| bucket.used_at(now) > 0.0);
            buckets.sweep_at = Some(now + SWEEP_EVERY);
        }
        let has_space = buckets.all.len() < BUCKETS_MAX || buckets.all.contains_key(&quota.key);
        let key = if has_space { quota.key.clone() } else { (QuotaEntity::default(), quota.key.1) };
        let bucket = buckets.all.entry(key).or_insert(Bucket { used: 0.0, at: now, per_second });
        let debt_ms = |used: f64| ((used - quota.burst()) / per_second * 1e3).max(0.0) as i32;
        let used = bucket.used_at(now);
        *bucket = Bucket { used: used + amount(debt_ms(used)), at: now.max(bucket.at), per_second };
        let throttle_ms = debt_ms(bucket.used);
        self.network.stats.throttles.update(|count| count + u64::from(throttle_ms > 0));
        throttle_ms
    }
}

impl Quota {
    /// What a client that was idle may use at once. The times are those of Kafka's windows.
    pub(crate) fn burst(&self) -> f64 {
        let seconds = match self.key.1 {
            Rate::Produce | Rate::Fetch | Rate::RequestTime => 10.0,
            Rate::Mutations => 11.0,
            Rate::Connections => 1.0,
        };
        self.per_second * seconds
    }
}

/// Keeps a connection from starting requests for this time.
pub(crate) fn mute(shard: &Shard, context: &ConnectionContext, time: Duration) {
    let now = shard.now();
    let until = now + time;
    // Throttles that overlap count once.
    let from = context.muted_until.get().unwrap_or(now).max(now);
    context.count(|usage| usage.throttled += until.saturating_since(from));
    context.muted_until.update(|before| before.max(Some(until)));
}

fn awaits_login(options: &Options, context: &ConnectionContext) -> bool {
    let mut listeners = options.security.listeners.iter();
    !context.is_authenticated() && listeners.any(|it| it.has_sasl && *it.name == *context.listener)
}

/// Whether an address may open one more connection now. Refused ones do not count.
pub(crate) fn admits_connection(broker: &Broker, address: IpAddr) -> bool {
    let Some(quota) = of_address(broker.metadata(), address) else { return true };
    let quotas = Quotas::of(broker);
    let is_admitted = quotas.add(&quota, 1.0) == 0;
    if !is_admitted {
        quotas.add(&quota, -1.0);
        let is_default = quota.entity.ip == QuotaName::Default;
        let rejected =
            Rejected { is_default, limit: quota.per_second, last_ms: broker.shard().wall_ms() };
        activity::with_table(broker.shard(), |table| table.note_rejection(address, rejected));
    }
    is_admitted
}

/// The `connection_creation_rate` of an address, per second.
pub(crate) fn connection_rate(broker: &Broker, address: IpAddr) -> Option<f64> {
    of_address(broker.metadata(), address).map(|quota| quota.per_second)
}

fn of_address(metadata: &MetadataCache, address: IpAddr) -> Option<Quota> {
    let image = metadata.image_with_quotas()?;
    let key_of = |ip| (QuotaEntity { ip, ..QuotaEntity::default() }, Rate::Connections);
    let (key, quotas) = (key_of(Exact(address.to_canonical().to_string())), &image.access().quotas);
    let found = quotas.get_key_value(&key).or(quotas.get_key_value(&key_of(QuotaName::Default)));
    let (entity, per_second) = found.map(|(key, limit)| (key.0.clone(), limit.per_second()))?;
    Some(Quota { key, entity, per_second })
}

/// Has `handle` start a request, and charges the time for which that runs on this shard.
pub(super) fn charge_time(
    broker: Broker,
    request: Request,
    handle: impl FnOnce(Broker, Request) -> LocalFuture<Response>,
) -> LocalFuture<Response> {
    let Some(quota) = Quotas::of(&broker).find(&request, Rate::RequestTime) else {
        return handle(broker, request);
    };
    let (shard, context) = (broker.shard().clone(), request.context.clone());
    let begins_with_throttle = request.api_key == ApiKey::Metadata && request.version >= 3;
    let begin = shard.now();
    let mut responding = handle(broker.clone(), request);
    let mut used = REQUEST_OVERHEAD + shard.now().saturating_since(begin);
    Box::pin(std::future::poll_fn(move |task| {
        let begin = shard.now();
        let polled = responding.as_mut().poll(task);
        used += shard.now().saturating_since(begin);
        polled.map(|mut response| {
            let quotas = Quotas::of(&broker);
            // The quota is in percent of a core.
            quotas.add(&quota, used.as_secs_f64() * 100.0);
            let ms = quotas.charge(&quota, &context, 0);
            match &mut response {
                Response::Encoded(parts) if begins_with_throttle => {
                    parts[0] = [&ms.to_be_bytes(), &parts[0][4..]].concat().into();
                }
                response => raise_throttle_time(response, ms),
            }
            response
        })
    }))
}

/// For the APIs that applications send all the time. Other requests are delayed without notice.
fn raise_throttle_time(response: &mut Response, ms: i32) {
    macro_rules! raise {
        ($($api:ident)*) => {
            match response {
                $(Response::Message(ResponseKind::$api(r)) => r.throttle_time_ms = r.throttle_time_ms.max(ms),)*
                _ => {}
            }
        };
    }
    raise! {
        Metadata ListOffsets OffsetForLeaderEpoch FindCoordinator JoinGroup SyncGroup Heartbeat LeaveGroup
        ConsumerGroupHeartbeat OffsetCommit OffsetFetch InitProducerId AddPartitionsToTxn AddOffsetsToTxn
        TxnOffsetCommit EndTxn ShareGroupHeartbeat StreamsGroupHeartbeat DescribeGroups ListGroups DescribeConfigs
    }
}

/// Starts to handle a request, and charges the partitions that it creates or deletes. They are
/// charged first, so that other connections see the debt at once. Refused partitions are refunded.
pub(super) fn charge_mutations(broker: Broker, request: Request) -> LocalFuture<Response> {
    let strict_since = match request.api_key {
        ApiKey::CreateTopics => 6,
        ApiKey::DeleteTopics => 5,
        ApiKey::CreatePartitions => 3,
        _ => return table::respond(broker, request),
    };
    let Some(quota) = Quotas::of(&broker).find(&request, Rate::Mutations) else {
        return table::respond(broker, request);
    };
    let is_strict = request.version >= strict_since;
    Box::pin(async move {
        let (context, before) = (request.context.clone(), broker.image());
        let mut asked = asked_mutations(&broker, &before, &request.body);
        let mut is_refused = false;
        let quotas = Quotas::of(&broker);
        quotas.update(&quota, |debt_ms| {
            is_refused = is_strict && debt_ms > 0;
            if is_refused {
                asked.clear();
            }
            asked.values().sum()
        });
        let mut reply = match is_refused.then(|| refusal(&request.body)).flatten() {
            Some(response) => Response::Message(response),
            None => table::respond(broker.clone(), request).await,
        };
        if let Some(throttle_ms) = settle(&mut reply, &before, &mut asked) {
            quotas.add(&quota, -asked.values().sum::<f64>());
            // A client of a strict version learns of its debt when its next request is refused.
            *throttle_ms =
                if is_refused || !is_strict { quotas.charge(&quota, &context, 0) } else { 0 };
        }
        reply
    })
}

/// How many partitions a request wants to create or delete, by topic.
fn asked_mutations(broker: &Broker, image: &Image, body: &RequestKind) -> BTreeMap<String, f64> {
    let size = |name: &str| image.topic(name).map_or(0, |it| it.partitions.len());
    let counts: Vec<(&str, usize)> = match body {
        RequestKind::CreateTopics(q) if q.timeout_ms > 0 && !q.validate_only => {
            let config = broker.metadata().config();
            let count = |topic| create_topics::asked_partitions(slice::from_ref(topic), &config);
            q.topics.iter().map(|it| (it.name.as_str(), count(it))).collect()
        }
        RequestKind::CreatePartitions(q) if q.timeout_ms > 0 && !q.validate_only => {
            let count = |topic| create_partitions::asked_partitions(image, slice::from_ref(topic));
            q.topics.iter().map(|it| (it.name.as_str(), count(it))).collect()
        }
        RequestKind::DeleteTopics(q) if q.timeout_ms > 0 => {
            let others = q.topics.iter().filter_map(|it| name_of(image, &it.name, it.topic_id));
            let names = q.topic_names.iter().map(|name| name.as_str()).chain(others);
            names.map(|name| (name, size(name))).collect()
        }
        _ => Vec::new(),
    };
    counts.into_iter().map(|(name, count)| (name.to_owned(), count as f64)).collect()
}

/// Leaves in `asked` only the topics that have certainly not changed. Returns the response's field
/// for the throttle time.
fn settle<'a>(
    reply: &'a mut Response,
    before: &Image,
    asked: &mut BTreeMap<String, f64>,
) -> Option<&'a mut i32> {
    let mut note = |code: i16, name: &str| {
        // A timeout does not cancel the change, so the client is charged for it.
        if code == 0 || code == ErrorCode::RequestTimedOut.code() {
            asked.remove(name);
        }
    };
    let Response::Message(response) = reply else { return None };
    match response {
        ResponseKind::CreateTopics(r) => {
            r.topics.iter().for_each(|it| note(it.error_code, &it.name));
            Some(&mut r.throttle_time_ms)
        }
        ResponseKind::CreatePartitions(r) => {
            r.results.iter().for_each(|it| note(it.error_code, &it.name));
            Some(&mut r.throttle_time_ms)
        }
        ResponseKind::DeleteTopics(r) => {
            for it in &r.responses {
                note(it.error_code, name_of(before, &it.name, it.topic_id).unwrap_or_default());
            }
            Some(&mut r.throttle_time_ms)
        }
        _ => None,
    }
}

fn name_of<'a>(image: &'a Image, name: &'a Option<TopicName>, id: Uuid) -> Option<&'a str> {
    match name {
        Some(name) => Some(name.as_str()),
        None => Some(&image.topic_by_id(TopicId(id))?.name),
    }
}

fn refusal(body: &RequestKind) -> Option<ResponseKind> {
    let code = ErrorCode::ThrottlingQuotaExceeded.code();
    Some(match body {
        RequestKind::CreateTopics(q) => {
            let refused = || CreatableTopicResult::default().with_error_code(code);
            let topics = q.topics.iter().map(|it| refused().with_name(it.name.clone()));
            CreateTopicsResponse::default().with_topics(topics.collect()).into()
        }
        RequestKind::CreatePartitions(q) => {
            let refused = || CreatePartitionsTopicResult::default().with_error_code(code);
            let topics = q.topics.iter().map(|it| refused().with_name(it.name.clone()));
            CreatePartitionsResponse::default().with_results(topics.collect()).into()
        }
        RequestKind::DeleteTopics(q) => {
            let refused =
                |name| DeletableTopicResult::default().with_error_code(code).with_name(name);
            let by_name = q.topic_names.iter().map(|name| refused(Some(name.clone())));
            let others =
                q.topics.iter().map(|it| refused(it.name.clone()).with_topic_id(it.topic_id));
            DeleteTopicsResponse::default().with_responses(by_name.chain(others).collect()).into()
        }
        _ => return None,
    })
}
