//! `chronik-server produce`: writes lines of standard input as records to a topic.
//!
//! All lines that are available at a time are sent together, in one batch per partition. The next
//! lines are read when those are acknowledged. With acks=all the broker recognises a batch that is sent
//! again (KIP-98), so the command goes on when a broker restarts. Otherwise a batch is repeated only
//! after an error that means that it was not stored. So no record is written twice.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Stdin};
use std::time::Duration;

use bytes::Bytes;
use clap::{value_parser, Arg, ArgMatches, Command};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProducerId};
use lines::input::{read_lines, Lines, NoKey, Packing, Spread};
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::ErrorCode;
use rt::Shard;

use super::client::connect::{
    broken, checked, in_session, no_answer, refused, topic_name, with_bootstrap, Session,
    REQUEST_TIMEOUT_MS,
};
use crate::failure::{Exit, Failure};

/// Brokers close idle connections, by default after 10 minutes. The command reconnects if it has had
/// nothing to write for this time.
const IDLE: Duration = Duration::from_secs(60);
/// How often metadata is asked for when a topic is new.
const ATTEMPTS: u32 = 50;
/// By then all partitions of a new topic have a leader.
const SETTLED_ATTEMPTS: u32 = 10;
/// A batch that is refused for a passing reason is sent again for so long.
const RETRY_LIMIT: Duration = Duration::from_secs(60);
/// Whoever waits longer is told why.
const SILENT_LIMIT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);

pub fn command() -> Command {
    with_bootstrap(Command::new("produce"))
        .about("Write lines of standard input as records to a topic")
        .long_about(
            "Write lines of standard input as records to a topic, in order. The topic is created \
             at its first record if the broker allows that. Ends with the input; then every record \
             is acknowledged as --acks asks.",
        )
        .arg(Arg::new("topic").value_name("TOPIC").required(true).help("The topic to write to"))
        .arg(
            Arg::new("partition")
                .long("partition")
                .short('p')
                .value_name("N")
                .value_parser(value_parser!(i32).range(0..))
                .help("Write to this partition [default: by key, or in turn without one]"),
        )
        .arg(
            Arg::new("key-separator")
                .long("key-separator")
                .short('k')
                .value_name("TEXT")
                .value_parser(clap::builder::NonEmptyStringValueParser::new())
                .help("The text between key and value in each line [default: no keys]"),
        )
        .arg(
            Arg::new("acks")
                .long("acks")
                .value_name("WHO")
                .default_value("all")
                .value_parser(["all", "1", "0"])
                .help("Wait for all in-sync replicas, for the leader (1), or for nobody (0)"),
        )
        .arg(
            Arg::new("compression")
                .long("compression")
                .short('z')
                .value_name("CODEC")
                .default_value("none")
                .value_parser(["none", "gzip", "snappy", "lz4", "zstd"])
                .help("The compression of batches"),
        )
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Job::read(matches);
    in_session(matches, move |session| produce(session, job))
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Job {
    topic: String,
    partition: Option<i32>,
    separator: Option<Vec<u8>>,
    acks: i16,
    codec: Codec,
}

impl Job {
    fn read(matches: &ArgMatches) -> Job {
        let text = |name| matches.get_one::<String>(name);
        Job {
            topic: text("topic").cloned().unwrap_or_default(),
            partition: matches.get_one("partition").copied(),
            separator: text("key-separator").map(|separator| separator.clone().into_bytes()),
            acks: match text("acks").map(String::as_str) {
                Some("0") => 0,
                Some("1") => 1,
                _ => -1,
            },
            codec: text("compression")
                .and_then(|name| Codec::from_name(name))
                .unwrap_or(Codec::None),
        }
    }
}

async fn produce(session: Session, job: Job) -> Result<(), Failure> {
    let mut writer = Writer::new(session, job);
    // This also reports problems with the topic before the first line is typed.
    writer.refresh().await?;
    writer.introduce().await?;
    let mut input = BufReader::with_capacity(256 * 1024, io::stdin());
    loop {
        let (lines, since);
        let shard = writer.session.shard().clone();
        since = shard.now();
        (lines, input) = next_lines(&shard, input).await?;
        if lines.is_empty() {
            break;
        }
        writer.is_lost |= shard.now().saturating_since(since) > IDLE;
        writer.write(lines).await?;
    }
    let Writer { written, job, .. } = writer;
    let records = if written == 1 { "record" } else { "records" };
    eprintln!("{written} {records} written to topic {}", job.topic);
    Ok(())
}

/// The available lines: at least one, or none at the end of the input.
async fn next_lines(
    shard: &Shard,
    mut input: BufReader<Stdin>,
) -> Result<(Lines, BufReader<Stdin>), Failure> {
    let unreadable = |error: &dyn std::fmt::Display| {
        Failure::new(Exit::Failed, format!("standard input: {error}"))
    };
    let read = shard.blocking(move || {
        let lines = read_lines(&mut input);
        (lines, input)
    });
    let (lines, input) = read.await.map_err(|error| unreadable(&error))?;
    Ok((lines.map_err(|error| unreadable(&error))?, input))
}

/// The partitions of the topic, and who leads them.
#[derive(Debug, Default)]
struct Layout {
    leaders: BTreeMap<i32, i32>,
}

/// How the broker recognises batches that it has already.
#[derive(Debug)]
struct Producer {
    id: i64,
    epoch: i16,
    /// The number of the next record of each partition.
    sequences: BTreeMap<i32, i32>,
}

impl Producer {
    fn written(&mut self, partition: i32, records: i32) {
        let next = self.sequences.entry(partition).or_default();
        // After the last number comes 0.
        *next = next.wrapping_add(records) & i32::MAX;
    }
}

struct Writer {
    session: Session,
    job: Job,
    layout: Layout,
    /// Only with acks=all.
    producer: Option<Producer>,
    /// The connections must be replaced.
    is_lost: bool,
    /// The partition for records without a key. It changes after every group of lines.
    turn: usize,
    written: u64,
}

impl Writer {
    fn new(session: Session, job: Job) -> Writer {
        let (layout, producer) = (Layout::default(), None);
        Writer { session, job, layout, producer, is_lost: false, turn: 0, written: 0 }
    }

    /// Gets a producer id, if the job wants all replicas to have the records.
    async fn introduce(&mut self) -> Result<(), Failure> {
        if self.job.acks != -1 {
            return Ok(());
        }
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        for attempt in 1.. {
            let answer = self.session.any(&request, 4).await?;
            let code = answer.error_code;
            let is_retriable = ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable);
            if attempt < ATTEMPTS && is_retriable {
                self.session.shard().clone().sleep(PAUSE).await;
                continue;
            }
            checked("a producer id", code, None)?;
            let (id, epoch) = (answer.producer_id.0, answer.producer_epoch);
            self.producer = Some(Producer { id, epoch, sequences: BTreeMap::new() });
            break;
        }
        Ok(())
    }

    /// Finds the leaders of the partitions. This creates the topic if the broker allows it.
    async fn refresh(&mut self) -> Result<(), Failure> {
        let names = [self.job.topic.clone()];
        for attempt in 1.. {
            let answer = self.session.metadata(Some(&names), true).await?;
            let what = format!("topic `{}`", self.job.topic);
            let topic = answer.topics.into_iter().next().ok_or_else(|| no_answer(&what))?;
            let wanted = topic.partitions.iter().filter(|partition| {
                self.job.partition.is_none_or(|only| only == partition.partition_index)
            });
            let mut led = wanted.map(|partition| partition.leader_id.0 >= 0);
            let leading = match attempt < SETTLED_ATTEMPTS {
                true => led.all(|led| led),
                // The others may be offline.
                false => led.any(|led| led),
            };
            let code = match topic.error_code {
                0 if !leading => ErrorCode::LeaderNotAvailable.code(),
                code => code,
            };
            if attempt < ATTEMPTS && is_passing(code) {
                self.session.shard().clone().sleep(PAUSE).await;
                continue;
            }
            checked(&what, code, None)?;
            self.layout = layout(&topic);
            break;
        }
        match self.job.partition {
            Some(number) if !self.layout.leaders.contains_key(&number) => {
                let message = format!("topic `{}` has no partition {number}", self.job.topic);
                Err(Failure::new(Exit::Failed, message)
                    .hint("`topic describe` shows its partitions, `topic alter` adds some"))
            }
            _ => Ok(()),
        }
    }

    async fn write(&mut self, mut lines: Lines) -> Result<(), Failure> {
        let now_ms = self.session.shard().wall_ms();
        self.turn += 1;
        while !lines.is_empty() {
            let (separator, spread) = (self.job.separator.as_deref(), self.spread());
            let packing = Packing { separator, spread, now_ms };
            let batches = packing.pack(&mut lines, &|partition| self.batch(partition));
            let batches = batches.map_err(|no_key| self.without_key(no_key))?;
            self.flush(batches).await?;
        }
        Ok(())
    }

    fn spread(&self) -> Spread {
        let led = self.layout.leaders.iter().filter(|(_, leader)| **leader >= 0);
        let led: Vec<i32> = led.map(|(number, _)| *number).collect();
        let keyless = led.get(self.turn % led.len().max(1)).copied().unwrap_or_default();
        let by_key = Spread::ByKey { partitions: self.layout.leaders.len(), keyless };
        self.job.partition.map_or(by_key, Spread::Only)
    }

    fn without_key(&self, NoKey { lines_before }: NoKey) -> Failure {
        let number = self.written + lines_before + 1;
        let separator = String::from_utf8_lossy(self.job.separator.as_deref().unwrap_or_default());
        Failure::new(Exit::Failed, format!("line {number} has no `{separator}` after its key"))
            .hint("earlier lines may have been written; this line and later ones were not")
    }

    /// An empty batch for a partition, which has no other one under way.
    fn batch(&self, partition: i32) -> BatchBuilder {
        let batch = BatchBuilder::new().codec(self.job.codec);
        let Some(Producer { id, epoch, sequences }) = &self.producer else { return batch };
        let next = sequences.get(&partition).copied().unwrap_or_default();
        batch.producer(*id, *epoch, next)
    }

    /// Sends one batch to each partition and waits until all are acknowledged.
    async fn flush(&mut self, builders: BTreeMap<i32, BatchBuilder>) -> Result<(), Failure> {
        let mut waiting = BTreeMap::new();
        let counts: Vec<_> =
            builders.iter().map(|(it, batch)| (*it, batch.record_count())).collect();
        for (partition, builder) in builders {
            let built = builder.build();
            let built =
                built.map_err(|error| Failure::new(Exit::Failed, format!("a batch: {error}")))?;
            waiting.insert(partition, built.bytes);
        }
        let shard = self.session.shard().clone();
        let (begun, mut is_told) = (shard.now(), false);
        while let Err((failure, may_pass)) = self.send_all(&mut waiting).await {
            let waited = shard.now().saturating_since(begun);
            if !may_pass || waited >= RETRY_LIMIT {
                return Err(failure);
            }
            if !is_told && waited >= SILENT_LIMIT {
                eprintln!("trying again: {}", failure.message);
                is_told = true;
            }
            shard.sleep(PAUSE).await;
        }
        for (partition, records) in counts {
            self.written += u64::try_from(records).unwrap_or_default();
            self.producer.iter_mut().for_each(|producer| producer.written(partition, records));
        }
        Ok(())
    }

    /// Sends the batches that wait, and removes those that are acknowledged. The failure comes with whether the
    /// others can be sent again.
    async fn send_all(
        &mut self,
        waiting: &mut BTreeMap<i32, Bytes>,
    ) -> Result<(), (Failure, bool)> {
        if self.is_lost {
            self.session.reconnect().await.map_err(|failure| (failure, true))?;
            self.is_lost = false;
            self.refresh().await.map_err(|failure| self.judge(failure, true))?;
        }
        let is_recognised = self.producer.is_some();
        let mut refusal = None;
        for (leader, partitions) in self.by_leader(waiting.keys()) {
            let data = |number: &i32| {
                let records = waiting.get(number).cloned();
                PartitionProduceData::default().with_index(*number).with_records(records)
            };
            let data = partitions.iter().map(data).collect();
            let answers = self.send(leader, data).await;
            for (number, code, message) in
                answers.map_err(|failure| self.judge(failure, is_recognised))?
            {
                if code == 0 {
                    waiting.remove(&number);
                    continue;
                }
                let what = format!("partition {number} of `{}`", self.job.topic);
                let may_pass = is_passing(code) || is_recognised && is_doubtful(code);
                refusal = Some((refused(&what, code, message.as_ref()), may_pass));
                if !may_pass {
                    break;
                }
            }
        }
        match refusal {
            Some(refusal) => {
                self.is_lost = true;
                Err(refusal)
            }
            None if waiting.is_empty() => Ok(()),
            None => Err((no_answer(&format!("records of topic `{}`", self.job.topic)), false)),
        }
    }

    /// A lost connection is replaced, if what was sent can be sent again.
    fn judge(&mut self, failure: Failure, is_repeatable: bool) -> (Failure, bool) {
        self.is_lost |= failure.is_disconnect;
        let may_pass = failure.is_disconnect && is_repeatable;
        (failure, may_pass)
    }

    fn by_leader<'a>(&self, partitions: impl Iterator<Item = &'a i32>) -> BTreeMap<i32, Vec<i32>> {
        let mut leaders: BTreeMap<i32, Vec<i32>> = BTreeMap::new();
        for number in partitions {
            let leader = self.layout.leaders.get(number).copied().unwrap_or(-1);
            leaders.entry(leader).or_default().push(*number);
        }
        leaders
    }

    /// Sends one request, and returns the result of each partition.
    async fn send(
        &mut self,
        leader: i32,
        data: Vec<PartitionProduceData>,
    ) -> Result<Vec<(i32, i16, Option<net::StrBytes>)>, Failure> {
        if leader < 0 {
            let code = ErrorCode::LeaderNotAvailable.code();
            return Ok(data.iter().map(|data| (data.index, code, None)).collect());
        }
        let unanswered: Vec<_> = data.iter().map(|data| (data.index, 0, None)).collect();
        let topic = TopicProduceData::default()
            .with_name(topic_name(&self.job.topic))
            .with_partition_data(data);
        let request = ProduceRequest::default()
            .with_acks(self.job.acks)
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        if self.job.acks == 0 {
            let client = self.session.client(leader).await?;
            let sent = client.send_unanswered(&request, 9).await;
            sent.map_err(|error| broken(&format!("{leader}"), &error))?;
            return Ok(unanswered);
        }
        let answer = self.session.at(leader, &request, 9).await?;
        let partitions = answer.responses.into_iter().flat_map(|topic| topic.partition_responses);
        Ok(partitions
            .map(|partition| (partition.index, partition.error_code, partition.error_message))
            .collect())
    }
}

fn layout(topic: &MetadataResponseTopic) -> Layout {
    let leader =
        |partition: &kafka_protocol::messages::metadata_response::MetadataResponsePartition| {
            (partition.partition_index, partition.leader_id.0)
        };
    Layout { leaders: topic.partitions.iter().map(leader).collect() }
}

/// Whether an error is temporary and means that nothing was stored.
fn is_passing(code: i16) -> bool {
    let passing = [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::LeaderNotAvailable,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::NotEnoughReplicas,
    ];
    ErrorCode::from_code(code).is_some_and(|code| passing.contains(&code))
}

/// Whether an error leaves open if the batch was stored.
fn is_doubtful(code: i16) -> bool {
    let doubtful = [
        ErrorCode::RequestTimedOut,
        ErrorCode::NetworkException,
        ErrorCode::NotEnoughReplicasAfterAppend,
    ];
    ErrorCode::from_code(code).is_some_and(|code| doubtful.contains(&code))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(arguments: &[&str]) -> Job {
        let arguments = std::iter::once("produce").chain(arguments.iter().copied());
        Job::read(&command().try_get_matches_from(arguments).unwrap())
    }

    #[test]
    fn the_command_line_says_how_to_write() {
        let plain = job(&["t"]);
        assert_eq!((plain.acks, plain.codec, plain.separator), (-1, Codec::None, None));
        let asked = job(&["t", "--acks", "0", "-z", "zstd", "-k", ": ", "-p", "3"]);
        assert_eq!((asked.acks, asked.codec), (0, Codec::Zstd));
        assert_eq!((asked.separator, asked.partition), (Some(b": ".to_vec()), Some(3)));
        let refused = command().try_get_matches_from(["produce", "t", "--acks", "2"]);
        assert!(refused.is_err());
    }

    #[test]
    fn sequences_start_anew_after_the_last_number() {
        let mut producer = Producer { id: 1, epoch: 0, sequences: BTreeMap::new() };
        producer.written(3, i32::MAX);
        producer.written(3, 5);
        assert_eq!(producer.sequences[&3], 4);
    }
}
