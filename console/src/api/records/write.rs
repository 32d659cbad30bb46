//! Writes records with acks=all: one batch for each partition, which is stored whole or not at all.
//!
//! The producer is not idempotent, so nothing is sent twice. The answer tells apart what is
//! written, what is certainly not, and what may be.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER_PERMISSIVE};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::ProduceRequest;
use lines::input::Spread;
use net::builder::BatchBuilder;
use net::ApiKey;
use serde::Deserialize;
use serde_json::{json, Value};
use shards::metadata::{NodeId, Topic};

use super::{check_partition, leader_of};
use crate::api::Call;
use crate::error::{checked, only, Error, Result};
use crate::http::json::{parse, Object};
use crate::http::reply::Reply;
use crate::kafka::TIMEOUT_MS;

const RECORDS_MAX: usize = 1000;
const ACKS_ALL: i16 = -1;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewRecords {
    records: Vec<Object<NewRecord>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewRecord {
    partition: Option<i32>,
    key: Option<Content>,
    /// Null deletes a key from a compacted topic, so it must be written.
    #[serde(deserialize_with = "Option::deserialize")]
    value: Option<Content>,
    #[serde(default)]
    headers: Vec<Object<NewHeader>>,
    timestamp_ms: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewHeader {
    key: String,
    value: Option<Content>,
}

#[derive(Deserialize)]
#[serde(untagged)]
#[serde(expecting = "a key or value is a string, null, or an object with encoding and data")]
enum Content {
    Text(String),
    Encoded(Object<Encoded>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Encoded {
    encoding: String,
    data: String,
}

struct Packed {
    batches: BTreeMap<i32, Bytes>,
    /// For each record: its partition, and its place in that batch.
    places: Vec<(i32, i32)>,
}

/// The first offset of each partition's batch.
type Outcomes = BTreeMap<i32, Result<i64>>;

pub async fn write(call: Call) -> Result<Reply> {
    let (topic, shard) = (call.topic(ApiKey::Produce, &call.name)?, call.console.shard());
    let (count, first) = (topic.partitions.len(), shard.random() as u32 as usize);
    let mut candidates = (first..first + count).map(|number| (number % count) as i32);
    let keyless = candidates.find(|number| leader_of(&call, &topic, *number).is_ok()).unwrap_or(0);
    let (body, own, now_ms) = (call.body.clone(), topic.clone(), shard.wall_ms());
    let Packed { batches, places } =
        call.console.aside(move || pack(&body, &own, keyless, now_ms)).await??;
    let mut by_leader = BTreeMap::<NodeId, Vec<_>>::new();
    for (number, batch) in batches {
        let data = PartitionProduceData::default().with_index(number).with_records(Some(batch));
        by_leader.entry(leader_of(&call, &topic, number)?).or_default().push(data);
    }
    let sending = by_leader.into_iter().map(|(node, batches)| send(&call, &topic, node, batches));
    let outcomes: Outcomes = rt::join_all(sending).await.into_iter().flatten().collect();
    call.console.aside(move || answer(&places, &outcomes)).await
}

fn pack(body: &[u8], topic: &Topic, keyless: i32, now_ms: i64) -> Result<Packed> {
    let NewRecords { records } = parse(body)?;
    if !(1..=RECORDS_MAX).contains(&records.len()) {
        return Err(Error::invalid("Give from 1 to 1,000 records."));
    }
    let spread = Spread::ByKey { partitions: topic.partitions.len(), keyless };
    let (mut builders, mut places) = (BTreeMap::<i32, BatchBuilder>::new(), Vec::new());
    for Object(record) in &records {
        let (key, value) = (bytes_of(&record.key)?, bytes_of(&record.value)?);
        let number = record.partition.unwrap_or_else(|| spread.partition(key.as_deref()));
        check_partition(topic, number)?;
        let timestamp @ 0.. = record.timestamp_ms.unwrap_or(now_ms) else {
            return Err(Error::invalid("timestamp_ms counts from 1970 on, and is not negative."));
        };
        let values: Vec<_> =
            record.headers.iter().map(|it| bytes_of(&it.0.value)).collect::<Result<_>>()?;
        let headers =
            record.headers.iter().zip(&values).map(|(it, value)| (&*it.0.key, value.as_deref()));
        let builder = builders.entry(number).or_default();
        places.push((number, builder.record_count()));
        builder.push(timestamp, key.as_deref(), value.as_deref(), &Vec::from_iter(headers));
    }
    let batches = builders.into_iter().map(|(number, builder)| {
        Ok((number, builder.build().map_err(|error| Error::invalid(error.to_string()))?.bytes))
    });
    Ok(Packed { batches: batches.collect::<Result<_>>()?, places })
}

fn bytes_of(content: &Option<Content>) -> Result<Option<Cow<'_, [u8]>>> {
    let (name, data) = match content {
        None => return Ok(None),
        Some(Content::Text(text)) => ("text", text),
        Some(Content::Encoded(Object(Encoded { encoding, data }))) => (encoding.as_str(), data),
    };
    let encoding = match name {
        "text" => return Ok(Some(data.as_bytes().into())),
        "base64" => BASE64,
        "hex" => HEXLOWER_PERMISSIVE,
        _ => return Err(Error::invalid("encoding takes one of text, base64, hex.")),
    };
    let decoded = encoding.decode(String::from_iter(data.split_whitespace()).as_bytes());
    let mistake = |error| Error::invalid(format!("The data is not {name}: {error}."));
    decoded.map(|bytes| Some(bytes.into())).map_err(mistake)
}

async fn send(
    call: &Call,
    topic: &Topic,
    node: NodeId,
    batches: Vec<PartitionProduceData>,
) -> Outcomes {
    let numbers = Vec::from_iter(batches.iter().map(|it| it.index));
    let data = TopicProduceData::default().with_topic_id(topic.id.0).with_partition_data(batches);
    let request = ProduceRequest::default()
        .with_acks(ACKS_ALL)
        .with_timeout_ms(TIMEOUT_MS)
        .with_topic_data(vec![data]);
    let answer = call.send_to(node, request).await.and_then(|answer| only(answer.responses));
    let outcome = |number: i32| {
        let all = &answer.as_ref().map_err(Error::clone)?.partition_responses;
        let own = all.iter().find(|it| it.index == number).ok_or_else(Error::malformed_answer)?;
        let reason = own.record_errors.first().and_then(|it| it.batch_index_error_message.clone());
        checked(own.error_code, &reason.or(own.error_message.clone())).map(|()| own.base_offset)
    };
    numbers.into_iter().map(|number| (number, outcome(number))).collect()
}

fn answer(places: &[(i32, i32)], outcomes: &Outcomes) -> Reply {
    let results = Value::from_iter(places.iter().map(|(number, place)| {
        let (offset, outcome, error) = match &outcomes[number] {
            Ok(first) => (Some(first + i64::from(*place)), "written", None),
            Err(error) if error.is_uncertain => (None, "unknown", Some(&error.name)),
            Err(error) => (None, "refused", Some(&error.name)),
        };
        json!({ "partition": number, "offset": offset, "outcome": outcome, "error": error })
    }));
    let errors = outcomes.values().filter_map(|outcome| outcome.as_ref().err());
    let Some(error) = errors.max_by_key(|error| error.is_uncertain) else {
        return Reply::json(&json!({ "results": results }));
    };
    let effect = match (outcomes.values().any(Result::is_ok), error.is_uncertain) {
        (true, _) => "Only some records are written.",
        (false, true) => "The records may be stored all the same.",
        (false, false) => "Nothing is written.",
    };
    let message = format!("{}. {effect}", error.message.trim_end_matches('.'));
    Reply::json(&json!({ "error": error.name, "message": message, "results": results }))
        .failing(error)
}
