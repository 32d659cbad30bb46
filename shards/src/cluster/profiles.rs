//! Makes the cluster strict once all its members have the strict profile, and drives `protection.rs`. On shard 0.
//!
//! A node with another profile does not start in a strict cluster. If one runs all the same, it has
//! started while the controller was asking, or an administrator has allowed it. It then records that
//! the cluster is not strict, so that the cluster becomes strict again when that node does.

use std::time::Duration;

use metadata::policy::{PolicyStep, Strictness};
use metadata::{Command, NodeId, POLICY_LEVEL};

use crate::cluster::membership::decides;
use crate::cluster::protection::{self, Enforcement, ENFORCEMENT};
use crate::shard::feature::Feature;
use crate::shard::rpc::{Rpc, RpcHandler, RpcId};
use crate::shard::{Broker, META_SHARD};

/// Whether a node has the strict profile.
const PROFILE: Rpc<(), bool> = Rpc::json(RpcId::Profile);
const INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct Profiles;

impl Feature for Profiles {
    fn start(&self, broker: &Broker) {
        if broker.shard().id() == META_SHARD {
            broker.shard().spawn(follow(broker.clone())).detach();
        }
    }

    fn rpcs(&self) -> &'static [RpcHandler] {
        crate::rpcs! { broker;
            PROFILE, Meta, () => Some(broker.profile().fits_strict_cluster);
            ENFORCEMENT, Meta, () => Some(Enforcement::of(&broker.options().security));
        }
    }
}

/// Whether each member has the strict profile. None if it does not respond, or runs an older release.
pub(crate) async fn of_members(broker: &Broker) -> Vec<(NodeId, Option<bool>)> {
    let one = async |node| (node, PROFILE.send_if_alive(broker, node, &(), INTERVAL).await);
    rt::join_all(Vec::from_iter(broker.image().members().map(|it| one(it.node)))).await
}

async fn follow(broker: Broker) {
    loop {
        if let Some(step) = next_step(&broker).await {
            // The next round repeats it if it fails.
            if broker.submit(Command::Policy(step)).await.is_ok() {
                let state = broker.image().policy().strictness.name();
                tracing::info!(target: "audit", "the cluster's strictness is now {state}");
            }
        }
        if let Some(step) = protection::next_step(&broker).await {
            let _ = broker.submit(Command::Policy(step)).await;
        }
        broker.shard().sleep(INTERVAL).await;
    }
}

async fn next_step(broker: &Broker) -> Option<PolicyStep> {
    let (from, level) =
        broker.metadata().with_image(|it| (it.policy().strictness, it.format_level()));
    let to = match (broker.profile().fits_strict_cluster, from) {
        (false, Strictness::Strict | Strictness::Relaxed) => Strictness::Off,
        (true, Strictness::Off) if level >= POLICY_LEVEL && decides(broker) => {
            let members = of_members(broker).await;
            members.iter().all(|(_, it)| *it == Some(true)).then_some(Strictness::Strict)?
        }
        _ => return None,
    };
    Some(PolicyStep::Strictness { from: Some(from), to })
}
