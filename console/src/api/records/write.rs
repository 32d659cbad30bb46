//! Writes records with acks=all. `record_text::json` reads them, as it does for `produce`.
//!
//! A plain request has one batch for each partition, which is stored whole or not at all. Printed
//! records may exceed one batch, so they fill several, and a partition stops at its first failure.
//! The producer is not idempotent, so nothing is sent twice. The response tells apart what is
//! written, what is certainly not, and what may be.

use std::collections::BTreeMap;

use bytes::Bytes;
use net::builder::BatchBuilder;
use net::ApiKey;
use record_text::input::{Spread, BATCH_BYTES};
use record_text::json::{Input, Listed, NoRecord};
use serde_json::{json, Value};
use shards::metadata::{NodeId, Topic};

use super::encode::Encoding;
use super::{check_partition, leader_of};
use crate::api::Call;
use crate::error::{checked, only, Error, Result};
use crate::http::reply::Reply;
use crate::kafka::TIMEOUT_MS;

const RECORDS_MAX: usize = 1000;

/// A round and a partition. Each round sends at most one batch to each partition.
type Slot = (usize, i32);

#[derive(Default)]
struct Packed {
    rounds: Vec<Vec<(i32, Bytes)>>,
    /// For each record: its batch, and its place in that batch.
    places: Vec<(Slot, i32)>,
}

/// The first offset of each batch.
type Outcomes = BTreeMap<Slot, Result<i64>>;

pub(crate) async fn write(call: Call) -> Result<Reply> {
    let (topic, shard) = (call.topic(ApiKey::Produce, &call.name)?, call.console.shard());
    let ignores_partitions = call.query.choice("ignore_partitions", &["false", "true"])? == "true";
    let (count, first) = (topic.partitions.len(), shard.random() as u32 as usize);
    let mut candidates = (first..first + count).map(|number| (number % count) as i32);
    let keyless = candidates.find(|number| leader_of(&call, &topic, *number).is_ok()).unwrap_or(0);
    let encoding = Encoding::of(&call, &topic).await?;
    let (body, own, now_ms) = (call.body.clone(), topic.clone(), shard.wall_ms());
    let pack = move || pack(&body, &own, &encoding, keyless, ignores_partitions, now_ms);
    let Packed { rounds, places } = call.console.aside(pack).await??;
    let mut outcomes = Outcomes::new();
    for (round, batches) in rounds.into_iter().enumerate() {
        let mut by_leader = BTreeMap::<NodeId, Vec<_>>::new();
        for (number, batch) in batches {
            let earlier = round.checked_sub(1).map_or(Ok(0), |it| outcomes[&(it, number)].clone());
            match earlier.and_then(|_| leader_of(&call, &topic, number)) {
                Ok(node) => by_leader.entry(node).or_default().push((number, batch)),
                Err(error) if round == 0 => return Err(error),
                Err(error) => {
                    outcomes.insert((round, number), Err(Error { is_uncertain: false, ..error }));
                }
            }
        }
        let index_of = |number, place| places.iter().position(|it| *it == ((round, number), place));
        let sending =
            by_leader.into_iter().map(|(node, data)| send(&call, &topic, node, data, index_of));
        let sent = rt::join_all(sending).await.into_iter().flatten();
        outcomes.extend(sent.map(|(number, outcome)| ((round, number), outcome)));
    }
    call.console.aside(move || response(&places, &outcomes)).await
}

fn pack(
    body: &[u8],
    topic: &Topic,
    encoding: &Encoding,
    keyless: i32,
    ignores_partitions: bool,
    now_ms: i64,
) -> Result<Packed> {
    let Listed { records, is_request, has_response } =
        Listed::of(body, RECORDS_MAX + 1).map_err(|cause| bad_body(body, &cause))?;
    if !(usize::from(!has_response)..=RECORDS_MAX).contains(&records.len()) {
        return Err(Error::invalid("Give from 1 to 1,000 records."));
    }
    let spread = Spread::ByKey { partitions: topic.partitions.len(), keyless };
    let (mut builders, mut packed) = (BTreeMap::<i32, Vec<BatchBuilder>>::new(), Packed::default());
    for (index, text) in records.into_iter().enumerate() {
        let mut record = Input::Http.record(text).map_err(|cause| bad_record(index + 1, &cause))?;
        encoding.apply(&mut record, index + 1)?;
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let named = record.partition.filter(|_| !ignores_partitions);
        let number = named.unwrap_or_else(|| spread.partition(key));
        check_partition(topic, number).map_err(|error| {
            let advice = "To choose partitions by key, add ignore_partitions=true.";
            Error { message: format!("{} {advice}", error.message), ..error }
        })?;
        let own = builders.entry(number).or_default();
        if !own.last().is_some_and(|it| is_request || it.size_bytes() + text.len() <= BATCH_BYTES) {
            own.push(BatchBuilder::new());
        }
        let round = own.len() - 1;
        packed.places.push(((round, number), own[round].record_count()));
        let headers = record.headers.iter().map(|(name, value)| (&**name, value.as_deref()));
        own[round].push(
            record.timestamp_ms.unwrap_or(now_ms),
            key,
            value,
            &Vec::from_iter(headers),
        );
    }
    packed.rounds.resize(builders.values().map(Vec::len).max().unwrap_or(0), Vec::new());
    for (number, own) in builders {
        for (round, builder) in packed.rounds.iter_mut().zip(own) {
            let batch = builder.build().map_err(|error| Error::invalid(error.to_string()))?;
            round.push((number, batch.bytes));
        }
    }
    Ok(packed)
}

fn bad_body(body: &[u8], cause: &NoRecord) -> Error {
    Error::invalid(match cause {
        NoRecord::Syntax(position) => {
            let lines = body[..body.len().min(*position)].split(|it| *it == b'\n');
            let (line, column) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
            format!("The body is not valid JSON in UTF-8 at line {line}, column {column}.")
        }
        _ => {
            format!("The body {cause}. Send {{\"records\": [...]}}, or one object for each record.")
        }
    })
}

fn bad_record(number: usize, cause: &NoRecord) -> Error {
    let advice = match cause {
        NoRecord::NoObject => r#": expected an object such as {"value": "v"}"#,
        NoRecord::NoValue => ". Add the missing field `value`, which is null for a tombstone",
        NoRecord::Unknown(_) => ". A record has value, key, headers, partition and timestamp_ms",
        NoRecord::NotUtf8 => ". Write binary data as base64",
        NoRecord::Truncated(_) => ". Read it again without max_field_bytes",
        NoRecord::IncompleteHeaders => ". Read it with `chronik-server consume --output json`",
        _ => "",
    };
    Error::invalid(format!("Record {number} {cause}{advice}. Nothing is written."))
}

/// `index_of` gives the position in the request for a partition and a place in its batch.
async fn send(
    call: &Call,
    topic: &Topic,
    node: NodeId,
    batches: Vec<(i32, Bytes)>,
    index_of: impl Fn(i32, i32) -> Option<usize>,
) -> Vec<(i32, Result<i64>)> {
    let numbers = Vec::from_iter(batches.iter().map(|it| it.0));
    let request = client::produce::request(("", topic.id.0), batches, TIMEOUT_MS);
    let response = call.send_to(node, request).await.and_then(|response| only(response.responses));
    let outcome = |number: i32| {
        let all = &response.as_ref().map_err(Error::clone)?.partition_responses;
        let own = all.iter().find(|it| it.index == number).ok_or_else(Error::malformed_response)?;
        let reason = own.record_errors.first().and_then(|it| {
            let (index, why) = (index_of(number, it.batch_index)?, &it.batch_index_error_message);
            Some(format!("Record {}: {}", index + 1, why.as_deref()?).into())
        });
        checked(own.error_code, &reason.or(own.error_message.clone())).map(|()| own.base_offset)
    };
    numbers.into_iter().map(|number| (number, outcome(number))).collect()
}

fn response(places: &[(Slot, i32)], outcomes: &Outcomes) -> Reply {
    let results = Value::from_iter(places.iter().map(|(slot @ (_, number), place)| {
        let (offset, outcome, error) = match &outcomes[slot] {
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
