//! What clients of a cluster were told while nodes failed, and what must follow from it.
//!
//! Each writer numbers its records, and sends each of them until it is acknowledged. At the end every
//! replica of a partition must have the same batches, with each record once, in order, and where its
//! acknowledgement said. What a consumer has read is never replaced, denied or taken back, and neither is
//! a committed offset. Pure facts and rules; no clients.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use net::batch::Batch;
use net::records::DecompressedRecords;

/// Records are so short that this is far above what a batch of them needs.
const BATCH_MAX_BYTES: usize = 1 << 20;

pub type Shared = Rc<RefCell<History>>;

/// A record: who sent it, and how many it had sent before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sent {
    pub writer: usize,
    pub number: u32,
}

impl Sent {
    /// Some records are so long that the leader stages them, and a few are longer than a file of the log.
    pub fn text(self) -> String {
        let length = match self.number {
            number if number % 1470 == 45 => 140_000,
            number if number % 7 == 3 => 6_000,
            number => number as usize * 37 % 600,
        };
        format!("{} {} {}", self.writer, self.number, ".".repeat(length))
    }

    fn parse(text: &[u8]) -> Option<Sent> {
        let text = std::str::from_utf8(text).ok()?;
        let mut words = text.split(' ');
        let sent =
            Sent { writer: words.next()?.parse().ok()?, number: words.next()?.parse().ok()? };
        (sent.text() == text).then_some(sent)
    }
}

/// A batch as a replica has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    pub base: i64,
    pub next: i64,
    pub epoch: i32,
    pub records: Vec<Sent>,
}

/// Takes the batches of a response apart.
pub fn stored(mut bytes: Bytes) -> Result<Vec<Stored>, String> {
    let mut found = Vec::new();
    while let Ok(batch) = Batch::split_from(&mut bytes) {
        batch.check_crc().map_err(|error| format!("INVENTED: {error}"))?;
        let records = DecompressedRecords::new(&batch, BATCH_MAX_BYTES);
        let records = records.map_err(|error| format!("INVENTED: {error}"))?;
        let sent = records.into_iter().map(|record| {
            let value = record.ok().and_then(|record| Sent::parse(record.value?));
            value.ok_or_else(|| format!("INVENTED: a record at {}", batch.header.base_offset))
        });
        found.push(Stored {
            base: batch.header.base_offset,
            next: batch.header.next_offset(),
            epoch: batch.header.partition_leader_epoch,
            records: sent.collect::<Result<_, _>>()?,
        });
    }
    Ok(found)
}

#[derive(Default)]
pub struct History {
    /// By writer: its partition, how many records it has sent, and where they were acknowledged.
    pub writers: Vec<Written>,
    /// What was read of each partition, by base offset.
    seen: Vec<BTreeMap<i64, Stored>>,
    /// Up to which offset somebody has read or written each partition.
    reached: Vec<i64>,
    /// The newest acknowledged commit of each group, and the newest that was sent.
    commits: BTreeMap<usize, (i64, i64)>,
    /// Clients are to finish.
    pub finish: bool,
    /// Clients send a third of their usual requests, and heed lulls.
    pub is_light: bool,
    /// Most records get one of a few keys.
    pub has_keys: bool,
    /// Set while a test only waits: clients then send few requests. It is notified at its end.
    pub lull: Option<rt::Notify>,
    pub clients: usize,
    pub finished: usize,
    pub violation: Option<String>,
    /// The last response that made a client try again, for a run that hangs.
    pub refused: String,
}

#[derive(Default)]
pub struct Written {
    pub partition: usize,
    pub sent: u32,
    pub acknowledged: BTreeMap<u32, i64>,
}

impl History {
    pub fn new(partitions: usize, writers: usize) -> Shared {
        let written =
            |writer: usize| Written { partition: writer % partitions, ..Written::default() };
        Rc::new(RefCell::new(History {
            writers: (0..writers).map(written).collect(),
            seen: vec![BTreeMap::new(); partitions],
            reached: vec![0; partitions],
            ..History::default()
        }))
    }

    pub fn violate(&mut self, what: String) {
        self.violation.get_or_insert(what);
    }

    pub fn acknowledged(&self) -> usize {
        self.writers.iter().map(|writer| writer.acknowledged.len()).sum()
    }

    pub fn acknowledge(&mut self, first: Sent, count: u32, base: i64) {
        let written = &mut self.writers[first.writer];
        for step in 0..count {
            written.acknowledged.insert(first.number + step, base + i64::from(step));
        }
        let reached = &mut self.reached[written.partition];
        *reached = (*reached).max(base + i64::from(count));
    }

    /// The end of what clients know of a partition. Each later request for its end must get a response with at
    /// least this offset.
    pub fn reached(&self, partition: usize) -> i64 {
        self.reached[partition]
    }

    /// Takes note of what was read from `position` on; gives the next position.
    pub fn read(&mut self, node: usize, partition: usize, position: i64, found: &[Stored]) -> i64 {
        let mut next = position;
        for batch in found {
            let follows = if next == position { batch.base <= next } else { batch.base == next };
            let known = self.seen[partition].entry(batch.base).or_insert_with(|| batch.clone());
            if !follows || batch.next <= next || known != batch {
                let what = format!(
                    "DIVERGED: node {node} gives {batch:?} of partition {partition} at {next}; before it was \
                     {known:?}"
                );
                return self.violate_at(what, next);
            }
            next = batch.next;
        }
        self.reached[partition] = self.reached[partition].max(next);
        next
    }

    fn violate_at(&mut self, what: String, position: i64) -> i64 {
        self.violate(what);
        position
    }

    pub fn commits(&mut self, group: usize, offset: i64) {
        self.commits.entry(group).or_insert((-1, -1)).1 = offset;
    }

    pub fn committed(&mut self, group: usize, offset: i64) {
        self.commits.entry(group).or_insert((-1, -1)).0 = offset;
    }

    /// What a group's offset must be at least for a request that begins now.
    pub fn offset_of(&self, group: usize) -> i64 {
        self.commits.get(&group).map_or(-1, |(acknowledged, _)| *acknowledged)
    }

    /// A node responded to a request that began when [`History::offset_of`] was `least`.
    pub fn offset_read(&mut self, node: usize, group: usize, least: i64, offset: i64) {
        let most = self.commits.get(&group).map_or(-1, |(_, sent)| *sent);
        if offset < least || offset > most {
            self.violate(format!(
                "WENTBACK: node {node} says that group {group} is at {offset}; it committed {least}, then up to \
                 {most}"
            ));
        }
    }

    /// Where everybody stands, for a run that hangs.
    pub fn progress(&self) -> String {
        let writers = self.writers.iter().map(|it| (it.partition, it.sent, it.acknowledged.len()));
        let writers: Vec<_> = writers.collect();
        let (finished, clients, refused) = (self.finished, self.clients, &self.refused);
        format!(
            "STUCK: {finished} of {clients} clients are done; partition, sent, acknowledged: {writers:?}; the last \
             refusal: {refused}"
        )
    }

    /// Judges a partition as one replica has it from the first offset to the last.
    pub fn judge(&self, node: usize, partition: usize, all: &[Stored]) -> Result<(), String> {
        let at = format!("partition {partition} on node {node}");
        if !all.is_sorted_by_key(|batch| batch.epoch) {
            return Err(format!("REORDERED: the epochs of {at} go back"));
        }
        let mut next = vec![0; self.writers.len()];
        let mut places = BTreeMap::new();
        for batch in all {
            for (offset, sent) in (batch.base..).zip(&batch.records) {
                let due = &mut next[sent.writer];
                if sent.number != *due {
                    let rule = if sent.number < *due { "DOUBLED" } else { "LOST or REORDERED" };
                    return Err(format!(
                        "{rule}: {sent:?} at {offset} of {at}, where {due} is due"
                    ));
                }
                *due += 1;
                places.insert(*sent, offset);
            }
        }
        for (writer, written) in self.writers.iter().enumerate() {
            let own = written.acknowledged.iter().filter(|_| written.partition == partition);
            for (number, offset) in own {
                let found = places.get(&Sent { writer, number: *number });
                if found != Some(offset) {
                    return Err(format!(
                        "LOST: record {number} of writer {writer} was acknowledged at {offset} of {at}; found at \
                         {found:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}
