//! `chronik-server backup verify`: checks the bucket itself, without a broker. It writes nothing.

use std::io::IsTerminal;

use backup::replay::Depth;
use backup::verify::{self, Damage};
use backup::{history, time, Catalog, Error, Store};
use clap::{Arg, ArgAction, ArgMatches, Command};

use super::{at_flag, counted, point_flag};
use crate::cli::client::connect::on_shard;
use crate::cli::cluster::progress::{bytes, Bar};
use crate::cli::options;
use crate::cli::output::print;
use crate::failure::{Exit, Failure};

pub fn command() -> Command {
    let deep = Arg::new("deep").long("deep").action(ArgAction::SetTrue);
    let command = Command::new("verify")
        .about("Check that the backup can be restored; this needs only the bucket")
        .long_about(
            "Check that the backup can be restored; this needs only the bucket. It reads all points of the history. Of \
             the last consistent one, it checks that every object exists and that no offset is missing. It names each \
             damaged range, and exits with 1 then. It takes the bucket from the same file, variables and flags as a \
             broker.",
        )
        .arg(deep.help("Read every batch, and verify its checksums"))
        .arg(at_flag("Check the last consistent point up to this time"))
        .arg(point_flag("Check this point"));
    options::with_options_where(command, |name| {
        name.starts_with("object_store.") || name == "cluster_name"
    })
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let bucket =
        options::check(&options::sources(matches))?.config.open_bucket()?.ok_or_else(|| {
            Failure::new(Exit::Usage, "no object store is set")
                .hint("name it as for the broker: with --config, variables or flags")
        })?;
    let depth = if matches.get_flag("deep") { Depth::Batches } else { Depth::Heads };
    let (at_ms, point) =
        (matches.get_one::<i64>("at").copied(), matches.get_one::<u64>("point").copied());
    let url = bucket.objects.url();
    let checked = on_shard(async move |shard| {
        Ok(check(&Store::new(&shard, bucket.objects), depth, at_ms, point).await)
    })?;
    match checked {
        Ok(0) => Ok(()),
        Ok(count) => Err(Failure::new(Exit::Failed, format!("{url} is damaged in {}", counted(count as u64, "place")))
            .hint("with another prefix, a running cluster uploads again what its disks have, but not what only this one has; a restore can take another point, or --accept-loss")),
        Err(error) => Err(Failure::new(Exit::Failed, format!("{url}: {error}"))),
    }
}

/// Returns the number of damaged places.
async fn check(
    store: &Store,
    depth: Depth,
    at_ms: Option<i64>,
    point: Option<u64>,
) -> Result<usize, Error> {
    let newest = history::newest(store, None).await?;
    let (oldest, last) = (newest.summary.oldest.max(1), newest.number());
    if last == 0 {
        return Err(Error::Refused(
            "there is no backup: check the bucket or the path, and object_store.prefix".to_owned(),
        ));
    }
    let mut damage = verify::chain(store, &newest.summary).await?;
    print(&format!(
        "{}: points {oldest} to {last} of cluster {}\n",
        store.url(),
        newest.summary.cluster
    ));
    show(&newest, &damage);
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
    let catalog = history::load(store, number).await?;
    let (all, began) =
        (catalog.topics.values().map(|topic| topic.bytes()).sum::<u64>(), store.shard().now());
    let (mut bar, mut read, partitions) =
        (Bar::default(), 0, catalog.partitions().count().to_string());
    let progress = |bytes| {
        read += bytes;
        if std::io::stderr().is_terminal() {
            bar.draw((read.min(all), all), &partitions, store.shard().now() - began);
        }
    };
    let found = verify::contents(store, &catalog, depth, progress).await;
    bar.end();
    let found = found?;
    show(&catalog, &found);
    let verdict = match depth {
        _ if !found.is_empty() => "is damaged".to_owned(),
        Depth::Heads => format!("has all objects, about {}", bytes(all)),
        Depth::Batches => format!("is whole: {} of batches are verified", bytes(read)),
    };
    print(&format!(
        "point {number} of {}, with {partitions} partitions, {verdict}\n",
        time::format(catalog.summary.time_ms)
    ));
    damage.extend(found);
    Ok(damage.len())
}

fn show(catalog: &Catalog, damage: &[Damage]) {
    for Damage { records, reason } in damage {
        let place = records.as_ref().map(|((topic, number), offsets)| {
            format!(
                "{}-{number}, offsets {} to {}: ",
                catalog.topics[topic].name,
                offsets.start,
                offsets.end - 1
            )
        });
        print(&format!("{}{reason}\n", place.unwrap_or_default()));
    }
}
