//! Keeps `produce` from writing tombstones to partitions that do not hold their keys.
//!
//! It samples the oldest and the newest keys of a compacted topic. It stops the command only if
//! they all fit exactly one other partitioner and the user has named none; otherwise it at most warns.

use std::rc::Rc;
use std::time::Duration;

use client::metadata::Metadata;
use net::records::Record;
use net::ErrorCode;
use record_text::partitioner::{Partitioner, Sample};

use super::job::Job;
use crate::cli::client::connect::{EARLIEST, LATEST};
use crate::cli::consume::{scan, Fetcher, Filter, Window, Windows};
use crate::cli::output::note;
use crate::failure::{Exit, Failure};

const SAMPLED_PARTITIONS_MAX: usize = 16;
/// At each end of a partition.
const SAMPLED_RECORDS_MAX: u64 = 100;
/// A quota or an outage ends the sample early.
const SAMPLE_LIMIT: Duration = Duration::from_secs(5);

pub(super) struct Guard {
    metadata: Rc<Metadata>,
    topic: String,
    named: Option<Partitioner>,
    /// None if the user may not read the topic's configuration.
    is_compacted: Option<bool>,
    sample: Option<Sample>,
    /// An outage or a quota has left the sample without a key.
    is_sample_missing: bool,
    has_warned: bool,
}

impl Guard {
    /// None if the job cannot send a tombstone to a wrong partition.
    pub(super) fn new(
        metadata: &Rc<Metadata>,
        job: &Job,
        is_compacted: Option<bool>,
    ) -> Option<Guard> {
        let is_spread = job.target.partition.is_none() && metadata.partitions().len() > 1;
        (is_spread && job.may_have_tombstones() && is_compacted != Some(false)).then(|| Guard {
            metadata: metadata.clone(),
            topic: job.target.topic.clone(),
            named: job.partitioner,
            is_compacted,
            sample: None,
            is_sample_missing: false,
            has_warned: false,
        })
    }

    /// The partitioner because of which a tombstone would stop the command. Call it before the
    /// first write, so that the sample has none of the command's own records.
    pub(super) async fn other_partitioner(&mut self) -> Option<Partitioner> {
        if self.named.is_some() || self.is_compacted.is_none() {
            return None;
        }
        match self.sample().await.fitting[..] {
            [other] if other != Partitioner::default() => Some(other),
            _ => None,
        }
    }

    /// Decides on the tombstone in this line, whose partition follows from its key.
    pub(super) async fn check(&mut self, line: u64) -> Result<(), Failure> {
        let (topic, own) = (self.topic.clone(), self.named.unwrap_or_default());
        if let Some(other) = self.other_partitioner().await.map(Partitioner::name) {
            let keys = self.sample().await.keys;
            let message = format!("line {line} is a tombstone, which may miss its key");
            return Err(Failure::new(Exit::Failed, message)
                .detail(format!(
                    "all {keys} sampled keys of topic `{topic}` are in the partitions that {other} chooses, not Java's client"
                ))
                .hint(format!(
                    "add `--partitioner {other}`, or `--partitioner java` to write as Java does; `topic erase-key` looks in all partitions"
                )));
        }
        if std::mem::replace(&mut self.has_warned, true) {
            return Ok(());
        }
        if !self.sample().await.fitting.contains(&own) {
            note(&format!(
                "warning: some keys of topic `{topic}` are not where the partitioner `{}` puts them, so tombstones may miss them; see --partitioner and `topic erase-key`",
                own.name()
            ));
        } else if self.is_sample_missing && self.named.is_none() {
            note(&format!(
                "warning: the keys of topic `{topic}` could not be sampled, so tombstones may miss them unless Java's partitioner has placed them; see --partitioner and `topic erase-key`"
            ));
        }
        Ok(())
    }

    async fn sample(&mut self) -> &Sample {
        if let Some(sample) = self.sample.take() {
            return self.sample.insert(sample);
        }
        let mut sample = Sample::new(self.metadata.partitions().len());
        // A producer needs no right to read, so an error only leaves the sample smaller.
        let reading = Box::pin(read(self.metadata.clone(), &mut sample));
        let is_cut_short = match self.metadata.shard().timeout(SAMPLE_LIMIT, reading).await {
            Ok(read) => read.is_err_and(|it| it.code != Some(ErrorCode::TopicAuthorizationFailed)),
            Err(_) => true,
        };
        self.is_sample_missing = is_cut_short && sample.keys == 0;
        self.sample.insert(sample)
    }
}

async fn read(metadata: Rc<Metadata>, sample: &mut Sample) -> Result<(), Failure> {
    let mut led = metadata.partitions();
    led.retain(|it| metadata.leader(it).is_some());
    let mut fetcher = Fetcher::new(metadata, false, false);
    let firsts = fetcher.offsets(&led, EARLIEST).await?;
    let ends = fetcher.offsets(&led, LATEST).await?;
    let filled = led.into_iter().filter(|it| firsts[it] < ends[it]);
    let (mut newest, mut oldest) = (Windows::new(), Windows::new());
    for partition in filled.take(SAMPLED_PARTITIONS_MAX) {
        let (first, end) = (firsts[&partition], ends[&partition]);
        let middle = first.max(end.saturating_sub_unsigned(SAMPLED_RECORDS_MAX));
        newest.insert(partition.clone(), Window::new(middle, end));
        oldest
            .insert(partition, Window { left: SAMPLED_RECORDS_MAX, ..Window::new(first, middle) });
    }
    // Earlier tombstones may have missed their keys, so only records with a value count.
    let take = &mut |at, record: &Record<'_>| sample.add(at, record.value.and(record.key));
    for mut windows in [newest, oldest] {
        scan(&mut fetcher, &Filter::default(), &mut windows, take, &drop).await?;
    }
    Ok(())
}
