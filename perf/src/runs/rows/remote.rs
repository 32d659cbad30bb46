//! Reads of records that only the bucket has, from a store that responds after 50 ms.

use std::thread;
use std::time::{Duration, Instant};

use net::batch::BatchHeader;
use rustix::process::{getrlimit, setrlimit, Resource, Rlimit, Signal};

use super::backup::{wait_until, DISTANT};
use super::{figure, Figure};
use crate::connection::Connection;
use crate::error::{accepted, PerfError};
use crate::runs::lab::Turn;
use crate::runs::metrics;
use crate::runs::record::{Figures, Spread};
use crate::runs::store::StandIn;
use crate::runs::subject::{Brokers, Running, REST_AFTER_START};

pub(crate) const FIGURES: &[Figure] = &[
    figure("first_ms", "first record after a start, ms", 0),
    figure("seek_ms", "elsewhere: median", 0),
    figure("one_mb_s", "one reader, MB/s", 0),
    figure("many_mb_s", "1,000 readers, MB/s", 0),
    figure("unserved", "readers without a record", 0),
    figure("downloaded_ratio", "downloaded for each byte", 2),
    figure("cache_max_mb", "cache MB", 0),
    figure("before_rss_mb", "RSS MB before", 0),
    figure("peak_rss_mb", "at most", 0),
];

const TOPIC: &str = "tiered";
const MB: f64 = (1 << 20) as f64;
const READERS: i64 = 1_000;

/// One partition with 2 GB. The broker starts again before the reads, so its caches are empty.
pub(crate) fn read(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let store = StandIn::start(DISTANT)?;
    let access = store.access(turn.tools);
    let extra = [&access.flags()[..], &["--log-retention-check-interval-ms", "500"]].concat();
    let mut broker = Running::settled(turn.subject, &access.tools, &extra)?;
    let (address, records) = (broker.address(), turn.scaled(2 << 20));
    let flags = format!(
        "--topic {TOPIC} --partitions 1 --config remote.storage.enable=true --config segment.bytes=16777216 \
         --config local.retention.bytes=1 --in-flight 16 --warm-up 0 --duration 3600 --records {records}"
    );
    turn.loadgen(&address, &flags.split_whitespace().collect::<Vec<_>>())?;
    let end = records as i64 * 9 / 10;
    wait_until("the records to leave the disk", || Ok(local_log_start(&address)? >= end))?;
    broker.restart(Signal::TERM)?;
    broker.wait_until_ready()?;
    broker.rest(REST_AFTER_START)?;
    let before_rss = broker.usage()?.rss_bytes;
    let (mut connection, mut waits) = (Connection::open(&address)?, Vec::new());
    for nth in (0..10).rev() {
        let (begin, offset) = (Instant::now(), end * nth / 10);
        read_until(&mut connection, offset, offset + 1, begin + Duration::from_secs(60))?;
        waits.push(begin.elapsed().as_secs_f64() * 1e3);
    }
    let begin = Instant::now();
    let bytes = read_until(&mut connection, 0, end, begin + Duration::from_secs(30))?;
    let one_mb_s = bytes as f64 / MB / begin.elapsed().as_secs_f64();
    let mut figures = many(&address, end)?;
    figures.extend([
        ("first_ms".to_owned(), waits[0]),
        ("seek_ms".to_owned(), Spread::of(waits).expect("there are ten").median),
        ("one_mb_s".to_owned(), one_mb_s),
        ("before_rss_mb".to_owned(), before_rss as f64 / MB),
        ("peak_rss_mb".to_owned(), broker.usage()?.rss_peak_bytes as f64 / MB),
    ]);
    Ok(figures)
}

/// The readers begin at different offsets, evenly spread, and read for 20 seconds.
fn many(broker: &str, end: i64) -> Result<Figures, PerfError> {
    let files = getrlimit(Resource::Nofile);
    let raised = setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files });
    raised.map_err(|error| PerfError::io("the limit of open files")(error.into()))?;
    let downloaded = || metrics::sum(broker, "chronik_bucket_downloaded_bytes_total");
    let connections: Vec<_> =
        (0..READERS).map(|_| Connection::open(broker)).collect::<Result<_, _>>()?;
    let (before, begin) = (downloaded()?, Instant::now());
    let (deadline, mut cache_max) = (begin + Duration::from_secs(20), 0.0_f64);
    let read: Vec<usize> = thread::scope(|scope| {
        let start = |(nth, mut open)| {
            scope.spawn(move || read_until(&mut open, end * nth / READERS, end, deadline))
        };
        let readers: Vec<_> = (0..).zip(connections).map(start).collect();
        while Instant::now() < deadline {
            cache_max = cache_max.max(metrics::sum(broker, "chronik_bucket_cache_bytes")?);
            thread::sleep(Duration::from_millis(200));
        }
        let ended = readers.into_iter().map(|it| it.join().expect("a reader does not panic"));
        ended.collect::<Result<_, _>>()
    })?;
    let bytes = read.iter().sum::<usize>() as f64;
    Ok(Figures::from([
        ("many_mb_s".to_owned(), bytes / MB / begin.elapsed().as_secs_f64()),
        ("unserved".to_owned(), read.iter().filter(|bytes| **bytes == 0).count() as f64),
        ("downloaded_ratio".to_owned(), (downloaded()? - before) / bytes.max(1.0)),
        ("cache_max_mb".to_owned(), cache_max / MB),
    ]))
}

/// Fetches as a consumer with Kafka's defaults does. Returns the bytes of the whole batches.
fn read_until(
    connection: &mut Connection,
    mut offset: i64,
    end: i64,
    deadline: Instant,
) -> Result<usize, PerfError> {
    let mut bytes = 0;
    while offset < end && Instant::now() < deadline {
        let request = requests::fetch(TOPIC, 0, offset, 1 << 20);
        let response = connection.call(&request.with_max_wait_ms(500).with_min_bytes(1), 12)?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        let partition = partition.ok_or(PerfError::Malformed("Fetch"))?;
        accepted("a remote read", partition.error_code)?;
        let mut records = partition.records.as_deref().unwrap_or_default();
        while let Ok(header) = BatchHeader::parse(records) {
            let Some(rest) = records.get(header.size_bytes()..) else { break };
            (offset, records) = (header.next_offset(), rest);
            bytes += header.size_bytes();
        }
    }
    Ok(bytes)
}

/// The first offset that is on the disk.
fn local_log_start(broker: &str) -> Result<i64, PerfError> {
    let response = Connection::open(broker)?.call(&requests::list_offsets(TOPIC, &[0], -4), 8)?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(partition.ok_or(PerfError::Malformed("ListOffsets"))?.offset)
}
