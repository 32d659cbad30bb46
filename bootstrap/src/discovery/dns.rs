//! Finds the addresses of other nodes in the service records of DNS. Names are resolved whenever a node is called,
//! so only the service records are asked for here.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use formation::{InitialMembers, NAMED_MIN};
use rt::{Service, Services, Shard};
use shards::nodes::raft_address;

use super::steadiness::Steadiness;
use super::{Own, RETRY_PAUSE};
use crate::census::Reading;
use crate::formation_driver::{Inbox, Input};
use crate::places::Search;

/// What a record's time to live is held to, so that a response is neither asked for all the time nor believed
/// for hours.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The names under which the Raft ports of a domain's nodes are found, in the order in which they are tried:
/// Kubernetes makes them from the name of a port, which is often `raft`. A name that starts with an underscore
/// is complete already. One that ends with a dot is not looked for in the machine's own domains.
fn record_names(domain: &str) -> Vec<String> {
    let domain = domain.to_ascii_lowercase();
    match domain.starts_with('_') {
        true => vec![domain],
        false => ["chronik-raft", "raft"].map(|port| format!("_{port}._tcp.{domain}")).into(),
    }
}

/// The method's name in messages.
pub(crate) const DNS: &str = "DNS";

/// A pod is ready only when it serves, and without the records it never will.
fn advice(name: &str) -> &'static str {
    match is_service(name) {
        true => ". In Kubernetes, set `publishNotReadyAddresses: true` on the headless service",
        false => "",
    }
}

fn is_service(name: &str) -> bool {
    name.split('.').any(|label| label == "svc")
}

/// The number of this node's pod in its StatefulSet, if its node id follows from that.
fn ordinal(own: &Own<'_>) -> Option<usize> {
    let pod = own.peer.host.split('.').next()?;
    let ordinal = pod.rsplit_once('-')?.1.parse::<u8>().ok()?;
    (own.peer.node.0 == i32::from(ordinal) + 1).then_some(ordinal.into())
}

/// The service records of the cluster's nodes.
pub(crate) struct Records {
    /// Not empty. Those after a name that has had records are not tried any more.
    names: Vec<String>,
    server: Option<SocketAddr>,
    /// While there are fewer records, more are about to appear.
    expected: u16,
    /// Whether the records say who forms the cluster.
    give_initial_members: bool,
    ordinal: Option<usize>,
}

impl Records {
    pub(crate) fn new(
        srv: &str,
        server: Option<SocketAddr>,
        initial_members: InitialMembers,
        expected: u16,
        own: &Own<'_>,
    ) -> Records {
        let names = record_names(srv);
        let ordinal = ordinal(own).filter(|_| is_service(&names[0]));
        Records {
            names,
            server,
            expected,
            give_initial_members: initial_members == InitialMembers::Named,
            ordinal,
        }
    }

    /// What the log says as long as the records do not lead to the nodes.
    pub(crate) fn search(&self, own: &str) -> Search {
        let name = &self.names[0];
        Search {
            missing: Some(format!("the service records {name} have not been read yet")),
            without_this: Some(format!(
                "none of the service records {name} leads to this node, so others may not find it: add one for \
                 {own}{}",
                advice(name)
            )),
            ..Search::default()
        }
    }

    /// Tells the formation driver where nodes may be.
    pub(crate) async fn watch(mut self, shard: Shard, inbox: Inbox) {
        let (name, mut known, mut series) = (self.names[0].clone(), BTreeSet::new(), None);
        loop {
            let mut pause = RETRY_PAUSE;
            match self.read(&shard).await {
                Ok(Services { found, ttl }) => {
                    let places: BTreeSet<String> = found.iter().map(place).collect();
                    let is_new = !places.is_empty() && known != places;
                    if is_new {
                        tracing::info!("Discovered {} peers via DNS", places.len());
                    }
                    // While it counts, a node must see every change.
                    if self.give_initial_members && !inbox.is_member() {
                        let now = Steadiness::after(series, places.clone(), ttl, shard.now());
                        let reading = self.reading(places.clone(), &now);
                        if let Some(text) = reading.wait.as_ref().filter(|_| is_new) {
                            tracing::info!("Unless this node finds a cluster, it waits: {text}");
                        }
                        inbox.send(Input::Read(reading));
                        series = Some(now);
                    } else if places.len() >= self.expected.max(1).into() {
                        pause = ttl.clamp(PAUSE_MIN, PAUSE_MAX);
                    }
                    if places.is_empty() {
                        let text =
                            format!("there are no service records {name}: add one for each node");
                        inbox.look_in_vain(DNS, text + advice(&name));
                    } else if is_new {
                        inbox.look_at(DNS, places.clone());
                        known = places;
                    }
                }
                Err(error) => inbox.look_in_vain(
                    DNS,
                    format!("the service records {name} cannot be read: {error}{}", advice(&name)),
                ),
            }
            shard.sleep(pause).await;
        }
    }

    /// The records of the first name that has any; otherwise the response for the first name. Some servers refuse
    /// a name that they do not have.
    async fn read(&mut self, shard: &Shard) -> io::Result<Services> {
        let mut first = None;
        for (tried, name) in self.names.iter().enumerate() {
            let response = shard.services(name, self.server).await;
            if response.as_ref().is_ok_and(|services| !services.found.is_empty()) {
                self.names.truncate(tried + 1);
                return response;
            }
            first.get_or_insert(response);
        }
        first.expect("there is at least one name")
    }

    fn reading(&self, addresses: BTreeSet<String>, series: &Steadiness) -> Reading {
        let wait = match (self.ordinal, series.left()) {
            // The census says that they are too few.
            _ if addresses.len() < NAMED_MIN.into() => None,
            // Pods that are added later must not take themselves for all while the first ones have no address.
            (Some(ordinal), _) if ordinal >= addresses.len() => Some(format!(
                "this is pod {ordinal}, and the service records name only {} pods: it waits for the others",
                addresses.len()
            )),
            (_, Some(left)) => Some(format!(
                "the service records must stay the same for {} s, their TTL and ten seconds, of which {} s are \
                 left; with bootstrap_expect the nodes would not wait for that",
                series.period().as_secs(),
                left.as_secs()
            )),
            (_, None) => None,
        };
        Reading { addresses, wait, valid_until: series.valid_until() }
    }
}

fn place(service: &Service) -> String {
    raft_address(&service.host, service.port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_is_completed_however_it_is_written() {
        assert_eq!(record_names("a.b"), ["_chronik-raft._tcp.a.b", "_raft._tcp.a.b"]);
        assert_eq!(record_names("Example.COM.")[0], "_chronik-raft._tcp.example.com.");
        assert_eq!(record_names("_raft._tcp.a"), ["_raft._tcp.a"]);
    }
}
