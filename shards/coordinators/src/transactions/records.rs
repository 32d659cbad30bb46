//! Kafka's record formats inside `__transaction_state`: TransactionLogKey v0 and
//! TransactionLogValue v1, from the published schemas. A key without a value is a tombstone.
//!
//! Unlike Kafka 4.1, the value has all that a retry after a fail-over needs (KAFKA-20310). Pure.

use super::idle::{Origin, Usage, User};
use super::outcomes::History;
use super::{Producer, State, Transaction};
use crate::journal::RawRecord;
use crate::wire::{by_topic, exactly, Reader, RecordError, Writer};

const KEY: i16 = 0;
const VALUE_VERSION: i16 = 1;
const FORMER_ID_TAG: u32 = 0;
const NEXT_ID_TAG: u32 = 1;
/// Has no bytes. Specific to this broker; Kafka numbers its tags from 0.
const ALLOWS_RETRY_TAG: u32 = 10_000;
/// Absent for the anonymous user. Older releases skip it.
const USER_TAG: u32 = 10_001;
/// When the id was created, or no bytes if it is in repeated use. Older releases skip it.
const USAGE_TAG: u32 = 10_002;
/// See [`History::encode`]. Older releases skip it, and drop it when they rewrite the id.
const HISTORY_TAG: u32 = 10_003;

/// The record of a transactional id.
pub(super) fn encode(id: &str, transaction: Option<&Transaction>, origin: Origin) -> RawRecord {
    let mut key = Writer::new();
    key.i16(KEY);
    key.string(id);
    (key.finish(), transaction.map(|it| encode_value(it, origin)))
}

fn encode_value(value: &Transaction, Origin { user, usage }: Origin) -> bytes::Bytes {
    let mut out = Writer::new();
    out.i16(VALUE_VERSION);
    out.i64(value.producer.id);
    out.i16(value.producer.epoch);
    out.i32(value.timeout_ms);
    out.raw(&[value.state as u8]);
    let topics = by_topic(value.partitions.iter().map(|(topic, number)| (topic, *number)));
    match value.state {
        State::Empty if topics.is_empty() => out.compact_nullable(None),
        _ => out.compact_array(topics.into_iter(), |out, (topic, numbers)| {
            out.compact_string(topic);
            out.compact_array(numbers.into_iter(), Writer::i32);
            out.tagged(&[]);
        }),
    }
    out.i64(value.updated_ms);
    out.i64(value.started_ms);
    let (former, next) =
        (value.former_id.map(i64::to_be_bytes), value.next_id.map(i64::to_be_bytes));
    let user = (user != User::ANONYMOUS).then_some(user.0.to_be_bytes());
    let created = match usage {
        Usage::Single { created_ms } => Some(created_ms.to_be_bytes()),
        Usage::Unknown | Usage::Repeated => None,
    };
    let history = value.history.encode();
    let tagged = [
        former.as_ref().map(|id| (FORMER_ID_TAG, &id[..])),
        next.as_ref().map(|id| (NEXT_ID_TAG, &id[..])),
        value.allows_retry.then_some((ALLOWS_RETRY_TAG, &[][..])),
        user.as_ref().map(|user| (USER_TAG, &user[..])),
        created.as_ref().map(|time| (USAGE_TAG, &time[..])),
        (usage == Usage::Repeated).then_some((USAGE_TAG, &[][..])),
        Some((HISTORY_TAG, &history[..])),
    ];
    out.tagged(&tagged.into_iter().flatten().collect::<Vec<_>>());
    out.finish()
}

/// The transactional id of a record, and its state unless it is a tombstone.
pub(super) fn decode(
    key: &[u8],
    value: Option<&[u8]>,
) -> Result<(String, Option<(Transaction, Origin)>), RecordError> {
    let mut reader = Reader::new(key);
    match reader.i16("key version")? {
        KEY => Ok((reader.string("transactional id")?, value.map(decode_value).transpose()?)),
        kind => Err(RecordError::UnknownKey(kind)),
    }
}

fn decode_value(bytes: &[u8]) -> Result<(Transaction, Origin), RecordError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16("value version")?;
    if version != VALUE_VERSION {
        return Err(RecordError::UnknownValue { key: KEY, version });
    }
    reader.set_compact(true);
    let producer = Producer { id: reader.i64("producer id")?, epoch: reader.i16("epoch")? };
    let (timeout_ms, [state]) = (reader.i32("timeout")?, reader.raw("state")?);
    let topics = reader.array("topics", |reader| {
        let topic = reader.string("topic")?;
        let numbers = reader.array("partitions", |reader| reader.i32("partition"))?;
        reader.skip_tags()?;
        Ok(numbers.into_iter().map(move |number| (topic.clone(), number)))
    })?;
    let has_used_epoch = state != State::Empty as u8;
    let mut value = Transaction {
        producer,
        timeout_ms,
        state: *State::ALL.get(usize::from(state)).ok_or(RecordError::Malformed("state"))?,
        partitions: topics.into_iter().flatten().collect(),
        updated_ms: reader.i64("last update")?,
        started_ms: reader.i64("start")?,
        former_id: None,
        next_id: None,
        allows_retry: false,
        history: History::from_epoch(producer.epoch.saturating_add(has_used_epoch.into())),
    };
    // A single use raises the epoch at most once, which helps if an older release has written the record.
    let is_repeated = producer.epoch > 1 || (producer.epoch == 1 && value.state == State::Empty);
    let (mut user, mut usage) =
        (User::ANONYMOUS, if is_repeated { Usage::Repeated } else { Usage::Unknown });
    reader.tagged(|tag, bytes| {
        match tag {
            FORMER_ID_TAG => {
                value.former_id = Some(i64::from_be_bytes(exactly(bytes, "former id")?))
            }
            NEXT_ID_TAG => value.next_id = Some(i64::from_be_bytes(exactly(bytes, "next id")?)),
            ALLOWS_RETRY_TAG => value.allows_retry = true,
            USER_TAG => user = User(u64::from_be_bytes(exactly(bytes, "user")?)),
            USAGE_TAG if bytes.is_empty() => usage = Usage::Repeated,
            USAGE_TAG => {
                usage =
                    Usage::Single { created_ms: i64::from_be_bytes(exactly(bytes, "creation")?) }
            }
            HISTORY_TAG => value.history = History::decode(bytes)?,
            _ => {}
        }
        Ok(())
    })?;
    reader.finish()?;
    Ok((value, Origin { user, usage }))
}
