//! Fills the partitions of a restore that this shard leads, through their Raft groups.
//!
//! Gap batches take the offsets that stay in the bucket. The other batches are appended as they were, but for their leader
//! epoch. Then open transactions are aborted, and the starts are set. Each step follows from the end of the log, so
//! another leader goes on where this one has stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use backup::format::PartitionState;
use backup::replay::{replay, Depth, Found};
use backup::{history, Catalog, Error, PartitionKey};
use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::{follows_recovery, partition_of};
use log::repair::may_hide_markers;
use log::ReadRequest;
use metadata::{Restore, TopicId};
use net::batch::{Batch, BatchHeader};
use net::builder::{BatchBuilder, Marker};
use wal::{GroupId, Term};

use super::offsets::{self, Offsets};
use super::Bucket;
use crate::config::TopicConfig;
use crate::partition::control::Control;
use crate::partition::producers::ActiveProducer;
use crate::partition::remote_gap::remote_gap_end;
use crate::partition::{AppendError, Outcome, Partition, PartitionRef};
use crate::shard::controller::commit_index::await_committed_metadata;
use crate::shard::import::Import;
use crate::shard::Broker;

/// Between two looks for partitions to fill, and after a failure.
const PAUSE: Duration = Duration::from_millis(250);
const FAILED_PAUSE: Duration = Duration::from_secs(2);
/// Of its notes a shard keeps this many; its log has all.
const NOTES_MAX: usize = 20;

/// How far a shard or a node is with the last restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub restore: u64,
    pub filled: BTreeSet<GroupId>,
    /// What was appended here, and about what will be in the whole cluster.
    pub bytes: u64,
    pub all_bytes: u64,
    pub problem: Option<String>,
    /// What is not as it was.
    pub notes: Vec<String>,
}

impl Progress {
    pub(crate) fn merge(&mut self, other: Progress) {
        self.filled.extend(other.filled);
        (self.bytes, self.all_bytes) =
            (self.bytes + other.bytes, self.all_bytes.max(other.all_bytes));
        self.problem = self.problem.take().or(other.problem);
        self.notes.extend(other.notes);
        self.notes.truncate(5 * NOTES_MAX);
    }
}

/// Whether the remote segments of a topic cannot stay in the bucket.
pub(crate) fn must_download(config: &TopicConfig) -> bool {
    config.cleanup.compact || config.tiered_storage.deletes_remote
}

/// The settings of one topic may change during its restore, so the restore request has decided.
fn downloads(restore: &Restore, config: &TopicConfig) -> bool {
    restore.download || (restore.topic.is_none() && must_download(config))
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let (Some(bucket), mut source) = (broker.bucket(), None) else { return };
    loop {
        broker.shard().sleep(PAUSE).await;
        let Some(restore) = broker
            .metadata()
            .with_image(|image| image.restore().filter(|it| it.is_prepared).cloned())
        else {
            source = None;
            continue;
        };
        if bucket.progress.borrow().restore != restore.id {
            (source, *bucket.progress.borrow_mut()) =
                (None, Progress { restore: restore.id, ..Progress::default() });
        }
        let problem = round(&broker, bucket, &restore, &mut source)
            .await
            .unwrap_or_else(|it| Some(it.to_string()));
        let before = std::mem::replace(&mut bucket.progress.borrow_mut().problem, problem.clone());
        if let Some(problem) = problem {
            if before.is_none() {
                tracing::error!("the restore waits: {problem}");
            }
            broker.shard().sleep(FAILED_PAUSE).await;
        }
    }
}

/// Returns what keeps a partition from being filled, unless that is an election.
async fn round(
    broker: &Broker,
    bucket: &Bucket,
    restore: &Restore,
    source: &mut Option<Arc<Catalog>>,
) -> Result<Option<String>, Error> {
    let is_open = |it: &Partition| {
        let has_offsets = restore.with_offsets && &*it.identity().topic == OFFSETS_TOPIC;
        (it.config().is_restoring || has_offsets)
            && !bucket.progress.borrow().filled.contains(&it.identity().owner.group)
    };
    let open = broker.partition_table().partitions().into_iter().filter(|it| is_open(&it.borrow()));
    let led: Vec<_> =
        open.filter_map(|it| Some((it.clone(), it.borrow().check_open().ok()?))).collect();
    if led.is_empty() {
        return Ok(None);
    }
    let source = match source {
        Some(source) => source.clone(),
        None => {
            let (catalog, _) =
                history::load_despite_corruption(bucket.store(), restore.point).await?;
            source.insert(Arc::new(catalog)).clone()
        }
    };
    // An earlier leader may have finished, and clients may have written since.
    await_committed_metadata(broker).await;
    let unended = BTreeSet::new();
    let mut fill = Fill { broker, bucket, restore, source: &source, problem: None, unended };
    if fill.goes_on() {
        bucket.progress.borrow_mut().all_bytes = fill.all_bytes();
        fill.run(led).await?;
    }
    Ok(fill.problem)
}

struct Fill<'a> {
    broker: &'a Broker,
    bucket: &'a Bucket,
    restore: &'a Restore,
    source: &'a Catalog,
    problem: Option<String>,
    /// Partitions and producer ids of transactions that had no space for an abort marker among lost offsets.
    unended: BTreeSet<(PartitionKey, i64)>,
}

/// A partition that this shard leads, and what it is to get.
struct Target {
    partition: PartitionRef,
    term: Term,
    state: PartitionState,
    /// The first offset that comes to the disk.
    first: i64,
}

impl Target {
    fn import<'a>(&'a self, broker: &'a Broker) -> Import<'a> {
        let (partition, term, timeout) = (&self.partition, self.term, Duration::MAX);
        let (goes_on, validated_from) = (
            &|it: &crate::partition::Partition| it.config().is_restoring,
            self.state.validated_from,
        );
        let remote_end = if self.state.start < self.first { self.first } else { 0 };
        Import { broker, partition, term, goes_on, timeout, validated_from, remote_end }
    }

    fn open_transactions(&self) -> Vec<ActiveProducer> {
        self.partition.borrow().producers().active().filter(|it| it.txn_start_offset >= 0).collect()
    }

    fn name(&self) -> String {
        let identity = self.partition.borrow().identity().clone();
        format!("{}-{}", identity.topic, identity.partition)
    }
}

impl Fill<'_> {
    fn goes_on(&self) -> bool {
        self.broker
            .metadata()
            .with_image(|image| image.restore().is_some_and(|it| it.id == self.restore.id))
    }

    fn source_of(&self, topic: TopicId) -> TopicId {
        self.restore.topic.as_ref().map_or(topic, |it| it.source)
    }

    fn all_bytes(&self) -> u64 {
        let image = self.broker.image();
        let of_topic = |id: TopicId| {
            let downloads = downloads(self.restore, &*self.broker.metadata().topic_config(id)?);
            let states = self.source.topics.get(&self.source_of(id))?.partitions.iter();
            Some(
                states
                    .map(|it| it.packed_bytes + if downloads { it.segments_bytes } else { 0 })
                    .sum::<u64>(),
            )
        };
        image
            .topics()
            .filter(|topic| image.is_restoring(topic))
            .filter_map(|topic| of_topic(topic.id))
            .sum()
    }

    async fn run(&mut self, led: Vec<(PartitionRef, Term)>) -> Result<(), Error> {
        let (coordinators, others): (Vec<_>, Vec<_>) =
            led.into_iter().partition(|(it, _)| it.borrow().identity().is_internal());
        let mut targets = BTreeMap::new();
        for led in others {
            targets.extend(self.target(led).await);
        }
        let mut groups = self.offset_sources(&coordinators);
        let from =
            targets.iter().map(|(key, it)| (*key, it.first.max(it.partition.borrow().log_end())));
        let from = from.chain(groups.keys().map(|key| (*key, 0))).collect();
        let (store, source, mut lacks_offsets) = (self.bucket.store(), self.source, false);
        let take = async |key, found| {
            if let Some(offsets) = groups.get_mut(&key) {
                lacks_offsets |= !self.take_offsets(key, offsets, found);
                return !lacks_offsets;
            }
            let is_taken = self.take(&targets[&key], found).await.is_some();
            if !is_taken {
                targets.remove(&key);
            }
            is_taken
        };
        replay(store, source, &from, Depth::Batches, take).await?;
        let mut commits = Vec::new();
        for target in targets.values() {
            commits.extend(self.finish(target).await.map(|it| (target.partition.clone(), it)));
        }
        for (partition, commit) in commits {
            if commit.await == Outcome::Done {
                self.bucket
                    .progress
                    .borrow_mut()
                    .filled
                    .insert(partition.borrow().identity().owner.group);
            }
        }
        for (partition, _) in coordinators.iter().filter(|_| !lacks_offsets) {
            self.commit_offsets(partition, &groups).await;
        }
        Ok(())
    }

    /// `None` if this round leaves the partition out.
    async fn target(
        &mut self,
        (partition, term): (PartitionRef, Term),
    ) -> Option<(PartitionKey, Target)> {
        let ((topic, number), config) =
            (partition.borrow().key(), partition.borrow().config().clone());
        let key = (self.source_of(topic), number);
        let state = self.source.partition(key).copied().unwrap_or_default();
        let mut target = Target { partition, term, state, first: state.segments_end };
        // An earlier leader may have had other default settings, and its choice holds.
        let is_downloading = (1..state.segments_end).contains(&target.partition.borrow().log_end());
        if (is_downloading || downloads(self.restore, &config))
            && !self.has_left_remote(&target).await?
        {
            target.first = state.start;
        }
        Some((key, target))
    }

    /// Whether an earlier round has left records in the bucket.
    async fn has_left_remote(&mut self, target: &Target) -> Option<bool> {
        if target.partition.borrow().log_end() == 0 {
            return Some(false);
        }
        self.check(target, target.import(self.broker).committed().await)?;
        let log = target.partition.borrow().log().clone();
        let (from, up_to) = (log.log_start(), log.log_end());
        if from == up_to {
            return Some(false);
        }
        let read = log.read(ReadRequest { from, up_to, max_bytes: 0, at_least_one: true }).await;
        let unreadable = |error| self.problem = Some(format!("{}: {error}", target.name()));
        Some(remote_gap_end(&read.map_err(unreadable).ok()?.batches).is_some())
    }

    /// `None` if this round leaves the partition out from now on.
    async fn take(&mut self, target: &Target, found: Found) -> Option<()> {
        let import = target.import(self.broker);
        let batches = match found {
            Found::Batches(batches) => batches,
            Found::Listed(..) => unreachable!("a restore reads the batches"),
            Found::Hole(offsets, error) => return self.lose(target, offsets, &error).await,
        };
        for batch in batches {
            let (base, end) = (batch.header.base_offset, batch.header.next_offset());
            self.check(target, import.skip_to(base).await)?;
            // Only gap batches can reach beyond what was expected.
            if base < import.log_end() || end > target.state.end {
                self.check(target, import.skip_to(end.min(target.state.end)).await)?;
            } else if let Err(error) = batch.check_crc() {
                // Releases before 0.7.0 have uploaded such batches in intact blocks.
                self.lose(target, base..end, &error).await?;
            } else if may_hide_markers(&batch.header) {
                let settled = self.settled_behind(target, &batch.header).await?;
                self.skip_lost(target, base..end, &settled).await?;
            } else {
                let batch = self.aborting_unended(target, batch);
                self.check(target, import.append(&batch).await)?;
                self.bucket.progress.borrow_mut().bytes += batch.bytes.len() as u64;
            }
        }
        Some(())
    }

    /// Skips these records, if the restore accepts their loss.
    async fn lose(
        &mut self,
        target: &Target,
        offsets: Range<i64>,
        error: &dyn Display,
    ) -> Option<()> {
        self.accepts(&target.name(), &offsets, error).then_some(())?;
        self.skip_lost(target, offsets, &BTreeSet::new()).await
    }

    /// The producers with an open transaction whose next batch or marker was written after the repair that has left
    /// this placeholder. The leader has asked their coordinators first, so the log has their true outcomes.
    async fn settled_behind(
        &mut self,
        target: &Target,
        placeholder: &BatchHeader,
    ) -> Option<BTreeSet<i64>> {
        self.check(target, target.import(self.broker).committed().await)?;
        let mut open =
            BTreeSet::from_iter(target.open_transactions().iter().map(|it| it.producer_id));
        let mut settled = BTreeSet::new();
        if open.is_empty() {
            return Some(settled);
        }
        let (topic, number) = target.partition.borrow().key();
        let from = BTreeMap::from([((self.source_of(topic), number), placeholder.next_offset())]);
        let look = async |_, found| {
            let Found::Batches(batches) = found else { return false };
            for Batch { header, .. } in batches {
                let epoch = header.partition_leader_epoch;
                if open.remove(&header.producer_id)
                    && follows_recovery(placeholder.partition_leader_epoch, epoch)
                {
                    settled.insert(header.producer_id);
                }
            }
            !open.is_empty()
        };
        let looked = replay(self.bucket.store(), self.source, &from, Depth::Batches, look).await;
        looked.map_err(|error| self.problem = Some(error.to_string())).ok()?;
        Some(settled)
    }

    /// Aborts the open transactions, except those of the `settled` producers. Their markers may be among these
    /// offsets, and the next marker of the same producer would decide for them.
    async fn skip_lost(
        &mut self,
        target: &Target,
        offsets: Range<i64>,
        settled: &BTreeSet<i64>,
    ) -> Option<()> {
        let in_doubt = || {
            let open = target.open_transactions().into_iter();
            open.filter(|it| !settled.contains(&it.producer_id))
        };
        let import = target.import(self.broker);
        self.check(target, import.skip_to(offsets.start).await)?;
        self.check(target, import.committed().await)?;
        for open in in_doubt() {
            self.note(format!(
                "the transaction of producer {} from offset {} of {} is aborted, because its marker may \
                 be lost; it may have committed in other partitions",
                open.producer_id,
                open.txn_start_offset,
                target.name()
            ));
        }
        self.check(target, import.abort_open_except(settled, offsets.end).await)?;
        self.check(target, import.committed().await)?;
        let key = target.partition.borrow().key();
        self.unended.extend(in_doubt().map(|it| (key, it.producer_id)));
        self.check(target, import.skip_to(offsets.end).await)
    }

    /// Turns the next marker of such a transaction into an abort.
    fn aborting_unended(&mut self, target: &Target, batch: Batch) -> Batch {
        let BatchHeader { producer_id, producer_epoch, max_timestamp, .. } = batch.header;
        let Some((_, epoch)) = Marker::read(&batch.header, &batch.bytes) else { return batch };
        if !self.unended.remove(&(target.partition.borrow().key(), producer_id)) {
            return batch;
        }
        let abort =
            BatchBuilder::marker(Marker::Abort, producer_id, producer_epoch, epoch, max_timestamp);
        let mut abort = abort.expect("a marker has one short record");
        abort.header.place(batch.header.base_offset, 0);
        abort
    }

    /// `None` if a step has failed. That is no problem if the restore or the term has ended.
    fn check(&mut self, target: &Target, outcome: Result<(), AppendError>) -> Option<()> {
        if let Some(error) = outcome.as_ref().err().filter(|it| **it != AppendError::NotLeader) {
            self.problem = Some(format!("{} takes no records: {error}", target.name()));
        }
        outcome.ok()
    }

    /// Whether the restore goes on without these records.
    fn accepts(&mut self, name: &str, offsets: &Range<i64>, error: &dyn Display) -> bool {
        let loss =
            format!("offsets {} to {} of {name} are lost: {error}", offsets.start, offsets.end - 1);
        match self.restore.accepts_loss {
            true => self.note(loss),
            false => self.problem = Some(format!("{loss}. Put that right, or go on without them: `chronik-server backup restore --accept-loss`")),
        }
        self.restore.accepts_loss
    }

    fn note(&self, note: String) {
        tracing::warn!("restore: {note}");
        let notes = &mut self.bucket.progress.borrow_mut().notes;
        if notes.len() < NOTES_MAX && !notes.contains(&note) {
            notes.push(note);
        }
    }

    /// Returns the wait for the commit of all that the partition has got.
    async fn finish(&mut self, target: &Target) -> Option<crate::partition::Wait> {
        let (PartitionState { start, end, .. }, import) =
            (target.state, target.import(self.broker));
        self.check(target, import.skip_to(end).await)?;
        self.check(target, import.abort_open(i64::MAX).await)?;
        self.check(target, import.forget_producers().await)?;
        let controls = [
            (start > 0, Control::LogStart(start)),
            (start < target.first, Control::LocalLogStart(target.first)),
        ];
        for (_, control) in controls.into_iter().filter(|(is_needed, _)| *is_needed) {
            self.check(target, import.control(control).await)?;
        }
        Some(target.partition.borrow_mut().wait_for_appended())
    }

    /// The partitions of the old `__consumer_offsets` that have the groups of these coordinators.
    fn offset_sources(
        &self,
        coordinators: &[(PartitionRef, Term)],
    ) -> BTreeMap<PartitionKey, Offsets> {
        let old = self.source.topics.iter().find(|(_, topic)| topic.name == OFFSETS_TOPIC);
        let Some((id, old)) = old.filter(|_| !coordinators.is_empty()) else {
            return BTreeMap::new();
        };
        let numbers: Vec<i32> = match old.partitions.len() == self.offsets_partitions() as usize {
            true => coordinators.iter().map(|(it, _)| it.borrow().identity().partition).collect(),
            false => (0..old.partitions.len() as i32).collect(),
        };
        numbers.into_iter().map(|number| ((*id, number), Offsets::default())).collect()
    }

    fn offsets_partitions(&self) -> i32 {
        self.broker.image().topic(OFFSETS_TOPIC).map_or(1, |topic| topic.partitions.len() as i32)
    }

    fn take_offsets(
        &mut self,
        (_, number): PartitionKey,
        offsets: &mut Offsets,
        found: Found,
    ) -> bool {
        match found {
            Found::Batches(batches) => batches.iter().for_each(|batch| offsets.replay(batch)),
            Found::Listed(..) => {}
            Found::Hole(range, error) => {
                offsets.forget_pending();
                return self.accepts(&format!("{OFFSETS_TOPIC}-{number}"), &range, &error);
            }
        }
        true
    }

    async fn commit_offsets(
        &self,
        partition: &PartitionRef,
        sources: &BTreeMap<PartitionKey, Offsets>,
    ) {
        let (identity, count, mut notes) =
            (partition.borrow().identity().clone(), self.offsets_partitions(), Vec::new());
        let is_same = |(topic, _): &PartitionKey| {
            self.source.topics[topic].partitions.len() == count as usize
        };
        for (_, old) in
            sources.iter().filter(|(key, _)| key.1 == identity.partition || !is_same(key))
        {
            let groups = old.restored(self.restore, self.source, &mut notes);
            for group in
                groups.iter().filter(|(group, _)| partition_of(group, count) == identity.partition)
            {
                if !offsets::commit(
                    self.broker,
                    identity.partition,
                    group,
                    || self.goes_on(),
                    &mut notes,
                )
                .await
                {
                    return;
                }
            }
        }
        notes.into_iter().for_each(|note| self.note(note));
        self.bucket.progress.borrow_mut().filled.insert(identity.owner.group);
    }
}
