//! Decides where a produced batch is validated, so that decompression never blocks a shard for long.
//!
//! Nothing in a batch reliably tells its decompressed size. So a batch is tried in up to three
//! places, each with a higher limit: on the shard, on the shard's thread, and on the one thread that
//! the node has for huge batches. Runs on the shard of the connection.

use std::sync::Arc;

use bytes::Bytes;
use net::batch::BatchHeader;
use net::compress::Codec;
use net::ErrorCode;
use rt::{Semaphore, Shard, ShardId};

use crate::config::{Compression, TopicConfig};
use crate::partition::validation::{self, Effort, Refused, Stored, Workers};
use crate::shard::Broker;

/// The largest batch that is decompressed or recompressed on the shard, and what it may decompress to.
const INLINE_MAX_BYTES: usize = 64 << 10;
const INLINE_DECOMPRESSED_MAX_BYTES: usize = 256 << 10;
/// What a batch may decompress to on the shard's thread.
const USUAL_DECOMPRESSED_MAX_BYTES: usize = 32 << 20;
/// Setting up a codec counts like decompressing this much.
const SETUP_BYTES: u64 = 8 << 10;

/// The records of one partition of a Produce request.
pub(super) struct Produced<'a> {
    pub records: Option<&'a Bytes>,
    pub config: &'a Arc<TopicConfig>,
    pub partition: (&'a Arc<str>, i32),
    pub now_ms: i64,
    /// Of the request.
    pub version: i16,
}

type Validated = Result<Stored, Refused>;

impl Produced<'_> {
    /// Whether the batch is compressed or is to be compressed. If not, [`Self::run`] takes little time.
    pub(crate) fn needs_codec(&self) -> bool {
        let keeps_plain =
            matches!(self.config.compression, Compression::Producer | Compression::Uncompressed);
        self.header().is_some_and(|header| header.codec() != Some(Codec::None) || !keeps_plain)
    }

    fn header(&self) -> Option<BatchHeader> {
        self.records.and_then(|records| BatchHeader::parse(records).ok())
    }

    /// Validates a batch that needs a codec. None if it needs [`Self::validate_on_threads`].
    pub(crate) async fn validate_on_shard(
        &self,
        shard: &Shard,
        workers: &Workers,
        effort: &mut Effort,
    ) -> Option<Validated> {
        let Some(header) = self.header() else { return Some(self.run(effort)) };
        let is_unread = effort.trusts_headers && self.config.compression == Compression::Producer;
        if header.size_bytes() <= INLINE_MAX_BYTES || is_unread {
            let attempt = effort.attempt(INLINE_DECOMPRESSED_MAX_BYTES);
            let validated = self.run(&attempt);
            let spent_bytes = attempt.spent_bytes() - effort.spent_bytes();
            let cost_bytes = SETUP_BYTES + spent_bytes.max(header.size_bytes() as u64);
            workers.count_and_yield(shard, cost_bytes).await;
            if !attempt.is_attempt_exceeded() {
                *effort = attempt;
                return Some(validated);
            }
        }
        None
    }

    /// A huge batch goes to shard 0, which has the node's queue for such batches.
    pub(crate) async fn validate_on_threads(
        &self,
        broker: &Broker,
        effort: &mut Effort,
    ) -> Validated {
        let job = self.job(effort.attempt(USUAL_DECOMPRESSED_MAX_BYTES));
        let (mut attempt, mut validated) =
            on_thread(broker.shard(), &broker.validation_workers().usual, job).await?;
        if attempt.is_attempt_exceeded() {
            let job = self.job(effort.attempt(usize::MAX));
            let run = |first: Broker| async move {
                on_thread(first.shard(), &first.validation_workers().huge, job).await
            };
            (attempt, validated) = broker.call(ShardId(0), run).await?;
        }
        *effort = attempt;
        validated
    }

    fn job(&self, attempt: Effort) -> impl FnOnce() -> (Effort, Validated) + Send + 'static {
        let Produced { records, config, partition: (topic, number), now_ms, version } = *self;
        let (records, config, topic) = (records.cloned(), Arc::clone(config), Arc::clone(topic));
        move || {
            let (records, partition) = (records.as_ref(), (&topic, number));
            let validated =
                Produced { records, config: &config, partition, now_ms, version }.run(&attempt);
            (attempt, validated)
        }
    }

    pub(crate) fn run(&self, effort: &Effort) -> Validated {
        let Produced { records, config, partition: (topic, number), now_ms, version } = *self;
        validation::batch(records, config, (topic, number), now_ms, (version, effort))
    }
}

async fn on_thread<T: Send + 'static>(
    shard: &Shard,
    queue: &Semaphore,
    job: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Refused> {
    let _turn = queue.acquire(1).await;
    shard.blocking(job).await.map_err(|error| {
        let message = format!("the broker cannot validate the batch now; send it again: {error}");
        Refused::with_message(ErrorCode::NotEnoughReplicas, message)
    })
}
