//! Finds nodes at a cloud provider or in Kubernetes, or where they register.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use discovery::{Enrolment, Provider, Roll};
use rt::Shard;
use shards::connections::waiting::Reason;
use shards::nodes::raft_address;

use super::{Own, RETRY_PAUSE};
use crate::formation_driver::Inbox;
use crate::places::{Places, Search};

/// Providers limit how often they are asked.
const PAUSE: Duration = Duration::from_secs(2);
/// Between two requests of a member.
const MEMBER_PAUSE: Duration = Duration::from_secs(60);
/// The method's name in messages for nodes that exist and have no address yet.
const WITHOUT_ADDRESS: &str = "nodes without an address";
const ENROLMENT: &str = "`discovery`";

/// Refuses a provider that does not exist, or lacks a setting. The error says what to change.
pub fn check_provider(text: &str, environment: &BTreeMap<String, String>) -> Result<(), String> {
    Provider::new(text, environment).map(drop)
}

/// Asks a provider again and again.
pub(crate) struct Watch {
    provider: Provider,
    /// That of this node: all nodes must use the same.
    raft_port: u16,
}

impl Watch {
    pub(crate) fn new(
        text: &str,
        environment: &BTreeMap<String, String>,
        own: &Own<'_>,
    ) -> Result<Watch, String> {
        let provider = Provider::new(text, environment)?.signed_by(own.signer.clone());
        Ok(Watch { provider, raft_port: own.peer.raft_port })
    }

    pub(crate) fn announce(&self, places: &mut Places) {
        let name = self.provider.name();
        let missing = Some(format!("{name} has not responded yet"));
        places.search(name, Search { missing, ..Search::default() });
    }

    pub(crate) async fn watch(self, shard: Shard, inbox: Inbox) {
        let (name, mut known) = (self.provider.name(), BTreeSet::new());
        loop {
            match self.provider.find(&shard).await {
                Ok(found) => {
                    match found.without_address.as_slice() {
                        [] => inbox.look_at(WITHOUT_ADDRESS, BTreeSet::new()),
                        nodes => {
                            let text = format!("{} has no address yet", nodes.join(", "));
                            inbox.look_in_vain(WITHOUT_ADDRESS, text);
                        }
                    }
                    let there = found.addresses.iter();
                    let there = there.map(|host| raft_address(host, self.raft_port)).collect();
                    if found.addresses.is_empty() {
                        let text =
                            format!("{name} knows no node with these settings of retry_join");
                        inbox.look_in_vain(name, text);
                    } else if known != there {
                        tracing::info!("Discovered {} peers via {name}", there.len());
                        inbox.look_at(name, there.clone());
                        known = there;
                    }
                }
                Err(error) => inbox.look_in_vain(name, format!("{name} cannot be asked: {error}")),
            }
            shard.sleep(if inbox.is_member() { MEMBER_PAUSE } else { PAUSE }).await;
        }
    }
}

/// A node that has registered.
pub(crate) struct Enrolled {
    enrolment: Enrolment,
    pub roll: Roll,
}

impl Enrolled {
    /// Registers this node, however long that takes. A member of a cluster needs no entry, and no server.
    pub(crate) async fn enter(
        shard: &Shard,
        url: &str,
        own: &Own<'_>,
        reason: &Reason,
    ) -> Enrolled {
        // A node that has lost its data directory keeps its place among the first.
        let name = format!("node{}", own.peer.node);
        let enrolment = Enrolment::new(url, name, own.address());
        loop {
            if own.is_member {
                let roll = Roll { size: 0, first: BTreeSet::new(), is_first: false };
                return Enrolled { enrolment, roll };
            }
            match enrolment.renew(shard).await {
                Ok(roll) => return Enrolled { enrolment, roll },
                Err(error) => {
                    let text = format!("it cannot register at the URL of `discovery`: {error}");
                    if reason.text() != text {
                        tracing::warn!("this node waits: {text}");
                        reason.set(text);
                    }
                }
            }
            shard.sleep(RETRY_PAUSE).await;
        }
    }

    fn missing(&self) -> String {
        let Roll { size, first, .. } = &self.roll;
        format!("{} of {size} nodes have registered at the URL of `discovery`", first.len())
    }

    pub(crate) fn announce(&self, places: &mut Places) {
        let missing = (self.roll.size > 0).then(|| self.missing());
        places.search(ENROLMENT, Search { missing, ..Search::default() });
    }

    /// Reports the initial members when all of them have registered. They are the same for ever.
    pub(crate) async fn watch(mut self, shard: Shard, inbox: Inbox) {
        while self.roll.first.len() < self.roll.size.into() {
            inbox.look_in_vain(ENROLMENT, self.missing());
            shard.sleep(RETRY_PAUSE).await;
            match self.enrolment.read(&shard).await {
                Ok(roll) => self.roll = roll,
                Err(error) => {
                    inbox.look_in_vain(ENROLMENT, format!("{ENROLMENT} cannot be asked: {error}"));
                }
            }
        }
        if self.roll.size > 0 {
            tracing::info!("Discovered {} peers via {ENROLMENT}", self.roll.first.len());
            inbox.look_at(ENROLMENT, self.roll.first);
        }
    }
}
