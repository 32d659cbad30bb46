//! Members of a streams group that leave and join again, whatever happens to the cluster.
//!
//! A member gets a task only after its last owner has given it up or was removed from the group. In the end, each
//! task has one owner.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::streams_group_heartbeat_request::TaskIds;
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use rt::sim::CrashKind;

use crate::cluster::client::{coordinator_request, ClusterClient};
use crate::cluster::clients::{Broken, TOPIC};
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::Cluster;
use crate::cluster::history::Shared;
use crate::seeds::for_seeds;

const GROUP: &str = "application";
const MEMBERS: usize = 3;
const LEAVES_ONE_IN: u64 = 6;
const TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(200);
/// Members may ask nodes that are dead for good, and wait for each of them.
const SETTLE_LIMIT: Duration = Duration::from_secs(180);
const LEAVE: i32 = -1;
/// UNKNOWN_MEMBER_ID and FENCED_MEMBER_EPOCH.
const REMOVED: [i16; 2] = [25, 110];

/// What a member believes.
#[derive(Default)]
struct Member {
    /// 0 until it has joined.
    epoch: i32,
    tasks: BTreeSet<i32>,
    /// Another member has got this one of its tasks, so its next heartbeat must fail.
    taken: Option<i32>,
    /// A heartbeat has succeeded since the faults have ended.
    is_confirmed: bool,
}

#[derive(Default)]
struct Group {
    members: [Member; MEMBERS],
    /// How often a member has got a task.
    assignments: usize,
    is_settling: bool,
    has_ended: bool,
}

impl Group {
    fn assign(&mut self, number: usize, tasks: BTreeSet<i32>) {
        for task in &tasks - &self.members[number].tasks {
            self.assignments += 1;
            let owners = self.members.iter_mut().filter(|it| it.tasks.contains(&task));
            owners.for_each(|owner| owner.taken = Some(task));
        }
        self.members[number].tasks = tasks;
    }

    fn is_settled(&self) -> bool {
        let mut tasks = Vec::from_iter(self.members.iter().flat_map(|it| it.tasks.iter().copied()));
        tasks.sort_unstable();
        self.members.iter().all(|it| it.is_confirmed) && tasks.into_iter().eq(0..PARTITIONS as i32)
    }
}

pub struct Application(Rc<RefCell<Group>>);

impl Application {
    pub fn start(stage: &Stage) -> Application {
        let group = Rc::<RefCell<Group>>::default();
        for number in 0..MEMBERS {
            let group = group.clone();
            stage.add_client(move |client, history| run(client, history, group.clone(), number));
        }
        Application(group)
    }

    /// To be called when the faults have ended. Returns how often a member has got a task.
    pub fn finish(&self, stage: &Stage) -> Result<usize, String> {
        self.0.borrow_mut().is_settling = true;
        let is_settled =
            stage.cluster.sim.run_until(|_| self.0.borrow().is_settled(), SETTLE_LIMIT);
        let mut group = self.0.borrow_mut();
        group.has_ended = true;
        let owned = Vec::from_iter(group.members.iter().map(|it| (it.epoch, &it.tasks)));
        match stage.history.borrow().violation.clone() {
            Some(violation) => Err(violation),
            None if is_settled => Ok(group.assignments),
            None => Err(format!("STUCK: the streams group has the epochs and tasks {owned:?}")),
        }
    }
}

async fn run(client: ClusterClient, history: Shared, group: Rc<RefCell<Group>>, number: usize) {
    let (name, mut coordinator) = (format!("member-{number}"), None);
    while !group.borrow().has_ended {
        let is_settling = group.borrow().is_settling;
        let (request, taken) = {
            let member = &mut group.borrow_mut().members[number];
            if member.epoch > 0 && !is_settling && client.one_in(LEAVES_ONE_IN) {
                *member = Member::default();
                (requests::streams::stay(GROUP, &name, LEAVE), None)
            } else {
                (heartbeat(&name, member), member.taken)
            }
        };
        match send(&client, &mut coordinator, &request).await {
            Ok(_) if request.member_epoch == LEAVE => {}
            Ok(response) if response.error_code == 0 => {
                if let Some(task) = taken {
                    let what = format!("TWOOWNERS: {name} is a member, but has lost task {task}");
                    history.borrow_mut().violate(what);
                }
                let mut group = group.borrow_mut();
                if let Some(active) = response.active_tasks {
                    group.assign(number, active.into_iter().flat_map(|it| it.partitions).collect());
                }
                let member = &mut group.members[number];
                (member.epoch, member.is_confirmed) = (response.member_epoch, is_settling);
            }
            Ok(response) if REMOVED.contains(&response.error_code) => {
                group.borrow_mut().members[number] = Member::default();
            }
            _ => coordinator = None,
        }
        match is_settling {
            true => client.shard.sleep(PAUSE).await,
            false => client.pause_between_requests(&history, PAUSE + client.any_time(19)).await,
        }
    }
}

/// The topology has no state, so the group creates no topics.
fn heartbeat(name: &str, member: &Member) -> StreamsGroupHeartbeatRequest {
    if member.epoch == 0 {
        let mut join = requests::streams::join(GROUP, name, TOPIC);
        join.topology.as_mut().unwrap().subtopologies[0].state_changelog_topics.clear();
        return join;
    }
    let partitions = member.tasks.iter().copied().collect();
    let tasks = TaskIds::default().with_subtopology_id("0".into()).with_partitions(partitions);
    requests::streams::stay(GROUP, name, member.epoch)
        .with_active_tasks(Some(vec![tasks]))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()))
}

/// Keeps to a coordinator for as long as that responds, even if it was replaced.
async fn send(
    client: &ClusterClient,
    coordinator: &mut Option<usize>,
    request: &StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, Broken> {
    if coordinator.is_none() {
        let found = client.ask(client.any_node(), &coordinator_request(GROUP), 4).await?;
        *coordinator = found.coordinators.first().and_then(|it| it.node_id.0.try_into().ok());
    }
    let mut connection = client.connect(coordinator.ok_or(Broken)?).await?;
    let call = connection.call(request, 1);
    client.shard.timeout(TIMEOUT, call).await.or(Err(Broken))?.or(Err(Broken))
}

fn simulate(seed: u64) -> Result<usize, String> {
    let stage = Stage::on(Cluster::new(seed, 3), 3, 3);
    stage.history.borrow_mut().is_light = true;
    let application = Application::start(&stage);
    stage.run_for(4_000, 6_000)?;
    for _ in 0..6 {
        stage.round()?;
    }
    stage.cluster.crash(stage.any_node(), CrashKind::PowerCut);
    stage.settle()?;
    application.finish(&stage)
}

#[test]
fn a_streams_group_survives_every_fault() {
    let assignments =
        for_seeds(2, |seed| simulate(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}")));
    assert!(assignments.iter().sum::<usize>() > PARTITIONS * assignments.len(), "{assignments:?}");
}
