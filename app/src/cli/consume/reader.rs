//! The loop of `consume`: gets partitions, fetches, prints, and tells the group what is printed.
//!
//! A member writes records on another thread, so that it sends heartbeats while the reader of the
//! output is slow. A signal never interrupts that, so only whole records are printed.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::fetch::Responses;
use client::group::Member;
use client::metadata::Metadata;
use net::ErrorCode;
use record_text::output::{Enough, Place};
use rt::thread_channel::ThreadReceiver;
use rt::Either;

use super::fetcher::{records_of, Fetcher};
use super::job::{Job, Start};
use super::sink::{unwritable, Sink};
use super::{bounds, named, Partition, Places};
use crate::cli::{output, progress};
use crate::failure::{Exit, Failure};

pub(crate) struct Reader {
    job: Job,
    fetcher: Fetcher,
    member: Option<Member>,
    sink: Arc<Sink>,
    places: Places,
    /// The partitions that get a place once they have a leader, with the group's offsets.
    waiting: BTreeMap<Partition, Option<i64>>,
    /// When the partitions were last assigned.
    assigned_ms: i64,
    /// The partitions that existed at the start.
    at_start: BTreeSet<Partition>,
    /// Whether the end of the job is known. Then every place has an end.
    is_bounded: bool,
    /// The offsets between the places and their ends when they were set.
    span: u64,
    /// The number of records that are left to print.
    left: Option<u64>,
}

impl Reader {
    pub(crate) fn new(job: Job, sink: Sink, metadata: Rc<Metadata>) -> Reader {
        let member = job.group.as_ref().map(|group| Member::new(metadata.clone(), group));
        let fetcher = Fetcher::new(metadata, member.is_some(), job.reads_committed);
        let (sink, left) = (Arc::new(sink), job.count);
        Reader {
            job,
            fetcher,
            member,
            sink,
            places: Places::new(),
            waiting: BTreeMap::new(),
            assigned_ms: 0,
            at_start: BTreeSet::new(),
            is_bounded: false,
            span: 0,
            left,
        }
    }

    /// Reads to the end of the job or until `stop` gets a value, and leaves the group.
    pub(crate) async fn run(mut self, stop: &ThreadReceiver<()>) -> Result<(), Failure> {
        let read = self.read(stop).await;
        let Some(member) = self.member else { return read };
        let left = member.leave().await.map_err(|error| {
            let message = format!("the last offsets were not committed: {error}");
            Failure { message, ..error.into() }
        });
        match (read, left) {
            (Err(failure), Err(second)) => Err(failure.detail(second.message)),
            (read, left) => read.and(left),
        }
    }

    async fn read(&mut self, stop: &ThreadReceiver<()>) -> Result<(), Failure> {
        let Either::Right(started) = rt::either(stop.recv(), self.start()).await else {
            return Ok(());
        };
        started?;
        loop {
            let Either::Right(responses) = rt::either(stop.recv(), self.next()).await else {
                return Ok(());
            };
            let Some(responses) = responses? else { return Ok(()) };
            if self.print(responses).await?.is_err() {
                return Ok(());
            }
        }
    }

    async fn start(&mut self) -> Result<(), Failure> {
        // A member checks its topics too, so that a wrong name does not disturb the group.
        self.fetcher.metadata.refresh(false).await?;
        let mut partitions = self.fetcher.metadata.partitions();
        self.at_start.extend(partitions.iter().cloned());
        if let Some(number) = self.job.partition {
            partitions = self.job.topics.iter().map(|name| (name.clone(), number)).collect();
        }
        if let Some((topic, number)) = partitions.iter().find(|it| !self.at_start.contains(*it)) {
            let message = format!("topic `{topic}` has no partition {number}");
            let failure = Failure::new(Exit::Failed, message);
            return Err(failure.hint("`topic describe` shows its partitions"));
        }
        match self.member {
            Some(_) => Ok(()),
            None => self.assign(partitions.into_iter().map(|it| (it, None)).collect()).await,
        }
    }

    /// What a leader has to print; none at the end of the job.
    async fn next(&mut self) -> Result<Option<Responses>, Failure> {
        while let Some(member) = self.member.as_mut().filter(|member| !member.is_settled()) {
            let assigned = member.join().await?;
            self.assign(assigned).await?;
        }
        let must_close = !self.is_bounded && self.is_time_over();
        if must_close {
            // A partition may have been added a moment ago. A fetch shows any problem.
            let _ = self.fetcher.metadata.refresh(false).await;
        }
        if self.member.is_none() && self.job.partition.is_none() && !self.is_bounded {
            let all = self.fetcher.metadata.partitions().into_iter();
            self.waiting
                .extend(all.filter(|it| !self.places.contains_key(it)).map(|it| (it, None)));
        }
        while !self.place(true).await? {}
        if must_close {
            beside(&mut self.member, bounds::close(&mut self.fetcher, &mut self.places)).await?;
            (self.is_bounded, self.span) = (true, self.remaining());
        }
        let may_get_more = self.places.is_empty() && !self.is_bounded || !self.waiting.is_empty();
        if self.places.values().all(Place::is_done) && !may_get_more {
            return Ok(None);
        }
        self.show_progress();
        let responses = beside(&mut self.member, self.fetcher.fetch(&self.places)).await?;
        match &self.member {
            None => Ok(Some(responses)),
            Some(member) if member.is_settled() => {
                self.reset_lost_offsets(responses).await.map(Some)
            }
            // Another member may have these partitions by now.
            Some(_) => Ok(Some(Responses::new())),
        }
    }

    /// Begins to read these partitions, each at the group's offset if there is one.
    async fn assign(&mut self, assigned: Vec<(Partition, Option<i64>)>) -> Result<(), Failure> {
        self.is_bounded = self.job.until_end || self.is_time_over();
        self.assigned_ms = self.fetcher.metadata.shard().wall_ms();
        self.places.clear();
        self.waiting = assigned.into_iter().collect();
        while !self.place(false).await? {}
        Ok(())
    }

    /// Places the waiting partitions that have a leader, or all if nothing else is left to read.
    /// False if a leader has changed before it responded.
    async fn place(&mut self, is_late: bool) -> Result<bool, Failure> {
        let metadata = self.fetcher.metadata.clone();
        let (mut ready, offline): (Vec<_>, Vec<_>) =
            self.waiting.keys().cloned().partition(|it| metadata.leader(it).is_some());
        if !offline.is_empty() {
            metadata.expire();
        }
        if ready.is_empty() && self.places.values().all(Place::is_done) {
            ready = offline;
        } else if let (Some(partition), true) = (offline.first(), self.places.is_empty()) {
            output::note(&format!("warning: {} has no leader", named(partition)));
        }
        if ready.is_empty() {
            return Ok(true);
        }
        let start = match self.job.start {
            // Nobody knows where its end was at the assignment.
            Start::End if is_late => Start::Time(self.assigned_ms),
            start => start,
        };
        let places = bounds::places(&mut self.fetcher, &self.job, &self.sink.filter, start, &ready);
        // Without the boxes, each enclosing future would copy these on the stack.
        let places = rt::either(Box::pin(places), Box::pin(leader_change(&metadata, &ready)));
        let Either::Left(places) = beside(&mut self.member, places).await else {
            return Ok(false);
        };
        for (partition, mut place) in places? {
            let committed = self.waiting.remove(&partition).flatten();
            // All records of a later partition were written after the start.
            let is_later = !self.at_start.contains(&partition);
            place.next = committed.unwrap_or(if is_later { 0 } else { place.next });
            self.places.insert(partition.clone(), place);
            if is_late && !is_later {
                output::note(&format!("{} is read from offset {}", named(&partition), place.next));
            }
            // Otherwise the next member would start at a later end, and miss the records between.
            let must_commit = committed.is_none() && (is_later || self.job.start == Start::End);
            if let Some(member) = self.member.as_mut().filter(|_| must_commit) {
                member.advance(partition, place.next);
            }
        }
        self.span = self.remaining();
        Ok(true)
    }

    /// Moves the places that are outside of their logs, and returns the other responses.
    async fn reset_lost_offsets(&mut self, responses: Responses) -> Result<Responses, Failure> {
        let code = ErrorCode::OffsetOutOfRange.code();
        let (lost, others): (Responses, _) =
            responses.into_iter().partition(|(_, data)| data.error_code == code);
        for (partition, _) in lost {
            let Some(place) = self.places.get_mut(&partition) else { continue };
            let reset = bounds::reset(&mut self.fetcher, self.job.start, &partition, place.next);
            let next = beside(&mut self.member, reset).await?;
            output::note(&format!(
                "warning: {} has no offset {}; going on at {next}",
                named(&partition),
                place.next
            ));
            place.next = next;
            if let Some(member) = &mut self.member {
                member.advance(partition, next);
            }
        }
        Ok(others)
    }

    async fn print(&mut self, responses: Responses) -> Result<Result<(), Enough>, Failure> {
        let placed = |(partition, data)| {
            let place = *self.places.get(&partition)?;
            let fetched = records_of(&partition, data);
            Some((partition, place, fetched))
        };
        let work: Vec<_> = responses.into_iter().filter_map(placed).collect();
        if work.is_empty() {
            return Ok(Ok(()));
        }
        let (sink, mut left, shard) =
            (self.sink.clone(), self.left, self.fetcher.metadata.shard().clone());
        let print = move || {
            let mut reached = Places::new();
            let ended = sink.print(work, &mut reached, &mut left);
            (reached, left, ended)
        };
        let printed = match &mut self.member {
            Some(member) => member.beside(shard.blocking(print)).await,
            // Without heartbeats, nothing is worth the way to another thread.
            None => Ok(print()),
        };
        let (reached, left, ended) = printed.map_err(|error| unwritable(&error))?;
        self.left = left;
        for (partition, place) in reached {
            let before = self.places.insert(partition.clone(), place);
            let is_advanced = before.is_some_and(|before| before.next < place.next);
            if let Some(member) = self.member.as_mut().filter(|_| is_advanced) {
                member.advance(partition, place.next);
            }
        }
        ended
    }

    fn show_progress(&self) {
        // On a terminal the records themselves show it.
        if self.sink.printer.is_terminal {
            return;
        }
        match self.job.count.zip(self.left) {
            Some((all, left)) if !self.is_bounded || all < self.span => {
                progress::count("records", all - left, all)
            }
            _ if self.is_bounded => {
                progress::count("offsets", self.span.saturating_sub(self.remaining()), self.span)
            }
            _ => {}
        }
    }

    fn remaining(&self) -> u64 {
        let remaining = |place: &Place| u64::try_from(place.end?.checked_sub(place.next)?).ok();
        self.places.values().filter_map(remaining).fold(0, u64::saturating_add)
    }

    fn is_time_over(&self) -> bool {
        self.job.period.until_ms.is_some_and(|ms| ms <= self.fetcher.metadata.shard().wall_ms())
    }
}

/// Ends when one of these partitions has lost its leader, which may never respond.
async fn leader_change(metadata: &Metadata, partitions: &[Partition]) {
    let led = Vec::from_iter(partitions.iter().filter_map(|it| Some((it, metadata.leader(it)?))));
    while led.iter().all(|(partition, leader)| metadata.leader(partition) == Some(*leader)) {
        metadata.shard().sleep(Duration::from_secs(1)).await;
        let _ = metadata.refresh(false).await;
    }
}

/// Awaits `work`, during which a member stays in its group.
async fn beside<T>(member: &mut Option<Member>, work: impl Future<Output = T>) -> T {
    match member {
        Some(member) => member.beside(work).await,
        None => work.await,
    }
}
