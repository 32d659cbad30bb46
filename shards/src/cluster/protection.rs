//! Lets the metadata remember that all members authenticate their clients, or also enforce ACLs. On shard 0.
//!
//! A node that lacks what is remembered neither starts nor joins. If one runs all the same, it has
//! started while the controller was asking, so the cluster has never been closed. It then lowers the
//! protection, which rises again when all members have it.

use std::time::Duration;

use metadata::policy::{PolicyStep, Protection};
use metadata::{Image, NodeId, SAFE_DEFAULTS_LEVEL};
use serde::{Deserialize, Serialize};

use crate::cluster::membership::decides;
use crate::config::SecurityOptions;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

pub(super) const ENFORCEMENT: Rpc<(), Enforcement> = Rpc::json(RpcId::Enforcement);
const TIMEOUT: Duration = Duration::from_secs(2);

/// What one node demands of its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enforcement {
    has_acls: bool,
    authenticates: bool,
    admits_anonymous: bool,
    is_anonymous_unlimited: bool,
}

impl Enforcement {
    pub fn of(security: &SecurityOptions) -> Enforcement {
        Enforcement {
            has_acls: security.has_acls,
            authenticates: security.authenticates(),
            admits_anonymous: security.admits_anonymous(),
            is_anonymous_unlimited: security.is_anonymous_unlimited(),
        }
    }

    /// A further listener for anonymous clients is the operator's choice, and never a forgotten setting.
    pub fn meets(self, protection: Protection) -> bool {
        match protection {
            Protection::Open => true,
            Protection::Authentication => self.authenticates,
            Protection::Acls => self.authenticates && self.has_acls,
        }
    }

    /// What a cluster of such nodes remembers.
    pub fn protection(self) -> Protection {
        match (self.admits_anonymous, self.has_acls) {
            (true, _) => Protection::Open,
            (false, false) => Protection::Authentication,
            (false, true) => Protection::Acls,
        }
    }
}

/// Says which members might serve the records of the cluster `old` to clients that it has kept out.
pub(crate) async fn exposure(broker: &Broker, old: &Image) -> Option<String> {
    // Lower format levels remember no protection.
    let (needed, has_acls) = (old.policy().protection, old.access().acls.iter().next().is_some());
    let least = if has_acls { Protection::Acls } else { needed };
    if least == Protection::Open {
        return None;
    }
    let is_safe = |(node, enforcement): &(NodeId, Option<Enforcement>)| match enforcement {
        Some(it) => {
            let is_opened =
                needed > Protection::Open && it.admits_anonymous && it.is_anonymous_unlimited;
            it.meets(needed) && (it.has_acls || !has_acls) && !is_opened
        }
        // One that is alive runs an older release.
        None => broker.nodes().is_alive(*node) || broker.image().policy().protection >= least,
    };
    let what = if least == Protection::Acls { "ACLs" } else { "authentication" };
    let (node, enforcement) = of_members(broker).await.into_iter().find(|it| !is_safe(it))?;
    let fault = if enforcement.is_some() {
        "would not enforce that"
    } else {
        "is down, and might not enforce that"
    };
    Some(format!("the backup is of a cluster with {what}, and node {node} {fault}"))
}

/// None for a member that does not respond, or runs an older release.
async fn of_members(broker: &Broker) -> Vec<(NodeId, Option<Enforcement>)> {
    let one = async |node| (node, ENFORCEMENT.send_if_alive(broker, node, &(), TIMEOUT).await);
    rt::join_all(Vec::from_iter(broker.image().members().map(|it| one(it.node)))).await
}

/// The step that this node has to propose, if any.
pub async fn next_step(broker: &Broker) -> Option<PolicyStep> {
    let own = Enforcement::of(&broker.options().security);
    let (stored, level) =
        broker.metadata().with_image(|it| (it.policy().protection, it.format_level()));
    if !own.meets(stored) {
        return Some(PolicyStep::Protect(own.protection()));
    }
    if own.protection() <= stored || level < SAFE_DEFAULTS_LEVEL || !decides(broker) {
        return None;
    }
    let members = of_members(broker).await.into_iter();
    let common =
        members.map(|(_, it)| it.map_or(Protection::Open, Enforcement::protection)).min()?;
    (common > broker.image().policy().protection).then_some(PolicyStep::Protect(common))
}
