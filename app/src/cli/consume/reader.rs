//! The loop of `consume`: gets partitions, fetches, prints, and tells the group what is printed.
//!
//! A member writes records on another thread, so that it sends heartbeats while the reader of the
//! output is slow. A signal never interrupts that, so only whole records are printed.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;

use lines::output::{Enough, Place};
use net::ErrorCode;
use rt::thread_channel::ThreadReceiver;
use rt::Either;

use super::fetcher::{records_of, Answers, Fetcher};
use super::job::{Job, Start};
use super::member::Member;
use super::sink::{unwritable, Sink};
use super::{bounds, named, Partition, Places};
use crate::cli::{output, progress};
use crate::failure::Failure;

pub struct Reader {
    job: Job,
    fetcher: Fetcher,
    member: Option<Member>,
    sink: Arc<Sink>,
    places: Places,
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
    pub fn new(job: Job, sink: Sink, fetcher: Fetcher, member: Option<Member>) -> Reader {
        let (sink, left) = (Arc::new(sink), job.count);
        Reader {
            job,
            fetcher,
            member,
            sink,
            places: Places::new(),
            at_start: BTreeSet::new(),
            is_bounded: false,
            span: 0,
            left,
        }
    }

    /// Reads to the end of the job or until `stop` gets a value, and leaves the group.
    pub async fn run(mut self, stop: &ThreadReceiver<()>) -> Result<(), Failure> {
        let read = self.read(stop).await;
        let Some(member) = self.member else { return read };
        match (read, member.leave().await) {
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
            let Either::Right(answers) = rt::either(stop.recv(), self.next()).await else {
                return Ok(());
            };
            let Some(answers) = answers? else { return Ok(()) };
            if self.print(answers).await?.is_err() {
                return Ok(());
            }
        }
    }

    async fn start(&mut self) -> Result<(), Failure> {
        // A member checks its topics too, so that a wrong name does not disturb the group.
        let partitions = self.fetcher.partitions(self.job.partition).await?;
        self.at_start.extend(partitions.iter().cloned());
        match self.member {
            Some(_) => Ok(()),
            None => self.assign(partitions.into_iter().map(|it| (it, None)).collect()).await,
        }
    }

    /// What a leader has to print; none at the end of the job.
    async fn next(&mut self) -> Result<Option<Answers>, Failure> {
        while let Some(member) = self.member.as_mut().filter(|member| !member.is_settled()) {
            let assigned = member.join().await?;
            self.assign(assigned).await?;
        }
        if !self.is_bounded && self.is_time_over() {
            beside(&mut self.member, bounds::close(&mut self.fetcher, &mut self.places)).await?;
            (self.is_bounded, self.span) = (true, self.remaining());
        }
        let may_get_more = self.places.is_empty() && !self.is_bounded;
        if self.places.values().all(Place::is_done) && !may_get_more {
            return Ok(None);
        }
        self.show_progress();
        let answers = beside(&mut self.member, self.fetcher.fetch(&self.places)).await?;
        match &self.member {
            None => Ok(Some(answers)),
            Some(member) if member.is_settled() => self.reset_lost_offsets(answers).await.map(Some),
            // Another member may have these partitions by now.
            Some(_) => Ok(Some(Answers::new())),
        }
    }

    /// Begins to read these partitions, each at the group's offset if there is one.
    async fn assign(&mut self, assigned: Vec<(Partition, Option<i64>)>) -> Result<(), Failure> {
        let partitions: Vec<_> = assigned.iter().map(|(partition, _)| partition.clone()).collect();
        self.is_bounded = self.job.until_end || self.is_time_over();
        let places = bounds::places(&mut self.fetcher, &self.job, &partitions);
        self.places = beside(&mut self.member, places).await?;
        for (partition, committed) in assigned {
            let (Some(place), Some(member)) = (self.places.get_mut(&partition), &mut self.member)
            else {
                continue;
            };
            match committed {
                Some(offset) => place.next = offset,
                // All records of a later partition were written after the start.
                None if !self.at_start.contains(&partition) => {
                    place.next = 0;
                    member.advance(partition, 0);
                }
                // Otherwise the next member would start at a later end, and miss the records between.
                None if self.job.start == Start::End => member.advance(partition, place.next),
                None => {}
            }
        }
        self.span = self.remaining();
        Ok(())
    }

    /// Moves the places that are outside of their logs, and returns the other answers.
    async fn reset_lost_offsets(&mut self, answers: Answers) -> Result<Answers, Failure> {
        let code = ErrorCode::OffsetOutOfRange.code();
        let (lost, others): (Answers, _) =
            answers.into_iter().partition(|(_, data)| data.error_code == code);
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

    async fn print(&mut self, answers: Answers) -> Result<Result<(), Enough>, Failure> {
        let placed = |(partition, data)| {
            let place = *self.places.get(&partition)?;
            let fetched = records_of(&partition, data);
            Some((partition, place, fetched))
        };
        let work: Vec<_> = answers.into_iter().filter_map(placed).collect();
        if work.is_empty() {
            return Ok(Ok(()));
        }
        let (sink, mut left, shard) = (self.sink.clone(), self.left, self.fetcher.shard().clone());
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
        self.job.period.until_ms.is_some_and(|ms| ms <= self.fetcher.shard().wall_ms())
    }
}

/// Awaits `work`, during which a member stays in its group.
async fn beside<T>(member: &mut Option<Member>, work: impl Future<Output = T>) -> T {
    match member {
        Some(member) => member.beside(work).await,
        None => work.await,
    }
}
