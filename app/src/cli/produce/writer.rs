//! Sends batches to the leaders of a topic, and knows which ones they have stored.
//!
//! With acks=all the broker recognises a batch that is sent again (KIP-98), so the command goes on
//! when a broker restarts. Otherwise a batch is repeated only after an error that means that it was
//! not stored. So no record is written twice.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProducerId};
use lines::input::Spread;
use lines::pack::Round;
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::ErrorCode;
use rt::{Instant, Shard};

use crate::cli::client::connect::{
    broken, checked, no_answer, refused, text, Session, REQUEST_TIMEOUT_MS,
};
use crate::cli::output;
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

/// Where records go, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    pub topic: String,
    pub partition: Option<i32>,
    pub acks: i16,
    pub codec: Codec,
}

/// Why a round has failed, and its batches that were not acknowledged.
pub struct Unstored {
    pub failure: Failure,
    pub batches: BTreeMap<i32, Waiting>,
}

/// A batch that is not acknowledged.
#[derive(Default)]
pub struct Waiting {
    bytes: Bytes,
    pub records: i32,
    /// Its size before compression.
    pub plain_bytes: usize,
    /// It was sent, and no answer has said that it was not stored.
    pub may_be_stored: bool,
    pub is_too_large: bool,
}

/// A partition, its error code, and the broker's message.
type Answer = (i32, i16, Option<net::StrBytes>);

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

pub struct Writer {
    session: Session,
    target: Target,
    layout: Layout,
    /// Only with acks=all.
    producer: Option<Producer>,
    /// The connections must be replaced.
    is_lost: bool,
    /// The partition for records without a key. It changes after every group of lines.
    turn: usize,
    written: u64,
    last_used: Instant,
}

impl Writer {
    pub async fn open(session: Session, target: Target) -> Result<Writer, Failure> {
        let (layout, producer, last_used) = (Layout::default(), None, session.shard().now());
        let mut writer = Writer {
            session,
            target,
            layout,
            producer,
            is_lost: false,
            turn: 0,
            written: 0,
            last_used,
        };
        writer.refresh().await?;
        writer.introduce().await?;
        Ok(writer)
    }

    pub fn shard(&self) -> &Shard {
        self.session.shard()
    }

    /// The number of acknowledged records.
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Gets a producer id, if all replicas are to have the records.
    async fn introduce(&mut self) -> Result<(), Failure> {
        if self.target.acks != -1 {
            return Ok(());
        }
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        for attempt in 1.. {
            let answer = self.session.exchange(None, &request, 4).await?;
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
        let names = [self.target.topic.clone()];
        for attempt in 1.. {
            let answer = self.session.metadata(Some(&names), true).await?;
            let what = format!("topic `{}`", self.target.topic);
            let topic = answer.topics.into_iter().next().ok_or_else(|| no_answer(&what))?;
            let wanted = topic.partitions.iter().filter(|partition| {
                self.target.partition.is_none_or(|only| only == partition.partition_index)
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
        match self.target.partition {
            Some(number) if !self.layout.leaders.contains_key(&number) => {
                let message = format!("topic `{}` has no partition {number}", self.target.topic);
                Err(Failure::new(Exit::Failed, message)
                    .hint("`topic describe` shows its partitions, `topic alter` adds some"))
            }
            _ => Ok(()),
        }
    }

    /// The partitions for the next group of lines.
    pub fn next_spread(&mut self) -> Spread {
        self.turn += 1;
        let led = self.layout.leaders.iter().filter(|(_, leader)| **leader >= 0);
        let led: Vec<i32> = led.map(|(number, _)| *number).collect();
        let keyless = led.get(self.turn % led.len().max(1)).copied().unwrap_or_default();
        let by_key = Spread::ByKey { partitions: self.layout.leaders.len(), keyless };
        self.target.partition.map_or(by_key, Spread::Only)
    }

    /// Gives an empty batch for a partition, which has no other one under way.
    pub fn batches(&self) -> impl Fn(i32) -> BatchBuilder + Sync + '_ {
        let (codec, producer) = (self.target.codec, &self.producer);
        move |partition| {
            let batch = BatchBuilder::new().codec(codec);
            let Some(Producer { id, epoch, sequences }) = producer else { return batch };
            batch.producer(*id, *epoch, sequences.get(&partition).copied().unwrap_or_default())
        }
    }

    /// Takes the batches out of a round, sends them, and waits until all are acknowledged.
    pub async fn send(&mut self, round: &mut Round) -> Result<(), Unstored> {
        let (mut batches, mut built) = (BTreeMap::new(), Ok(()));
        for (partition, packed) in &mut round.batches {
            let builder = std::mem::take(&mut packed.builder);
            let (records, plain_bytes) = (builder.record_count(), builder.size_bytes());
            let mut batch = Waiting { records, plain_bytes, ..Waiting::default() };
            match builder.build() {
                Ok(sealed) => batch.bytes = sealed.bytes,
                Err(error) => built = Err(Failure::new(Exit::Failed, format!("a batch: {error}"))),
            }
            batches.insert(*partition, batch);
        }
        let sent = match built {
            Ok(()) if !batches.is_empty() => self.flush(&mut batches).await,
            other => other,
        };
        sent.map_err(|failure| Unstored { failure, batches })
    }

    async fn flush(&mut self, waiting: &mut BTreeMap<i32, Waiting>) -> Result<(), Failure> {
        let shard = self.shard().clone();
        let (begun, mut is_told) = (shard.now(), false);
        self.is_lost |= begun.saturating_since(self.last_used) > IDLE;
        while let Err((failure, may_pass)) = self.send_all(waiting).await {
            let waited = shard.now().saturating_since(begun);
            if !may_pass || waited >= RETRY_LIMIT {
                return Err(failure);
            }
            if !is_told && waited >= SILENT_LIMIT {
                output::note(&format!("trying again: {}", failure.message));
                is_told = true;
            }
            shard.sleep(PAUSE).await;
        }
        self.last_used = shard.now();
        Ok(())
    }

    /// Sends the batches that wait, and removes those that are acknowledged. The failure comes with whether the
    /// others can be sent again.
    async fn send_all(
        &mut self,
        waiting: &mut BTreeMap<i32, Waiting>,
    ) -> Result<(), (Failure, bool)> {
        if self.is_lost {
            self.session.reconnect().await.map_err(|failure| (failure, true))?;
            self.is_lost = false;
            self.refresh().await.map_err(|failure| self.judge(failure, true))?;
        }
        let is_recognised = self.producer.is_some();
        let mut refusal = None;
        for (leader, partitions) in self.by_leader(waiting.keys()) {
            let answers = self.ask(leader, &partitions, waiting).await;
            for (number, code, message) in
                answers.map_err(|failure| self.judge(failure, is_recognised))?
            {
                self.answered(waiting, number, code);
                // A lasting refusal is the one to report. The answers after it still count.
                if code != 0 && !matches!(refusal, Some((_, false))) {
                    let what = format!("partition {number} of `{}`", self.target.topic);
                    let may_pass = is_passing(code) || is_recognised && is_doubtful(code);
                    refusal = Some((refused(&what, code, message.as_ref()), may_pass));
                }
            }
        }
        match refusal {
            Some((failure, may_pass)) => {
                self.is_lost |= may_pass;
                Err((failure, may_pass))
            }
            None if waiting.is_empty() => Ok(()),
            None => {
                waiting.values_mut().for_each(|batch| batch.may_be_stored = true);
                Err((no_answer(&format!("records of topic `{}`", self.target.topic)), false))
            }
        }
    }

    fn answered(&mut self, waiting: &mut BTreeMap<i32, Waiting>, number: i32, code: i16) {
        let Some(batch) = waiting.get_mut(&number) else { return };
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None) => {
                self.written += u64::try_from(batch.records).unwrap_or_default();
                self.producer
                    .iter_mut()
                    .for_each(|producer| producer.written(number, batch.records));
                waiting.remove(&number);
            }
            // Then an earlier attempt was too large as well.
            Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                (batch.is_too_large, batch.may_be_stored) = (true, false);
            }
            // A leader may fail, or lose its office, after it has appended the batch.
            None
            | Some(
                ErrorCode::UnknownServerError
                | ErrorCode::KafkaStorageError
                | ErrorCode::NotLeaderOrFollower,
            ) => {
                batch.may_be_stored = true;
            }
            Some(_) => batch.may_be_stored |= is_doubtful(code),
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

    /// Sends the batches of these partitions to their leader, and returns the result of each.
    async fn ask(
        &mut self,
        leader: i32,
        partitions: &[i32],
        waiting: &mut BTreeMap<i32, Waiting>,
    ) -> Result<Vec<Answer>, Failure> {
        if leader < 0 {
            let code = ErrorCode::LeaderNotAvailable.code();
            return Ok(partitions.iter().map(|number| (*number, code, None)).collect());
        }
        // A failure to connect leaves no doubt about the batches.
        self.session.client(leader).await?;
        let data = |number: &i32| {
            let records = waiting.get(number).map(|batch| batch.bytes.clone());
            PartitionProduceData::default().with_index(*number).with_records(records)
        };
        let answers = self.exchange(leader, partitions.iter().map(data).collect()).await;
        if answers.is_err() {
            let sent = waiting.iter_mut().filter(|(number, _)| partitions.contains(number));
            sent.for_each(|(_, batch)| batch.may_be_stored = true);
        }
        answers
    }

    async fn exchange(
        &mut self,
        leader: i32,
        data: Vec<PartitionProduceData>,
    ) -> Result<Vec<Answer>, Failure> {
        let unanswered: Vec<_> = data.iter().map(|data| (data.index, 0, None)).collect();
        let topic = TopicProduceData::default()
            .with_name(text(&self.target.topic))
            .with_partition_data(data);
        let request = ProduceRequest::default()
            .with_acks(self.target.acks)
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topic_data(vec![topic]);
        if self.target.acks == 0 {
            let client = self.session.client(leader).await?;
            let sent = client.send_unanswered(&request, 9).await;
            sent.map_err(|error| broken(&format!("{leader}"), error))?;
            return Ok(unanswered);
        }
        let answer = self.session.exchange(Some(leader), &request, 9).await?;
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

    #[test]
    fn sequences_start_anew_after_the_last_number() {
        let mut producer = Producer { id: 1, epoch: 0, sequences: BTreeMap::new() };
        producer.written(3, i32::MAX);
        producer.written(3, 5);
        assert_eq!(producer.sequences[&3], 4);
    }
}
