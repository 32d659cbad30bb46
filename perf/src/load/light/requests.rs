//! The requests of the light load, and what it reads of their responses.

use bytes::Bytes;
use net::batch::BatchHeader;
use net::builder::BatchBuilder;

use super::Shape;
use crate::connection::frame;
use crate::error::PerfError;
use crate::load::topics::code_of;
use crate::single;

/// In these versions, all fields up to the records have fixed positions after the topic's name.
const PRODUCE_VERSION: i16 = 7;
const FETCH_VERSION: i16 = 4;
const FETCH_BYTES: i32 = 1 << 20;
/// The positions of the topic's name in the responses, without their length fields.
const PRODUCE_NAME_AT: usize = 8;
const FETCH_NAME_AT: usize = 12;
/// From the error code of a fetched partition to its records, if no transaction is aborted.
const RECORDS_AFTER_ERROR: usize = 26;

/// The values are lines of JSON with random numbers, which lz4 and zstd shrink about as much as real events.
pub(crate) fn batch(shape: &Shape) -> Result<Bytes, PerfError> {
    let now_ms = single::now_ms();
    let (mut batch, mut random) = (BatchBuilder::new().codec(shape.codec), 1_u64);
    for _ in 0..shape.records {
        let mut value = String::new();
        while value.len() < shape.record_bytes {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let (order, cents) = (random >> 16, (random >> 40) % 100_000);
            value += &format!(r#"{{"order":"{order:012x}","state":"paid","cents":{cents}}}"#);
        }
        batch = batch.record(now_ms, None, Some(&value.as_bytes()[..shape.record_bytes]));
    }
    Ok(batch.build().map_err(|error| PerfError::Codec(error.to_string()))?.bytes)
}

pub(crate) fn produce(topic: &str, partition: usize, batch: &Bytes) -> Result<Bytes, PerfError> {
    frame(0, &requests::produce(topic, partition as i32, batch.clone(), 60_000), PRODUCE_VERSION)
}

pub(crate) fn fetch(topic: &str, partition: usize, offset: i64) -> Result<Bytes, PerfError> {
    let request = requests::fetch(topic, partition as i32, offset, FETCH_BYTES);
    let request = request.with_max_wait_ms(500).with_min_bytes(1).with_max_bytes(FETCH_BYTES);
    frame(0, &request, FETCH_VERSION)
}

pub(crate) fn check_acknowledgement(response: &[u8]) -> Result<(), PerfError> {
    from_error_code(response, PRODUCE_NAME_AT).map(drop)
}

/// The offset after the whole batches of a response, if it has any.
pub(crate) fn fetched_to(response: &[u8]) -> Result<Option<i64>, PerfError> {
    let mut records =
        from_error_code(response, FETCH_NAME_AT)?.get(RECORDS_AFTER_ERROR..).unwrap_or_default();
    let mut end = None;
    while let Some(header) =
        BatchHeader::parse(records).ok().filter(|it| it.size_bytes() <= records.len())
    {
        (end, records) = (Some(header.next_offset()), &records[header.size_bytes()..]);
    }
    Ok(end)
}

/// The rest of a response about one partition, if its error code is 0.
fn from_error_code(response: &[u8], name_at: usize) -> Result<&[u8], PerfError> {
    let short = |bytes: &[u8]| bytes.first_chunk().map(|it| i16::from_be_bytes(*it));
    let name_bytes = response.get(name_at..).and_then(short);
    let rest =
        name_bytes.and_then(|it| response.get(name_at + 2 + usize::try_from(it).ok()? + 8..));
    match rest.and_then(short).zip(rest) {
        Some((0, rest)) => Ok(rest),
        Some((code, _)) => {
            Err(PerfError::Unfit(format!("the broker responds with {}", code_of(code).name())))
        }
        None => Err(PerfError::Malformed("a response")),
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::messages::produce_response::{
        PartitionProduceResponse, TopicProduceResponse,
    };
    use kafka_protocol::messages::{FetchResponse, ProduceResponse};
    use kafka_protocol::protocol::Encodable;

    use super::*;

    fn encoded(response: &impl Encodable, version: i16) -> BytesMut {
        let mut bytes = BytesMut::zeroed(4);
        response.encode(&mut bytes, version).unwrap();
        bytes
    }

    #[test]
    fn an_error_code_ends_the_load() {
        let response = |code| {
            let partition = PartitionProduceResponse::default().with_index(7).with_error_code(code);
            let topic = TopicProduceResponse::default().with_name(requests::text("some"));
            let topics = vec![topic.with_partition_responses(vec![partition])];
            encoded(&ProduceResponse::default().with_responses(topics), PRODUCE_VERSION)
        };
        assert!(check_acknowledgement(&response(0)).is_ok());
        let error = check_acknowledgement(&response(6)).unwrap_err().to_string();
        assert!(error.contains("NOT_LEADER"), "{error}");
        assert!(check_acknowledgement(&response(0)[..12]).is_err());
    }

    #[test]
    fn a_cut_batch_is_fetched_again() {
        let batch = |base| {
            BatchBuilder::new().base_offset(base).record(1, None, None).build().unwrap().bytes
        };
        let whole = Bytes::from([batch(5), batch(6)].concat());
        for (length, end) in [(whole.len(), Some(7)), (whole.len() - 1, Some(6)), (0, None)] {
            let partition = PartitionData::default().with_records(Some(whole.slice(..length)));
            let topic = FetchableTopicResponse::default().with_topic(requests::text("some"));
            let response = FetchResponse::default()
                .with_responses(vec![topic.with_partitions(vec![partition])]);
            assert_eq!(fetched_to(&encoded(&response, FETCH_VERSION)).unwrap(), end);
        }
    }
}
