//! The bystander's neighbours: ordinary clients that wait, or that leave state behind.
//!
//! Those that hold memory have twice as much in flight as the node's budget. They accept every
//! error, except that a new job must never be rejected for the state of jobs that have ended.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::protocol::Request;
use net::client::{encode_frame, Client, ClientError};
use rt::sim::{CrashKind, DiskState};

use super::bystander::{batch, describe_configs, Neighbourhood, Trouble, SECOND, VICTIM};
use crate::cluster::client::{commit_request, fetch_request, produce_request, ClusterClient};
use crate::cluster::ground::PORT;
use crate::cluster::habits::limit_rate;
use crate::cluster::habits::producer::{self, Flaws, Habits, Report};
use crate::cluster::transactional::Producer;
use crate::job::Job;

const STAY: Duration = Duration::from_secs(30);
const BATCH_BYTES: usize = 100_000;
/// What a simulated connection takes without being read.
const SOCKET_BYTES: usize = 256 << 10;
const IN_FLIGHT: usize = 5;
/// The topic that readers read, and its batches. They exceed the cache of some nodes.
const ARCHIVE: &str = "archive";
const ARCHIVED: usize = 20;
const OUTPUT: &str = "output";
const SHORT: &str = "short";
/// Its only follower is on the node that hangs.
const STUCK: &str = "stuck";
const SHORT_BYTES_PER_SECOND: usize = 200_000;
/// `retention.ms`, `segment.ms`, the check of retention and two flush rounds, rounded up.
const RETAINED_SECONDS_MAX: usize = 2 + 1 + 1 + 10;
/// Its coordinator may be on the node that hangs.
const JOB_TIME_MAX: Duration = Duration::from_secs(15);
const POLICY_VIOLATION: i16 = 44;

impl Neighbourhood {
    pub(super) fn host_neighbours(&self, troubles: &[Trouble]) -> Result<(), String> {
        let has = |trouble| troubles.contains(&trouble);
        self.note(format!("{troubles:?}"));
        if has(Trouble::Replay) || has(Trouble::SlowReaders) {
            self.create(ARCHIVE, 1, &[1, 2, 3], &[]);
            self.cluster.crash(VICTIM, CrashKind::Kill);
            self.fill(1, ARCHIVE, ARCHIVED, BATCH_BYTES);
            self.cluster.revive(VICTIM);
        }
        self.create(OUTPUT, 1, &[1, 2], &[]);
        self.create(SHORT, 1, &[1, 2, 3], &[("retention.ms", "2000"), ("segment.ms", "1000")]);
        self.create(STUCK, 1, &[1, VICTIM as i32], &[]);
        for trouble in troubles {
            match trouble {
                Trouble::Throttled => self.add_throttled(),
                Trouble::SlowReaders => self.add_slow_readers(),
                Trouble::SlowLines => self.add_slow_lines(),
                Trouble::Replay => self.add_client(async |client| replay(&client).await),
                Trouble::Jobs => self.add_jobs(),
                Trouble::ShortRetention => {
                    self.add_steady_producer(1, SHORT, SHORT_BYTES_PER_SECOND / 10);
                }
                Trouble::PassingTopics => self.add_client(async |client| pass(&client).await),
                _ => {}
            }
        }
        let real = producer::ALL.iter().filter(|_| has(Trouble::RealClients));
        let real = Vec::from_iter(real.map(|habits| (*habits, self.start_real_client(*habits))));
        if has(Trouble::HangingFollower) {
            self.note("the disk of node 3 hangs");
            self.cluster.disk(VICTIM).set_state(DiskState::WritesHang);
            self.add_producers(STUCK, IN_FLIGHT);
        }
        let (short, bound) = (self.directory(SHORT), RETAINED_SECONDS_MAX * SHORT_BYTES_PER_SECOND);
        self.watch(STAY, || match self.stored(1, &short).iter().sum::<u64>() {
            bytes if bytes <= bound as u64 => Ok(()),
            bytes => Err(format!("OVERGROWN: retention leaves {bytes} bytes, above {bound}")),
        })?;
        self.dismiss_neighbours()?;
        self.cluster.disk(VICTIM).set_state(DiskState::Working);
        self.run_for(5 * SECOND)?;
        self.cluster.ask(async |client| client.in_sync(1, SHORT, &[1, 2, 3]).await);
        real.into_iter().try_for_each(|(habits, job)| self.judge_real_client(habits, job))
    }

    fn start_real_client(&self, habits: Habits) -> Job<Report> {
        self.cluster.job(async move |client| habits.run(&client, &[STUCK, OUTPUT], STAY).await)
    }

    /// The stuck topic may refuse records, so some libraries give up, or reverse their retries.
    fn judge_real_client(&self, habits: Habits, job: Job<Report>) -> Result<(), String> {
        let report = job.finish(&self.cluster.sim, 4 * STAY);
        self.cluster.ask(async move |client| {
            let stuck = habits.flaws(&client, STUCK, &report).await;
            let healthy = habits.flaws(&client, OUTPUT, &report).await;
            let may_repeat =
                report.is_excused() || report.longest_wait >= habits.response_timeout / 2;
            let keeps_order = habits.attempts_max == u32::MAX && !habits.reverses_retries;
            let is_right = match habits.acks {
                // It cannot tell whether node 1 has closed the connection as a follower.
                0 => healthy == Flaws::default() || report.reconnections > 0,
                _ if stuck.lost + healthy.lost > 0 => false,
                _ if may_repeat || report.reconnections > 0 => true,
                _ => {
                    healthy.doubled == 0
                        && (!keeps_order || stuck.reordered + healthy.reordered == 0)
                }
            };
            let harm =
                || format!("HARMED: {} has {stuck:?} and {healthy:?}: {report:?}", habits.name);
            is_right.then_some(()).ok_or_else(harm)
        })
    }

    /// Each request takes ten seconds to arrive, and together they are twice the request memory.
    fn add_slow_lines(&self) {
        const CHUNKS: usize = 20;
        let count = (2 * self.request_memory_bytes / BATCH_BYTES) as u32;
        self.add_client(async move |client| {
            let request = produce_request(OUTPUT, 0, batch(&client, BATCH_BYTES));
            let frame = encode_frame(&"far".into(), 1, &request.with_acks(0), 9).expect("a frame");
            let producer = async |number| {
                client.shard.sleep(5 * SECOND * number / count).await;
                let Ok(mut connection) = client.connect(1).await else { return };
                for chunk in frame.chunks(BATCH_BYTES / CHUNKS).cycle() {
                    let _ = connection.send_bytes(frame.slice_ref(chunk)).await;
                    client.shard.sleep(SECOND / 2).await;
                }
            };
            rt::join_all((0..count).map(producer)).await;
            Ok(())
        });
    }

    fn add_throttled(&self) {
        self.cluster.ask(async |client| limit_rate(&client, OUTPUT, 1e5).await);
        self.add_producers(OUTPUT, 1);
    }

    /// They begin within five seconds. Their client id is the name of the topic.
    fn add_producers(&self, topic: &'static str, in_flight: usize) {
        let count = (2 * self.request_memory_bytes / BATCH_BYTES / in_flight) as u32;
        self.add_client(async move |client| {
            let request = produce_request(topic, 0, batch(&client, BATCH_BYTES));
            let request = request.with_timeout_ms(30_000);
            let producer = async |number| {
                client.shard.sleep(5 * SECOND * number / count).await;
                while produce(&client, topic, &request, in_flight).await.is_err() {
                    client.shard.sleep(SECOND).await;
                }
            };
            rt::join_all((0..count).map(producer)).await;
            Ok(())
        });
    }

    /// Half of the consumers have stopped. A tool's response exceeds its socket by a sixteenth of the memory.
    fn add_slow_readers(&self) {
        let memory_bytes = self.request_memory_bytes;
        self.add_client(async move |client| {
            let fetch = fetch_request(ARCHIVE, 0, 0);
            let consumers = (0..(2 * memory_bytes) >> 20).map(|number| {
                sip(&client, &fetch, 11, if number % 2 == 0 { SECOND / 2 } else { STAY })
            });
            rt::join_all(consumers).await;
            Ok(())
        });
        self.add_client(async move |client| {
            let names = (0..(SOCKET_BYTES + memory_bytes / 16) / 250)
                .map(|number| format!("{number:0240}"));
            sip(&client, &describe_configs(names), 2, SECOND / 2).await;
            Ok(())
        });
    }

    /// Four writers exceed the limits of transactional ids and producers, while another producer is idle.
    fn add_jobs(&self) {
        self.cluster.ask(async |client| client.transaction_coordinator("idle").await);
        self.add_client(async |client| {
            let mut idle = Producer::start(&client, "idle", false).await;
            client.shard.sleep(STAY * 3 / 4).await;
            // A new epoch would be granted even if the id had expired.
            let sent = idle.send(OUTPUT, &[("idle".to_owned(), None)]).await;
            sent.map_err(|code| format!("REFUSED: an idle producer gets error {code}"))
        });
        for writer in 0..4 {
            self.add_client(async move |client| {
                for number in (writer..).step_by(4) {
                    let name = format!("sink-{number}");
                    match client.shard.timeout(JOB_TIME_MAX, run_job(&client, &name)).await {
                        Err(_) => return Err(format!("STALLED: the job {name} does not end")),
                        Ok(Err(POLICY_VIOLATION)) => {
                            return Err(format!("REFUSED: there is no room for the id {name}"))
                        }
                        // A transaction may time out during a failover.
                        Ok(_) => {}
                    }
                    client.shard.sleep(SECOND / 5).await;
                }
                Ok(())
            });
        }
    }
}

async fn produce(
    client: &ClusterClient,
    client_id: &str,
    request: &ProduceRequest,
    in_flight: usize,
) -> Result<(), ClientError> {
    let address = SocketAddr::new(client.addresses[0], PORT);
    let mut connection = Client::connect(&client.shard, address, client_id).await?;
    for _ in 1..in_flight {
        connection.send(request, 9).await?;
    }
    loop {
        connection.send(request, 9).await?;
        let response = connection.receive::<ProduceRequest>(9).await?;
        // It ignores the throttle time, as old clients do.
        let has_failed = requests::produced(&response).0 != 0;
        client.shard.sleep(if has_failed { 5 * SECOND } else { SECOND / 10 }).await;
    }
}

/// Reads the response in chunks of 4 KiB.
async fn sip<R: Request>(client: &ClusterClient, request: &R, version: i16, pause: Duration) {
    let Ok(mut connection) = client.connect(1).await else { return };
    let _ = connection.send(request, version).await;
    while matches!(connection.stream().read_into(&mut BytesMut::new()).await, Ok(1..)) {
        client.shard.sleep(pause).await;
    }
}

/// Reads the archive from its start, again and again.
async fn replay(client: &ClusterClient) -> Result<(), String> {
    for offset in (0..ARCHIVED as i64).step_by(2).cycle() {
        let request = requests::fetch(ARCHIVE, 0, offset, 2 * BATCH_BYTES as i32);
        let _ = client.ask(1, &request, 11).await;
        client.shard.sleep(SECOND / 4).await;
    }
    Ok(())
}

/// One transaction and one offset, with a new transactional id, producer and group.
async fn run_job(client: &ClusterClient, name: &str) -> Result<(), i16> {
    let mut producer = Producer::new(client, name, true);
    producer.init().await?;
    producer.send(OUTPUT, &[(name.to_owned(), None)]).await?;
    producer.end(true).await?;
    let _ = client.ask(1, &commit_request(name, OUTPUT, 1), 7).await;
    Ok(())
}

/// Creates a topic, writes to it and deletes it, again and again.
async fn pass(client: &ClusterClient) -> Result<(), String> {
    for number in 0..u64::MAX {
        let name = format!("passing{number}");
        let create = requests::create_topics([requests::placed_topic(&name, 2, &[1, 2])], 2_000);
        let _ = client.ask(1, &create, 5).await;
        client.shard.sleep(SECOND / 4).await;
        let _ = client.ask(1, &produce_request(&name, 0, batch(client, BATCH_BYTES)), 9).await;
        client.shard.sleep(client.any_time(22)).await;
        let _ = client.ask(1, &requests::delete_topic(&name, 2_000, 5), 5).await;
    }
    Ok(())
}
