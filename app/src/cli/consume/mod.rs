//! `chronik-server consume`: prints the records of topics on standard output.
//!
//! Reads alone and commits nothing, or as a member of a consumer or share group. Ends at a signal, when the
//! reader of the output has gone, at the end that the topics had at the start (`--until-end`), at a
//! time, or after `--count` records. The work for each record is in the crate `lines`.

mod bounds;
mod fetcher;
mod filter;
mod job;
mod reader;
mod scan;
mod share;
mod sink;

use std::collections::BTreeMap;

use clap::ArgMatches;
use client::metadata::{named, Metadata, Offsets, Partition};
use record_text::output::Place;
use rt::thread_channel::{channel, ThreadReceiver};

pub(super) use self::fetcher::Fetcher;
pub(super) use self::filter::{key_argument, key_encoding_flag, key_of, Filter};
pub(crate) use self::job::command;
use self::job::Job;
use self::reader::Reader;
pub(super) use self::scan::{scan, Window, Windows};
use self::sink::Sink;
use super::client::connect::in_session;
use super::{output, schema};
use crate::failure::{Exit, Failure};

type Places = BTreeMap<Partition, Place>;

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Job::read(matches)?;
    let stop = stop_at_signals()?;
    let decodes_keys = job.style.prints_keys() || job.key.is_some();
    let sink = Sink::new(&job, schema::decoder(matches, decodes_keys)?)?;
    in_session(move |session| async move {
        let metadata = Metadata::new(session, &job.topics, output::note);
        match &job.share_group {
            Some(group) => share::run(metadata, group, job.count, sink, &stop).await,
            None => Reader::new(job, sink, metadata).run(&stop).await,
        }
    })
}

/// The receiver gets a value at the first signal to stop. A signal that comes over a second later ends the process:
/// timeout(1) and shells send two at once.
fn stop_at_signals() -> Result<ThreadReceiver<()>, Failure> {
    let unable = |error| Failure::new(Exit::Machine, format!("signals: {error}"));
    rt::signals::block().map_err(unable)?;
    let (sender, receiver) = channel();
    let told = std::sync::OnceLock::new();
    let deliver = move |signal| match signal {
        rt::signals::Signal::User1 => {}
        _ if told.get_or_init(std::time::Instant::now).elapsed().as_secs() >= 1 => {
            std::process::exit(0)
        }
        _ => drop(sender.send(())),
    };
    rt::signals::deliver(deliver).map_err(unable)?;
    Ok(receiver)
}
