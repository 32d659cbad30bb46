//! `bench report`: what the hardware of a cluster allows, how much of it the brokers deliver, and
//! what limits them.
//!
//! The nodes measure their disks and network. Then `series` finds the peak and the latency below it,
//! for each replication factor, with the threads of `load`. `verdict` compares the use of each resource
//! at the peak with its limit. `results` has all that was found, which `text` and `html` show.
//! It runs on the main thread, which starts a shard for each exchange with a broker.

mod html;
mod load;
mod results;
mod series;
mod text;
mod verdict;

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use client::Credentials;
use serde_json::json;
use shards::metrics::hardware::{Hardware, SECONDS_MAX};

use self::results::Results;
use self::series::{Setup, Subject};
use super::plan::{self, Plan};
use super::ticker::Ticker;
use super::{scratch, stop_at_signals};
use crate::cli::client::connect::bootstrap;
use crate::cli::client::{credentials, http, target};
use crate::cli::output::note;
use crate::cli::progress;
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};
use crate::input::path;

const ABOUT: &str = "Measure a cluster's disks and network, its produce throughput and its latency at \
                     rising load, and name the bottleneck. The load saturates the cluster, and affects \
                     its other clients.\n\nThe nodes measure their own hardware, which needs their HTTP \
                     interface, and the admin token if they have one. The records go to temporary \
                     topics, chronik-bench-*, which are deleted even after an error or Ctrl-C.";
const PARTITIONS_MAX: usize = 1_000;

pub(crate) fn command() -> Command {
    let file = |name, help: &'static str| {
        Arg::new(name).long(name).value_name("FILE").value_parser(path::parser()).help(help)
    };
    let flags = plan::flags().into_iter().filter_map(|flag| match flag.get_id().as_str() {
        "rate" => None,
        "duration" => Some(flag.default_value("4m")),
        "max-bytes" => Some(flag.default_value("200GiB")),
        "batch-size" => Some(flag.default_value("64KiB")),
        "partitions" => {
            Some(flag.help(
                "Partition count of the topics; the default grows until all shards have some",
            ))
        }
        "connections" => Some(flag.help(
            "Total number of broker connections; the default grows with the cores of both sides",
        )),
        "replication-factor" => Some(flag.help(
            "Measure only this replication factor [default: 1, and 3 with three nodes or more]",
        )),
        _ => Some(flag),
    });
    let compare = Arg::new("compare").long("compare").value_name("HOST:PORT");
    let no_hardware = Arg::new("no-hardware").long("no-hardware").action(ArgAction::SetTrue);
    Command::new("report")
        .about(
            "Compare a cluster's throughput with what its hardware allows, and name the bottleneck",
        )
        .long_about(ABOUT)
        .args(flags)
        .arg(file("html", "Also write the report as one HTML page with plots"))
        .arg(file("json", "Also write the report as JSON"))
        .arg(compare.help("Run the same load against a second cluster, such as Apache Kafka"))
        .arg(
            file("compare-config", "The client properties file of the second cluster")
                .requires("compare"),
        )
        .arg(no_hardware.help("Do not measure the disks and the network between the nodes"))
}

pub(crate) fn run(of_bench: &ArgMatches, matches: &ArgMatches) -> Result<(), Failure> {
    if let Some(flag) = plan::flags().iter().find(|flag| is_given(of_bench, flag.get_id().as_str()))
    {
        return Err(Failure::new(Exit::Usage, format!("write --{} after `report`", flag.get_id())));
    }
    let plan = Plan::read(matches)?;
    let [html, json] = ["html", "json"].map(|name| matches.get_one::<PathBuf>(name));
    if html.is_some() && html == json {
        return Err(Failure::new(Exit::Usage, "name different files for --html and --json"));
    }
    // A mistake in a path must not cost the results of five minutes.
    [html, json].into_iter().flatten().try_for_each(|file| check_writable(file))?;
    let topic = scratch::unique_name();
    let stopped_by = Arc::new(OnceLock::new());
    let stop = stopped_by.clone();
    stop_at_signals(format!("{topic}-*"), move || {
        _ = stop.set(Failure::new(Exit::Failed, "a signal has ended the run"));
    })?;
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut results = Results::default();
    let outcome = measure(matches, Setup { plan, topic, threads, stopped_by }, &mut results);
    progress::end();
    if results.series.is_empty() {
        return outcome;
    }
    results.complete = outcome.is_ok();
    results.notes.extend(
        outcome
            .as_ref()
            .err()
            .map(|failure| format!("The run is incomplete: {}.", failure.message)),
    );
    let document = json!(results);
    Format::of(matches).show(&text::of(&results), &document);
    for (file, contents) in [(html, html::of(&results)), (json, format!("{document:#}\n"))] {
        file.map_or(Ok(()), |file| {
            std::fs::write(file, contents).map_err(|error| unwritable(file, &error))
        })?;
    }
    outcome
}

fn measure(matches: &ArgMatches, mut setup: Setup, results: &mut Results) -> Result<(), Failure> {
    progress::waiting("connecting");
    let subjects = subjects(matches)?;
    let usage = subjects[0].usage().unwrap_or_default();
    let plan = &mut setup.plan;
    let shards = usage.nodes.iter().map(|node| node.shards.len()).sum::<usize>();
    if !is_given(matches, "partitions") {
        let filling =
            usage.nodes.iter().map(|node| node.shards.len() * node.partitions_per_shard.max(1));
        plan.partitions = filling
            .sum::<usize>()
            .max(plan.partitions)
            .next_multiple_of(subjects[0].brokers)
            .min(PARTITIONS_MAX);
    }
    if !is_given(matches, "connections") {
        plan.connections =
            plan.connections.max(2 * setup.threads).max(4 * shards).min(PARTITIONS_MAX);
    }
    plan.check()?;
    let factors = plan.replication_factor.map_or(vec![1, 3], |factor| vec![factor]);
    let mut runs = Vec::from_iter(
        factors.iter().flat_map(|factor| subjects.iter().map(move |subject| (subject, *factor))),
    );
    runs.retain(|(subject, factor)| {
        plan.replication_factor.is_some() || *factor as usize <= subject.brokers
    });
    let mut time = plan.duration;
    *results = Results::of(&setup);
    note(&format!(
        "Measuring for about {} s, in topics {}-*, which are deleted at the end.",
        time.as_secs(),
        setup.topic
    ));
    let mut ticker = Ticker::new(time);
    if usage.nodes.is_empty() {
        results.notes.push("The cluster has not reported its resources, so only a limit of the client can be named. With TLS or SASL, also name the admin port: -b HOST:9092,[https://]HOST:ADMIN_PORT.".into());
    } else if !matches.get_flag("no-hardware") {
        let seconds = (time.as_secs() / 20).clamp(1, SECONDS_MAX);
        let both = Duration::from_secs(seconds * usage.nodes.len().min(2) as u64);
        ticker.begin("hardware", both);
        time = time.saturating_sub(both);
        results.hardware = hardware(seconds, &setup)?;
    }
    for (subject, factor) in &runs {
        let each = time / runs.len() as u32;
        ticker.begin(&format!("replication factor {factor}"), each);
        series::measure(&setup, subject, *factor, each, results)?;
    }
    Ok(())
}

fn subjects(matches: &ArgMatches) -> Result<Vec<Subject>, Failure> {
    let file = credentials::PROPERTIES.get().map(|properties| properties.file.clone());
    let mut all = vec![Subject::new(bootstrap(), credentials::of_process(), file, true)?];
    if let Some(second) = matches.get_one::<String>("compare") {
        let file = matches.get_one::<PathBuf>("compare-config");
        let credentials = match file {
            Some(file) => credentials::read(file, Path::new(""))?.0,
            None => Credentials {
                client_id: credentials::of_process().client_id,
                ..Credentials::default()
            },
        };
        let second =
            Subject::new(target::addresses(second)?, Arc::new(credentials), file.cloned(), false);
        all.push(second.map_err(|failure| failure.hint("check --compare and --compare-config"))?);
    }
    Ok(all)
}

fn hardware(seconds: u64, setup: &Setup) -> Result<Hardware, Failure> {
    let path = format!("/admin/hardware-test?seconds={seconds}");
    let request = std::thread::spawn(|| http::ask("POST", path));
    while !request.is_finished() {
        setup.check_running()?;
        std::thread::sleep(Duration::from_millis(50));
    }
    let response = request.join().expect("no thread panics");
    response.and_then(|response| response.document()).map_err(|failure| {
        failure.hint("--no-hardware skips the tests of the disks and the network")
    })
}

fn is_given(matches: &ArgMatches, flag: &str) -> bool {
    matches.value_source(flag) == Some(ValueSource::CommandLine)
}

/// Leaves an earlier report as it is.
fn check_writable(file: &Path) -> Result<(), Failure> {
    let is_new = file.symlink_metadata().is_err();
    let opened = OpenOptions::new().append(true).create(true).open(file);
    opened
        .and_then(|_| if is_new { std::fs::remove_file(file) } else { Ok(()) })
        .map_err(|error| unwritable(file, &error))
}

fn unwritable(file: &Path, error: &std::io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("{}: {error}", file.display()))
        .hint("name a file in a directory that you may write to")
}
