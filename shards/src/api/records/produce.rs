//! Produce (key 0), versions 3 to 13.
//!
//! KIP-98 (idempotence), KIP-467 (record errors), KIP-516 (topic ids, version 13), KIP-951
//! (current leader). Versions 0 to 2 are advertised for librdkafka's codec check, not served.
//!
//! What needs no partition state is checked on the connection's shard, in Kafka's order:
//! topic, form of the batch, CRC, sizes, counts, timestamps, schemas. Then the batches go to their
//! shards; the connection starts its next request when they are sent, so that requests overlap but
//! keep their order. Sequences and offsets are decided on the owning shard.
//!
//! Departures: Null records get a response with
//! INVALID_RECORD (Kafka never responds). A transactional batch that is malformed does not
//! add its partition to the transaction (KIP-890, version 12). A batch that would overtake the
//! retry of its producer's previous batch gets NOT_ENOUGH_REPLICAS once
//! (`partition/failed_batches.rs`), and so do the batches in flight of a producer without
//! idempotence (`net/src/retry_order.rs`). A stalled partition fails batches before their timeout
//! if others need their memory (`batch_wait.rs`). With `acks=0`, such refusals do not close the connection.

mod append;
mod batch_wait;
mod check;
mod deferred;
mod in_flight;
mod queue;
mod schemas;

use std::future::{poll_fn, Future};
use std::sync::atomic::AtomicBool;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::ProduceRequest;
use net::batch::Batch;
use net::produce::Reply;
use net::retry_order::Sent;
use net::wire::{Leader, ProducePartition, RefusedRecord};
use net::{ErrorCode, LocalFuture, Request, Response};
use wal::GroupId;

use self::append::{conclude, Appender, Started};
pub(crate) use self::queue::Queue;
use crate::api::scatter::Ask;
use crate::partition::backlog::stalls::Acks;
use crate::partition::validation::Refused;
use crate::shard::coordination::verification::{self, Claim};
use crate::shard::Broker;

/// From this version on, clients do not send AddPartitionsToTxn.
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// The response for one partition.
#[derive(Clone, Debug)]
struct PartitionResponse {
    error: ErrorCode,
    base_offset: i64,
    log_append_time_ms: i64,
    log_start: i64,
    /// Boxed, because a response is moved several times and seldom has one.
    explanation: Option<Box<Explanation>>,
}

#[derive(Clone, Debug, Default)]
struct Explanation {
    /// (place in the batch, message)
    record_errors: Vec<(i32, String)>,
    message: Option<String>,
}

impl PartitionResponse {
    fn failed(error: ErrorCode, message: Option<String>) -> PartitionResponse {
        PartitionResponse {
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start: -1,
            explanation: message.map(|message| {
                Box::new(Explanation { message: Some(message), record_errors: Vec::new() })
            }),
        }
    }

    fn refused(refused: Refused, log_start: i64) -> PartitionResponse {
        let Refused { error, record_errors, message, .. } = refused;
        let explanation = Some(Box::new(Explanation { record_errors, message }));
        PartitionResponse { explanation, log_start, ..PartitionResponse::failed(error, None) }
    }

    fn on_wire(self, index: i32, current_leader: Option<Leader>) -> ProducePartition {
        let Explanation { record_errors, message } =
            self.explanation.map(|it| *it).unwrap_or_default();
        let record_errors = record_errors
            .into_iter()
            .map(|(batch_index, message)| RefusedRecord { batch_index, message: Some(message) });
        ProducePartition {
            index,
            error: self.error,
            base_offset: self.base_offset,
            log_append_time_ms: self.log_append_time_ms,
            log_start_offset: self.log_start,
            record_errors: record_errors.collect(),
            error_message: message,
            current_leader,
        }
    }
}

/// The request to the owning shard for one partition.
#[derive(Clone)]
enum PartitionRequest {
    Append(Append),
    /// The batch is refused. The shard is asked only for the log start, which is part of the
    /// response.
    Refuse(Refused),
}

/// A batch for the shard that owns its partition.
#[derive(Clone)]
struct Append {
    batch: Batch,
    /// With LogAppendTime: the time that was stamped into the batch.
    log_append_time_ms: i64,
    terms: Terms,
    /// See [`net::ConnectionContext::must_yield`].
    must_yield: Arc<AtomicBool>,
    /// Set if the batch is transactional.
    claim: Option<Claim>,
    /// Why the batch is refused, unless it repeats one that was stored under earlier schema rules.
    violation: Option<Box<Refused>>,
    /// The producer's previous batch has failed on the shard of the connection.
    follows_failure: bool,
    /// Set if the producer is not idempotent, and gets a response.
    sent: Option<Sent>,
    /// When the request was read, if the phases of this batch are timed.
    timed_since: Option<rt::Instant>,
}

/// What the producer waits for, for how long, and which error codes it knows.
#[derive(Clone, Copy)]
struct Terms {
    acks: Acks,
    timeout: Duration,
    /// Of the request.
    version: i16,
}

fn timeout(body: &ProduceRequest) -> Duration {
    Duration::from_millis(u64::try_from(body.timeout_ms).unwrap_or(0))
}

/// Handles a request that is in no connection's [`Queue`]. It sends the batches to their shards at its first poll,
/// unless it has to wait for decompression or for the check of schemas.
pub(crate) fn handle(
    broker: Broker,
    request: Request,
    body: ProduceRequest,
) -> LocalFuture<Response> {
    Box::pin(async move {
        let queue = Queue::new(&broker, &request.context);
        if let Some(rest) = queue.start(&request, &body, broker.shard().now()) {
            request.context.delays_next_request.set(true);
            rest.await;
            request.context.delays_next_request.set(false);
        }
        let mut response = BytesMut::new();
        match poll_fn(|context| queue.poll_oldest(context, &mut response)).await {
            Reply::Written => Response::Encoded(vec![response.freeze()]),
            Reply::None => Response::None,
            Reply::Close { reason } => Response::Close { reason },
        }
    })
}

/// Handles the batches that another shard has sent. First it appends all of them in order, then it waits.
fn append_all(
    broker: Broker,
    asks: Vec<Ask<PartitionRequest>>,
) -> impl Future<Output = Vec<(usize, PartitionResponse)>> {
    let at = broker.shard().now();
    let started: Vec<_> = asks
        .iter()
        .map(|ask| (ask.slot, ask.group, start(&broker, ask.group, &ask.what)))
        .collect();
    async move {
        let appender = appender(&broker);
        let mut all = Vec::with_capacity(started.len());
        for (slot, group, started) in started {
            all.push((slot, conclude(&appender, group, started, at).await));
        }
        all
    }
}

/// Starts an append on this shard. Only the verification of a transactional batch needs other shards and nodes.
fn start(
    broker: &Broker,
    group: GroupId,
    request: &PartitionRequest,
) -> Result<Started, PartitionResponse> {
    append::start(&appender(broker), group, request, |partition, claim, batch| {
        verification::append(broker, partition, claim, batch)
    })
}

fn appender(broker: &Broker) -> Appender<'_> {
    Appender {
        shard: broker.shard(),
        table: broker.partition_table(),
        backlog: broker.backlog(),
        groups: broker.groups(),
        metadata: broker.metadata(),
        stats: broker.stats(),
        phases: &broker.network().phases,
        acknowledge: broker.options().acknowledge,
    }
}
