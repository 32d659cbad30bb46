//! `chronik-server consume`: prints the records of a topic as lines on standard output.
//!
//! Reads without a consumer group and commits no offsets. Ends at a signal, when the reader of the
//! output has gone, at the end that the topic had at the start (`--until-end`), or after `--count`
//! records.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, FetchRequest};
use lines::output::{Enough, Fetched, Format, Place, Problem};
use net::ErrorCode;
use rt::thread_channel::{channel, ThreadReceiver};

use super::client::connect::{
    checked, in_session, leaders, topic_name, with_bootstrap, Session, EARLIEST, LATEST,
};
use crate::failure::{Exit, Failure};

const READ_COMMITTED: &str = "read_committed";
const FETCH_WAIT_MS: usize = 500;
/// After this many consecutive answers that a partition's records cannot be read, the command
/// fails.
const UNREADABLE_MAX: u32 = 10;
/// How long the command waits for a partition that has no leader.
const RETRY_LIMIT: Duration = Duration::from_secs(60);
const FETCH_BYTES: i32 = 8 << 20;
const PARTITION_BYTES: i32 = 1 << 20;

pub fn command() -> Command {
    with_bootstrap(Command::new("consume"))
        .about("Print the records of a topic as lines")
        .long_about(
            "Print the records of a topic as lines, beginning with the next new record. This uses \
             no consumer group and commits no offsets. Ctrl-C ends it with exit code 0.",
        )
        .arg(Arg::new("topic").value_name("TOPIC").required(true).help("The topic to read"))
        .arg(
            Arg::new("from-beginning")
                .long("from-beginning")
                .action(ArgAction::SetTrue)
                .help("Start with the first record"),
        )
        .arg(
            Arg::new("offset")
                .long("offset")
                .short('o')
                .value_name("N")
                .value_parser(value_parser!(i64).range(0..))
                .requires("partition")
                .conflicts_with("from-beginning")
                .help("Start with this offset of the partition"),
        )
        .arg(
            Arg::new("partition")
                .long("partition")
                .short('p')
                .value_name("N")
                .value_parser(value_parser!(i32).range(0..))
                .help("Read this partition only"),
        )
        .arg(
            Arg::new("until-end")
                .long("until-end")
                .short('e')
                .action(ArgAction::SetTrue)
                .help("Stop at the current end of the topic"),
        )
        .arg(
            Arg::new("count")
                .long("count")
                .short('n')
                .visible_alias("max-messages")
                .value_name("N")
                .value_parser(value_parser!(u64).range(1..))
                .help("Stop after N records"),
        )
        .arg(
            Arg::new("key-separator")
                .long("key-separator")
                .short('k')
                .value_name("TEXT")
                .help("Print the key and this text before each value"),
        )
        .arg(isolation_level())
        .arg(
            Arg::new("position").long("position").action(ArgAction::SetTrue).help(
                "Print partition, offset and timestamp before each record, separated by tabs",
            ),
        )
}

fn isolation_level() -> Arg {
    Arg::new("isolation-level")
        .long("isolation-level")
        .value_name("LEVEL")
        .value_parser([READ_COMMITTED, "read_uncommitted"])
        .default_value("read_uncommitted")
        .help("With read_committed, leave out aborted transactions and wait for open ones")
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Job::read(matches);
    let stop = stop_at_signals()?;
    let level = matches.get_one::<String>("isolation-level");
    let reads_committed = level.is_some_and(|level| level == READ_COMMITTED);
    in_session(matches, move |mut session| async move {
        session.reads_committed = reads_committed;
        let mut reader =
            Reader { session, job, positions: BTreeMap::new(), left: None, unreadable: 0 };
        reader.left = reader.job.count;
        match rt::either(reader.read(), stop.recv()).await {
            rt::Either::Left(result) => result,
            // Output is written between two awaits, so only complete lines were printed.
            rt::Either::Right(_) => Ok(()),
        }
    })
}

/// The receiver gets a value at the first signal to stop. A second signal ends the process.
fn stop_at_signals() -> Result<ThreadReceiver<()>, Failure> {
    let unable = |error| Failure::new(Exit::Machine, format!("signals: {error}"));
    rt::signals::block().map_err(unable)?;
    let (sender, receiver) = channel();
    let told = std::sync::atomic::AtomicBool::new(false);
    let deliver = move |signal| match signal {
        rt::signals::Signal::User1 => {}
        _ if told.swap(true, std::sync::atomic::Ordering::Relaxed) => std::process::exit(0),
        _ => drop(sender.send(())),
    };
    rt::signals::deliver(deliver).map_err(unable)?;
    Ok(receiver)
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Job {
    topic: String,
    from_beginning: bool,
    offset: Option<i64>,
    partition: Option<i32>,
    until_end: bool,
    count: Option<u64>,
    format: Format,
}

impl Job {
    fn read(matches: &ArgMatches) -> Job {
        Job {
            topic: matches.get_one::<String>("topic").cloned().unwrap_or_default(),
            from_beginning: matches.get_flag("from-beginning"),
            offset: matches.get_one("offset").copied(),
            partition: matches.get_one("partition").copied(),
            until_end: matches.get_flag("until-end"),
            count: matches.get_one("count").copied(),
            format: Format {
                separator: matches.get_one("key-separator").cloned(),
                position: matches.get_flag("position"),
            },
        }
    }
}

struct Reader {
    session: Session,
    job: Job,
    positions: BTreeMap<i32, Place>,
    /// The number of records that are left to print.
    left: Option<u64>,
    /// Answers that records cannot be read.
    unreadable: u32,
}

/// Partitions by the broker that leads them.
type Leaders = BTreeMap<i32, Vec<i32>>;

impl Reader {
    async fn read(&mut self) -> Result<(), Failure> {
        let topic = self.session.topic(&self.job.topic).await?;
        self.positions = self.start(&topic).await?;
        let mut leaders = leaders(&topic, self.job.partition)?;
        while !self.positions.values().all(Place::is_done) {
            let is_moved = match self.fetch(&leaders).await {
                Ok(Err(Enough)) => return Ok(()),
                Ok(Ok(is_moved)) => is_moved,
                Err(failure) if failure.is_disconnect => true,
                Err(failure) => return Err(failure),
            };
            if is_moved {
                leaders = self.find_leaders().await?;
            }
        }
        Ok(())
    }

    /// Asks each leader once, and prints what it gives. True if others lead now.
    async fn fetch(&mut self, leaders: &Leaders) -> Result<Result<bool, Enough>, Failure> {
        let wait_ms = FETCH_WAIT_MS / leaders.len().max(1);
        let mut is_moved = false;
        for (leader, partitions) in leaders {
            let request = self.request(partitions, wait_ms as i32);
            if request.topics[0].partitions.is_empty() {
                continue;
            }
            let answer = self.session.at(*leader, &request, 12).await?;
            checked("fetch", answer.error_code, None)?;
            for data in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
                let code = ErrorCode::from_code(data.error_code);
                if code == Some(ErrorCode::KafkaStorageError) {
                    self.unreadable += 1;
                    if self.unreadable >= UNREADABLE_MAX {
                        let what = format!("partition {}", data.partition_index);
                        checked(&what, data.error_code, None)?;
                    }
                }
                if code.is_some_and(|code| code != ErrorCode::None && code.is_retriable()) {
                    is_moved = true;
                } else if self.print(data)?.is_err() {
                    return Ok(Err(Enough));
                }
            }
        }
        Ok(Ok(is_moved))
    }

    /// Waits until each partition has a leader again, after a broker has gone or handed over.
    async fn find_leaders(&mut self) -> Result<Leaders, Failure> {
        let shard = self.session.shard().clone();
        let begun = shard.now();
        loop {
            shard.sleep(Duration::from_millis(FETCH_WAIT_MS as u64)).await;
            let found = match self.session.reconnect().await {
                Ok(()) => self.session.topic(&self.job.topic).await,
                Err(failure) => Err(failure),
            };
            let found = match found {
                Ok(topic) => leaders(&topic, self.job.partition),
                Err(failure) if failure.is_disconnect => Err(failure),
                Err(failure) => return Err(failure),
            };
            if found.is_ok() || shard.now().saturating_since(begun) >= RETRY_LIMIT {
                return found;
            }
        }
    }

    /// Where each partition starts and, perhaps, ends.
    async fn start(
        &mut self,
        topic: &MetadataResponseTopic,
    ) -> Result<BTreeMap<i32, Place>, Failure> {
        let only = self.job.partition;
        let end = self.session.offsets(topic, only, LATEST).await?;
        let first = match self.job.from_beginning {
            true => self.session.offsets(topic, only, EARLIEST).await?,
            false => end.clone(),
        };
        let mut places = BTreeMap::new();
        for (number, first) in first {
            let next = self.job.offset.unwrap_or(first);
            let end = end.get(&number).copied().filter(|_| self.job.until_end);
            places.insert(number, Place { next, end });
        }
        match (places.is_empty(), only) {
            (true, Some(number)) => {
                let message = format!("topic `{}` has no partition {number}", self.job.topic);
                Err(Failure::new(Exit::Failed, message)
                    .hint("`topic describe` shows its partitions"))
            }
            _ => Ok(places),
        }
    }

    fn request(&self, partitions: &[i32], wait_ms: i32) -> FetchRequest {
        let wanted = partitions.iter().filter_map(|number| {
            let place = self.positions.get(number).filter(|place| !place.is_done())?;
            let partition = FetchPartition::default()
                .with_partition(*number)
                .with_current_leader_epoch(-1)
                .with_last_fetched_epoch(-1)
                .with_log_start_offset(-1)
                .with_fetch_offset(place.next)
                .with_partition_max_bytes(PARTITION_BYTES);
            Some(partition)
        });
        let topic = FetchTopic::default()
            .with_topic(topic_name(&self.job.topic))
            .with_partitions(wanted.collect());
        FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_isolation_level(self.session.reads_committed.into())
            .with_max_bytes(FETCH_BYTES)
            .with_session_epoch(-1)
            .with_topics(vec![topic])
    }

    fn print(&mut self, data: PartitionData) -> Result<Result<(), Enough>, Failure> {
        let number = data.partition_index;
        let what = format!("partition {number} of `{}`", self.job.topic);
        checked(&what, data.error_code, None)?;
        let Some(place) = self.positions.get_mut(&number) else { return Ok(Ok(())) };
        let records = data.records.unwrap_or_default();
        let aborted = data.aborted_transactions.unwrap_or_default();
        let fetched = Fetched { partition: number, records, aborted };
        match self.job.format.print(fetched, place, &mut self.left, &mut io::stdout().lock()) {
            Ok(ended) => Ok(ended),
            Err(Problem::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                Ok(Err(Enough))
            }
            Err(problem) => Err(Failure::new(Exit::Failed, format!("{what}: {problem}"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(arguments: &[&str]) -> Result<Job, clap::Error> {
        let arguments = std::iter::once("consume").chain(arguments.iter().copied());
        Ok(Job::read(&command().try_get_matches_from(arguments)?))
    }

    #[test]
    fn an_offset_is_one_of_a_partition() {
        assert!(job(&["t", "--offset", "3"]).is_err());
        assert!(job(&["t", "--offset", "3", "-p", "0", "--from-beginning"]).is_err());
        let asked = job(&["t", "--offset", "3", "-p", "0", "-e", "-n", "2"]).unwrap();
        assert_eq!((asked.offset, asked.partition), (Some(3), Some(0)));
        assert_eq!((asked.until_end, asked.count), (true, Some(2)));
        assert!(!job(&["t"]).unwrap().until_end);
    }
}
