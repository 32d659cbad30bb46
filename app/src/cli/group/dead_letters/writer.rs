//! Writes records to one partition in their order, and finds those that the broker refuses.
//!
//! A refused batch is halved until the refused record is alone, so it holds up no other.

use std::rc::Rc;

use client::metadata::Metadata;
use client::produce::{Batch, Batches, Producer, ACKS_ALL};
use net::compress::Codec;
use net::ErrorCode::{CorruptMessage, InvalidRecord};
use record_text::input::BATCH_BYTES;

use super::letter::Content;
use super::source::Skip;
use crate::failure::{Exit, Failure};

/// A record may have fitted into its topic only because its producer compressed it.
const CODECS: [Codec; 3] = [Codec::None, Codec::Zstd, Codec::Gzip];

pub(super) struct Writer {
    producer: Producer,
    /// It shrinks when the topic refuses a batch for its size.
    batch_bytes: usize,
}

/// The outcome for some records.
pub(super) enum Written {
    /// This many, at least one.
    First(usize),
    NotFirst(Skip),
}

impl Writer {
    pub(super) async fn open(metadata: Rc<Metadata>) -> Result<Writer, Failure> {
        let mut producer = Producer::open(metadata, ACKS_ALL).await?;
        producer.awaits_promotion = false;
        Ok(Writer { producer, batch_bytes: BATCH_BYTES })
    }

    /// Writes the first of at least one record, in one batch.
    pub(super) async fn write(
        &mut self,
        partition: i32,
        records: &[&Content],
    ) -> Result<Written, Failure> {
        let (mut count, mut attempt) = (records.len(), 0);
        loop {
            let Some(batch) = self.batch(partition, &records[..count], CODECS[attempt])? else {
                return Ok(Written::NotFirst(Skip::Malformed));
            };
            count = batch.records as usize;
            let mut batches = Batches::from([(partition, batch)]);
            let Err(error) = self.producer.send(&mut batches).await else {
                return Ok(Written::First(count));
            };
            let batch = &batches[&partition];
            let is_invalid = matches!(error.code(), Some(InvalidRecord | CorruptMessage));
            let failure = Failure::from(error);
            if batch.may_be_stored {
                return Err(failure.detail(format!(
                    "the broker may have stored the next {count} records, so continuing may repeat them"
                )));
            } else if !batch.is_too_large && !is_invalid {
                return Err(failure);
            } else if count > 1 {
                count /= 2;
                if batch.is_too_large {
                    self.batch_bytes = batch.plain_bytes / 2;
                }
            } else if batch.is_too_large && attempt + 1 < CODECS.len() {
                attempt += 1;
            } else {
                let text = [vec![failure.message], failure.details].concat().join(": ");
                return Ok(Written::NotFirst(Skip::Refused(text)));
            }
        }
    }

    /// The first records, with the current time: the old one could expire at once. `None` if a
    /// header name of the first one is not UTF-8, which the protocol requires.
    fn batch(
        &self,
        partition: i32,
        records: &[&Content],
        codec: Codec,
    ) -> Result<Option<Batch>, Failure> {
        let mut builder = self.producer.builders()(partition).codec(codec);
        let now_ms = self.producer.metadata.shard().wall_ms();
        for record in records {
            let is_full = builder.size_bytes() + record.size_bytes() > self.batch_bytes;
            let headers = record.headers.iter();
            let headers =
                headers.map(|it| Some((str::from_utf8(&it.name).ok()?, it.value.as_deref())));
            let Some(headers) = headers.collect::<Option<Vec<_>>>() else { break };
            if is_full && builder.record_count() > 0 {
                break;
            }
            builder.push(now_ms, record.key.as_deref(), record.value.as_deref(), &headers);
        }
        let sealed = (builder.record_count() > 0).then(|| Batch::seal(builder)).transpose();
        sealed.map_err(|error| Failure::new(Exit::Failed, format!("a batch: {error}")))
    }
}
