//! Which users hold how much of each limit on state, on every node. Any shard.

use std::time::Duration;

use net::state_limits::StateLimit;
use serde::{Deserialize, Serialize};

use crate::shard::rpc::{silence, Rpc, RpcId};
use crate::shard::Broker;

pub(super) const HOLDINGS: Rpc<(), Vec<Limit>> = Rpc::json(RpcId::Holdings);
const TIMEOUT: Duration = Duration::from_secs(3);
/// Of each limit on each node.
const USERS_MAX: usize = 20;

#[derive(Default, Serialize, Deserialize)]
pub struct Holdings {
    pub limits: Vec<Limit>,
    /// Sentences about what is missing.
    pub notes: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Limit {
    pub node_id: i32,
    pub setting: String,
    pub max: u64,
    pub used: u64,
    /// Those who hold most come first. The rest of `used` is not attributed.
    pub users: Vec<Holding>,
}

#[derive(Serialize, Deserialize)]
pub struct Holding {
    pub user: String,
    pub amount: u64,
}

pub(crate) async fn of_cluster(broker: &Broker) -> Holdings {
    let mut all = Holdings::default();
    for (node, limits) in HOLDINGS.send_to_all(broker, &(), TIMEOUT).await {
        all.notes.extend(limits.is_none().then(|| silence(node)));
        all.limits.extend(limits.into_iter().flatten());
    }
    all
}

pub(super) fn of_node(broker: &Broker) -> Vec<Limit> {
    let state_limits = broker.state_limits();
    let holders = state_limits.groups.holders().all();
    let limit = |state_limit: &StateLimit| {
        let mut held =
            Vec::from_iter(holders.iter().map(|it| (state_limit.held_by(it), it.user())));
        held.sort_by_key(|(amount, _)| std::cmp::Reverse(*amount));
        let most = held.into_iter().take(USERS_MAX).filter(|(amount, _)| *amount > 0);
        Limit {
            node_id: broker.node_id().0,
            setting: state_limit.setting().to_owned(),
            max: state_limit.max(),
            used: state_limit.used(),
            users: most
                .map(|(amount, user)| Holding { user: format!("{user:.100}"), amount })
                .collect(),
        }
    };
    [&state_limits.groups, &state_limits.producers, &state_limits.aborted].map(limit).into()
}
