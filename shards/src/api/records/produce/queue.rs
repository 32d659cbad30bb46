//! Where the Produce requests of one connection enter: it has them checked, and sends their batches to their shards.
//!
//! It keeps the [`Broker`] for that hop and for futures that outlive a call, and lends its parts to `check.rs` and
//! `in_flight.rs`. A batch gets a future of its own only if it needs another shard, fails, waits for more than one
//! event, or arrives behind a request that takes long.

use std::cell::RefCell;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::BytesMut;
use kafka_protocol::messages::ProduceRequest;
use metadata::access::Rate;
use net::phases::Timed;
use net::produce::Reply;
use net::{ConnectionContext, LocalFuture, Request};
use rt::{Instant, Shard};
use wal::GroupId;

use super::append::{conclude, Started};
use super::check::{batches, track_failures, Checked, Checker, Checks};
use super::in_flight::{InFlight, Pending, PendingBatch, Progress, Responder, KEPT_ITEMS};
use super::schemas::SchemaCheck;
use super::{append_all, appender, deferred, start, PartitionRequest, PartitionResponse};
use crate::api::authorization::Caller;
use crate::api::quotas::{self, Quotas};
use crate::api::scatter::Scatter;
use crate::shard::stats::Stats;
use crate::shard::Broker;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Queue(Rc<RefCell<State>>);

struct State {
    broker: Broker,
    context: Rc<ConnectionContext>,
    in_flight: InFlight,
    /// Requests that start at the same time share a reading of the wall clock.
    clock: (Instant, i64),
    /// Space for the results of a request's checks.
    checked: Vec<Checked>,
}

impl Queue {
    pub(crate) fn new(broker: &Broker, context: &Rc<ConnectionContext>) -> Queue {
        Queue(Rc::new(RefCell::new(State {
            broker: broker.clone(),
            context: context.clone(),
            in_flight: InFlight::new(broker.shard()),
            clock: (Instant::FAR, 0),
            checked: Vec::new(),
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
            throttle_time_ms: Quotas::of(broker).charge_bytes(
                request,
                Rate::Produce,
                size_bytes as usize,
            ),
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
        run_checks(broker, &checks, request, body, &mut checked);
        if !checked.iter().any(|it| matches!(it, Checked::Deferred(..))) {
            all.send(pending, body, checked, now);
            return None;
        }
        let (queue, broker, body) = (self.clone(), broker.clone(), body.clone());
        let client_id = request.client_id.clone().unwrap_or_default();
        Some(Box::pin(async move {
            deferred::complete(&checks, &broker, &client_id, &body, now, &mut checked).await;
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
        let State { broker, context: connection, in_flight, .. } = &mut *self.0.borrow_mut();
        let responder = Responder {
            shard: broker.shard(),
            stats: broker.stats(),
            cluster: broker.cluster(),
            options: broker.options(),
            directories: broker.directories(),
            connection,
        };
        let conclude = |group, started, at| concluding(broker, group, Ok(started), at);
        in_flight.poll_oldest(&responder, conclude, context, response)
    }
}

impl State {
    /// This shard begins its part last, so that the others work meanwhile.
    fn send(
        &mut self,
        mut request: Pending,
        body: &ProduceRequest,
        mut checked: Vec<Checked>,
        read_at: Instant,
    ) {
        let State { broker, context, in_flight, .. } = self;
        let first = in_flight.batches.len();
        let (mut scatter, mut has_failure) = (None::<Scatter<_, _>>, false);
        for ((topic, data), checked) in batches(body).zip(&mut checked) {
            has_failure |= track_failures(broker.early_failures(), topic, data, checked);
        }
        let slowed_ms = slow_down(broker.shard(), broker.stats(), context, &checked);
        request.throttle_time_ms = request.throttle_time_ms.max(slowed_ms);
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
        in_flight.batches.reserve(request.batches);
        let is_held_up = in_flight.holds_up(&request);
        for ((_, data), checked) in batches(body).zip(checked.drain(..)) {
            let (group, progress) = match checked {
                Checked::For(group, what) if is_here(group) => {
                    (Some(group), start_here(broker, group, &what, request.at, is_held_up))
                }
                Checked::For(group, _) => (Some(group), Progress::Elsewhere),
                Checked::Refused(refused) => {
                    (None, Progress::Done(PartitionResponse::refused(refused, -1)))
                }
                Checked::Deferred(..) => unreachable!("the checks are complete"),
            };
            in_flight.batches.push_back(PendingBatch { partition: data.index, group, progress });
        }
        // The connection must not move away from the shard that remembers its failure.
        let stays =
            || has_failure || in_flight.batches.range(first..).flat_map(|it| it.group).any(is_here);
        context.note_produce(other.filter(|_| !stays()), request.size_bytes);
        let topics = body.topic_data.iter();
        in_flight
            .topics
            .extend(topics.map(|it| (it.name.clone(), it.topic_id, it.partition_data.len())));
        request.sent_count = context.retry_order().sent_count();
        in_flight.requests.push_back(request);
        checked.shrink_to(KEPT_ITEMS);
        self.checked = checked;
    }
}

/// Runs the checks that need not wait. Only the validation of schemas calls a feature.
fn run_checks(
    broker: &Broker,
    checks: &Checks,
    request: &Request,
    body: &ProduceRequest,
    results: &mut Vec<Checked>,
) {
    let checker = Checker {
        metadata: broker.metadata(),
        directories: broker.directories(),
        state_limits: broker.state_limits(),
        validators: broker.validators(),
        workers: broker.validation_workers(),
        refusals: &broker.stats().refusals,
    };
    let caller = Caller::of(broker, request);
    broker.metadata().with_image(|image| {
        checks.run((&checker, image), caller, body, results, |topic, batch| {
            let client = checks.client(request.client_id.as_deref().unwrap_or_default());
            SchemaCheck { broker, topic, client, effort: &checks.effort }.at_once(batch)
        })
    });
}

/// Mutes the connection if it writes faster than compaction allows. Returns `throttle_time_ms`.
fn slow_down(
    shard: &Shard,
    stats: &Stats,
    context: &ConnectionContext,
    checked: &[Checked],
) -> i32 {
    let appends = checked.iter().filter_map(|it| match it {
        Checked::For(group, PartitionRequest::Append(append)) => {
            Some((*group, append.batch.bytes.len()))
        }
        _ => None,
    });
    let time = stats.backlog.slowing.charge(shard, appends);
    if !time.is_zero() {
        quotas::mute(shard, context, time);
    }
    time.as_millis() as i32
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

/// Starts the append of a batch whose partition is on this shard.
fn start_here(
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
            let concluding = async move { conclude(&appender(&own), group, Ok(started), at).await };
            Progress::Concluding(Box::pin(broker.shard().spawn(concluding)))
        }
        Ok(started) => Progress::Started(group, started),
        refused => concluding(broker, group, refused, at),
    }
}

/// The future outlives this call, so it cannot borrow the parts. The handle keeps them all with one reference count.
fn concluding(
    broker: &Broker,
    group: GroupId,
    started: Result<Started, PartitionResponse>,
    at: Instant,
) -> Progress {
    let broker = broker.clone();
    Progress::Concluding(Box::pin(
        async move { conclude(&appender(&broker), group, started, at).await },
    ))
}
