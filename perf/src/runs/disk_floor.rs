//! The latency of three replicas on one disk without any broker or network: a lower bound for the
//! row `replicated-latency`.
//!
//! There is a thread for each shard of each node. It writes the records that are due to a log of its
//! own, with group commit. A record counts as acknowledged when two nodes have written it.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::cluster::NODES;
use super::lab::Turn;
use crate::error::PerfError;
use crate::null::durable::Log;

/// The sorted latencies of records of 1 KB, one in each `interval`. The logs are made in `directory`.
pub(crate) fn latencies(
    directory: &Path,
    records: u32,
    interval: Duration,
) -> io::Result<Vec<Duration>> {
    let shards = thread::available_parallelism()?.get();
    fs::create_dir_all(directory)?;
    let (path, mut logs) = (directory.join("floor"), Vec::new());
    for _ in 0..NODES * shards {
        logs.push(Log::create(&path)?);
        fs::remove_file(&path)?;
    }
    let begin = Instant::now() + Duration::from_secs(1);
    let start = |(number, log): (usize, Log)| {
        let own = (0..records).skip(number / NODES).step_by(shards);
        let due: Vec<Instant> = own.map(|record| begin + interval * record).collect();
        thread::spawn(move || write(log, &due))
    };
    let writers: Vec<_> = logs.into_iter().enumerate().map(start).collect();
    let ended = writers.into_iter().map(|writer| writer.join().expect("a writer has panicked"));
    let mut all = Vec::new();
    for replicas in ended.collect::<io::Result<Vec<_>>>()?.chunks(NODES) {
        all.extend((0..replicas[0].len()).map(|record| {
            let mut taken: Vec<Duration> = replicas.iter().map(|times| times[record]).collect();
            *taken.select_nth_unstable(NODES / 2).1
        }));
    }
    // With online discard, freeing the logs would stall the next load.
    rustix::fs::sync();
    all.sort_unstable();
    Ok(all)
}

/// Waits until durable writes have not stalled for three seconds, but for at most a scaled minute.
///
/// An earlier turn can stall the disk for long: by discarding its files, or because a virtual machine
/// returns its memory to the host.
pub(super) fn wait_until_quiet(turn: &Turn<'_>) -> Result<(), PerfError> {
    let wait = || {
        let path = turn.tools.work.join("quiet");
        let mut log = Log::create(&path)?;
        fs::remove_file(&path)?;
        let mut stalled = Instant::now();
        let deadline = stalled + Duration::from_secs(turn.scaled(60));
        while Instant::now() < deadline.min(stalled + Duration::from_secs(3)) {
            let began = Instant::now();
            log.append(&[1]);
            log.write()?;
            if began.elapsed() > Duration::from_millis(30) {
                stalled = Instant::now();
            }
        }
        Ok(())
    };
    wait().map_err(PerfError::io("writing to the disk without a broker"))
}

/// Returns how long after its due time each record was durable.
fn write(mut log: Log, mut due: &[Instant]) -> io::Result<Vec<Duration>> {
    let mut taken = Vec::with_capacity(due.len());
    while let Some(first) = due.first() {
        thread::sleep(first.saturating_duration_since(Instant::now()));
        let now = Instant::now();
        let (batch, later) = due.split_at(due.partition_point(|time| *time <= now));
        batch.iter().for_each(|_| log.append(&[1; 1024]));
        log.write()?;
        taken.extend(batch.iter().map(Instant::elapsed));
        due = later;
    }
    Ok(taken)
}
