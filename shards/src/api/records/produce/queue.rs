//! The Produce requests of one connection, from their checks to their responses.
//!
//! The requests, their topics and their batches lie in three lists that are used again, each in the order of arrival.
//! Only the oldest request is polled, so one timer serves all. A batch gets a future of its own only if it needs
//! another shard, fails, waits for more than one event, or arrives behind a request that takes long.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{ready, Context, Poll};

use bytes::BytesMut;
use kafka_protocol::messages::{ProduceRequest, TopicName};
use metadata::access::Rate;
use net::phases::Timed;
use net::produce::Reply;
use net::wire::ProduceWriter;
use net::{ApiKey, ConnectionContext, ErrorCode, LocalFuture, Request};
use rt::{Instant, Shard, Sleep};
use wal::GroupId;

use super::append::{conclude, Started};
use super::batch_wait::CHECK_INTERVAL;
use super::check::{batches, track_failures, Checked, Checks};
use super::{append_all, appender, start, PartitionRequest, PartitionResponse};
use crate::api::quotas;
use crate::api::records::current_leaders::{
    awaits_successor, CurrentLeaders, SUCCESSOR_INTERVAL, SUCCESSOR_WAIT_MAX,
};
use crate::api::scatter::Scatter;
use crate::shard::stats::Stats;
use crate::shard::Broker;

/// The maximum capacity that an empty list keeps.
const KEPT_ITEMS: usize = 32;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Queue(Rc<RefCell<InFlight>>);

struct InFlight {
    broker: Broker,
    context: Rc<ConnectionContext>,
    requests: VecDeque<Pending>,
    /// Each with its name, its id, and the number of its batches.
    topics: VecDeque<(TopicName, uuid::Uuid, usize)>,
    batches: VecDeque<PendingBatch>,
    /// The number of the oldest request's first batches that need no more polls.
    settled: usize,
    /// Never later than the deadline of a request that waits.
    timer: Sleep,
    /// Requests that start at the same time share a reading of the wall clock.
    clock: (Instant, i64),
    /// Space for the results of a request's checks.
    checked: Vec<Checked>,
}

struct Pending {
    version: i16,
    size_bytes: u32,
    throttle_time_ms: i32,
    needs_no_response: bool,
    at: Instant,
    until: Instant,
    topics: usize,
    batches: usize,
    /// The count of the connection's `RetryOrder`, with the batches of this request.
    sent_count: u64,
    /// The responses for its batches on other shards.
    elsewhere: Option<LocalFuture<Vec<PartitionResponse>>>,
}

struct PendingBatch {
    partition: i32,
    /// None if no shard is asked.
    group: Option<GroupId>,
    progress: Progress,
}

enum Progress {
    Started(GroupId, Started),
    Concluding(LocalFuture<PartitionResponse>),
    Elsewhere,
    Done(PartitionResponse),
}

impl Queue {
    pub(crate) fn new(broker: &Broker, context: &Rc<ConnectionContext>) -> Queue {
        let (requests, topics, batches, settled, checked) = Default::default();
        Queue(Rc::new(RefCell::new(InFlight {
            broker: broker.clone(),
            context: context.clone(),
            requests,
            topics,
            batches,
            settled,
            timer: broker.shard().sleep_until(Instant::FAR),
            clock: (Instant::FAR, 0),
            checked,
        })))
    }

    /// Checks a request and sends its batches to their partitions. If a check has to wait, the returned
    /// future does that, and no other request may start before it ends.
    pub(crate) fn start(
        &self,
        request: &Request,
        body: &ProduceRequest,
        now: Instant,
    ) -> Option<LocalFuture<()>> {
        let all = &mut *self.0.borrow_mut();
        let (broker, size_bytes) = (&all.broker, request.size_bytes);
        if all.clock.0 != now {
            all.clock = (now, broker.shard().wall_ms());
        }
        let pending = Pending {
            version: request.version,
            size_bytes,
            throttle_time_ms: quotas::charge(broker, request, Rate::Produce, size_bytes as usize),
            needs_no_response: body.acks == 0,
            at: now,
            until: now + super::timeout(body),
            topics: body.topic_data.len(),
            batches: batches(body).count(),
            sent_count: 0,
            elsewhere: None,
        };
        if pending.batches == 0 {
            warn_of_empty(broker.shard(), broker.stats(), request);
        }
        let checks = Checks::new(broker.options(), request, body, all.clock.1);
        let mut checked = std::mem::take(&mut all.checked);
        checked.reserve(pending.batches);
        broker
            .metadata()
            .with_image(|image| checks.run((broker, image), request, body, &mut checked));
        if !checked.iter().any(|it| matches!(it, Checked::Deferred(..))) {
            all.send(pending, body, checked, now);
            return None;
        }
        let (queue, broker, body) = (self.clone(), broker.clone(), body.clone());
        let client_id = request.client_id.clone().unwrap_or_default();
        Some(Box::pin(async move {
            checks.run_deferred(&broker, (&client_id, &body, now), &mut checked).await;
            let at = broker.shard().now();
            let pending = Pending { at, until: at + super::timeout(&body), ..pending };
            queue.0.borrow_mut().send(pending, &body, checked, now);
        }))
    }

    /// Removes the oldest request when all its batches have their responses, and appends its response.
    pub(crate) fn poll_oldest(
        &self,
        context: &mut Context<'_>,
        response: &mut BytesMut,
    ) -> Poll<Reply> {
        let all = &mut *self.0.borrow_mut();
        ready!(all.poll_responses(context));
        let reply = all.reply(response);
        if all.requests.is_empty() {
            restart(&mut all.requests);
            restart(&mut all.topics);
            restart(&mut all.batches);
        }
        Poll::Ready(reply)
    }
}

impl InFlight {
    /// This shard begins its part last, so that the others work meanwhile.
    fn send(
        &mut self,
        mut request: Pending,
        body: &ProduceRequest,
        mut checked: Vec<Checked>,
        read_at: Instant,
    ) {
        let (broker, first) = (&self.broker, self.batches.len());
        let (mut scatter, mut has_failure) = (None::<Scatter<_, _>>, false);
        for ((topic, data), checked) in batches(body).zip(&mut checked) {
            has_failure |= track_failures(broker.early_failures(), topic, data, checked);
        }
        request.throttle_time_ms = request.throttle_time_ms.max(self.slow_down(&checked));
        // Nothing in the request precedes the first batch, so all its waits are its own.
        if let Some(Checked::For(_, PartitionRequest::Append(append))) = checked.first_mut() {
            append.timed_since = broker.network().phases.sample(Timed::Produce, read_at);
        }
        let is_here = |group: GroupId| broker.shard_of(group) == broker.shard().id();
        for checked in &checked {
            match checked {
                Checked::For(group, what) if !is_here(*group) => {
                    scatter.get_or_insert_default().ask(broker, *group, what.clone())
                }
                _ => {}
            }
        }
        let other = scatter.as_ref().and_then(Scatter::only_shard);
        request.elsewhere =
            scatter.map(|it| Box::pin(it.send(broker, append_all)) as LocalFuture<_>);
        self.batches.reserve(request.batches);
        let is_held_up =
            self.requests.front().is_some_and(|it| it.at + CHECK_INTERVAL < request.at);
        for ((_, data), checked) in batches(body).zip(checked.drain(..)) {
            let (group, progress) = match checked {
                Checked::For(group, what) if is_here(group) => {
                    (Some(group), Progress::start(broker, group, &what, request.at, is_held_up))
                }
                Checked::For(group, _) => (Some(group), Progress::Elsewhere),
                Checked::Refused(refused) => {
                    (None, Progress::Done(PartitionResponse::refused(refused, -1)))
                }
                Checked::Deferred(..) => unreachable!("the checks are complete"),
            };
            self.batches.push_back(PendingBatch { partition: data.index, group, progress });
        }
        // The connection must not move away from the shard that remembers its failure.
        let stays =
            || has_failure || self.batches.range(first..).flat_map(|it| it.group).any(is_here);
        self.context.note_produce(other.filter(|_| !stays()), request.size_bytes);
        let topics = body.topic_data.iter();
        self.topics
            .extend(topics.map(|it| (it.name.clone(), it.topic_id, it.partition_data.len())));
        request.sent_count = self.context.retry_order().sent_count();
        self.requests.push_back(request);
        checked.shrink_to(KEPT_ITEMS);
        self.checked = checked;
    }

    /// Mutes the connection if it writes faster than compaction allows. Returns `throttle_time_ms`.
    fn slow_down(&self, checked: &[Checked]) -> i32 {
        let appends = checked.iter().filter_map(|it| match it {
            Checked::For(group, PartitionRequest::Append(append)) => {
                Some((*group, append.batch.bytes.len()))
            }
            _ => None,
        });
        let time = self.broker.stats().backlog.slowing.charge(self.broker.shard(), appends);
        if !time.is_zero() {
            quotas::mute(&self.broker, &self.context, time);
        }
        time.as_millis() as i32
    }

    /// Waits for this shard first, so that the others need not wake it.
    fn poll_responses(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let request = self.requests.front_mut().expect("a request was started");
        for batch in self.batches.range_mut(self.settled..request.batches) {
            ready!(batch.progress.poll(&self.broker, request, &mut self.timer, context));
            self.settled += 1;
        }
        if let Some(elsewhere) = &mut request.elsewhere {
            let responses = ready!(elsewhere.as_mut().poll(context));
            let batches = self.batches.iter_mut().map(|batch| &mut batch.progress);
            let waiting = batches.filter(|it| matches!(it, Progress::Elsewhere));
            responses
                .into_iter()
                .zip(waiting)
                .for_each(|(response, it)| *it = Progress::Done(response));
            request.elsewhere = None;
        }
        let lacks_leader = |batch: &PendingBatch| match &batch.progress {
            Progress::Done(response) => {
                awaits_successor(self.broker.cluster(), response.error, batch.group)
            }
            _ => false,
        };
        while self.batches.range(..request.batches).any(lacks_leader) {
            let next = self.broker.shard().now() + SUCCESSOR_INTERVAL;
            if next > request.until.min(request.at + SUCCESSOR_WAIT_MAX) {
                break;
            }
            self.timer.reset(next);
            ready!(Pin::new(&mut self.timer).poll(context));
        }
        self.settled = 0;
        Poll::Ready(())
    }

    fn reply(&mut self, response: &mut BytesMut) -> Reply {
        let request = self.requests.pop_front().expect("a request was started");
        self.context.retry_order().responded(request.sent_count, || self.broker.shard().now());
        let topics = self.topics.drain(..request.topics);
        let mut responses = self.batches.drain(..request.batches).map(|batch| {
            let Progress::Done(reply) = batch.progress else {
                unreachable!("all batches of the request have their answers")
            };
            self.broker.stats().count_error(&self.context, ApiKey::Produce, reply.error.code());
            if reply.error == ErrorCode::NotEnoughReplicas {
                self.context.note_refusal();
            }
            (batch.partition, batch.group, reply)
        });
        if request.needs_no_response {
            // Closing makes the client look for the leaders, but also drops the requests that are on
            // their way. So a refusal that spares the node's other partitions must not close.
            let closes = |error| match error {
                ErrorCode::None | ErrorCode::NotEnoughReplicas => false,
                ErrorCode::KafkaStorageError => self.broker.directories().is_full(),
                _ => true,
            };
            return match responses.filter(|(.., reply)| closes(reply.error)).count() {
                0 => Reply::None,
                _ => Reply::Close { reason: "a produce with acks=0 failed" },
            };
        }
        let mut leaders =
            CurrentLeaders::new(self.broker.cluster(), self.broker.options(), &self.context);
        let mut writer = ProduceWriter::new(response, request.version, request.topics);
        for (name, id, count) in topics {
            let partitions = responses.by_ref().take(count).map(|(partition, group, reply)| {
                let leader = leaders.after(reply.error, group);
                reply.on_wire(partition, leader)
            });
            writer.topic(&name.0, id, partitions);
        }
        writer.finish(request.throttle_time_ms, &leaders.endpoints());
        Reply::Written
    }
}

/// The response cannot carry an error, so the log is the only place to tell.
#[cold]
fn warn_of_empty(shard: &Shard, stats: &Stats, request: &Request) {
    if stats.should_warn_of_empty_produce(shard.now()) {
        tracing::warn!(
            peer = %request.context.peer,
            client_id = ?request.client_id.as_deref().unwrap_or_default(),
            "a Produce request has no records. KafkaJS can send such requests after a broker has \
             failed, and then drops records but reports success: restart that producer"
        );
    }
}

impl Progress {
    fn start(
        broker: &Broker,
        group: GroupId,
        what: &PartitionRequest,
        at: Instant,
        is_held_up: bool,
    ) -> Progress {
        match start(broker, group, what) {
            // Only the oldest request is polled, so a timed batch needs a task to see its events. So
            // does one behind a request that takes long, or a stall of its partition would go unnoticed.
            Ok(started) if started.is_timed() || is_held_up => {
                let own = broker.clone();
                let concluding =
                    async move { conclude(&appender(&own), group, Ok(started), at).await };
                Progress::Concluding(Box::pin(broker.shard().spawn(concluding)))
            }
            Ok(started) => Progress::Started(group, started),
            refused => Progress::concluding(broker, group, refused, at),
        }
    }

    fn concluding(
        broker: &Broker,
        group: GroupId,
        started: Result<Started, PartitionResponse>,
        at: Instant,
    ) -> Progress {
        let broker = broker.clone();
        Progress::Concluding(Box::pin(async move {
            conclude(&appender(&broker), group, started, at).await
        }))
    }

    /// Ready when this shard has nothing more to do for the batch.
    fn poll(
        &mut self,
        broker: &Broker,
        request: &Pending,
        timer: &mut Sleep,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        if let Progress::Started(group, started) = self {
            match started.poll_success(broker.stats(), *group, context) {
                Poll::Ready(Some(response)) => {
                    *self = Progress::Done(response);
                    return Poll::Ready(());
                }
                Poll::Ready(None) => {}
                Poll::Pending => {
                    let until = request.until.min(request.at + CHECK_INTERVAL);
                    ready!(poll_deadline(timer, until, context));
                }
            }
        }
        *self = match std::mem::replace(self, Progress::Elsewhere) {
            Progress::Started(group, it) => Progress::concluding(broker, group, Ok(it), request.at),
            other => other,
        };
        if let Progress::Concluding(concluding) = self {
            *self = Progress::Done(ready!(concluding.as_mut().poll(context)));
        }
        Poll::Ready(())
    }
}

/// Ready at `until`. The timer is set again only if it is too late or has fired, which is seldom.
fn poll_deadline(timer: &mut Sleep, until: Instant, context: &mut Context<'_>) -> Poll<()> {
    if timer.deadline() < until {
        ready!(Pin::new(&mut *timer).poll(context));
    }
    if timer.deadline() != until {
        timer.reset(until);
    }
    Pin::new(timer).poll(context)
}

/// Lets an empty list begin at the start of its memory again, which is probably cached.
fn restart<T>(list: &mut VecDeque<T>) {
    list.clear();
    list.shrink_to(KEPT_ITEMS);
}
