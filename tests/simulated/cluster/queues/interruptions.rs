//! Checks that a wait neither ends early nor begins again, whatever interrupts it while no worker runs.
//!
//! The workers of the other simulations never pause for long, so they load each window themselves.

use std::time::Duration;

use requests::share::{ACCEPT, RELEASE};
use rt::sim::CrashKind;
use rt::Instant;

use super::jobs::{Worker, SECOND, TOPIC};
use super::waits::{next, produce, queue, restart_leader};
use super::{set, GROUP};
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;
use crate::seeds::for_seeds;

const DELAY: &str = "share.delivery.delay.ms";
const BACKOFF: &str = "share.retry.backoff.ms";
const ORDERING: &str = "share.key.ordering.enable";
const TIMESTAMPS: &str = "message.timestamp.type";
const HOUR_MS: i64 = 3_600_000;
/// The time between two interruptions, and the most that each may add to a wait.
const PAUSE: Duration = Duration::from_secs(25);
const LOSS: Duration = Duration::from_secs(12);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Interruption {
    LeaderCrash,
    ClusterCrash,
    Reassignment,
    Ordering,
    /// The topic gets the broker's timestamps, and the leader restarts.
    AppendTime,
    /// The same, and the leader's clock is an hour ahead then.
    ClockJump,
    Reset,
}

const INTERRUPTIONS: [Interruption; 7] = [
    Interruption::LeaderCrash,
    Interruption::ClusterCrash,
    Interruption::Reassignment,
    Interruption::Ordering,
    Interruption::AppendTime,
    Interruption::ClockJump,
    Interruption::Reset,
];

struct Scene {
    cluster: Cluster,
    leader: usize,
    is_ordered: bool,
}

impl Scene {
    fn interrupt(&mut self, interruption: Interruption) {
        let (cluster, end) = (&self.cluster, self.cluster.sim.now() + PAUSE);
        match interruption {
            Interruption::LeaderCrash => self.restart(&[self.leader]),
            Interruption::ClusterCrash => self.restart(&[1, 2, 3]),
            Interruption::Reassignment => {
                self.leader = 5 - self.leader;
                let replicas = [self.leader as _];
                cluster.ask(async move |client| client.assign(1, TOPIC, 0, &replicas).await);
            }
            Interruption::Ordering => {
                self.is_ordered ^= true;
                let is_ordered = self.is_ordered;
                cluster.ask(async move |client| set(&client, ORDERING, is_ordered).await);
            }
            Interruption::AppendTime | Interruption::ClockJump => {
                cluster.ask(async |client| client.set(1, TOPIC, TIMESTAMPS, "LogAppendTime").await);
                if interruption == Interruption::ClockJump {
                    cluster.sim.jump_wall_clock(cluster.node(self.leader), HOUR_MS);
                }
                self.restart(&[self.leader]);
            }
            Interruption::Reset => cluster.ask(async |client| reset(&client).await),
        }
        self.cluster.ask(async move |client| client.shard.sleep_until(end).await);
    }

    fn restart(&self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.cluster.crash(*node, CrashKind::PowerCut));
        nodes.iter().for_each(|node| self.cluster.restart(*node));
    }
}

async fn reset(client: &ClusterClient) {
    let (session, node) = (client.session().await, client.coordinator(1, GROUP).await as i32);
    let offsets = [(TOPIC.to_owned(), [(0, 0)].into())].into();
    admin::share_groups::reset(&session, node, GROUP, &offsets).await.unwrap();
}

/// The wait of one record begins, and no worker is left. Returns a time just before that.
async fn begin_wait(client: &ClusterClient, config: &str) -> Instant {
    let mut began = client.shard.now();
    produce(client, [1]).await;
    if config == BACKOFF {
        let mut worker = Worker::join(client).await;
        let held = worker.take().await;
        began = client.shard.now();
        worker.poll(&held, RELEASE).await;
        worker.leave(client).await;
    }
    client.shard.sleep(PAUSE).await;
    began
}

/// The first interruption meets an idle group, and the others a waiting record.
fn check(config: &'static str, interruptions: &[Interruption]) -> Result<(), String> {
    let wait = PAUSE * (interruptions.len() as u32 + 1);
    let mut scene = Scene { cluster: queue(&[]), leader: 3, is_ordered: false };
    scene.cluster.ask(async move |client| {
        set(&client, config, wait.as_millis()).await;
        let mut worker = Worker::join(&client).await;
        worker.poll(&[], ACCEPT).await;
        worker.leave(&client).await;
        client.shard.sleep(3 * SECOND).await;
    });
    scene.interrupt(interruptions[0]);
    let began = scene.cluster.ask(async move |client| begin_wait(&client, config).await);
    // A reset ends a back-off, as it should.
    let rest =
        interruptions[1..].iter().filter(|it| config == DELAY || **it != Interruption::Reset);
    rest.for_each(|it| scene.interrupt(*it));
    let taking = scene.cluster.job(async move |client| {
        assert_eq!(Worker::join(&client).await.take().await, [(0, 0)]);
        client.shard.now().saturating_since(began)
    });
    let waited = taking.finish(&scene.cluster.sim, 2 * wait);
    let kind = match waited {
        _ if waited < wait => "EARLY",
        _ if waited > wait + LOSS * (interruptions.len() as u32 - 1) => "LATE",
        _ => return Ok(()),
    };
    Err(format!("{kind}: {config} of {wait:?} lasts {waited:?} with {interruptions:?}"))
}

#[test]
fn a_delay_outlasts_each_interruption() {
    let faults = INTERRUPTIONS.iter().filter_map(|it| check(DELAY, &[*it; 2]).err());
    assert_eq!(Vec::from_iter(faults), [""; 0]);
}

#[test]
fn waits_outlast_random_interruptions() {
    for_seeds(2, |seed| {
        let mut bits = (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes().into_iter();
        let all = [(); 4].map(|()| INTERRUPTIONS[usize::from(bits.next().unwrap()) % 7]);
        let config = if seed.is_multiple_of(2) { DELAY } else { BACKOFF };
        check(config, &all).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
    });
}

#[test]
fn a_producers_old_timestamp_does_not_count_after_the_topic_has_changed() {
    use Interruption::{AppendTime, LeaderCrash};
    assert_eq!(check(DELAY, &[LeaderCrash, AppendTime]), Ok(()));
}

#[test]
fn a_delay_that_was_set_without_a_leader_runs_without_a_worker() {
    let cluster = queue(&[]);
    cluster.ask(async |client| drop(Worker::join(&client).await.poll(&[], ACCEPT).await));
    cluster.crash(3, CrashKind::Kill);
    cluster.ask(async |client| {
        client.shard.sleep(5 * SECOND).await;
        set(&client, DELAY, 20_000).await;
    });
    cluster.restart(3);
    cluster.ask(async |client| {
        client.shard.sleep(10 * SECOND).await;
        produce(&client, [1]).await;
        client.shard.sleep(PAUSE).await;
        assert_eq!(next(&client, &mut Worker::join(&client).await).await, (vec![0], 0));
    });
}

#[test]
fn more_back_offs_than_a_window_has_timers_outlast_restarts() {
    let cluster = queue(&[(BACKOFF, "30000"), ("share.partition.max.record.locks", "4000")]);
    cluster.ask(async |client| {
        produce(&client, 0..17_000).await;
        let (mut worker, mut count) = (Worker::join(&client).await, 0);
        while count < 17_000 {
            worker.max_records = 2000;
            let (odd, even): (Vec<_>, Vec<_>) =
                worker.take().await.into_iter().partition(|it| it.1 % 2 == 1);
            (worker.max_records, count) = (0, count + odd.len() + even.len());
            worker.poll(&odd, RELEASE).await;
            worker.poll(&even, ACCEPT).await;
        }
        client.shard.sleep(35 * SECOND).await;
    });
    restart_leader(&cluster);
    cluster.ask(async |client| {
        let (mut worker, began) = (Worker::join(&client).await, client.shard.now());
        let (mut held, mut count) = (Vec::new(), 0);
        while count < 8500 {
            held = worker.poll(&held, ACCEPT).await;
            count += held.len();
        }
        assert!(client.shard.now() < began + 5 * SECOND);
    });
}

#[test]
fn a_back_off_that_has_ended_behind_its_key_does_not_begin_again() {
    queue(&[(BACKOFF, "20000")]).ask(async |client| {
        produce(&client, [1, 1]).await;
        let mut worker = Worker::join(&client).await;
        let held = worker.take().await;
        worker.poll(&held, RELEASE).await;
        set(&client, ORDERING, true).await;
        client.shard.sleep(2 * SECOND).await;
        assert_eq!(worker.take().await, [(0, 0)]);
        let began = client.shard.now();
        while worker.poll(&[(0, 0)], ACCEPT).await.is_empty() {
            assert!(client.shard.now() < began + 2 * SECOND);
        }
    });
}

#[test]
fn a_longer_back_off_does_not_hold_a_record_that_has_waited_as_long() {
    let cluster = queue(&[(BACKOFF, "1000")]);
    cluster.ask(async |client| {
        begin_wait(&client, BACKOFF).await;
        set(&client, BACKOFF, 20_000).await;
        client.shard.sleep(3 * SECOND).await;
    });
    restart_leader(&cluster);
    cluster.ask(async |client| {
        assert_eq!(next(&client, &mut Worker::join(&client).await).await, (vec![0], 0));
    });
}
