//! Where nodes may be that are not listed, and where they are. On shard 0.
//!
//! Addresses are configured, or found while the node runs. An address is never a node's identity: the node that responds
//! says who it is. Plain state, without I/O.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use formation::{Gaps, Sender};
use replication::{NodeUuid, Peer};
use rt::Instant;
use shards::nodes::raft_address;
use wal::NodeId;

use crate::faults::Faults;

/// Nobody is at an address if nothing has come from there for so long. Shorter than the time after which the
/// protocol forgets a node, or two halves of a partitioned network could take themselves for the whole.
pub(crate) const SILENCE: Duration = Duration::from_millis(1100);
const _: () = assert!(SILENCE.as_millis() < formation::MEMORY_MS);

/// The addresses that a node is told to join.
pub(crate) const JOIN: &str = "`join`";

/// Addresses at which a member of the cluster may be asked.
#[derive(Clone, Default)]
pub(crate) struct Contacts(Rc<RefCell<Asked>>);

#[derive(Default)]
struct Asked {
    /// Of listed nodes and of members.
    known: BTreeSet<String>,
    /// By the methods that have found them.
    found: BTreeMap<&'static str, BTreeSet<String>>,
}

impl Contacts {
    pub(crate) fn add(&self, addresses: impl IntoIterator<Item = String>) {
        self.0.borrow_mut().known.extend(addresses);
    }

    fn replace(&self, method: &'static str, addresses: BTreeSet<String>) {
        self.0.borrow_mut().found.insert(method, addresses);
    }

    fn is_known(&self, address: &str) -> bool {
        self.0.borrow().known.contains(address)
    }

    /// The most promising ones first.
    pub(crate) fn all(&self) -> Vec<String> {
        let Asked { known, found } = &*self.0.borrow();
        let found: BTreeSet<&String> = found.values().flatten().collect();
        known.iter().chain(found.into_iter().filter(|it| !known.contains(*it))).cloned().collect()
    }
}

/// What one method of finding nodes has found.
#[derive(Default)]
pub(crate) struct Search {
    pub addresses: BTreeSet<String>,
    /// Why there are no addresses yet, for operators.
    pub missing: Option<String>,
    /// What to say if none of the addresses leads to this node, where one should.
    pub without_this: Option<String>,
    /// There may be several nodes behind one address, as behind the name of a load balancer.
    pub is_shared: bool,
    /// An operator has written the addresses, so some may be meant for gossip.
    pub is_configured: bool,
}

pub(crate) struct Places {
    /// The address that this node tells the others.
    own: String,
    /// By the names of the methods.
    searches: BTreeMap<&'static str, Search>,
    /// When something has come from an address last.
    heard: BTreeMap<String, Instant>,
    /// Other addresses that lead to this node.
    of_this: BTreeSet<String>,
    /// Configured addresses at which gossip may respond in place of a Raft port.
    undecided: BTreeSet<String>,
    /// What is at addresses where no node of this cluster responds.
    pub faults: Faults,
    nodes: BTreeMap<NodeId, Known>,
    contacts: Contacts,
}

struct Known {
    uuid: NodeUuid,
    address: String,
    /// When it was last there.
    at: Instant,
    /// The address that it had registered then.
    registered: Option<String>,
}

impl Places {
    pub(crate) fn new(own: String) -> Places {
        Places {
            own,
            searches: BTreeMap::new(),
            heard: BTreeMap::new(),
            of_this: BTreeSet::new(),
            undecided: BTreeSet::new(),
            faults: Faults::default(),
            nodes: BTreeMap::new(),
            contacts: Contacts::default(),
        }
    }

    /// The address that this node tells the others.
    pub(crate) fn own(&self) -> &str {
        &self.own
    }

    /// Adds a method. As long as it has found nothing, this node forms no cluster.
    pub(crate) fn search(&mut self, method: &'static str, search: Search) {
        self.contacts.replace(method, search.addresses.clone());
        self.searches.insert(method, search);
    }

    /// The method has found nodes at these addresses, and at no others; this one may be among them.
    pub(crate) fn found(&mut self, method: &'static str, addresses: BTreeSet<String>) {
        let search = self.searches.entry(method).or_default();
        self.contacts.replace(method, addresses.clone());
        let former = std::mem::replace(&mut search.addresses, addresses);
        search.missing = None;
        // Who was there has moved.
        let gone = |known: &Known| {
            former.contains(&known.address) && !search.addresses.contains(&known.address)
        };
        self.nodes.retain(|_, known| !gone(known));
    }

    /// The method finds nothing, for this reason. What it has found before stays valid.
    pub(crate) fn missed(&mut self, method: &'static str, reason: String) {
        let search = self.searches.entry(method).or_default();
        if search.addresses.is_empty() {
            search.missing = Some(reason);
        }
    }

    /// Gossip may respond at these addresses in place of a Raft port.
    pub(crate) fn note_undecided(&mut self, addresses: impl IntoIterator<Item = String>) {
        self.undecided.extend(addresses);
    }

    /// Gossip has responded at an address, and has named the Raft addresses of the nodes behind it.
    pub(crate) fn gossips(&mut self, address: &str) {
        self.faults.clear(address);
        // A Raft port that was too slow for the first request has responded to a hello.
        if !self.undecided.remove(address) {
            return;
        }
        for (method, search) in self.searches.iter_mut().filter(|(_, it)| it.is_configured) {
            search.addresses.remove(address);
            self.contacts.replace(method, search.addresses.clone());
        }
    }

    /// Somebody has responded at an address; `None` for this node itself.
    pub(crate) fn on_response(
        &mut self,
        address: String,
        node: Option<(NodeId, NodeUuid)>,
        now: Instant,
    ) {
        self.faults.clear(&address);
        self.undecided.remove(&address);
        let mut exact = self.searches.values().filter(|search| !search.is_shared);
        let is_exact = exact.any(|search| search.addresses.contains(&address));
        match node {
            Some((node, uuid)) if is_exact => {
                self.nodes.insert(
                    node,
                    Known { uuid, address: address.clone(), at: now, registered: None },
                );
            }
            Some(_) => drop(self.of_this.remove(&address)),
            None => {
                self.of_this.insert(address.clone());
                if !is_exact {
                    // The name may lead to others as well, and these are the ones that were to be asked.
                    return;
                }
            }
        }
        self.heard.insert(address, now);
    }

    /// A node has said where it is. That counts unless it responds where it was found.
    pub(crate) fn called(&mut self, from: &Sender, now: Instant) {
        let address = raft_address(&from.address.host, from.address.raft_port);
        self.heard.insert(address.clone(), now);
        let known = self.nodes.get(&from.node);
        if known.is_none_or(|known| now.saturating_since(known.at) >= SILENCE) {
            let uuid = NodeUuid(from.uuid.into_bytes());
            self.nodes.insert(from.node, Known { uuid, address, at: now, registered: None });
        }
    }

    /// Forgets the nodes that have registered another address since they were found. Returns whether there are any.
    pub(crate) fn forget_moved(&mut self, registered: impl Fn(NodeId) -> Option<String>) -> bool {
        let count = self.nodes.len();
        self.nodes.retain(|node, known| {
            let Some(now) = registered(*node) else { return true };
            known.registered.replace(now.clone()).is_none_or(|before| before == now)
        });
        self.nodes.len() < count
    }

    /// All addresses that were found, without this node's own.
    pub(crate) fn others(&self) -> BTreeSet<String> {
        let all = self.searches.values().flat_map(|search| &search.addresses);
        all.filter(|address| **address != self.own).cloned().collect()
    }

    pub(crate) fn address_of(&self, node: NodeId) -> Option<&String> {
        self.nodes.get(&node).map(|known| &known.address)
    }

    /// The nodes that are not listed, and where they are.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        let peer = |(node, known): (&NodeId, &Known)| Peer {
            node: *node,
            uuid: Some(known.uuid),
            address: known.address.clone(),
        };
        self.nodes.iter().map(peer).collect()
    }

    /// The addresses at which no live node is known.
    pub(crate) fn unreached(&self, is_alive: impl Fn(NodeId) -> bool) -> Vec<String> {
        let alive = self.nodes.iter().filter(|(node, _)| is_alive(**node));
        let alive = alive.map(|(_, known)| &known.address);
        let reached: BTreeSet<&String> = alive.chain(&self.of_this).collect();
        self.others().into_iter().filter(|address| !reached.contains(address)).collect()
    }

    /// Addresses that are found later are added to these.
    pub(crate) fn contacts(&self) -> Contacts {
        self.contacts.clone()
    }

    /// Which method has found which addresses, a line for each.
    pub(crate) fn summary(&self) -> String {
        let found = self.searches.iter().filter(|(_, search)| !search.addresses.is_empty());
        let line = |(method, search): (&&str, &Search)| {
            let addresses: Vec<&str> = search.addresses.iter().map(String::as_str).collect();
            format!("  addresses found by {method}: {}\n", addresses.join(", "))
        };
        found.map(line).collect()
    }

    pub(crate) fn searches(&self) -> impl Iterator<Item = (&'static str, &Search)> {
        self.searches.iter().map(|(method, search)| (*method, search))
    }

    /// Whether nobody is at an address.
    pub(crate) fn is_silent(&self, address: &str, now: Instant) -> bool {
        let heard = self.heard.get(address);
        address != self.own && heard.is_none_or(|at| now.saturating_since(*at) >= SILENCE)
    }

    /// Why there may be nodes that this one has not heard of.
    pub(crate) fn gaps(&self, now: Instant) -> Gaps {
        let is_silent = |address: &&String| self.is_silent(address, now);
        let is_own = |address: &String| *address == self.own || self.of_this.contains(address);
        let (mut gaps, mut faults) = (Gaps::default(), self.faults.texts());
        for (method, search) in &self.searches {
            let silent = search.addresses.iter().filter(is_silent);
            gaps.unknown.extend(silent.map(|address| match faults.remove(address) {
                Some(fault) => format!("{address}, found by {method}, {fault}"),
                None if self.of_this.contains(address) => format!(
                    "{address}, found by {method}, leads to this node itself: name the others there"
                ),
                None if self.undecided.contains(address) => format!(
                    "neither gossip nor a Raft port responds at {address}, found by {method}: start the node \
                     there and let UDP through to it, or name its Raft port if it does not gossip"
                ),
                None => format!(
                    "no node responds at {address}, found by {method}: start it, or correct the address there"
                ),
            }));
            gaps.unknown.extend(search.missing.clone());
            let leads_here = search.addresses.is_empty() || search.addresses.iter().any(is_own);
            gaps.unlisted.extend(search.without_this.clone().filter(|_| !leads_here));
        }
        // Listed peers have no search.
        let listed = faults.into_iter().filter(|(address, _)| self.contacts.is_known(address));
        gaps.unlisted.extend(listed.map(|(address, fault)| format!("{address} {fault}")));
        gaps
    }
}
