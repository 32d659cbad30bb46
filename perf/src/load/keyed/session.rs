//! The consumer's fetch session with one leader (KIP-227).
//!
//! It starts at offset 0, and checks the offset, CRC and sequence number of every batch. It does
//! no I/O.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::FetchRequest;
use net::batch::{checksum, BatchHeader, HEADER_BYTES};
use net::reader::{Malformed, Reader};
use uuid::Uuid;

use super::PRODUCERS;
use crate::connection::frame;
use crate::error::{accepted, PerfError};
use crate::load::consumer::{count, partition, MALFORMED};
use crate::load::driver::{Client, Next};
use crate::load::period::Period;

/// The first version with topic ids, which current clients use.
const FETCH_VERSION: i16 = 13;
const PARTITION_MAX_BYTES: i32 = 1 << 20;
const RESPONSE_MAX_BYTES: i32 = 8 << 20;

pub(crate) struct Session {
    topic_id: Uuid,
    producer_ids: [i64; PRODUCERS],
    id: i32,
    epoch: i32,
    positions: BTreeMap<i32, Position>,
    /// The partitions whose offsets the leader does not know yet, with these offsets.
    changed: Vec<(i32, i64)>,
    in_flight: Option<Bytes>,
}

impl Session {
    pub(crate) fn new(
        topic_id: Uuid,
        partitions: &[usize],
        producer_ids: [i64; PRODUCERS],
    ) -> Session {
        let changed = Vec::from_iter(partitions.iter().map(|index| (*index as i32, 0)));
        let positions = changed.iter().map(|(index, _)| (*index, Position::default())).collect();
        Session { topic_id, producer_ids, id: 0, epoch: 0, positions, changed, in_flight: None }
    }

    fn encode(&mut self) -> Result<Bytes, PerfError> {
        let topic = (!self.changed.is_empty()).then(|| {
            requests::fetch_topic("", self.changed.drain(..), PARTITION_MAX_BYTES)
                .with_topic_id(self.topic_id)
        });
        let request = FetchRequest::default()
            .with_max_wait_ms(500)
            .with_min_bytes(1)
            .with_max_bytes(RESPONSE_MAX_BYTES)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(Vec::from_iter(topic));
        self.epoch += 1;
        frame(0, &request, FETCH_VERSION)
    }

    /// Returns the number of records in a response.
    fn check(&mut self, response: &[u8]) -> Result<u64, PerfError> {
        let (reader, mut records) = (&mut Reader::new(response), 0);
        let (code, id) = code_and_session(reader).map_err(|_| MALFORMED)?;
        accepted("Fetch", code)?;
        if id == 0 {
            return Err(PerfError::Unfit("the broker has opened no fetch session".to_owned()));
        }
        self.id = id;
        for _ in 0..count(reader)? {
            reader.skip(size_of::<Uuid>()).map_err(|_| MALFORMED)?;
            for _ in 0..count(reader)? {
                let (index, code, batches) = partition(reader).map_err(|_| MALFORMED)?;
                accepted("Fetch", code)?;
                let position = self.positions.get_mut(&index).ok_or(MALFORMED)?;
                let before = position.offset;
                position.advance(batches, &self.producer_ids).map_err(|what| {
                    let place = format!("partition {index}, offset {}", position.offset);
                    PerfError::Unfit(format!("{place}: the fetched batch has a wrong {what}"))
                })?;
                self.changed.extend((position.offset > before).then_some((index, position.offset)));
                records += (position.offset - before) as u64;
            }
            reader.skip_tagged_fields().map_err(|_| MALFORMED)?;
        }
        Ok(records)
    }
}

impl Client for Session {
    type Results = Period;

    fn poll(&mut self, _now_ns: u64) -> Result<Next, PerfError> {
        if self.in_flight.is_some() {
            return Ok(Next::WaitForResponse);
        }
        self.in_flight = Some(self.encode()?);
        Ok(Next::Send { copies: 1 })
    }

    fn request(&self) -> &[u8] {
        self.in_flight.as_deref().unwrap_or_default()
    }

    fn receive(&mut self, response: &[u8], _: u64, period: &mut Period) -> Result<(), PerfError> {
        self.in_flight.take().ok_or(PerfError::Malformed("no request"))?;
        period.consumed_records += self.check(response)?;
        Ok(())
    }
}

fn code_and_session(reader: &mut Reader<'_>) -> Result<(i16, i32), Malformed> {
    reader.i32()?; // correlation id
    reader.skip_tagged_fields()?;
    reader.i32()?; // throttle time
    Ok((reader.i16()?, reader.i32()?))
}

/// What the next batch of a partition must have.
#[derive(Default)]
struct Position {
    offset: i64,
    sequences: [i32; PRODUCERS],
}

impl Position {
    /// Moves past all whole batches, or names the field that is wrong.
    fn advance(&mut self, mut batches: &[u8], producer_ids: &[i64]) -> Result<(), &'static str> {
        while batches.len() >= HEADER_BYTES {
            let header = BatchHeader::parse(batches).map_err(|_| "header")?;
            let Some((batch, rest)) = batches.split_at_checked(header.size_bytes()) else { break };
            if header.crc != checksum(batch) {
                return Err("CRC");
            }
            if header.base_offset != self.offset {
                return Err("offset");
            }
            let producer = producer_ids.iter().position(|id| *id == header.producer_id);
            let sequence = &mut self.sequences[producer.ok_or("producer id")?];
            if header.base_sequence != *sequence {
                return Err("sequence number");
            }
            *sequence += header.record_count;
            (self.offset, batches) = (header.next_offset(), rest);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;

    use super::*;

    fn batch(offset: i64, producer_id: i64, sequence: i32) -> Vec<u8> {
        let batch = BatchBuilder::new().base_offset(offset).producer(producer_id, 0, sequence);
        batch.record(1, None, Some(b"value")).build().unwrap().bytes.to_vec()
    }

    #[test]
    fn only_the_next_intact_batch_is_accepted() {
        let mut corrupt = batch(1, 7, 1);
        corrupt[HEADER_BYTES + 7] ^= 1;
        for (second, expected) in [
            (batch(1, 7, 1), Ok(2)),
            (batch(1, 8, 0), Ok(2)),
            (batch(1, 7, 1)[..HEADER_BYTES].to_vec(), Ok(1)),
            (corrupt, Err("CRC")),
            (batch(2, 7, 1), Err("offset")),
            (batch(1, 9, 0), Err("producer id")),
            (batch(1, 7, 0), Err("sequence number")),
            (batch(1, 7, 2), Err("sequence number")),
        ] {
            let mut position = Position::default();
            let checked = position.advance(&[batch(0, 7, 0), second].concat(), &[7, 8]);
            assert_eq!(checked.map(|()| position.offset), expected);
        }
    }
}
