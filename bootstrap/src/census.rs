//! Which nodes the service records name, for a formation without `bootstrap_expect`. On shard 0.
//!
//! Nodes are counted, not records: two records may lead to one node. A node that has responded is remembered after
//! its record has gone, because DNS that checks health shows each part of a partitioned network only itself. Plain state,
//! without I/O.

use std::collections::{BTreeMap, BTreeSet};

use formation::{Named, PeerSet, NAMED_MIN};
use replication::NodeUuid;
use rt::Instant;
use wal::NodeId;

use crate::places::SILENCE;

/// One response of DNS.
pub(crate) struct Reading {
    pub addresses: BTreeSet<String>,
    /// Why these nodes must not form a cluster yet, even if all of them respond.
    pub wait: Option<String>,
    /// After this time the response says nothing about the records.
    pub valid_until: Instant,
}

pub(crate) struct Census {
    own: (NodeId, NodeUuid),
    /// The address that this node tells the others.
    own_address: String,
    reading: Option<Reading>,
    /// Who has responded at the addresses of the reading.
    responses: BTreeMap<String, (NodeId, NodeUuid)>,
    /// Every other node that the records have led to: where it has responded last, and when.
    met: BTreeMap<NodeId, (String, Instant)>,
}

impl Census {
    pub(crate) fn new(own: (NodeId, NodeUuid), own_address: String) -> Census {
        Census { own, own_address, reading: None, responses: BTreeMap::new(), met: BTreeMap::new() }
    }

    pub(crate) fn read(&mut self, reading: Reading) {
        self.responses.insert(self.own_address.clone(), self.own);
        self.responses.retain(|address, _| reading.addresses.contains(address));
        self.reading = Some(reading);
    }

    /// Somebody has responded at an address; `None` for this node itself.
    pub(crate) fn on_response(
        &mut self,
        address: &str,
        who: Option<(NodeId, NodeUuid)>,
        now: Instant,
    ) {
        let (node, uuid) = who.unwrap_or(self.own);
        // The handshake allows ids that no cluster has.
        if u8::try_from(node.0).is_err() {
            return;
        }
        let is_named = self.reading.as_ref().is_some_and(|it| it.addresses.contains(address));
        if is_named {
            self.responses.insert(address.to_owned(), (node, uuid));
            // The node there may have got another id.
            self.met.retain(|_, (at, _)| at != address);
        }
        if who.is_some() && (is_named || self.met.contains_key(&node)) {
            self.met.insert(node, (address.to_owned(), now));
        }
    }

    /// Where nodes were that the records name no more. They still get hellos.
    pub(crate) fn former(&self) -> impl Iterator<Item = String> + '_ {
        self.dropped().map(|(_, (address, _))| address.clone())
    }

    /// What the formation needs to know, and why it must wait, as sentences for operators.
    pub(crate) fn view(&self, now: Instant) -> (Named, Vec<String>) {
        let Some(reading) = &self.reading else { return (Named::default(), Vec::new()) };
        let responded: BTreeSet<_> =
            self.responses.values().map(|(node, uuid)| (*node, uuid.0)).collect();
        let count = responded.len() + reading.addresses.len() - self.responses.len();
        let mut reasons: Vec<String> = reading.wait.iter().cloned().collect();
        if count < NAMED_MIN.into() {
            reasons.push(format!(
                "the service records name {count} of the {NAMED_MIN} nodes that are needed without \
                 bootstrap_expect: add records, or set bootstrap_expect on every node"
            ));
        }
        if now > reading.valid_until {
            reasons
                .push("DNS does not respond, so the service records may have changed".to_owned());
        }
        let silent = self.dropped().filter(|(_, (_, at))| now.saturating_since(*at) >= SILENCE);
        let silent: PeerSet = silent.map(|(node, _)| *node).collect();
        if silent.len() >= NAMED_MIN.into() {
            reasons.push(format!(
                "the nodes {silent} have left the service records and do not respond, and they are enough for a \
                 cluster of their own: if they are gone for good, start this node again"
            ));
        }
        let count = u16::try_from(count).unwrap_or(u16::MAX);
        (Named { nodes: self.nodes(), count, is_steady: reasons.is_empty() }, reasons)
    }

    fn nodes(&self) -> PeerSet {
        self.responses.values().map(|(node, _)| *node).collect()
    }

    fn dropped(&self) -> impl Iterator<Item = (&NodeId, &(String, Instant))> {
        let named = self.nodes();
        self.met.iter().filter(move |(node, _)| !named.contains(**node))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(second: u64) -> Instant {
        Instant::from_nanos(0) + Duration::from_secs(second)
    }

    fn node(id: u8) -> (NodeId, NodeUuid) {
        (NodeId(id.into()), NodeUuid([id; 16]))
    }

    /// Node 1 at `a` reads records, each a letter, that are steady for a minute.
    fn read(census: &mut Census, records: &str) {
        let addresses = records.chars().map(String::from).collect();
        census.read(Reading { addresses, wait: None, valid_until: at(60) });
    }

    fn census(records: &str, responses: &[(&str, u8)]) -> Census {
        let mut census = Census::new(node(1), "a".to_owned());
        read(&mut census, records);
        responses
            .iter()
            .for_each(|(address, id)| census.on_response(address, Some(node(*id)), at(0)));
        census
    }

    #[test]
    fn two_records_of_one_node_count_once() {
        let mut census = census("abcd", &[("b", 2), ("c", 2)]);
        assert_eq!(census.view(at(0)).0.count, 3, "somebody may be at d");
        census.on_response("d", None, at(0));
        let (named, reasons) = census.view(at(0));
        assert_eq!((named.count, named.nodes.len(), named.is_steady), (2, 2, false));
        assert!(reasons[0].contains("name 2 of the 3 nodes"), "{reasons:?}");
    }

    #[test]
    fn an_old_response_of_dns_is_not_steady() {
        let census = census("abc", &[("b", 2), ("c", 3)]);
        assert!(census.view(at(60)).0.is_steady && !census.view(at(61)).0.is_steady);
    }

    #[test]
    fn three_silent_nodes_that_have_left_the_records_may_be_a_cluster() {
        let mut census = census("abcdef", &[("b", 2), ("c", 3), ("d", 4), ("e", 5), ("f", 6)]);
        read(&mut census, "abcd");
        assert!(census.view(at(10)).0.is_steady);
        read(&mut census, "abc");
        assert!(census.view(at(10)).1[0].contains("[4, 5, 6] have left the service records"));
        assert_eq!(census.former().collect::<String>(), "def");
        census.on_response("d", Some(node(4)), at(10));
        assert!(census.view(at(10)).0.is_steady);
    }
}
