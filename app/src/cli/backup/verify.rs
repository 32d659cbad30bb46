//! `chronik-server backup verify`: checks the bucket itself, without a broker. It writes nothing.

use std::ops::Range;

use backup::replay::Depth;
use backup::verify::{self, Corruption};
use backup::{history, time, Catalog, Error, Store};
use clap::{Arg, ArgAction, ArgMatches, Command};
use net::text::counted;
use serde_json::{json, Value};

use super::{moment, point_flag};
use crate::cli::client::connect::on_shard;
use crate::cli::cluster::progress::bytes;
use crate::cli::report::Format;
use crate::cli::{options, progress};
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
    let deep = Arg::new("deep").long("deep").action(ArgAction::SetTrue);
    let command = Command::new("verify")
        .about("Verify that the backup can be restored, using only the object store")
        .long_about(
            "Verify that the backup can be restored, using only the object store. The command \
             reads all retained restore points, and checks the latest consistent one for missing \
             objects and offset gaps. If it finds missing or corrupt ranges, it lists them and \
             exits with code 1. It reads the object store settings from the same file, \
             environment variables and flags as the broker.",
        )
        .arg(deep.help("Read every batch, and verify its checksums"))
        .arg(moment::flag("Verify the latest consistent restore point at or before this time"))
        .arg(point_flag("Verify this restore point"));
    options::with_options_where(command, |name| {
        name.starts_with("object_store.") || name == "cluster_name"
    })
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let bucket =
        options::check(&options::sources(matches))?.config.open_bucket()?.ok_or_else(|| {
            Failure::new(Exit::Usage, "no object store is set")
                .hint("name it as for the broker: with --config, variables or flags")
        })?;
    let depth = if matches.get_flag("deep") { Depth::Batches } else { Depth::Heads };
    let (at_ms, point) =
        (matches.get_one::<i64>("at").copied(), matches.get_one::<u64>("point").copied());
    let (url, format) = (bucket.objects.url(), Format::of(matches));
    let checked = on_shard(async move |shard| {
        Ok(check(&Store::new(&shard, bucket.objects), depth, at_ms, point, format).await)
    })?;
    let report = checked.map_err(|error| Failure::new(Exit::Failed, format!("{url}: {error}")))?;
    format.show(&report.text(), &report.json());
    match report.history.corruption.len() + report.corruption.len() {
        0 => Ok(()),
        count => Err(Failure::new(Exit::Failed, format!("{url} is damaged in {}", counted(count, "place")))
            .hint("with another prefix, a running cluster uploads again what its disks have, but not what only this one has; a restore can take another point, or --accept-loss")),
    }
}

/// What the check has found in the history, and in one restore point of it.
struct Report {
    history: History,
    point: u64,
    time_ms: i64,
    partitions: usize,
    bytes: u64,
    /// None if the batches were not read.
    verified_bytes: Option<u64>,
    corruption: Vec<Place>,
}

struct History {
    url: String,
    cluster_id: String,
    oldest: u64,
    newest: u64,
    corruption: Vec<Place>,
}

/// A corrupt place.
struct Place {
    /// The topic, the partition and the offsets, if they are known.
    records: Option<(String, i32, Range<i64>)>,
    reason: String,
}

async fn check(
    store: &Store,
    depth: Depth,
    at_ms: Option<i64>,
    point: Option<u64>,
    format: Format,
) -> Result<Report, Error> {
    progress::waiting("reading the points of the history");
    let newest = history::newest(store, None).await?;
    let (oldest, last) = (newest.summary.oldest.max(1), newest.number());
    if last == 0 {
        return Err(Error::Refused(
            "there is no backup: check the bucket or the path, and object_store.prefix".to_owned(),
        ));
    }
    let history = History {
        url: store.url().to_string(),
        cluster_id: newest.summary.cluster.clone(),
        oldest,
        newest: last,
        corruption: places(&newest, verify::chain(store, &newest.summary).await?),
    };
    format.preview(&history.text());
    let number = match (point, at_ms) {
        (Some(number), _) => number,
        (_, Some(at_ms)) => {
            history::at(store, &newest.summary, at_ms).await?.map_or(0, |it| it.consistent)
        }
        _ => newest.summary.consistent,
    };
    if !(oldest..=last).contains(&number) {
        return Err(Error::Refused(match point {
            Some(_) => {
                format!("there is no point {number}: the history has points {oldest} to {last}")
            }
            None => {
                "there is no consistent point up to that time: name one with --point".to_owned()
            }
        }));
    }
    progress::waiting(&format!("checking the objects of point {number}"));
    let catalog = history::load(store, number).await?;
    let (all, mut read) = (catalog.topics.values().map(|topic| topic.bytes()).sum(), 0);
    let remark = format!("verifying point {number}");
    let found = verify::contents(store, &catalog, depth, |bytes| {
        read += bytes;
        progress::bytes(&remark, read, all);
    });
    let corruption = places(&catalog, found.await?);
    Ok(Report {
        history,
        point: number,
        time_ms: catalog.summary.time_ms,
        partitions: catalog.partitions().count(),
        bytes: all,
        verified_bytes: (depth == Depth::Batches).then_some(read),
        corruption,
    })
}

fn places(catalog: &Catalog, corruption: Vec<Corruption>) -> Vec<Place> {
    let place = |Corruption { records, reason }| Place {
        records: records.map(|((topic, number), offsets)| {
            (catalog.topics[&topic].name.to_string(), number, offsets)
        }),
        reason: reason.to_string(),
    };
    corruption.into_iter().map(place).collect()
}

impl Report {
    /// Without the history, which is shown while the restore point is checked.
    fn text(&self) -> String {
        let verdict = match self.verified_bytes {
            _ if !self.corruption.is_empty() => "is damaged".to_owned(),
            None => format!("has all objects, about {}", bytes(self.bytes)),
            Some(read) => format!("is whole: {} of batches are verified", bytes(read)),
        };
        let corruption: String = self.corruption.iter().map(Place::text).collect();
        let (number, time, partitions) = (self.point, time::format(self.time_ms), self.partitions);
        format!("{corruption}point {number} of {time}, with {partitions} partitions, {verdict}\n")
    }

    fn json(&self) -> Value {
        let History { url, cluster_id, oldest, newest, corruption } = &self.history;
        json!({
            "url": url,
            "cluster_id": cluster_id,
            "oldest_point": oldest,
            "newest_point": newest,
            "point": self.point,
            "time_ms": self.time_ms,
            "partitions": self.partitions,
            "bytes": self.bytes,
            "verified_bytes": self.verified_bytes,
            "damage": corruption.iter().chain(&self.corruption).map(Place::json).collect::<Value>(),
        })
    }
}

impl History {
    fn text(&self) -> String {
        let History { url, cluster_id, oldest, newest, corruption } = self;
        let corruption: String = corruption.iter().map(Place::text).collect();
        format!("{url}: points {oldest} to {newest} of cluster {cluster_id}\n{corruption}")
    }
}

impl Place {
    fn text(&self) -> String {
        let place = self.records.as_ref().map(|(topic, number, offsets)| {
            format!("{topic}-{number}, offsets {} to {}: ", offsets.start, offsets.end - 1)
        });
        format!("{}{}\n", place.unwrap_or_default(), self.reason)
    }

    fn json(&self) -> Value {
        let records = self.records.as_ref();
        json!({
            "topic": records.map(|(topic, ..)| topic),
            "partition": records.map(|(_, number, _)| number),
            "first_offset": records.map(|(.., offsets)| offsets.start),
            "last_offset": records.map(|(.., offsets)| offsets.end - 1),
            "reason": self.reason,
        })
    }
}
