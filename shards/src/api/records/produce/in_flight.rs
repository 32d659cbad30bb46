//! The Produce requests of one connection whose batches have been sent, until they have their responses.
//!
//! The requests, their topics and their batches lie in three lists that are used again, each in the order of arrival.
//! Only the oldest request is polled, so one timer serves all. Runs on the shard of the connection.

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{ready, Context, Poll};

use bytes::BytesMut;
use kafka_protocol::messages::TopicName;
use net::produce::Reply;
use net::wire::ProduceWriter;
use net::{ApiKey, ConnectionContext, ErrorCode, LocalFuture};
use rt::{Instant, Shard, Sleep};
use wal::GroupId;

use super::append::Started;
use super::batch_wait::CHECK_INTERVAL;
use super::PartitionResponse;
use crate::api::records::current_leaders::{
    awaits_successor, CurrentLeaders, SUCCESSOR_INTERVAL, SUCCESSOR_WAIT_MAX,
};
use crate::config::Options;
use crate::shard::cluster_view::ClusterView;
use crate::shard::disks::directories::DataDirectories;
use crate::shard::stats::Stats;

/// The maximum capacity that an empty list keeps.
pub(super) const KEPT_ITEMS: usize = 32;

/// The connection, and the parts of its shard that a response needs. It only borrows them.
pub(super) struct Responder<'a> {
    pub shard: &'a Shard,
    pub stats: &'a Stats,
    pub cluster: &'a ClusterView,
    pub options: &'a Options,
    pub directories: &'a DataDirectories,
    pub connection: &'a Rc<ConnectionContext>,
}

pub(super) struct InFlight {
    pub requests: VecDeque<Pending>,
    /// Each with its name, its id, and the number of its batches.
    pub topics: VecDeque<(TopicName, uuid::Uuid, usize)>,
    pub batches: VecDeque<PendingBatch>,
    /// The number of the oldest request's first batches that need no more polls.
    settled: usize,
    /// Never later than the deadline of a request that waits.
    timer: Sleep,
}

pub(super) struct Pending {
    pub version: i16,
    pub size_bytes: u32,
    pub throttle_time_ms: i32,
    pub needs_no_response: bool,
    pub at: Instant,
    pub until: Instant,
    pub topics: usize,
    pub batches: usize,
    /// The count of the connection's `RetryOrder`, with the batches of this request.
    pub sent_count: u64,
    /// The responses for its batches on other shards.
    pub elsewhere: Option<LocalFuture<Vec<PartitionResponse>>>,
}

pub(super) struct PendingBatch {
    pub partition: i32,
    /// None if no shard is asked.
    pub group: Option<GroupId>,
    pub progress: Progress,
}

pub(super) enum Progress {
    Started(GroupId, Started),
    Concluding(LocalFuture<PartitionResponse>),
    Elsewhere,
    Done(PartitionResponse),
}

impl InFlight {
    pub(crate) fn new(shard: &Shard) -> InFlight {
        let (requests, topics, batches, settled) = Default::default();
        InFlight { requests, topics, batches, settled, timer: shard.sleep_until(Instant::FAR) }
    }

    /// Whether this new request arrives behind one that takes long.
    pub(crate) fn holds_up(&self, request: &Pending) -> bool {
        self.requests.front().is_some_and(|it| it.at + CHECK_INTERVAL < request.at)
    }

    /// Removes the oldest request when all its batches have their responses, and appends its response.
    /// `conclude` gives a future of its own to a batch that needs more than a single wait.
    pub(crate) fn poll_oldest(
        &mut self,
        responder: &Responder<'_>,
        conclude: impl Fn(GroupId, Started, Instant) -> Progress,
        context: &mut Context<'_>,
        response: &mut BytesMut,
    ) -> Poll<Reply> {
        ready!(self.poll_responses(responder, &conclude, context));
        let reply = self.reply(responder, response);
        if self.requests.is_empty() {
            restart(&mut self.requests);
            restart(&mut self.topics);
            restart(&mut self.batches);
        }
        Poll::Ready(reply)
    }

    /// Waits for this shard first, so that the others need not wake it.
    fn poll_responses(
        &mut self,
        responder: &Responder<'_>,
        conclude: &impl Fn(GroupId, Started, Instant) -> Progress,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        let request = self.requests.front_mut().expect("a request was started");
        for batch in self.batches.range_mut(self.settled..request.batches) {
            ready!(batch.progress.poll(
                responder.stats,
                conclude,
                request,
                &mut self.timer,
                context
            ));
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
                awaits_successor(responder.cluster, response.error, batch.group)
            }
            _ => false,
        };
        while self.batches.range(..request.batches).any(lacks_leader) {
            let next = responder.shard.now() + SUCCESSOR_INTERVAL;
            if next > request.until.min(request.at + SUCCESSOR_WAIT_MAX) {
                break;
            }
            self.timer.reset(next);
            ready!(Pin::new(&mut self.timer).poll(context));
        }
        self.settled = 0;
        Poll::Ready(())
    }

    fn reply(&mut self, responder: &Responder<'_>, response: &mut BytesMut) -> Reply {
        let request = self.requests.pop_front().expect("a request was started");
        responder.connection.retry_order().responded(request.sent_count, || responder.shard.now());
        let topics = self.topics.drain(..request.topics);
        let mut responses = self.batches.drain(..request.batches).map(|batch| {
            let Progress::Done(reply) = batch.progress else {
                unreachable!("all batches of the request have their answers")
            };
            responder.stats.count_error(responder.connection, ApiKey::Produce, reply.error.code());
            if reply.error == ErrorCode::NotEnoughReplicas {
                responder.connection.note_refusal();
            }
            (batch.partition, batch.group, reply)
        });
        if request.needs_no_response {
            // Closing makes the client look for the leaders, but also drops the requests that are on
            // their way. So a refusal that spares the node's other partitions must not close.
            let closes = |error| match error {
                ErrorCode::None | ErrorCode::NotEnoughReplicas => false,
                ErrorCode::KafkaStorageError => responder.directories.is_full(),
                _ => true,
            };
            return match responses.filter(|(.., reply)| closes(reply.error)).count() {
                0 => Reply::None,
                _ => Reply::Close { reason: "a produce with acks=0 failed" },
            };
        }
        let mut leaders =
            CurrentLeaders::new(responder.cluster, responder.options, responder.connection);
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

impl Progress {
    /// Ready when this shard has nothing more to do for the batch.
    fn poll(
        &mut self,
        stats: &Stats,
        conclude: &impl Fn(GroupId, Started, Instant) -> Progress,
        request: &Pending,
        timer: &mut Sleep,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        if let Progress::Started(group, started) = self {
            match started.poll_success(stats, *group, context) {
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
            Progress::Started(group, it) => conclude(group, it, request.at),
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
