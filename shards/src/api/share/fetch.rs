//! ShareFetch (key 78) and ShareAcknowledge (key 79), versions 1 and 2. KIP-932, KIP-951 (current leader), KIP-1206
//! (acquire modes, 2), KIP-1222 (renewal, 2).
//!
//! The acknowledgements take effect before the handler first waits, so they count even if the client leaves. The fetch
//! reads while they are being stored.
//!
//! Departures: a session cannot be continued on another connection. MinBytes is ignored, because records that wait in the
//! broker would use up their lock. A member that is busy with a key at another broker gets a shorter wait.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use coordinators::consumer_groups::consumer_protocol::PartitionId;
use coordinators::consumer_groups::share_protocol::MEMBER_ID_MAX_BYTES;
use metadata::access::{Rate, Resource};
use metadata::TopicId;
use net::limits::Charge;
use net::wire::share::{SharePartition, ShareResponse};
use net::{ErrorCode, Request, RequestKind, Response};
use rt::ShardId;
use wal::GroupId;

use super::acknowledgements::{Fetch, ShareRequest};
use super::check_level;
use super::sessions::{self, Session, CLOSE, OPEN};
use crate::api::errors::Refusal;
use crate::api::records::current_leaders::CurrentLeaders;
use crate::api::software::is_librdkafka;
use crate::api::{quotas, Caller};
use crate::config::group_settings::GroupSettings;
use crate::fetch::sessions::TopicKey;
use crate::queues::delivery::{self, ResponseBudget};
use crate::queues::window::Holder;
use crate::queues::{busy_members, Queues};
use crate::shard::Broker;

/// A request holds memory itself, so an unlimited wait for more could deadlock.
const MEMORY_WAIT: Duration = Duration::from_secs(5);
/// The pause of a fetch that was woken for records that another member has got.
const LOST_RACE: Duration = Duration::from_millis(1);

pub(crate) async fn handle(broker: Broker, request: Request, body: RequestKind) -> Response {
    let mut handler = Handler {
        broker: &broker,
        request: &request,
        caller: Caller::of(&broker, &request),
        response: ShareResponse::default(),
        memory: broker.network().memory.charge(0),
        fetches_round_robin: false,
    };
    if let Err(Refusal { code, message }) = handler.run(&body).await {
        handler.response = ShareResponse {
            error: Some((code, message.unwrap_or_default())),
            ..Default::default()
        };
    }
    handler.finish()
}

struct Handler<'a> {
    broker: &'a Broker,
    request: &'a Request,
    caller: Option<Caller>,
    response: ShareResponse,
    /// For the records, until the connection accounts for the response.
    memory: Charge,
    /// Whether the group is ordered, and the client asks one broker after the other.
    fetches_round_robin: bool,
}

/// Partitions with their indexes in a list, by shard.
type ByShard = Vec<(ShardId, Vec<(usize, GroupId)>)>;

impl Handler<'_> {
    async fn run(&mut self, body: &RequestKind) -> Result<(), Refusal> {
        check_level(self.broker)?;
        let mut asked = match body {
            RequestKind::ShareFetch(body) => ShareRequest::of_fetch(body)?,
            RequestKind::ShareAcknowledge(body) => ShareRequest::of_acknowledge(body),
            _ => unreachable!("the table passes only these two"),
        };
        let session = match (self.enter(&asked), &asked.fetch) {
            (Err(refusal), Some(fetch)) if refusal.code == ErrorCode::ShareSessionLimitReached => {
                // Clients ask again at once.
                self.broker.shard().sleep(fetch.max_wait).await;
                return Err(refusal);
            }
            (session, _) => session?,
        };
        let (holder, fetch) =
            (session.borrow().holder.clone(), asked.fetch.take().filter(|_| asked.epoch != CLOSE));
        let acknowledging = self.acknowledge(&mut session.borrow_mut(), &mut asked);
        if let Some(fetch) = fetch {
            let (partitions, shards) = self.plan(&mut session.borrow_mut());
            self.fetch(&holder, &partitions, shards, fetch).await;
            // The first response of a session lists all its partitions.
            for partition in partitions.into_iter().filter(|_| asked.epoch == OPEN) {
                self.partition(partition);
            }
        }
        // The records of a closed session are released now.
        drop(session);
        for (partition, outcome) in acknowledging.await {
            self.partition(partition).acknowledge_error = outcome.err();
        }
        Ok(())
    }

    fn enter(&mut self, asked: &ShareRequest) -> Result<Rc<RefCell<Session>>, Refusal> {
        let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
        if asked.group.is_empty() {
            return invalid("GroupId can't be empty.");
        }
        if self.caller.as_ref().is_some_and(|it| !it.may(Resource::Group, &asked.group)) {
            return Err(Refusal::bare(ErrorCode::GroupAuthorizationFailed));
        }
        match asked.fetch {
            _ if !(1..=MEMBER_ID_MAX_BYTES).contains(&asked.member.len()) => {
                return invalid("MemberId must have 1 to 36 bytes.")
            }
            None if asked.epoch == OPEN => {
                return Err(Refusal::new(
                    ErrorCode::InvalidShareSessionEpoch,
                    "Only a fetch opens a share session.",
                ))
            }
            Some(_) if asked.epoch == OPEN && !asked.acknowledged.is_empty() => {
                return invalid("The first request of a share session can't have acknowledgements.")
            }
            _ => {}
        }
        let (broker, image) = (self.broker, self.broker.image());
        let config = GroupSettings::of(&broker.options().settings, &image, &asked.group);
        self.response.lock_timeout_ms = config.lock_duration().as_millis() as i32;
        self.fetches_round_robin = config.orders_keys() && is_librdkafka(&self.request.context);
        let (names, most) =
            ((&*asked.group, &*asked.member), config.limit("group.share.max.share.sessions"));
        let session = sessions::enter(broker, &self.request.context, names, asked.epoch, most)?;
        let Some(fetch) = asked.fetch.as_ref().filter(|_| asked.epoch != CLOSE) else {
            return Ok(session);
        };
        let new = session.borrow_mut().update(&fetch.named, &fetch.forgotten)?;
        for (shard, partitions) in self.by_shard(&new, |_, _, _| ()) {
            let group = session.borrow().holder.group.clone();
            drop(broker.call(shard, move |broker| {
                partitions
                    .iter()
                    .for_each(|(_, it)| Queues::of(&broker).check(&broker, &group, *it));
                std::future::ready(())
            }));
        }
        Ok(session)
    }

    /// Sends the acknowledgements to their shards. The future resolves when they are stored.
    fn acknowledge(
        &mut self,
        session: &mut Session,
        asked: &mut ShareRequest,
    ) -> impl Future<Output = Vec<(PartitionId, Result<(), ErrorCode>)>> + use<> {
        let (mut outcomes, mut by_shard) = (Vec::new(), BTreeMap::<ShardId, Vec<_>>::new());
        for (partition, acknowledgements) in std::mem::take(&mut asked.acknowledged) {
            match self.locate(partition).and_then(|group| Ok((partition, group, acknowledgements?)))
            {
                Ok(valid) => by_shard.entry(self.broker.shard_of(valid.1)).or_default().push(valid),
                Err(error) => outcomes.push((partition, Err(error))),
            }
        }
        // A renewal moves the lock to this session.
        session.shards.extend(by_shard.keys());
        let calls = Vec::from_iter(by_shard.into_iter().map(|(shard, all)| {
            let holder = session.holder.clone();
            self.broker.call(shard, move |broker| {
                let queues = Queues::of(&broker);
                let applied =
                    Vec::from_iter(all.iter().map(|(partition, group, acknowledgements)| {
                        let (partition, stored) = (
                            *partition,
                            queues.acknowledge(&holder, *group, &broker, acknowledgements),
                        );
                        async move { (partition, stored.await) }
                    }));
                rt::join_all(applied)
            })
        }));
        async move {
            outcomes.extend(rt::join_all(calls).await.into_iter().flatten());
            outcomes
        }
    }

    /// The session's partitions. Each fetch begins with another one, so that none starves.
    fn plan(&mut self, session: &mut Session) -> (Vec<PartitionId>, ByShard) {
        let mut partitions = Vec::from_iter(session.partitions.iter().copied());
        let first = session.fetches % partitions.len().max(1);
        session.fetches = session.fetches.wrapping_add(1);
        partitions.rotate_left(first);
        let shards = self.by_shard(&partitions, |it, partition, error| {
            it.partition(partition).fetch_error = Some(error)
        });
        session.shards.extend(shards.iter().map(|(shard, _)| *shard));
        (partitions, shards)
    }

    fn by_shard(
        &mut self,
        partitions: &[PartitionId],
        fail: impl Fn(&mut Self, PartitionId, ErrorCode),
    ) -> ByShard {
        let mut shards = ByShard::new();
        for (slot, partition) in partitions.iter().enumerate() {
            let Ok(group) = self.locate(*partition).map_err(|error| fail(self, *partition, error))
            else {
                continue;
            };
            let shard = self.broker.shard_of(group);
            match shards.iter_mut().find(|(known, _)| *known == shard) {
                Some((_, own)) => own.push((slot, group)),
                None => shards.push((shard, vec![(slot, group)])),
            }
        }
        shards
    }

    fn locate(&self, (topic, number): PartitionId) -> Result<GroupId, ErrorCode> {
        if self.caller.as_ref().is_some_and(|it| !it.may_fetch(&TopicKey::Id(topic), false)) {
            return Err(ErrorCode::TopicAuthorizationFailed);
        }
        self.broker.metadata().with_image(|image| {
            let topic = image.topic_by_id(TopicId(topic)).ok_or(ErrorCode::UnknownTopicId)?;
            topic.partition(number).map(|it| it.group).ok_or(ErrorCode::UnknownTopicOrPartition)
        })
    }

    /// Acquires until there are records, or an error to which the client must react, or the time is over.
    async fn fetch(
        &mut self,
        holder: &Holder,
        partitions: &[PartitionId],
        shards: ByShard,
        fetch: Fetch,
    ) {
        let (broker, shard, mut budget) = (self.broker, self.broker.shard(), fetch.budget);
        let burst = quotas::Quotas::of(broker)
            .find(self.request, Rate::Fetch)
            .map_or(u32::MAX, |it| it.burst() as u32);
        budget.bytes =
            budget.bytes.min(broker.metadata().config().fetch_max_bytes.min(burst.max(1)) as usize);
        let session_end = self.request.context.session_end.get();
        let is_busy = self.fetches_round_robin && busy_members::is_busy_elsewhere(broker, holder);
        let max_wait =
            if is_busy { fetch.max_wait.min(busy_members::WAIT) } else { fetch.max_wait };
        let deadline = (shard.now() + max_wait).min(session_end.unwrap_or(rt::Instant::FAR));
        for round in (0_u64..).take_while(|_| !budget.is_full()) {
            let Ok(memory) =
                shard.timeout(MEMORY_WAIT, broker.network().memory.grant(budget.bytes)).await
            else {
                return;
            };
            let budget = ResponseBudget { bytes: budget.bytes.min(memory.bytes()), ..budget };
            // The grant only limits the response. Each partition reserves what it expects to read.
            drop(memory);
            if self.is_revoked(holder, partitions, &shards) {
                return;
            }
            if self.acquire(holder, partitions, &shards, budget).await || shard.now() >= deadline {
                return;
            }
            if round > 0 {
                shard.sleep(LOST_RACE).await;
            }
            let waits = Vec::from_iter(shards.iter().cloned().map(|(shard, own)| {
                let holder = holder.clone();
                broker.call(shard, move |broker| delivery::wait(broker, holder, own))
            }));
            if waits.is_empty() {
                return shard.sleep_until(deadline).await;
            }
            if shard.timeout_at(deadline, rt::first(waits)).await.is_err() {
                return;
            }
        }
    }

    /// Whether the caller has lost a permission while the fetch waited. Its next request gets the error.
    fn is_revoked(
        &mut self,
        holder: &Holder,
        partitions: &[PartitionId],
        shards: &ByShard,
    ) -> bool {
        let Some(caller) = self.caller.clone().and_then(Caller::with_newer_image) else {
            return false;
        };
        let has_group = self.caller.insert(caller).may(Resource::Group, &holder.group);
        !has_group
            || shards
                .iter()
                .flat_map(|(_, own)| own)
                .any(|(slot, _)| self.locate(partitions[*slot]).is_err())
    }

    /// Returns whether the response must be sent now.
    async fn acquire(
        &mut self,
        holder: &Holder,
        partitions: &[PartitionId],
        shards: &ByShard,
        mut budget: ResponseBudget,
    ) -> bool {
        for (shard, own) in shards {
            if budget.is_full() {
                break;
            }
            for (slot, _) in own {
                // The error of an earlier round.
                if let Some(topic) = self.response.topics.get_mut(&partitions[*slot].0) {
                    topic.remove(&partitions[*slot].1);
                }
            }
            let (member, own) = (holder.clone(), own.clone());
            let acquiring = self
                .broker
                .call(*shard, move |broker| delivery::acquire(broker, member, own, budget));
            let (deliveries, left) = acquiring.await;
            self.memory.set(self.memory.bytes() + budget.bytes - left.bytes);
            budget = left;
            for (slot, delivery) in deliveries {
                if self.fetches_round_robin && delivery.as_ref().is_ok_and(|it| it.has_followers) {
                    busy_members::announce(self.broker, holder);
                }
                let partition = self.partition(partitions[slot]);
                match delivery {
                    Ok(it) => (partition.records, partition.acquired) = (it.records, it.acquired),
                    Err(error) => partition.fetch_error = Some(error),
                }
            }
        }
        let mut errors = self
            .response
            .topics
            .values()
            .flat_map(BTreeMap::values)
            .filter_map(|it| it.fetch_error);
        !budget.is_empty || errors.any(|error| error != ErrorCode::UnknownTopicOrPartition)
    }

    fn partition(&mut self, (topic, number): PartitionId) -> &mut SharePartition {
        self.response.topics.entry(topic).or_default().entry(number).or_default()
    }

    fn finish(self) -> Response {
        let Handler { broker, request, mut response, .. } = self;
        let (image, mut leaders, mut bytes) = (
            broker.image(),
            CurrentLeaders::new(broker.cluster(), broker.options(), &request.context),
            0,
        );
        response.error.iter().for_each(|(code, _)| {
            broker.stats().count_error(&request.context, request.api_key, code.code())
        });
        response.topics.retain(|_, partitions| !partitions.is_empty());
        for (topic, partitions) in &mut response.topics {
            for (number, it) in partitions {
                bytes += it.records.iter().map(bytes::Bytes::len).sum::<usize>();
                let found = image.topic_by_id(TopicId(*topic)).and_then(|it| it.partition(*number));
                let group = found.map(|it| it.group);
                group.inspect(|group| request.context.note_records(group.0, &it.records));
                for error in [it.fetch_error, it.acknowledge_error].into_iter().flatten() {
                    broker.stats().count_error(&request.context, request.api_key, error.code());
                    it.current_leader = it.current_leader.or(leaders.after(error, group));
                }
            }
        }
        response.node_endpoints = leaders.endpoints();
        response.throttle_time_ms =
            quotas::Quotas::of(broker).charge_bytes(request, Rate::Fetch, bytes);
        broker.stats().fetched(bytes as u64);
        Response::Encoded(response.encode(request.api_key, request.version))
    }
}
