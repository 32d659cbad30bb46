//! The records of share groups in `__consumer_offsets`, from format level 7 on. Pure.
//!
//! ```text
//! key                                              value, after the version i16 0
//! 1000, group, topic id [16], partition i32        term u64, token u64, serial u64, start i64 or -1,
//!                                                  array of { length i64, state u8, delivery count u8 }
//! 1001, group                                      epoch i32
//! 1002, group, member id                           rack or null, client id, host, array of topics, session timeout i32
//! ```
//! The encoding is Kafka's, without compact lengths. The key types are far from Kafka's, whose tools skip them. One record
//! has the full state of a window. From format level 12 on, its changes may follow (`change_records.rs`).
//!
//! From format level 11 on, a long array of runs is packed. Its count is then negative, and each run is the varlong
//! `length << 3 | has a delivery count << 2 | state`, followed by that count u8.

use bytes::Bytes;
use uuid::Uuid;

use super::{FencedWindow, NamedWindow, RecordState, Run, Subscription, Window};
use crate::consumer_groups::consumer_protocol::PartitionId;
use crate::journal::RawRecord;
use crate::wire::{Reader, RecordError, Writer};

const WINDOW: i16 = 1000;
const EPOCH: i16 = 1001;
const MEMBER: i16 = 1002;
/// A window with more runs is packed if the format level allows it.
pub(super) const SHORT_RUNS_MAX: usize = 64;
/// Only the features of that level give a window more runs than these, so it is always packed.
const PLAIN_RUNS_MAX: usize = 20_001;

/// `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ShareRecord {
    Window(PartitionId, Option<FencedWindow>),
    /// Its tombstone is the last record of a group.
    Epoch(Option<i32>),
    Member(String, Option<Subscription>),
}

impl ShareRecord {
    pub(crate) fn encode(&self, group: &str) -> RawRecord {
        self.encode_as(group, false)
    }

    pub(crate) fn encode_as(&self, group: &str, may_pack: bool) -> RawRecord {
        let key = |kind: i16, rest: &dyn Fn(&mut Writer)| {
            let mut out = Writer::new();
            out.i16(kind);
            out.string(group);
            rest(&mut out);
            out.finish()
        };
        match self {
            Self::Window(partition, it) => (
                key(WINDOW, &|out| write_partition(out, *partition)),
                Writer::value(it, |out, it| write_window(out, it, may_pack)),
            ),
            Self::Epoch(it) => (key(EPOCH, &|_| ()), Writer::value(it, |out, it| out.i32(*it))),
            Self::Member(id, it) => {
                (key(MEMBER, &|out| out.string(id)), Writer::value(it, write_subscription))
            }
        }
    }

    /// Returns the group with the record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<(String, ShareRecord), RecordError> {
        let mut key = Reader::new(key);
        let kind = key.i16("key version")?;
        if !(WINDOW..=MEMBER).contains(&kind) {
            return Err(RecordError::UnknownKey(kind));
        }
        let group = key.string("group")?;
        let record = match kind {
            WINDOW => {
                Self::Window(read_partition(&mut key)?, Reader::value(kind, value, read_window)?)
            }
            EPOCH => Self::Epoch(Reader::value(kind, value, |it| it.i32("epoch"))?),
            _ => {
                Self::Member(key.string("member")?, Reader::value(kind, value, read_subscription)?)
            }
        };
        key.finish().map(|()| (group, record))
    }
}

impl NamedWindow {
    /// The fields of its record, without the key type and the version.
    pub fn encode(&self) -> Bytes {
        self.encode_as(false)
    }

    pub fn encode_as(&self, may_pack: bool) -> Bytes {
        let mut out = Writer::new();
        out.string(&self.group);
        write_partition(&mut out, self.partition);
        write_window(&mut out, &self.fenced, may_pack);
        out.finish()
    }

    /// Reads any number of consecutive windows.
    pub fn decode_all(bytes: &[u8]) -> Result<Vec<NamedWindow>, RecordError> {
        let (mut reader, mut all) = (Reader::new(bytes), Vec::new());
        while !reader.is_at_end() {
            all.push(read_named_window(&mut reader)?);
        }
        Ok(all)
    }
}

pub(super) fn read_named_window(reader: &mut Reader<'_>) -> Result<NamedWindow, RecordError> {
    let (group, partition) = (reader.string("group")?, read_partition(reader)?);
    Ok(NamedWindow { group, partition, fenced: read_window(reader)? })
}

pub(super) fn write_partition(out: &mut Writer, (topic, number): PartitionId) {
    out.raw(topic.as_bytes());
    out.i32(number);
}

pub(super) fn read_partition(reader: &mut Reader<'_>) -> Result<PartitionId, RecordError> {
    Ok((Uuid::from_bytes(reader.raw("topic id")?), reader.i32("partition")?))
}

fn write_window(out: &mut Writer, fenced: &FencedWindow, may_pack: bool) {
    let FencedWindow { term, token, serial, window } = fenced;
    [term, token, serial].into_iter().for_each(|number| out.raw(&number.to_be_bytes()));
    out.i64(window.start.unwrap_or(-1));
    let is_packed = window.runs.len() > if may_pack { SHORT_RUNS_MAX } else { PLAIN_RUNS_MAX };
    let count = i32::try_from(window.runs.len()).expect("a window is bounded");
    out.i32(if is_packed { -count } else { count });
    for run in &window.runs {
        if is_packed {
            write_packed_run(out, *run);
        } else {
            out.i64(run.length);
            out.raw(&[run.state as u8, run.delivery_count]);
        }
    }
}

pub(super) fn write_packed_run(out: &mut Writer, Run { length, state, delivery_count }: Run) {
    out.varlong((length as u64) << 3 | u64::from(delivery_count > 0) << 2 | state as u64);
    if delivery_count > 0 {
        out.raw(&[delivery_count]);
    }
}

fn read_window(reader: &mut Reader<'_>) -> Result<FencedWindow, RecordError> {
    let mut number = |field| reader.raw(field).map(u64::from_be_bytes);
    let (term, token, serial) = (number("term")?, number("token")?, number("serial")?);
    let start = Some(reader.i64("start offset")?).filter(|start| *start >= 0);
    let (mut end, count, mut runs) = (start, reader.i32("runs")?, Vec::new());
    for _ in 0..count.unsigned_abs() {
        let run = match count {
            0.. => run_of(reader.i64("length")?, reader.raw("state")?)?,
            _ => read_packed_run(reader)?,
        };
        end = end.and_then(|end| end.checked_add(run.length)).filter(|_| run.length > 0);
        runs.push(end.and(Some(run)).ok_or(RecordError::Malformed("run"))?);
    }
    Ok(FencedWindow { term, token, serial, window: Window { start, runs } })
}

pub(super) fn read_packed_run(reader: &mut Reader<'_>) -> Result<Run, RecordError> {
    let packed = reader.varlong("run")?;
    let [delivery_count] = if packed & 0b100 == 0 { [0] } else { reader.raw("delivery count")? };
    run_of(packed >> 3, [packed as u8 & 0b11, delivery_count])
}

fn run_of(length: i64, [state, delivery_count]: [u8; 2]) -> Result<Run, RecordError> {
    use RecordState::{Available, Exhausted, Finished, Rejected};
    let state = [Available, Finished, Rejected, Exhausted].get(usize::from(state)).copied();
    Ok(Run { length, state: state.ok_or(RecordError::Malformed("run"))?, delivery_count })
}

fn write_subscription(out: &mut Writer, member: &Subscription) {
    out.nullable(member.rack.as_deref());
    out.string(&member.client_id);
    out.string(&member.client_host);
    out.count(member.topics.len());
    member.topics.iter().for_each(|topic| out.string(topic));
    out.i32(member.session_timeout_ms);
}

fn read_subscription(reader: &mut Reader<'_>) -> Result<Subscription, RecordError> {
    Ok(Subscription {
        rack: reader.nullable("rack")?,
        client_id: reader.string("client id")?,
        client_host: reader.string("client host")?,
        topics: reader.array("topics", |reader| reader.string("topic"))?.into_iter().collect(),
        session_timeout_ms: reader.i32("session timeout")?,
    })
}
