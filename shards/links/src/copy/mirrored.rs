//! One partition of a mirror, during one term of its leader and one attempt of the mirror.
//!
//! Nothing is appended or deleted before our last batch has been found unchanged at the source's present leader. That
//! check is repeated after every election and every failure, on either side.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use net::batch::{Batch, BatchHeader};
use net::builder::Marker;
use net::state_limits::Claimant;
use rt::Instant;
use shards::log::repair::may_hide_markers;
use shards::log::{Offset, ReadRequest};
use shards::metadata::{Command, LinkStep, Mirror, Stage};
use shards::partition::control::Control;
use shards::partition::{AppendError, Partition, PartitionRef};
use shards::shard::import::Import;
use shards::Broker;
use wal::{GroupId, Term};

use super::batches;
use super::outcomes::{self, Outcome};
use crate::control::TOMBSTONES_MIN_MS;
use crate::metrics::Counts;
use crate::notes;
use crate::source::{shortened, Leader, Source, Trouble};
use crate::Links;

const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Shorter trouble is not shown. An election takes less.
const SHOWN_AFTER: Duration = Duration::from_secs(5);
/// Shorter trouble does not stop a mirror, since a broker of the source may have old metadata.
const STOP_AFTER: Duration = Duration::from_secs(10);
/// A partition whose log has no space for so long makes way for the others of its response.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);
/// For so long, the high watermark in a response counts as the source's end.
const END_VALID_FOR: Duration = Duration::from_secs(1);
/// It takes 8,192 gap batches.
const GAP_MAX: i64 = 1 << 44;
/// How many batches without records are passed in the search for our last one.
const GAPS_SEARCHED: usize = 10_000;
/// A mirror checks no sequences, so it forgets its producers when it has more.
const PRODUCERS_MAX: usize = 1000;
/// Other tasks run after so many appended bytes. Each batch counts 1 KiB more.
const TURN_BYTES: usize = 256 << 10;

pub(crate) struct Mirrored {
    pub group: GroupId,
    pub number: i32,
    pub mirror: Arc<Mirror>,
    /// When a response last had a whole batch for it.
    pub served_at: Cell<Instant>,
    partition: PartitionRef,
    term: Term,
    state: RefCell<State>,
}

#[derive(Default)]
struct State {
    leader: Option<Leader>,
    check: Check,
    /// The source has no records below it.
    source_start: i64,
    /// The source's high watermark, and when a response has last confirmed it.
    source_end: Option<(Instant, i64)>,
    /// The last log start that was proposed.
    own_start: i64,
    retry_at: Option<Instant>,
    /// The last trouble, and since when there has been no success.
    trouble: Option<(Instant, String)>,
    fatal_since: Option<Instant>,
    /// Until a comparison passes.
    divergence: Option<Trouble>,
    /// In an adoption: the time of our last batch, if the source has more.
    behind_since_ms: Option<i64>,
    /// When [`Mirrored::doubt_markers`] may store its finding again.
    doubt_at: Option<Instant>,
}

/// Whether our log is known to be the beginning of that of `State::leader`.
#[derive(Clone, Copy, Default)]
enum Check {
    #[default]
    Due,
    /// The next fetch asks for this batch of ours.
    Comparing(BatchHeader),
    /// The source has not committed that batch. The next fetch shows whether it has our end offset at all.
    Short,
    /// There is nothing to compare, so the next fetch only shows that the source has our end offset.
    Reaching,
    Passed,
}

/// What one fetch has asked for.
#[derive(Clone, Copy)]
pub(super) struct Asked {
    pub leader: Leader,
    pub offset: i64,
}

impl From<AppendError> for Trouble {
    fn from(error: AppendError) -> Trouble {
        match error {
            AppendError::TooLarge => Trouble::Fatal(error.to_string()),
            error => Trouble::Passing(format!("it takes no records here: {error}")),
        }
    }
}

fn diverged(why: String) -> Trouble {
    Trouble::Diverged(format!(
        "the logs have diverged: {why}. Save what only this cluster has with `consume`, and delete the topic here, so \
         that it is copied again"
    ))
}

impl Mirrored {
    pub(super) fn new(partition: PartitionRef, term: Term, mirror: Arc<Mirror>) -> Mirrored {
        let identity = partition.borrow().identity().clone();
        let (group, number) = (identity.owner.group, identity.partition);
        Mirrored {
            group,
            number,
            mirror,
            served_at: Cell::new(Instant::ZERO),
            partition,
            term,
            state: RefCell::default(),
        }
    }

    pub(super) fn is_current(&self, broker: &Broker) -> bool {
        let partition = self.partition.borrow();
        partition.check_open() == Ok(self.term)
            && is_at_attempt(broker, &partition, &self.mirror)
            && !self.is_paused(broker)
    }

    fn is_paused(&self, broker: &Broker) -> bool {
        broker.metadata().with_image(|image| {
            image.links().by_name.get(&self.mirror.link).is_none_or(|it| it.is_paused)
        })
    }

    pub(super) fn leader(&self) -> Option<Leader> {
        self.state.borrow().leader
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.state.borrow().retry_at.is_none_or(|at| at <= now)
    }

    pub(super) fn is_verified(&self) -> bool {
        matches!(self.state.borrow().check, Check::Passed)
    }

    /// The source's leader epoch and end, if a fetch has just shown them.
    pub(super) fn source_end(&self, now: Instant) -> Option<(i32, i64)> {
        let (at, end) = self.state.borrow().source_end.filter(|_| self.is_verified())?;
        (now <= at + END_VALID_FOR).then_some((self.leader()?.epoch, end))
    }

    /// A response has arrived, with this end unless it is unchanged. Returns whether the source
    /// had records at the offset that was asked for.
    pub(super) fn confirm_end(&self, now: Instant, asked: Asked, end: Option<i64>) -> bool {
        let known = &mut self.state.borrow_mut().source_end;
        *known = end.or(known.map(|it| it.1)).map(|end| (now, end));
        known.is_none_or(|it| it.1 > asked.offset)
    }

    pub(super) fn behind_since_ms(&self) -> Option<i64> {
        self.state.borrow().behind_since_ms
    }

    pub(super) fn problem(&self, now: Instant) -> Option<String> {
        self.state
            .borrow()
            .trouble
            .clone()
            .filter(|(since, _)| *since + SHOWN_AFTER <= now)
            .map(|(_, text)| text)
    }

    pub(super) fn follow(&self, leader: Leader) {
        let mut state = self.state.borrow_mut();
        if state.leader.replace(leader) != Some(leader) {
            (state.check, state.source_start) = (Check::Due, 0);
        }
    }

    /// The partition looks for its leader again after a pause.
    pub(super) fn fail(&self, broker: &Broker, trouble: Trouble) {
        let (now, mut state) = (broker.shard().now(), self.state.borrow_mut());
        let text = shortened(&format!("partition {}: {}", self.number, trouble.text()));
        let since = state.trouble.take().map_or(now, |(since, _)| since);
        (state.leader, state.check, state.retry_at) = (None, Check::Due, Some(now + RETRY_PAUSE));
        state.trouble = Some((since, text.clone()));
        let has_diverged = matches!(trouble, Trouble::Diverged(_));
        let is_fatal = !matches!(trouble, Trouble::Passing(_));
        state.divergence = has_diverged.then_some(trouble).or(state.divergence.take());
        if is_fatal && *state.fatal_since.get_or_insert(now) + STOP_AFTER <= now {
            state.fatal_since = Some(now);
            let stage = match self.mirror.stage {
                Stage::Adopting => Stage::Refused,
                _ if state.divergence.is_some() => Stage::Diverged,
                stage => stage,
            };
            self.update(
                broker,
                Mirror { stage, stopped: Some(text), ..Mirror::clone(&self.mirror) },
            );
        }
    }

    /// Stores a finding, so that later leaders know it. If that fails, it is found and stored again.
    fn update(&self, broker: &Broker, new: Mirror) {
        let (shard, broker) = (broker.shard(), broker.clone());
        let storing = async move {
            let command = Command::Link { step: LinkStep::Update(vec![new.clone()]) };
            if let Some(reason) = broker.submit(command).await.ok().and(new.stopped) {
                tracing::error!("link {}: topic {} is not copied: {reason}", new.link, new.name);
            }
        };
        shard.spawn(storing).detach();
    }

    /// What to fetch next. `None` if the partition sits this round out.
    pub(super) async fn prepare(&self, broker: &Broker) -> Option<Asked> {
        let leader = self.leader().filter(|_| self.is_due(broker.shard().now()))?;
        if matches!(self.state.borrow().check, Check::Due) {
            let partition = || self.partition.borrow();
            (partition().log_end() == partition().high_watermark()).then_some(())?;
            let check = self.begin_check().await.map_err(|it| self.fail(broker, it)).ok()?;
            (self.leader() == Some(leader)).then_some(())?;
            self.state.borrow_mut().check = check;
        }
        let state = self.state.borrow();
        let offset = match state.check {
            Check::Comparing(last) => last.last_offset(),
            _ => self.partition.borrow().log_end().max(state.source_start),
        };
        Some(Asked { leader, offset })
    }

    async fn begin_check(&self) -> Result<Check, Trouble> {
        let (start, mut end) =
            (self.partition.borrow().local_log_start(), self.partition.borrow().log_end());
        if self.is_adopting() && self.partition.borrow().producers().first_open_offset().is_some() {
            return Err(Trouble::Fatal(
                "it has an open transaction here: end it, and repeat --adopt".to_owned(),
            ));
        }
        for _ in 0..GAPS_SEARCHED {
            let Some(batch) = self.own_batch(end - 1).await?.filter(|_| end > start) else { break };
            if !batches::is_gap(&batch.header) {
                return Ok(Check::Comparing(batch.header));
            }
            end = batch.header.base_offset;
        }
        match end > self.partition.borrow().log_start() {
            true => self.cannot_compare(end - 1),
            false => Ok(Check::Reaching),
        }
    }

    /// `None` if the disk does not have this offset.
    async fn own_batch(&self, offset: i64) -> Result<Option<Batch>, Trouble> {
        let log = self.partition.borrow().log().clone();
        if offset < log.log_start().0 {
            return Ok(None);
        }
        let request = ReadRequest {
            from: Offset(offset),
            up_to: log.log_end(),
            max_bytes: 0,
            at_least_one: true,
        };
        let unreadable =
            |error| Trouble::Passing(format!("offset {offset} cannot be read here: {error}"));
        let first = log.read(request).await.map_err(unreadable)?.batches.into_iter().next();
        Ok(first.and_then(|mut bytes| Batch::split_from(&mut bytes).ok()))
    }

    fn is_adopting(&self) -> bool {
        self.mirror.stage == Stage::Adopting
    }

    /// What a link has copied itself is trusted then, but not the records of an existing topic, or after a difference.
    fn cannot_compare(&self, offset: i64) -> Result<Check, Trouble> {
        match self.is_adopting() {
            false => self.state.borrow().divergence.clone().map_or(Ok(Check::Reaching), Err),
            true => Err(Trouble::Fatal(format!(
                "offset {offset} cannot be compared, because one side does not have it on its disks any more. Delete \
                 the topic here, so that it is copied again"
            ))),
        }
    }

    /// The source's log has these offsets, and not the one that was asked for.
    pub(super) fn take_range(&self, asked: Asked, (start, end): (i64, i64)) -> Result<(), Trouble> {
        let (own_end, check) = (self.partition.borrow().log_end(), self.state.borrow().check);
        if end < own_end {
            return Err(diverged(format!(
                "the source's ends at offset {end}, and ours at {own_end}"
            )));
        }
        if !(asked.offset + 1..batches::OFFSET_MAX).contains(&start) {
            return Err(Trouble::Passing(format!("the source refuses offset {}", asked.offset)));
        }
        if matches!(check, Check::Comparing(_) | Check::Short) {
            let check = self.cannot_compare(asked.offset)?;
            self.state.borrow_mut().check = check;
        }
        self.state.borrow_mut().source_start = start;
        Ok(())
    }

    /// Takes the partition's part of a response without an error.
    pub(super) async fn take(
        &self,
        (broker, source): (&Broker, &Source),
        asked: Asked,
        data: &PartitionData,
    ) -> Result<(), Trouble> {
        let records = data.records.clone().unwrap_or_default();
        let check = self.state.borrow().check;
        let check = match check {
            Check::Comparing(last) => {
                let is_behind = data.high_watermark > self.partition.borrow().log_end();
                self.state.borrow_mut().behind_since_ms = is_behind.then_some(last.max_timestamp);
                self.compare(last, records.clone(), data.high_watermark).await?
            }
            Check::Due => return Ok(()),
            // A new leader does not know at once what is committed.
            Check::Short => {
                return Err(Trouble::Passing(
                    "the source has not committed our last batch".to_owned(),
                ))
            }
            // The source has records at offsets that were deleted here.
            Check::Reaching
                if self.is_adopting()
                    && data.log_start_offset < self.partition.borrow().log_start() =>
            {
                self.cannot_compare(data.log_start_offset)?
            }
            Check::Reaching | Check::Passed => Check::Passed,
        };
        if self.leader() != Some(asked.leader) {
            return Ok(());
        }
        self.state.borrow_mut().check = check;
        if !self.is_verified() {
            return Ok(());
        }
        if self.is_adopting() {
            self.state.borrow_mut().retry_at = Some(broker.shard().now() + RETRY_PAUSE);
        } else {
            self.copy((broker, source), asked, data, records).await?;
        }
        let mut state = self.state.borrow_mut();
        (state.trouble, state.fatal_since, state.divergence) = (None, None, None);
        Ok(())
    }

    async fn compare(
        &self,
        last: BatchHeader,
        mut records: Bytes,
        source_end: i64,
    ) -> Result<Check, Trouble> {
        let offset = last.last_offset();
        let Some(theirs) = batches::next(&mut records) else {
            // Otherwise the response had no space for it.
            let is_short = source_end < last.next_offset();
            return Ok(if is_short { Check::Short } else { Check::Comparing(last) });
        };
        let theirs = theirs.map_err(|why| unusable(offset, &why))?;
        if batches::is_gap(&theirs.header) || theirs.header.base_offset > offset {
            return self.cannot_compare(offset);
        }
        if (theirs.header.base_offset, theirs.header.crc) == (last.base_offset, last.crc) {
            return Ok(Check::Passed);
        }
        match self.own_batch(offset).await?.filter(|ours| !batches::is_gap(&ours.header)) {
            Some(ours) if batches::agree(&ours, &theirs) => Ok(Check::Passed),
            Some(_) => Err(diverged(format!("the source has another batch at offset {offset}"))),
            None => Ok(Check::Due),
        }
    }

    async fn copy(
        &self,
        (broker, source): (&Broker, &Source),
        asked: Asked,
        data: &PartitionData,
        records: Bytes,
    ) -> Result<(), Trouble> {
        let goes_on = |partition: &Partition| {
            is_at_attempt(broker, partition, &self.mirror)
                && self.leader() == Some(asked.leader)
                && self.is_verified()
        };
        let (partition, term) = (&self.partition, self.term);
        let import = Import {
            broker,
            partition,
            term,
            goes_on: &goes_on,
            timeout: APPEND_TIMEOUT,
            validated_from: None,
            remote_end: 0,
        };
        let start = data.log_start_offset;
        if asked.offset > import.log_end().max(start) {
            // This leader has records that the earlier response has called deleted.
            self.state.borrow_mut().source_start = start;
            return Ok(());
        }
        let mut appended = self.append(&import, (source, start), asked, records).await;
        if appended.is_ok() && (start, data.high_watermark) == (asked.offset, asked.offset) {
            appended = self.skip_to(&import, start, start).await;
        }
        // A full disk must not prevent this, or it would stay full.
        let start = start.min(asked.offset).min(import.log_end());
        let known = self.state.borrow().own_start.max(partition.borrow().log_start());
        if start > known && matches!(appended, Ok(()) | Err(Trouble::Passing(_))) {
            import.control(Control::LogStart(start)).await?;
            self.state.borrow_mut().own_start = start;
        }
        appended?;
        let can_forget =
            |it: &Partition| it.producers().len() > PRODUCERS_MAX && it.log_end() > asked.offset;
        if can_forget(&partition.borrow()) {
            import.forget_producers().await?;
        }
        Ok(())
    }

    /// The source's log begins at `source_start`.
    async fn append(
        &self,
        import: &Import<'_>,
        (source, source_start): (&Source, i64),
        asked: Asked,
        mut records: Bytes,
    ) -> Result<(), Trouble> {
        let broker = import.broker;
        let mut yielder = rt::Yielder::new(broker.shard(), TURN_BYTES);
        let from = asked.offset;
        while let Some(batch) = batches::next(&mut records) {
            let batch = batch.map_err(|why| unusable(import.log_end().max(from), &why))?;
            let (base, next, end) =
                (batch.header.base_offset, batch.header.next_offset(), import.log_end());
            if next <= end {
                continue;
            }
            if may_hide_markers(&batch.header) {
                self.skip_to(import, base, from).await?;
                self.end_open(import, (source, asked.leader), source_start, base..next).await?;
            }
            if batches::is_gap(&batch.header) {
                self.skip_to(import, next, from).await?;
                continue;
            }
            if base < end {
                return Err(diverged(format!(
                    "a batch of the source has the offsets {base} to {}, and ours end at {end}",
                    next - 1
                )));
            }
            let is_abort = Marker::read(&batch.header, &batch.bytes)
                .is_some_and(|(it, _)| it == Marker::Abort);
            if is_abort && !broker.state_limits().aborted.admits(1, Claimant::New) {
                return Err(AppendError::TooManyAborted.into());
            }
            let batch = batches::without_horizon(batch).map_err(|why| unusable(base, &why))?;
            self.skip_to(import, base, from).await?;
            import.append(&batch).await.map_err(|error| match error.into() {
                Trouble::Fatal(why) => unusable(base, &why),
                passing => passing,
            })?;
            self.count(broker, |counts| counts.copied_bytes += batch.bytes.len() as u64);
            yielder.steps(batch.bytes.len() + 1024).await;
        }
        Ok(())
    }

    /// Gives the open transactions their outcomes in the source, with markers in the offsets that a repair has lost there.
    /// An early marker does no harm to one that continues, because the rest of it ends in the same way.
    async fn end_open(
        &self,
        import: &Import<'_>,
        source: (&Source, Leader),
        source_start: i64,
        lost: Range<i64>,
    ) -> Result<(), Trouble> {
        let committed = import.broker.shard().timeout(APPEND_TIMEOUT, import.committed());
        committed.await.unwrap_or(Err(AppendError::NoMajority))?;
        let producers = Vec::from_iter(self.partition.borrow().producers().active());
        let mut open = Vec::new();
        for producer in producers.into_iter().filter(|it| it.txn_start_offset >= 0) {
            let offsets = producer.txn_start_offset.max(source_start)..lost.start;
            open.push((
                outcomes::ask(source, self, producer.producer_id, offsets).await?,
                producer,
            ));
        }
        let is_unknown = open.iter().any(|(outcome, _)| *outcome == Outcome::Unknown);
        let remaining = usize::try_from(lost.end - import.log_end()).unwrap_or(0);
        if open.len() > remaining {
            // The offsets are for those that their producers' next markers would not end in the right way.
            let ids = Vec::from_iter(open.iter().map(|(_, producer)| producer.producer_id));
            let next = outcomes::next_markers(source, self, &ids, lost.end).await?;
            open.retain(|(outcome, producer)| {
                next.get(&producer.producer_id) != Some(&outcome.marker())
            });
        }
        if is_unknown || open.len() > remaining {
            let text = format!(
                "a repair of the source has lost the offsets {} to {} of partition {}, and a transaction that was open \
                 there may have another outcome here",
                lost.start, lost.end - 1, self.number
            );
            self.note_loss(import.broker, text).await?;
        }
        for (outcome, producer) in open.into_iter().take(remaining) {
            import.end_transaction(producer.producer_id, producer.epoch, outcome.marker()).await?;
        }
        Ok(())
    }

    /// Passes offsets for which the source has no records. Those below `source_start` were deleted there.
    async fn skip_to(
        &self,
        import: &Import<'_>,
        offset: i64,
        source_start: i64,
    ) -> Result<(), Trouble> {
        let end = import.log_end();
        if offset - end > GAP_MAX {
            return Err(Trouble::Fatal(format!(
                "the source has no records from offset {end} to {offset}, which is too large a gap"
            )));
        }
        let deleted = offset.min(source_start) - end;
        let has_begun = || end > 0 || notes::begun(&self.mirror).exists(&import.broker.image());
        let lost = if deleted > 0 && has_begun() { deleted } else { 0 };
        if lost > 0 {
            let text = format!(
                "the source has deleted records before they were copied, such as the offsets {end} to {} of partition {}; \
                 the logs of the nodes name all of them",
                end + lost - 1, self.number
            );
            self.note_loss(import.broker, text).await?;
            // Their markers may be gone.
            let aborting =
                import.broker.shard().timeout(APPEND_TIMEOUT, import.abort_open(end + lost));
            aborting.await.unwrap_or(Err(AppendError::NoMajority))?;
        }
        if offset > end {
            self.doubt_markers(import.broker);
        }
        import.skip_to(offset).await?;
        if lost > 0 {
            let (link, topic, number) = (&self.mirror.link, &self.mirror.name, self.number);
            tracing::warn!(
                "link {link}: the source has deleted the offsets {end} to {} of {topic}-{number} before they were copied",
                end + lost - 1
            );
            self.count(import.broker, |counts| counts.lost_offsets += lost as u64);
        }
        Ok(())
    }

    /// This precedes the gap, which no later leader could tell from one of compaction.
    async fn note_loss(&self, broker: &Broker, text: String) -> Result<(), Trouble> {
        let note = notes::loss(&self.mirror);
        if note.exists(&broker.image()) {
            return Ok(());
        }
        let stored = broker
            .shard()
            .timeout(APPEND_TIMEOUT, notes::store(broker, vec![note.set(text.clone())]))
            .await;
        stored.is_ok_and(|it| it.is_ok()).then_some(()).ok_or(Trouble::Passing(text))
    }

    /// A gap may have had the marker of an open transaction. The controller judges that by the lag, which it does not
    /// know exactly enough if markers are kept for less than [`TOMBSTONES_MIN_MS`].
    fn doubt_markers(&self, broker: &Broker) {
        let partition = self.partition.borrow();
        let (config, producers) = (partition.config(), partition.producers());
        let is_short =
            config.cleanup.compact && config.compaction.delete_retention_ms < TOMBSTONES_MIN_MS;
        let is_known = || {
            broker.metadata().with_image(|image| {
                image.mirror(self.mirror.topic).is_none_or(|it| it.may_lack_tombstones)
            })
        };
        let (now, mut state) = (broker.shard().now(), self.state.borrow_mut());
        if is_short
            && producers.first_open_offset().is_some()
            && state.doubt_at < Some(now)
            && !is_known()
        {
            state.doubt_at = Some(now + STOP_AFTER);
            self.update(
                broker,
                Mirror { may_lack_tombstones: true, ..Mirror::clone(&self.mirror) },
            );
        }
    }

    fn count(&self, broker: &Broker, change: impl FnOnce(&mut Counts)) {
        change(Links::of(broker).counts.borrow_mut().entry(self.mirror.link.clone()).or_default());
    }
}

/// Whether the mirror is still as it was. The partition learns of a promotion a moment before the shard's image does.
pub(super) fn is_at_attempt(broker: &Broker, partition: &Partition, mirror: &Mirror) -> bool {
    let attempt =
        broker.metadata().with_image(|image| image.mirror(mirror.topic).map(|it| it.attempt));
    partition.config().link.is_some() && attempt == Some(mirror.attempt)
}

fn unusable(offset: i64, why: &str) -> Trouble {
    Trouble::Fatal(format!(
        "the batch at offset {offset} cannot be copied: {why}. Repair it in the source or delete the records up to it \
         there, and run `link resume`"
    ))
}
