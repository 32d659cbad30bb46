//! Fetches records and offsets from the leaders of partitions, and follows leaders that change.
//!
//! It prints nothing, and the caller keeps the places. A call that is dropped leaves the connections
//! unusable, so only the end of the command drops one.

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{BrokerId, FetchRequest};
use lines::output::Fetched;
use net::ErrorCode;
use rt::Shard;

use super::{by_topic, named, Offsets, Partition, Places};
use crate::cli::client::connect::{checked, no_answer, refused, text, Session};
use crate::failure::{Exit, Failure};

const FETCH_WAIT: Duration = Duration::from_millis(500);
/// After this many answers that a partition's records cannot be read, the command fails.
const UNREADABLE_MAX: u32 = 10;
/// How long the command waits for a partition that has no leader.
const RETRY_LIMIT: Duration = Duration::from_secs(60);
const FETCH_BYTES: i32 = 8 << 20;
const PARTITION_BYTES: i32 = 1 << 20;

/// What a leader has said of partitions: records, or an error that will not pass.
pub type Answers = Vec<(Partition, PartitionData)>;

pub struct Fetcher {
    session: Session,
    names: Vec<String>,
    topics: Vec<MetadataResponseTopic>,
    /// Negative for a partition without a leader.
    leaders: BTreeMap<Partition, i32>,
    /// The leader that was asked last.
    turn: i32,
    /// Others may lead now.
    is_moved: bool,
    /// Whether a request for offsets waits for leaders. A command that has just started fails instead.
    is_patient: bool,
    reads_committed: bool,
    /// Answers that records cannot be read.
    unreadable: u32,
}

impl Fetcher {
    pub fn new(
        session: Session,
        names: Vec<String>,
        is_patient: bool,
        reads_committed: bool,
    ) -> Fetcher {
        let (topics, leaders) = Default::default();
        Fetcher {
            session,
            names,
            topics,
            leaders,
            turn: -1,
            is_moved: false,
            is_patient,
            reads_committed,
            unreadable: 0,
        }
    }

    pub fn shard(&self) -> &Shard {
        self.session.shard()
    }

    /// All partitions of the topics, or the one with this number of each. Fails if one does not exist.
    pub async fn partitions(&mut self, only: Option<i32>) -> Result<Vec<Partition>, Failure> {
        self.refresh().await?;
        let Some(number) = only else { return Ok(self.leaders.keys().cloned().collect()) };
        let wanted: Vec<_> = self.names.iter().map(|name| (name.clone(), number)).collect();
        match wanted.iter().find(|partition| !self.leaders.contains_key(partition)) {
            Some((topic, _)) => Err(Failure::new(
                Exit::Failed,
                format!("topic `{topic}` has no partition {number}"),
            )
            .hint("`topic describe` shows its partitions")),
            None => Ok(wanted),
        }
    }

    /// The offset of each partition at a timestamp (-1 where no record is that young), or at one end of its log.
    pub async fn offsets(
        &mut self,
        partitions: &[Partition],
        timestamp: i64,
    ) -> Result<Offsets, Failure> {
        let begun = self.shard().now();
        loop {
            let may_wait =
                self.is_patient && self.shard().now().saturating_since(begun) < RETRY_LIMIT;
            match self.ask_offsets(partitions, timestamp).await {
                Err(failure) if failure.is_disconnect && may_wait => {
                    self.find_leaders(partitions).await?
                }
                result => return result,
            }
        }
    }

    /// Asks the next leader for the partitions that are not done. It waits a moment if there are no records.
    pub async fn fetch(&mut self, places: &Places) -> Result<Answers, Failure> {
        self.is_patient = true;
        let open = || places.iter().filter(|(_, place)| !place.is_done());
        let mut led = BTreeMap::<i32, Vec<_>>::new();
        for (partition, place) in open() {
            let wanted = (partition, wanted(partition.1, place.next));
            led.entry(self.leader(partition)).or_default().push(wanted);
        }
        let wait = FETCH_WAIT / led.len().max(1) as u32;
        let next = led.keys().copied().find(|leader| *leader > self.turn);
        // The leaders that remain have had their turn, so their records did not wait for this.
        if next.is_none() && self.is_moved || led.keys().any(|leader| *leader < 0) {
            self.find_leaders(&open().map(|(partition, _)| partition.clone()).collect::<Vec<_>>())
                .await?;
            return Ok(Answers::new());
        }
        let Some((leader, wanted)) =
            next.and_then(|next| led.remove_entry(&next)).or_else(|| led.pop_first())
        else {
            self.shard().sleep(wait).await;
            return Ok(Answers::new());
        };
        self.turn = leader;
        let topic = |(name, partitions)| {
            FetchTopic::default().with_topic(text(name)).with_partitions(partitions)
        };
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_isolation_level(self.reads_committed.into())
            .with_max_bytes(FETCH_BYTES)
            .with_session_epoch(-1)
            .with_topics(by_topic(wanted).into_iter().map(topic).collect());
        match self.ask_records(leader, &request).await {
            Err(failure) if failure.is_disconnect => {
                self.is_moved = true;
                Ok(Answers::new())
            }
            result => result,
        }
    }

    async fn ask_records(
        &mut self,
        leader: i32,
        request: &FetchRequest,
    ) -> Result<Answers, Failure> {
        let answer = self.session.exchange(Some(leader), request, 12).await?;
        checked("fetch", answer.error_code, None)?;
        let mut answers = Answers::new();
        for topic in answer.responses {
            for data in topic.partitions {
                let partition = (topic.topic.to_string(), data.partition_index);
                let code = ErrorCode::from_code(data.error_code);
                self.unreadable += u32::from(code == Some(ErrorCode::KafkaStorageError));
                if self.unreadable >= UNREADABLE_MAX {
                    return Err(refused(&named(&partition), data.error_code, None));
                }
                if is_passing(data.error_code) {
                    self.is_moved = true;
                } else if data.error_code != 0
                    || data.records.as_ref().is_some_and(|it| !it.is_empty())
                {
                    answers.push((partition, data));
                }
            }
        }
        Ok(answers)
    }

    /// A failure that another leader may cure counts as a lost connection.
    async fn ask_offsets(
        &mut self,
        partitions: &[Partition],
        timestamp: i64,
    ) -> Result<Offsets, Failure> {
        // A group may assign a partition that was added a moment ago.
        if partitions.iter().any(|partition| !self.leaders.contains_key(partition)) {
            self.refresh().await?;
        }
        let mut offsets = Offsets::new();
        for (name, topic) in self.names.iter().zip(&self.topics) {
            let mut wanted = partitions.iter().filter(|(topic, _)| topic == name).peekable();
            if wanted.peek().is_none() {
                continue;
            }
            let leaders = client::leaders_of(topic);
            let answers = admin::offsets::each(
                &self.session,
                name,
                &leaders,
                timestamp,
                self.reads_committed,
            )
            .await?;
            for partition in wanted {
                let what = || format!("partition {} of topic `{name}`", partition.1);
                let answer =
                    answers.get(&partition.1).ok_or_else(|| no_answer(&what()).disconnect())?;
                let failure = |code| Failure {
                    is_disconnect: is_passing(code),
                    ..refused(&what(), code, None)
                };
                offsets.insert(partition.clone(), answer.map_err(failure)?);
            }
        }
        Ok(offsets)
    }

    /// Waits until each partition has a leader again, after a broker has gone or handed over.
    async fn find_leaders(&mut self, partitions: &[Partition]) -> Result<(), Failure> {
        let begun = self.shard().now();
        self.is_moved = false;
        loop {
            self.shard().sleep(FETCH_WAIT).await;
            let refreshed = match self.session.reconnect().await {
                Ok(()) => self.refresh().await,
                Err(failure) => Err(failure),
            };
            let leaderless = partitions.iter().find(|partition| self.leader(partition) < 0);
            let failure = match (refreshed, leaderless) {
                (Ok(()), None) => return Ok(()),
                (Ok(()), Some(partition)) => {
                    refused(&named(partition), ErrorCode::LeaderNotAvailable.code(), None)
                }
                (Err(failure), _) if failure.is_disconnect => failure,
                (Err(failure), _) => return Err(failure),
            };
            if self.shard().now().saturating_since(begun) >= RETRY_LIMIT {
                return Err(failure);
            }
        }
    }

    async fn refresh(&mut self) -> Result<(), Failure> {
        let (mut topics, mut leaders) = (Vec::new(), BTreeMap::new());
        for name in &self.names {
            let topic = self.session.topic(name).await?;
            leaders.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| ((name.clone(), it.partition_index), it.leader_id.0)),
            );
            topics.push(topic);
        }
        (self.topics, self.leaders) = (topics, leaders);
        Ok(())
    }

    fn leader(&self, partition: &Partition) -> i32 {
        self.leaders.get(partition).copied().unwrap_or(-1)
    }
}

/// The records in the answer for a partition, or its error.
pub fn records_of(partition: &Partition, data: PartitionData) -> Result<Fetched, Failure> {
    if data.error_code != 0 {
        return Err(refused(&named(partition), data.error_code, None));
    }
    let (records, aborted) =
        (data.records.unwrap_or_default(), data.aborted_transactions.unwrap_or_default());
    Ok(Fetched { partition: partition.1, records, aborted })
}

fn wanted(number: i32, offset: i64) -> FetchPartition {
    FetchPartition::default()
        .with_partition(number)
        .with_current_leader_epoch(-1)
        .with_last_fetched_epoch(-1)
        .with_log_start_offset(-1)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(PARTITION_BYTES)
}

fn is_passing(code: i16) -> bool {
    code != 0 && ErrorCode::from_code(code).is_some_and(ErrorCode::is_retriable)
}
