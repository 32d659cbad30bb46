//! The records of a window's changes in `__consumer_offsets`, from format level 12 on. Pure.
//!
//! ```text
//! key     1003, group, topic id [16], partition i32, number i32
//! value   version i16 0, token u64, serial u64, base + 1 or 0, start, length, has dead letters u8,
//!         array of { offsets since the last patch or the start, packed run }, notes
//! notes   clock, is running u8, due end + 1 or 0, array of { time, end offset },
//!         array of { delivery count u8, step, length, time }, array of { step, key }
//! ```
//! Other numbers, also the lengths of arrays, are varlongs. A step is the signed distance from the
//! previous first offset. A key is the number of an earlier one in this array, from 1 on, or 0 and
//! a hash u64. The changes are numbered from 0 after each full state, so later ones replace them in
//! compaction.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::changes::{Change, NamedChange};
use super::notes::{Notes, Timer};
use super::records::{self, read_partition, write_partition};
use super::NamedWindow;
use crate::consumer_groups::consumer_protocol::PartitionId;
use crate::journal::RawRecord;
use crate::wire::{Reader, RecordError, Writer};

const CHANGE: i16 = 1003;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeRecord {
    pub partition: PartitionId,
    pub number: u32,
    /// `None` is a tombstone.
    pub change: Option<Change>,
}

impl ChangeRecord {
    pub(super) fn encode(&self, group: &str) -> RawRecord {
        let mut key = Writer::new();
        key.i16(CHANGE);
        key.string(group);
        write_partition(&mut key, self.partition);
        key.count(self.number as usize);
        (key.finish(), Writer::value(&self.change, write_change))
    }

    /// Returns the group with the record.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<(String, ChangeRecord), RecordError> {
        let mut key = Reader::new(key);
        let kind = key.i16("key version")?;
        if kind != CHANGE {
            return Err(RecordError::UnknownKey(kind));
        }
        let (group, partition) = (key.string("group")?, read_partition(&mut key)?);
        let number = key.i32("number")?.try_into().or(Err(RecordError::Malformed("number")))?;
        let change = Reader::value(kind, value, read_change)?;
        key.finish().map(|()| (group, ChangeRecord { partition, number, change }))
    }
}

impl NamedChange {
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::new();
        out.string(&self.group);
        write_partition(&mut out, self.partition);
        write_change(&mut out, &self.change);
        out.finish()
    }

    /// Reads any number of consecutive changes.
    pub fn decode_all(bytes: &[u8]) -> Result<Vec<NamedChange>, RecordError> {
        let (mut reader, mut all) = (Reader::new(bytes), Vec::new());
        while !reader.is_at_end() {
            let (group, partition) = (reader.string("group")?, read_partition(&mut reader)?);
            all.push(NamedChange { group, partition, change: read_change(&mut reader)? });
        }
        Ok(all)
    }
}

impl Notes {
    /// The response to a load: the notes, and then their window.
    pub fn encode_with(&self, window: &NamedWindow) -> Bytes {
        let mut out = Writer::new();
        write_notes(&mut out, self);
        out.raw(&window.encode_as(true));
        out.finish()
    }

    pub fn decode_with_window(bytes: &[u8]) -> Result<(NamedWindow, Notes), RecordError> {
        let mut reader = Reader::new(bytes);
        let notes = read_notes(&mut reader)?;
        Ok((records::read_named_window(&mut reader)?, notes))
    }
}

fn write_change(out: &mut Writer, change: &Change) {
    let Change { token, base, serial, offsets, patches, has_dead_letters, notes } = change;
    [token, serial].into_iter().for_each(|number| out.raw(&number.to_be_bytes()));
    out.varlong(base.map_or(0, |it| it + 1));
    out.varlong(offsets.start as u64);
    out.varlong((offsets.end - offsets.start) as u64);
    out.raw(&[u8::from(*has_dead_letters)]);
    let mut end = offsets.start;
    write_array(out, patches, |out, (from, run)| {
        out.varlong((from - std::mem::replace(&mut end, from + run.length)) as u64);
        records::write_packed_run(out, *run);
    });
    write_notes(out, notes);
}

fn read_change(reader: &mut Reader<'_>) -> Result<Change, RecordError> {
    let token = u64::from_be_bytes(reader.raw("token")?);
    let serial = u64::from_be_bytes(reader.raw("serial")?);
    let base = (read_after(reader, 0, "base")? as u64).checked_sub(1);
    let start = read_after(reader, 0, "start offset")?;
    let offsets = start..read_after(reader, start, "length")?;
    let has_dead_letters = reader.raw("dead letters")? != [0];
    let mut end = start;
    let patches = read_array(reader, |reader| {
        let (from, run) = (read_after(reader, end, "patch")?, records::read_packed_run(reader)?);
        let next = from.checked_add(run.length).filter(|it| run.length > 0 && *it <= offsets.end);
        end = next.ok_or(RecordError::Malformed("patch"))?;
        Ok((from, run))
    })?;
    let notes = read_notes(reader)?;
    Ok(Change { token, base, serial, offsets, patches, has_dead_letters, notes })
}

fn write_notes(out: &mut Writer, notes: &Notes) {
    out.varlong(notes.clock_ms as u64);
    out.raw(&[u8::from(notes.is_running)]);
    out.varlong(notes.due_end.map_or(0, |it| it as u64 + 1));
    write_array(out, &notes.arrivals, |out, (time, end)| {
        [time, end].into_iter().for_each(|number| out.varlong(*number as u64));
    });
    let mut last = 0;
    write_array(out, &notes.timers, |out, Timer { delivery_count, offsets, since_ms }| {
        out.raw(&[*delivery_count]);
        out.signed_varlong(offsets.start - std::mem::replace(&mut last, offsets.start));
        out.varlong((offsets.end - offsets.start) as u64);
        out.varlong(*since_ms as u64);
    });
    let (mut last, mut numbers) = (0, BTreeMap::new());
    write_array(out, &notes.keys, |out, &(offset, key)| {
        out.signed_varlong(offset - std::mem::replace(&mut last, offset));
        let number = numbers.get(&key).copied();
        out.varlong(number.unwrap_or(0));
        if number.is_none() {
            numbers.insert(key, numbers.len() as u64 + 1);
            out.raw(&key.to_be_bytes());
        }
    });
}

fn read_notes(reader: &mut Reader<'_>) -> Result<Notes, RecordError> {
    let clock_ms = read_after(reader, 0, "clock")?;
    let is_running = reader.raw("running")? != [0];
    let due_end = Some(read_after(reader, 0, "due end")? - 1).filter(|it| *it >= 0);
    let arrivals = read_array(reader, |it| {
        Ok((read_after(it, 0, "time")?, read_after(it, 0, "end offset")?))
    })?;
    let mut last = 0;
    let timers = read_array(reader, |reader| {
        let ([delivery_count], start) = (reader.raw("count")?, read_step(reader, &mut last)?);
        let offsets = start..read_after(reader, start, "length")?;
        Ok(Timer { delivery_count, offsets, since_ms: read_after(reader, 0, "time")? })
    })?;
    let (mut last, mut known) = (0, Vec::new());
    let keys = read_array(reader, |reader| {
        let offset = read_step(reader, &mut last)?;
        let key = match read_after(reader, 0, "key")? as usize {
            0 => {
                known.push(u64::from_be_bytes(reader.raw("key")?));
                known.last()
            }
            number => known.get(number - 1),
        };
        Ok((offset, *key.ok_or(RecordError::Malformed("key"))?))
    })?;
    Ok(Notes { clock_ms, is_running, due_end, arrivals, timers, keys })
}

fn write_array<T>(out: &mut Writer, items: &[T], mut write: impl FnMut(&mut Writer, &T)) {
    out.varlong(items.len() as u64);
    items.iter().for_each(|item| write(out, item));
}

fn read_array<T>(
    reader: &mut Reader<'_>,
    mut read: impl FnMut(&mut Reader<'_>) -> Result<T, RecordError>,
) -> Result<Vec<T>, RecordError> {
    (0..read_after(reader, 0, "array")?).map(|_| read(reader)).collect()
}

/// Reads a number that is not negative, and adds it to `base`.
fn read_after(reader: &mut Reader<'_>, base: i64, field: &'static str) -> Result<i64, RecordError> {
    base.checked_add(reader.varlong(field)?)
        .filter(|it| *it >= base)
        .ok_or(RecordError::Malformed(field))
}

fn read_step(reader: &mut Reader<'_>, last: &mut i64) -> Result<i64, RecordError> {
    let offset = last.checked_add(reader.varlong("step")?).filter(|it| (0..i64::MAX).contains(it));
    *last = offset.ok_or(RecordError::Malformed("step"))?;
    Ok(*last)
}
