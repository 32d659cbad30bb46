//! `chronik-server consume`: prints the records of topics on standard output.
//!
//! Reads alone and commits nothing, or as a member of a consumer or share group. Ends at a signal, when the
//! reader of the output has gone, at the end that the topics had at the start (`--until-end`), at a
//! time, or after `--count` records. The work for each record is in the crate `lines`.

mod assignor;
mod bounds;
mod fetcher;
mod job;
mod link;
mod member;
mod reader;
mod share;
mod sink;

use std::collections::BTreeMap;

use clap::ArgMatches;
use lines::output::Place;
use rt::thread_channel::{channel, ThreadReceiver};

use self::fetcher::Fetcher;
pub use self::job::command;
use self::job::Job;
use self::link::Link;
use self::member::Member;
use self::reader::Reader;
use self::sink::Sink;
use super::client::connect::{bootstrap, in_session, open};
use super::schema;
use crate::failure::{Exit, Failure};

/// The name of a topic, and the number of one of its partitions.
type Partition = (String, i32);
type Offsets = BTreeMap<Partition, i64>;
type Places = BTreeMap<Partition, Place>;

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Job::read(matches)?;
    let stop = stop_at_signals()?;
    let sink = Sink::new(&job, schema::decoder(matches, job.style.prints_keys())?)?;
    let bootstrap = bootstrap();
    in_session(move |session| async move {
        if let Some(group) = job.share_group.clone() {
            let link = Link::new(open(session.shard().clone(), &bootstrap).await?, &group);
            return share::Worker::new(job, sink, session, link).run(&stop).await;
        }
        let member = match &job.group {
            // With connections of its own, so that a heartbeat never waits behind a fetch.
            Some(group) => {
                let session = open(session.shard().clone(), &bootstrap).await?;
                Some(Member::new(Link::new(session, group), job.topics.clone()))
            }
            None => None,
        };
        let fetcher =
            Fetcher::new(session, job.topics.clone(), member.is_some(), job.reads_committed);
        Reader::new(job, sink, fetcher, member).run(&stop).await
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

/// The partition in the words of a message.
fn named((topic, number): &Partition) -> String {
    format!("partition {number} of `{topic}`")
}

/// Groups something of each partition by topic, as requests do.
fn by_topic<'a, T>(
    items: impl IntoIterator<Item = (&'a Partition, T)>,
) -> BTreeMap<&'a str, Vec<T>> {
    let mut topics = BTreeMap::<&str, Vec<T>>::new();
    for ((topic, _), item) in items {
        topics.entry(topic).or_default().push(item);
    }
    topics
}
