//! A cluster that copies replicas: for a node that has lost its disk, or because an operator moves them.
//!
//! `refill` and `move` need 40 GB of free space.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::endurance::{fill, produced, PARTITIONS};
use super::{figure, Figure};
use crate::error::PerfError;
use crate::load::failover::Stream;
use crate::load::topics;
use crate::runs::cluster::Cluster;
use crate::runs::lab::{run, Turn};
use crate::runs::metrics;
use crate::runs::record::{Figures, Spread};
use crate::runs::subject::Brokers;

pub(crate) const COPY_FIGURES: &[Figure] = &[
    figure("stored_gb", "GB", 1),
    figure("copied_s", "copied in, s", 0),
    figure("before_mb_s", "MB/s before", 0),
    figure("during_mb_s", "meanwhile", 0),
    figure("after_mb_s", "afterwards", 0),
    figure("silence_ms", "longest silence, ms", 0),
];

pub(crate) const EMPTY_FIGURES: &[Figure] = &[figure("whole_s", "whole after, s", 1)];

/// Loads at full speed before the copy, and again after it.
const SAMPLES: usize = 3;
const COPY_LIMIT: Duration = Duration::from_secs(1_800);

/// Node 3 gets its replicas again.
pub(crate) fn rereplicate(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    copy(turn, 3, |turn, cluster| {
        cluster.end(3, Signal::KILL)?;
        cluster.node(3).lose_disk()?;
        thread::sleep(Duration::from_secs(2));
        cluster_command(turn, cluster, &["remove", "3", "--replace"])?;
        cluster.begin_again(3)
    })
}

/// Partitions with two replicas get a third.
pub(crate) fn reassign(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    copy(turn, 2, |turn, cluster| {
        cluster_command(turn, cluster, &["rebalance", "--replication-factor", "3", "--no-wait"])
    })
}

/// Node 3 starts with an empty directory as soon as it is killed, and nobody sends a request.
pub(crate) fn rereplicate_empty(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let mut cluster = Cluster::settled(turn, &[])?;
    let partitions = turn.scaled(2_000) as usize;
    topics::create(&cluster.address(), &["empty".to_owned()], partitions, 3, &[])?;
    cluster.wait_until_healthy("empty", partitions)?;
    cluster.end(3, Signal::KILL)?;
    cluster.node(3).lose_disk()?;
    let begin = Instant::now();
    cluster.begin_again(3)?;
    cluster.wait_until_healthy("empty", partitions)?;
    while is_copying(&cluster, begin)? {
        thread::sleep(Duration::from_millis(200));
    }
    Ok(Figures::from([("whole_s".to_owned(), begin.elapsed().as_secs_f64())]))
}

/// Has `cause` copy 10 GB. The full load has a topic of its own, whose records are deleted as it goes. The silence is
/// that of a light stream, whose partitions are copied too.
fn copy(
    turn: &mut Turn<'_>,
    replicas: i16,
    cause: impl FnOnce(&mut Turn<'_>, &mut Cluster) -> Result<(), PerfError>,
) -> Result<Figures, PerfError> {
    let mut cluster = Cluster::settled(turn, &["--log-retention-check-interval-ms", "1000"])?;
    let short = [("segment.bytes", "67108864"), ("retention.bytes", "67108864")];
    let short = short.map(|(name, value)| (name.to_owned(), value.to_owned()));
    topics::create(&cluster.address(), &["load".to_owned()], PARTITIONS, 3, &short)?;
    let copied = ["stored", "numbers"].map(str::to_owned);
    topics::create(&cluster.address(), &copied, PARTITIONS, replicas, &[])?;
    let stored_gb = fill(turn, &cluster, "stored")?;
    let stream = Stream::start(cluster.addresses(), "numbers", PARTITIONS, 200.0)?;
    let before = (0..SAMPLES).map(|_| rate(turn, &cluster)).collect::<Result<_, _>>()?;
    let since_ns = stream.now_ns();
    cause(turn, &mut cluster)?;
    let begin = Instant::now();
    let mut during = vec![rate(turn, &cluster)?];
    while is_copying(&cluster, begin)? {
        during.push(rate(turn, &cluster)?);
    }
    let (copied_s, until_ns) = (begin.elapsed().as_secs_f64(), stream.now_ns());
    let after = (0..SAMPLES).map(|_| rate(turn, &cluster)).collect::<Result<_, _>>()?;
    let silence = stream.finish()?.silence(since_ns, until_ns);
    let median = |rates| Spread::of(rates).expect("there are samples").median;
    Ok(Figures::from([
        ("stored_gb".to_owned(), stored_gb),
        ("copied_s".to_owned(), copied_s),
        ("before_mb_s".to_owned(), median(before)),
        ("during_mb_s".to_owned(), median(during)),
        ("after_mb_s".to_owned(), median(after)),
        ("silence_ms".to_owned(), silence.as_secs_f64() * 1e3),
    ]))
}

/// The load is short, because the load generator does not follow a leader that moves.
fn rate(turn: &mut Turn<'_>, cluster: &Cluster) -> Result<f64, PerfError> {
    let flags = ["--topic", "load", "--warm-up", "1", "--duration", "3"];
    produced(&turn.loadgen(&cluster.address(), &flags)?, "mb_per_s")
}

fn is_copying(cluster: &Cluster, since: Instant) -> Result<bool, PerfError> {
    if since.elapsed() > COPY_LIMIT {
        return Err(cluster.fault(&format!("replicas still move after {COPY_LIMIT:?}")));
    }
    Ok(metrics::sum(&cluster.address(), "chronik_partitions_moving")? > 0.0)
}

/// Runs `chronik-server cluster` with these words.
fn cluster_command(
    turn: &mut Turn<'_>,
    cluster: &Cluster,
    words: &[&str],
) -> Result<(), PerfError> {
    turn.note("chronik-server cluster", words);
    let mut command = Command::new(turn.tools.server_of(turn.subject)?);
    run(command.arg("cluster").args(words).args(["-b", &cluster.address()])).map(drop)
}
