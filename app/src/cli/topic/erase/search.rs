//! Finds the records of one key in all partitions of a topic, and writes their tombstones.
//!
//! It reads uncommitted records too: an open transaction may commit, and an aborted record is stored
//! until compaction. A tombstone counts only if it is committed.

use std::collections::BTreeMap;
use std::rc::Rc;

use client::metadata::{Metadata, Offsets};
use client::produce::{Batch, Batches, Producer, ACKS_ALL};
use net::records::Record;
use record_text::schema::{fields, KEY_HEADER};

use crate::cli::client::connect::{EARLIEST, LATEST};
use crate::cli::consume::{scan, Fetcher, Filter, Window, Windows};
use crate::cli::progress;
use crate::failure::{Exit, Failure};

pub(super) struct Search {
    metadata: Rc<Metadata>,
    topic: String,
    filter: Filter,
    /// The offsets up to which the partitions are read.
    ends: Offsets,
    /// By partition.
    pub holders: BTreeMap<i32, Holder>,
}

/// What one partition has of the key.
#[derive(Default)]
pub(super) struct Holder {
    /// The number of records with a value.
    pub records: u64,
    pub first_offset: i64,
    pub last_offset: i64,
    /// The number that this command has written.
    pub tombstones: u64,
    /// By the bytes of the key. With schemas a key can have several encodings, which compaction takes for different keys.
    latest: BTreeMap<Vec<u8>, Latest>,
}

/// The last record with one encoding of the key.
#[derive(Default)]
struct Latest {
    offset: i64,
    is_tombstone: bool,
    /// A topic that validates keys needs it on the tombstone too.
    schema_header: Option<Vec<u8>>,
}

impl Search {
    pub(super) fn new(metadata: Rc<Metadata>, topic: &str, filter: Filter) -> Search {
        let (ends, holders) = Default::default();
        Search { metadata, topic: topic.into(), filter, ends, holders }
    }

    /// Reads all records that it has not read yet, also in added partitions.
    pub(super) async fn catch_up(&mut self) -> Result<(), Failure> {
        client::with_retries(&self.metadata.session, async || self.metadata.refresh(false).await)
            .await?;
        self.metadata.check_id(&self.topic)?;
        let partitions = self.metadata.partitions();
        let mut fetcher = Fetcher::new(self.metadata.clone(), false, false);
        let firsts = fetcher.offsets(&partitions, EARLIEST).await?;
        let ends = fetcher.offsets(&partitions, LATEST).await?;
        let mut windows = Windows::from_iter(partitions.into_iter().map(|it| {
            let window = Window::new(firsts[&it].max(*self.ends.get(&it).unwrap_or(&0)), ends[&it]);
            (it, window)
        }));
        let all = windows.values().map(Window::span).fold(0, u64::saturating_add);
        let report = |left| progress::count("offsets", all.saturating_sub(left), all);
        let take = &mut |at, record: &Record<'_>| self.holders.entry(at).or_default().add(record);
        scan(&mut fetcher, &self.filter, &mut windows, take, &report).await?;
        self.ends = ends;
        Ok(())
    }

    /// Takes a last tombstone for a value if its transaction is open or aborted.
    pub(super) async fn distrust_uncommitted(&mut self) -> Result<(), Failure> {
        let stable = self.stable_offsets().await?;
        let mut fetcher = Fetcher::new(self.metadata.clone(), false, true);
        for (number, holder) in &mut self.holders {
            let partition = (self.topic.clone(), *number);
            for latest in holder.latest.values_mut().filter(|it| it.is_tombstone) {
                let window = Window::new(latest.offset, stable[&partition].min(latest.offset + 1));
                let mut windows = Windows::from([(partition.clone(), window)]);
                latest.is_tombstone = false;
                let take = &mut |_, _: &Record<'_>| latest.is_tombstone = true;
                scan(&mut fetcher, &Filter::default(), &mut windows, take, &drop).await?;
            }
        }
        Ok(())
    }

    /// The partitions in which a transaction is open before the key's last record.
    pub(super) async fn blocked_partitions(&self) -> Result<Vec<i32>, Failure> {
        let stable = self.stable_offsets().await?.into_iter();
        let blocked = stable.filter(|(it, offset)| *offset <= self.holders[&it.1].last_offset);
        Ok(blocked.map(|(partition, _)| partition.1).collect())
    }

    async fn stable_offsets(&self) -> Result<Offsets, Failure> {
        let partitions = Vec::from_iter(self.holders.keys().map(|it| (self.topic.clone(), *it)));
        Ok(Fetcher::new(self.metadata.clone(), false, true).offsets(&partitions, LATEST).await?)
    }

    /// The partitions in which the key still needs a tombstone.
    pub(super) fn live_partitions(&self) -> Vec<i32> {
        self.holders.iter().filter(|(_, it)| !it.is_erased()).map(|(number, _)| *number).collect()
    }

    /// Notes the tombstones that the brokers have confirmed, also if it fails.
    pub(super) async fn write_tombstones(&mut self) -> Result<(), Failure> {
        let mut producer = Producer::open(self.metadata.clone(), ACKS_ALL).await?;
        producer.awaits_promotion = false;
        self.metadata.check_id(&self.topic)?;
        let (now_ms, mut batches) = (self.metadata.shard().wall_ms(), Batches::new());
        let live = self.live_partitions();
        for number in &live {
            let mut builder = producer.builders()(*number);
            for (key, latest) in self.holders[number].live() {
                let header = latest.schema_header.as_deref().map(|it| (KEY_HEADER, Some(it)));
                builder.push(now_ms, Some(key), None, header.as_slice());
            }
            let failed = |error| Failure::new(Exit::Failed, format!("a batch: {error}"));
            batches.insert(*number, Batch::seal(builder).map_err(failed)?);
        }
        let sent = producer.send(&mut batches).await;
        for (_, holder) in self.holders.iter_mut().filter(|it| !batches.contains_key(it.0)) {
            holder.tombstones += holder.live().count() as u64;
            holder.latest.values_mut().for_each(|it| it.is_tombstone = true);
        }
        Ok(sent?)
    }
}

impl Holder {
    pub(super) fn is_erased(&self) -> bool {
        self.live().next().is_none()
    }

    fn live(&self) -> impl Iterator<Item = (&Vec<u8>, &Latest)> {
        self.latest.iter().filter(|(_, it)| !it.is_tombstone)
    }

    fn add(&mut self, record: &Record<'_>) {
        if self.latest.is_empty() {
            self.first_offset = record.offset;
        }
        self.last_offset = record.offset;
        self.records += u64::from(record.value.is_some());
        let key = record.key.unwrap_or_default();
        let latest = match self.latest.get_mut(key) {
            Some(latest) => latest,
            None => self.latest.entry(key.to_vec()).or_default(),
        };
        (latest.offset, latest.is_tombstone) = (record.offset, record.value.is_none());
        let header = fields(record)[0].and_then(|(_, header)| header);
        if header != latest.schema_header.as_deref() {
            latest.schema_header = header.map(Vec::from);
        }
    }
}
