//! The balancer: with `auto.balance.enable`, the controller evens out replicas and leaders in steps.
//! Also without it, such steps complete the topics that were placed provisionally (`completion`).
//!
//! `obstacles` says when it must wait, `meter` measures the partitions, `placement/planner`
//! plans, and the leaders carry the plan out as ordinary reassignments, under `cluster/throttle`. A step
//! begins only when no reassignment is running. All that the next controller needs is in the
//! metadata. On shard 0, except for the requests of operators.

mod completion;
mod meter;
mod obstacles;
mod status;

use std::cell::RefCell;
use std::time::Duration;

use metadata::balancing::{BalanceStep, PlannedReassignment};
use metadata::{Command, BALANCING_LEVEL, META_GROUP};
use rt::{Instant, Semaphore};

use super::membership::decides;
pub use super::placement::planner::BENCH_PREFIX;
use super::placement::planner::{self, Facts, Goal, Mode, Planned};
use super::placement::provisional::{self, StepLimits};
use super::placement::Budget;
use super::throttle::settings::balancer_rate;
use crate::config::balancing::ENABLE;
use crate::config::broker::parsed;
use crate::shard::disks::cordons;
use crate::shard::feature::Feature;
use crate::shard::nodes::view::NodeView;
use crate::shard::rpc::{Rpc, RpcHandler, RpcId};
use crate::shard::{Broker, META_SHARD};
use completion::Demand;
use meter::Meter;
pub use status::{BalancerMove, BalancerState, BalancerStatus, ExcludedTopic, ExcludedTopics};

const STATUS: Rpc<(), BalancerStatus> = Rpc::json(RpcId::BalancerStatus);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two measurements. A balanced cluster also waits the second time for each partition.
const STEP_INTERVAL: Duration = Duration::from_secs(5);
const IDLE_PER_PARTITION: Duration = Duration::from_millis(1);
/// After a fault, and on a new controller.
const CALM_FOR: Duration = Duration::from_secs(30);
/// A step moves a tenth of the partitions within these limits, and what the throttle copies in this time.
const STEP_REASSIGNMENTS_MIN: usize = 2;
const STEP_REASSIGNMENTS_MAX: usize = 64;
const STEP_SECONDS: u64 = 20;
const DRY_RUN_MEASURES_FOR: Duration = Duration::from_secs(3);
const DRY_RUN_REASSIGNMENTS_MAX: usize = 200;

pub(crate) struct Balancer {
    /// None unless this node is the controller, and balances.
    status: RefCell<Option<BalancerStatus>>,
    dry_run: Semaphore,
}

impl Balancer {
    pub(crate) fn new() -> Balancer {
        Balancer { status: RefCell::default(), dry_run: Semaphore::new(1) }
    }

    fn of(broker: &Broker) -> std::rc::Rc<Balancer> {
        broker.feature().expect("every shard has the feature")
    }
}

impl Feature for Balancer {
    fn start(&self, broker: &Broker) {
        if broker.shard().id() == META_SHARD {
            broker.shard().spawn(cordons::follow(broker.clone())).detach();
            if broker.nodes().network().is_some() {
                broker.shard().spawn(follow(broker.clone())).detach();
            }
        }
    }

    fn rpcs(&self) -> &'static [RpcHandler] {
        crate::rpcs! { broker;
            STATUS, Meta, () => Some(own_status(&broker));
        }
    }
}

/// Asks the controller. Any shard.
pub async fn status(broker: Broker) -> BalancerStatus {
    let broker = &broker;
    let mut status = None;
    if let Some(controller) = broker.cluster().leader_of(META_GROUP) {
        status = STATUS.send_if_alive(broker, controller, &(), STATUS_TIMEOUT).await;
    }
    let status =
        status.unwrap_or_else(|| match is_enabled(broker) && broker.nodes().network().is_some() {
            true if broker.image().format_level() < BALANCING_LEVEL => {
                BalancerStatus::waiting(format!("it needs format level {BALANCING_LEVEL}"))
            }
            true => BalancerStatus::waiting("no controller responds"),
            false => own_status(broker),
        });
    let image = broker.image();
    status.with(&image, image.balancing().running(&image))
}

/// What the balancer would do now, even if it is off. It changes nothing. Any shard of any node.
pub(crate) async fn dry_run(broker: &Broker) -> BalancerStatus {
    let running = broker.call(META_SHARD, async |broker| {
        let _only = Balancer::of(&broker).dry_run.acquire(1).await;
        if let Some(obstacle) = obstacles::thorough(&broker).await {
            return BalancerStatus::waiting(obstacle).with(&broker.image(), [].iter());
        }
        let limits =
            StepLimits { reassignments_max: DRY_RUN_REASSIGNMENTS_MAX, bytes_max: u64::MAX };
        if let Some((status, reassignments)) = completion::plan(&broker, limits).await {
            return status.with(&broker.image(), reassignments.iter());
        }
        let mut meter = Meter::brief();
        meter.measure(&broker).await;
        broker.shard().sleep(DRY_RUN_MEASURES_FOR).await;
        let (status, reassignments) = plan(&broker, &mut meter, limits).await;
        status.with(&broker.image(), reassignments.iter())
    });
    running.await
}

fn is_enabled(broker: &Broker) -> bool {
    parsed(&broker.options().settings, &broker.image(), ENABLE) == Some(true)
}

fn own_status(broker: &Broker) -> BalancerStatus {
    match Balancer::of(broker).status.borrow().clone() {
        status if !is_enabled(broker) && provisional::has_work(&broker.image()) => {
            let step = status.map(|it| format!(": {}", it.reason)).unwrap_or_default();
            let reason = format!(
                "{ENABLE} is false, so it only completes topics that were created with too few nodes or racks{step}"
            );
            BalancerStatus::new(BalancerState::Off, reason)
        }
        _ if !is_enabled(broker) => {
            BalancerStatus::new(BalancerState::Off, format!("{ENABLE} is false"))
        }
        _ if broker.nodes().network().is_none() => {
            BalancerStatus::new(BalancerState::Balanced, "this is the only node")
        }
        status => status.unwrap_or_else(|| BalancerStatus::waiting("it is starting")),
    }
}

/// What a controller knows while it balances.
struct Run {
    meter: Meter,
    /// When it last saw an obstacle.
    calm_since: Instant,
    step_at: Instant,
}

/// Runs for as long as the shard lives.
async fn follow(broker: Broker) {
    let balancer = Balancer::of(&broker);
    let mut demand = Demand::default();
    loop {
        let now = broker.shard().now();
        let mut run = Run { meter: Meter::new(), calm_since: now, step_at: now };
        while decides(&broker) && (is_enabled(&broker) || demand.has_work(&broker.image())) {
            if let Some(status) = run.advance(&broker).await {
                balancer.status.replace(Some(status));
            }
            broker.shard().sleep(CHECK_INTERVAL).await;
        }
        balancer.status.take();
        broker.shard().sleep(CHECK_INTERVAL).await;
    }
}

impl Run {
    /// Takes a step if one is due. None means that the status is unchanged.
    async fn advance(&mut self, broker: &Broker) -> Option<BalancerStatus> {
        let now = broker.shard().now();
        let image = broker.image();
        if let Some(obstacle) = obstacles::quick(broker) {
            return Some(self.wait(broker, obstacle));
        }
        if let Some(running) = image.balancing().running(&image).next() {
            // The new leaders need a moment to report their in-sync replicas.
            self.step_at = self.step_at.max(now + 3 * CHECK_INTERVAL);
            return Some(BalancerStatus::new(BalancerState::Moving, &running.reason));
        }
        if now < self.step_at {
            return None;
        }
        self.step_at = now + STEP_INTERVAL;
        let partitions = image.tally().leads.values().sum::<usize>();
        let reassignments_max =
            (partitions / 10).clamp(STEP_REASSIGNMENTS_MIN, STEP_REASSIGNMENTS_MAX);
        let bytes_max = balancer_rate(broker, &image).saturating_mul(STEP_SECONDS);
        let limits = StepLimits { reassignments_max, bytes_max };
        let completing = completion::plan(broker, limits).await;
        let completes = completing.is_some();
        let (status, reassignments) = match completing {
            Some(planned) => planned,
            None if is_enabled(broker) => plan(broker, &mut self.meter, limits).await,
            None => (BalancerStatus::waiting("no node has room for a copy"), Vec::new()),
        };
        // This comes last, so that it is as fresh as it can be when the reassignments begin.
        if let Some(obstacle) = obstacles::thorough(broker).await {
            return Some(self.wait(broker, obstacle));
        }
        if broker.nodes().observed(self.calm_since, now) < CALM_FOR {
            let reason = format!(
                "it begins when the cluster has been healthy for {} seconds",
                CALM_FOR.as_secs()
            );
            return Some(BalancerStatus::waiting(reason));
        }
        if !completes {
            completion::confirm(broker).await;
        }
        if reassignments.is_empty() || !(completes || is_enabled(broker)) || !decides(broker) {
            self.step_at = self.step_at + IDLE_PER_PARTITION * partitions as u32;
            return Some(status);
        }
        let described = status.clone().with(&image, reassignments.iter()).moves;
        if let Err(error) =
            broker.submit(Command::Balance(BalanceStep::Begin { reassignments })).await
        {
            return Some(self.wait(broker, error.to_string()));
        }
        for BalancerMove { topic, partition, from, to, reason, .. } in described {
            tracing::info!(
                topic,
                partition,
                "the balancer reassigns {from:?} to {to:?}, because {reason}"
            );
        }
        Some(status)
    }

    fn wait(&mut self, broker: &Broker, obstacle: String) -> BalancerStatus {
        self.calm_since = broker.shard().now();
        self.step_at = self.calm_since + STEP_INTERVAL;
        BalancerStatus::waiting(obstacle)
    }
}

/// Measures, and plans reassignments until one of the limits is reached.
async fn plan(
    broker: &Broker,
    meter: &mut Meter,
    StepLimits { reassignments_max, bytes_max }: StepLimits,
) -> (BalancerStatus, Vec<PlannedReassignment>) {
    let Some(loads) = meter.measure(broker).await else {
        return (BalancerStatus::waiting("a leader has not reported its partitions"), Vec::new());
    };
    let (image, settings) = (broker.image(), broker.options().settings.clone());
    let able = broker.cluster().nodes_that(NodeView::may_receive);
    let headroom = |node| Some((node, broker.nodes().headroom_of(node)?));
    let budget = Budget {
        headrooms: image.brokers().filter_map(|node| headroom(node.id)).collect(),
        ..Budget::default()
    };
    let mode = Mode::Step { reassignments_max, bytes_max, now_ms: broker.shard().wall_ms() };
    let planning = broker.shard().blocking(move || {
        // A full disk is an obstacle, so no step is planned for it.
        let facts = Facts {
            image: &image,
            settings: &settings,
            loads: &loads,
            able: &able,
            full: &[],
            budget,
        };
        let Planned { reassignments, imbalance } =
            planner::plan(facts, &Goal::OF_BALANCER, mode).expect("these goals add no replicas");
        let status = match (reassignments.first(), imbalance) {
            (Some(first), _) => BalancerStatus::new(BalancerState::Moving, &first.reason),
            (None, Some(imbalance)) => BalancerStatus::limited(&image, &imbalance),
            (None, None) => {
                BalancerStatus::new(BalancerState::Balanced, "each node is near its share")
            }
        };
        (status, reassignments)
    });
    planning
        .await
        .unwrap_or_else(|_| (BalancerStatus::waiting("this node is stopping"), Vec::new()))
}
