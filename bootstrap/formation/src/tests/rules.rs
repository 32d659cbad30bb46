//! Single rules, and the words that operators and their scripts read.

use std::collections::{BTreeMap, VecDeque};

use wal::NodeId;

use super::{config, directory, guessing, naming, set, to_all, view};
use crate::{
    check_peers, Body, Config, ConfigError, Decision, Effects, Formation, Gaps, InitialMembers,
    Level, Message, Named, PeerState, Phase, Stored,
};

const LIST: &[i32] = &[1, 2, 3];

/// Nobody responds at an address.
fn silent(host: &str) -> Gaps {
    Gaps { unknown: vec![format!("no node answers at {host}:9093")], ..Gaps::default() }
}

/// Nodes that hear each other at once.
struct Room {
    nodes: BTreeMap<i32, Formation>,
    log: BTreeMap<i32, Vec<String>>,
    decisions: BTreeMap<i32, Decision>,
    disks: BTreeMap<i32, Stored>,
    under_way: VecDeque<Message>,
}

impl Room {
    fn new() -> Room {
        Room {
            nodes: BTreeMap::new(),
            log: BTreeMap::new(),
            decisions: BTreeMap::new(),
            disks: BTreeMap::new(),
            under_way: VecDeque::new(),
        }
    }

    fn start(&mut self, own: Config) {
        let node = own.node.0;
        let (formation, effects) = Formation::start(own, self.disks.get(&node).cloned()).unwrap();
        self.nodes.insert(node, formation);
        self.carry_out(node, effects);
        self.settle();
    }

    fn carry_out(&mut self, node: i32, effects: Effects) {
        let log = self.log.entry(node).or_default();
        log.extend(effects.log.into_iter().map(|line| line.text));
        self.disks.extend(effects.persist.map(|stored| (node, stored)));
        self.decisions.extend(effects.decision.map(|decision| (node, decision)));
        self.under_way.extend(effects.reply);
        self.under_way.extend(effects.send.into_iter().map(|(_, message)| message));
        self.under_way.extend(to_all(effects.hello, 5));
    }

    /// Hands over the message, and all that follows from it, in the order of sending.
    fn deliver(&mut self, message: Message) {
        self.under_way.push_back(message);
        self.settle();
    }

    fn settle(&mut self) {
        while let Some(message) = self.under_way.pop_front() {
            let to = message.to.0;
            if let Some(node) = self.nodes.get_mut(&to) {
                let effects = node.receive(message);
                self.carry_out(to, effects);
            }
        }
    }

    fn ticks(&mut self, count: usize) {
        for _ in 0..count {
            for node in self.nodes.keys().copied().collect::<Vec<_>>() {
                let effects = self.nodes.get_mut(&node).unwrap().tick();
                self.carry_out(node, effects);
                self.settle();
            }
        }
    }

    /// Gives these nodes a view of the directory.
    fn show(&mut self, nodes: &[i32], named: Named) {
        nodes.iter().for_each(|node| self.nodes.get_mut(node).unwrap().set_named(named));
    }

    /// The initial members of the one cluster that all nodes belong to or join.
    fn initial_members(&self) -> Vec<i32> {
        let cluster = |node| match &self.decisions[node] {
            Decision::Form(cluster) | Decision::Join { cluster, .. } => cluster,
        };
        let clusters: Vec<_> = self.nodes.keys().map(cluster).collect();
        assert!(clusters.iter().all(|cluster| *cluster == clusters[0]), "{clusters:?}");
        clusters[0].nodes().iter().map(|node| node.0).collect()
    }

    fn says(&self, node: i32, text: &str) -> bool {
        self.log[&node].iter().any(|line| line.contains(text))
    }
}

#[test]
fn the_log_has_the_lines_that_scripts_wait_for() {
    let mut room = Room::new();
    room.start(config(1, LIST, 0, 0));
    room.ticks(301);
    assert_eq!(room.log[&1][0], "Waiting for quorum (need 2/3 nodes)...");
    let missing = "found [1] of [1, 2, 3], 2 are needed; node 2 cannot be reached at node2:9093";
    // After some seconds, and again with the error.
    assert!(room.log[&1][1].contains(missing), "{:?}", room.log[&1]);
    assert_eq!(room.log[&1][2], "Failed to reach quorum within 30s");
    assert!(room.log[&1][3].contains(missing), "{:?}", room.log[&1]);
    room.start(config(2, LIST, 0, 0));
    room.start(config(3, LIST, 0, 0));
    let tail = &room.log[&1][room.log[&1].len() - 3..];
    let expected =
        ["Peer 2 reachable (2/3)", "Peer 3 reachable (3/3)", "Quorum achieved! 3/3 peers alive"];
    assert_eq!(tail, expected);
    for node in [2, 3] {
        assert!(room.says(node, "Quorum achieved! 3/3 peers alive"), "{:?}", room.log[&node]);
    }
}

#[test]
fn a_majority_waits_a_second_for_the_others() {
    let mut room = Room::new();
    room.start(config(2, LIST, 0, 0));
    room.start(config(3, LIST, 0, 0));
    room.ticks(9);
    assert!(room.decisions.is_empty());
    room.ticks(2);
    assert!(room.says(2, "Quorum achieved! 2/3 peers alive"));
    let Some(Decision::Form(cluster)) = room.decisions.get(&2) else { panic!("not founded") };
    assert_eq!(cluster.nodes().to_string(), "[2, 3]");
    assert_eq!(room.decisions.get(&3), Some(&Decision::Form(cluster.clone())));
    // Whoever comes later joins, and knows the cluster when it comes back.
    let cluster = cluster.clone();
    room.start(config(1, LIST, 0, 0));
    let join = Decision::Join { cluster: cluster.clone(), through: NodeId(2) };
    assert_eq!(room.decisions.get(&1), Some(&join));
    assert!(!room.disks.contains_key(&1), "a node that only knows a cluster can be corrected");
    let effects = room.nodes.get_mut(&1).unwrap().joined();
    room.carry_out(1, effects);
    assert_eq!(room.disks[&1].cluster(), Some(&cluster));
    let (_, again) = Formation::start(config(1, LIST, 0, 1), Some(room.disks[&1].clone())).unwrap();
    assert_eq!(again, Effects::default());
}

#[test]
fn an_initial_member_forms_the_cluster_again_after_a_crash_before_its_metadata_was_made() {
    let mut room = Room::new();
    for node in [1, 2, 3] {
        room.start(config(node, LIST, 0, 0));
    }
    let before = room.decisions.clone();
    assert_eq!(before.len(), 3);
    room.decisions.clear();
    room.start(config(3, LIST, 0, 1));
    assert_eq!(room.decisions.get(&3), before.get(&3));
    // The list may change now.
    room.start(config(3, &[1, 2, 3, 4], 0, 1));
}

#[test]
fn a_lone_node_forms_a_cluster_at_once() {
    let (formation, effects) = Formation::start(config(7, &[7], 0, 0), None).unwrap();
    assert!(matches!(effects.decision, Some(Decision::Form(_))));
    assert_eq!(
        effects.persist.as_ref().and_then(Stored::cluster).map(|c| c.members.len()),
        Some(1)
    );
    assert!(matches!(formation.status().phase, Phase::Member(_)));
}

#[test]
fn differing_lists_keep_the_gate_closed_and_are_both_printed() {
    let mut room = Room::new();
    room.start(config(1, LIST, 0, 0));
    room.start(config(2, LIST, 0, 0));
    room.start(config(3, &[1, 2, 3, 4], 0, 0));
    room.ticks(100);
    assert!(room.decisions.is_empty());
    for node in [1, 2] {
        assert!(room.says(node, "node 3 has the peers [1, 2, 3, 4], and this node has [1, 2, 3]"));
    }
    let status = room.nodes[&1].status();
    assert_eq!((status.phase, status.found().to_string()), (Phase::Waiting, "[1, 2]".into()));
    assert!(status.to_string().contains("node 3 at node3:9093: has another list of peers"));
    // It is corrected.
    room.start(config(3, LIST, 0, 1));
    assert_eq!(room.decisions.len(), 3);
}

#[test]
fn nodes_without_a_list_wait_until_all_have_found_the_same() {
    let mut room = Room::new();
    room.start(guessing(1, 3, 0, 0));
    room.start(guessing(2, 3, 0, 0));
    room.ticks(301);
    assert!(room.decisions.is_empty());
    assert_eq!(room.log[&1][0], "Waiting for quorum (need 3/3 nodes)...");
    assert!(room.says(1, "no cluster yet: found [1, 2], 3 nodes are needed"), "{:?}", room.log);
    assert!(room.nodes[&1].status().to_string().contains("2 of 3 nodes found"));
    // There is an address at which nobody responds: it may be that of a fourth node.
    for node in [1, 2, 3] {
        if node == 3 {
            room.start(guessing(3, 3, 0, 0));
        }
        room.nodes.get_mut(&node).unwrap().set_gaps(silent("node4"));
    }
    room.ticks(301);
    assert!(room.decisions.is_empty());
    assert!(room.says(1, "no node answers at node4:9093"), "{:?}", room.log[&1]);
    for node in [1, 2, 3] {
        room.nodes.get_mut(&node).unwrap().set_gaps(Gaps::default());
    }
    room.ticks(2);
    let Some(Decision::Form(cluster)) = room.decisions.get(&2) else { panic!("not founded") };
    assert_eq!(cluster.nodes().to_string(), "[1, 2, 3]");
    assert_eq!(cluster.members[2].address.host, "node3");
    // One more joins, and needs no address of a member but that of one.
    room.start(guessing(4, 3, 0, 0));
    assert!(matches!(room.decisions.get(&4), Some(Decision::Join { .. })));
}

/// The ones with the lowest ids form the cluster, and the others join it.
#[test]
fn more_nodes_than_expected_form_one_cluster() {
    let mut room = Room::new();
    for node in [5, 4, 2, 1, 3] {
        room.start(guessing(node, 3, 0, 0));
        for node in room.nodes.values_mut().filter(|_| node != 3) {
            // As long as not all have been started.
            node.set_gaps(silent("node3"));
        }
    }
    room.ticks(20);
    assert!(room.decisions.is_empty());
    room.nodes.values_mut().for_each(|node| node.set_gaps(Gaps::default()));
    room.ticks(6);
    let Some(Decision::Form(cluster)) = room.decisions.get(&1) else { panic!("not founded") };
    assert_eq!(cluster.nodes().to_string(), "[1, 2, 3]");
    for node in [4, 5] {
        assert!(matches!(room.decisions.get(&node), Some(Decision::Join { .. })));
    }
}

#[test]
fn nodes_that_expect_different_numbers_form_no_cluster() {
    let mut room = Room::new();
    room.start(guessing(1, 3, 0, 0));
    room.start(guessing(2, 2, 0, 0));
    room.ticks(20);
    assert!(room.decisions.is_empty());
    assert!(room.says(1, "node 2 expects 2 founding members, and this node 3"), "{:?}", room.log);
}

/// Node 3 has found nodes 1 and 2, and votes with them or with nodes 4 and 5, which have found only node 3.
#[test]
fn a_node_that_is_not_listed_votes_with_one_list() {
    let mut room = Room::new();
    room.start(guessing(1, 3, 0, 0));
    room.start(guessing(2, 3, 0, 0));
    let (mut third, _) = Formation::start(guessing(3, 3, 0, 0), None).unwrap();
    for node in [1, 2] {
        let _ = third.receive(room.nodes[&node].message(NodeId(3), Body::Hello));
        room.deliver(third.message(NodeId(node), Body::Hello));
    }
    // Their ballot cannot end without the promise of node 3, though they are two of three.
    room.ticks(301);
    assert!(room.decisions.is_empty());
    assert!(room.says(2, "node 3 was there when the founding began"), "{:?}", room.log);
    // It was isolated, and has forgotten them.
    room.nodes.clear();
    room.nodes.insert(3, third);
    room.ticks(20);
    room.start(guessing(4, 3, 0, 0));
    room.start(guessing(5, 3, 0, 0));
    room.ticks(5);
    let Some(Decision::Form(cluster)) = room.decisions.get(&3) else { panic!("not founded") };
    assert_eq!(cluster.nodes().to_string(), "[3, 4, 5]");
    room.start(guessing(1, 3, 0, 1));
    assert!(matches!(room.decisions.get(&1), Some(Decision::Join { .. })));
}

/// All start at the same time, and the one that joins says hello all the while.
#[test]
fn a_node_that_joins_keeps_nobody_from_forming_a_cluster() {
    let joining = Config { initial_members: InitialMembers::Others, ..config(4, &[4], 0, 0) };
    for listed in [true, false] {
        let mut room = Room::new();
        room.start(joining.clone());
        for node in [1, 2, 3] {
            room.start(if listed { config(node, LIST, 0, 0) } else { guessing(node, 3, 0, 0) });
            room.ticks(5);
        }
        room.ticks(10);
        let Some(Decision::Form(cluster)) = room.decisions.get(&1) else { panic!("{listed}") };
        assert!(!cluster.nodes().contains(NodeId(4)));
        assert!(matches!(room.decisions.get(&4), Some(Decision::Join { .. })));
    }
}

/// It would be a majority of a list with the nodes that are new like itself.
#[test]
fn a_node_that_joins_forms_no_cluster() {
    let mut room = Room::new();
    let joining =
        |node| Config { initial_members: InitialMembers::Others, ..config(node, LIST, 0, 0) };
    for node in [1, 2, 3] {
        room.start(joining(node));
    }
    room.ticks(301);
    assert!(room.decisions.is_empty());
    assert_eq!(room.log[&1][0], "Waiting for a node of the cluster...");
    assert!(room.says(1, "no node of the cluster has been found yet"), "{:?}", room.log[&1]);
    room.start(guessing(4, 1, 0, 0));
    room.ticks(5);
    for node in [1, 2, 3] {
        assert!(matches!(room.decisions.get(&node), Some(Decision::Join { .. })));
    }
}

/// Node 2 votes with node 1, loses its disk, and meets node 3, which was asked for its vote too.
#[test]
fn a_node_that_lost_its_votes_does_not_count() {
    let mut room = Room::new();
    for node in [1, 2, 3] {
        room.start(config(node, LIST, 0, 0));
    }
    // Node 3 voted and did not learn the outcome; node 1 is gone.
    let voted = |node| Stored { cluster: None, ..room.disks[&node].clone() };
    let (first, third) = (voted(1), voted(3));
    let mut room = Room::new();
    room.disks.insert(3, third);
    room.start(config(3, LIST, 0, 1));
    room.start(config(2, LIST, 1, 0));
    room.ticks(100);
    assert!(room.decisions.is_empty());
    assert!(room.says(3, "node 2 has another UUID than before"), "{:?}", room.log[&3]);
    assert!(room.says(2, "the other nodes know node 2 with the UUID"), "{:?}", room.log[&2]);
    let state = room.nodes[&3].status().peers[1].2;
    assert_eq!(state, PeerState::OtherUuid(directory(NodeId(2), 0)));
    // Node 1 returns: it and node 3 are enough, and the vote of the first time stands.
    room.disks.insert(1, first);
    room.start(config(1, LIST, 0, 1));
    room.ticks(30);
    assert_eq!(room.decisions.len(), 2);
    assert!(room
        .decisions
        .values()
        .all(|decision| matches!(decision, Decision::Form(c) if c.members.len() == 3)));
}

#[test]
fn a_member_refuses_a_taken_id_until_its_holder_is_removed() {
    let mut room = Room::new();
    for node in [1, 2, 3] {
        room.start(config(node, LIST, 0, 0));
    }
    room.decisions.clear();
    room.disks.remove(&3);
    room.start(config(3, LIST, 1, 0));
    room.ticks(20);
    assert!(room.decisions.is_empty());
    assert!(room.says(3, "`chronik-server cluster remove 3 --replace` frees the id"));
    assert!(room.says(1, "node 3 has another UUID than before"));
    let left = [1, 2].map(|node| (NodeId(node), directory(NodeId(node), 0)));
    for node in [1, 2] {
        room.nodes.get_mut(&node).unwrap().set_members(left.into());
    }
    room.ticks(5);
    assert!(matches!(room.decisions.get(&3), Some(Decision::Join { .. })));
}

#[test]
fn two_nodes_with_one_id_do_not_count() {
    let mut room = Room::new();
    room.start(config(1, LIST, 0, 0));
    let (twins, hello) = ([config(2, LIST, 0, 0), config(2, LIST, 1, 0)], NodeId(1));
    let mut twins = twins;
    twins[1].peers[1].address.host = "elsewhere".into();
    let twins = twins.map(|twin| Formation::start(twin, None).unwrap().0);
    for _ in 0..30 {
        for twin in &twins {
            room.deliver(twin.message(hello, Body::Hello));
        }
        room.ticks(1);
    }
    assert!(room.decisions.is_empty());
    assert!(
        room.says(1, "present themselves as node 2, at elsewhere:9093 and at node2:9093"),
        "{:?}",
        room.log[&1]
    );
    // One of them is given its own id, and is no trouble any more.
    for _ in 0..30 {
        room.deliver(twins[0].message(hello, Body::Hello));
        room.ticks(1);
    }
    assert_eq!(room.nodes[&1].status().peers[1].2, PeerState::Reachable);
    let own_twin = Formation::start(config(1, LIST, 1, 0), None).unwrap().0;
    room.deliver(own_twin.message(hello, Body::Hello));
    assert!(room.says(1, "another node presents itself as node 1 too"));
}

#[test]
fn foreign_nodes_and_wrong_addresses_are_named() {
    let (mut formation, _) = Formation::start(config(1, LIST, 0, 0), None).unwrap();
    let other = Config { cluster_name: "test".into(), ..config(2, LIST, 0, 0) };
    let foreign = Formation::start(other, None).unwrap().0;
    let effects = formation.receive(foreign.message(NodeId(1), Body::Hello));
    assert_eq!(effects.log[0].level, Level::Warn);
    assert!(effects.log[0].text.contains("a cluster named `test`"), "{:?}", effects.log);
    assert!(effects.reply.is_some(), "the other side is to know as well");
    assert_eq!(formation.status().peers[1].2, PeerState::Missing);
    // The address of node 3 leads to node 2.
    let (mut two, _) = Formation::start(config(2, LIST, 0, 0), None).unwrap();
    let response = two.receive(formation.message(NodeId(3), Body::Hello)).reply.unwrap();
    let effects = formation.receive(response);
    let text = "node 2 responds at the address of node 3";
    assert!(effects.log.iter().any(|line| line.text.contains(text)), "{:?}", effects.log);
    let own = formation.message(NodeId(2), Body::Hello);
    let effects = formation.receive(own);
    assert!(effects.log[0].text.contains("node 1 responds at the address of node 2"));
}

#[test]
fn a_trouble_is_told_once_a_minute() {
    let mut room = Room::new();
    room.start(config(1, LIST, 0, 0));
    room.start(config(2, &[1, 2], 0, 0));
    room.ticks(1_300);
    let told = room.log[&1].iter().filter(|line| line.starts_with("node 2 has the peers"));
    assert_eq!(told.count(), 3);
}

#[test]
fn lists_that_cannot_work_are_refused() {
    let peers = |ports: [(i32, u16); 2]| {
        let mut peers = config(1, &[1, 2], 0, 0).peers;
        for (peer, (node, port)) in peers.iter_mut().zip(ports) {
            peer.node = NodeId(node);
            peer.address.host = "localhost".into();
            (peer.address.kafka_port, peer.address.raft_port) = (port, port + 1);
        }
        peers
    };
    assert_eq!(check_peers(NodeId(1), &peers([(1, 9092), (2, 9094)])), Ok(()));
    let twice = check_peers(NodeId(1), &peers([(1, 9092), (1, 9094)]));
    assert_eq!(twice, Err(ConfigError::SameId { node: NodeId(1) }));
    let large = check_peers(NodeId(1), &peers([(1, 9092), (256, 9094)]));
    assert_eq!(large, Err(ConfigError::Id { node: NodeId(256) }));
    let port = check_peers(NodeId(1), &peers([(1, 9092), (2, 9093)])).unwrap_err();
    assert!(port.to_string().starts_with("nodes 1 and 2 both use port 9093 of localhost"));
    let missing = check_peers(NodeId(4), &peers([(1, 9092), (2, 9094)])).unwrap_err();
    assert!(missing.to_string().starts_with("this node is node 4, and [[peers]] lists [1, 2]"));
}

#[test]
fn named_nodes_need_a_steady_view_of_three_that_have_all_responded() {
    let mut room = Room::new();
    LIST.iter().for_each(|node| room.start(naming(*node, 0, 0)));
    let one_is_silent = Named { nodes: set(LIST), count: 4, is_steady: true };
    for named in [view(&[1, 2], true), view(LIST, false), one_is_silent] {
        room.show(LIST, named);
        room.ticks(50);
        assert!(room.disks.is_empty(), "{named:?}");
    }
    room.show(&[1, 2], view(LIST, true));
    room.ticks(50);
    assert!(room.disks.is_empty(), "node 3 has another view");
    assert!(room.nodes[&1].status().to_string().contains("node 3 expects 4 founding members"));
    room.show(LIST, view(LIST, true));
    room.ticks(30);
    assert_eq!(room.initial_members(), LIST);
}

/// It has the lowest id, which would make it an initial member of three expected ones.
#[test]
fn a_node_that_is_not_named_only_joins() {
    let mut room = Room::new();
    (1..=4).for_each(|node| room.start(naming(node, 0, 0)));
    room.show(&[1, 2, 3, 4], view(&[2, 3, 4], true));
    room.ticks(20);
    assert_eq!(room.initial_members(), [2, 3, 4]);
}

#[test]
fn a_node_with_another_view_keeps_the_named_ones_from_forming_a_cluster() {
    let mut room = Room::new();
    (1..=4).for_each(|node| room.start(naming(node, 0, 0)));
    room.show(&[4], view(&[4, 5, 6], true));
    room.ticks(5);
    room.show(LIST, view(LIST, true));
    room.ticks(50);
    assert!(room.disks.is_empty());
    assert!(room.says(1, "has found [4, 5, 6]"), "{:?}", room.log[&1]);
}

#[test]
fn named_and_expected_nodes_form_a_cluster_together_if_their_numbers_are_the_same() {
    for (expected, forms_cluster) in [(3, true), (2, false)] {
        let mut room = Room::new();
        room.start(naming(1, 0, 0));
        room.show(&[1], view(LIST, false));
        [2, 3].into_iter().for_each(|node| room.start(guessing(node, expected, 0, 0)));
        room.ticks(50);
        assert!(room.disks.is_empty());
        room.show(&[1], view(LIST, true));
        room.ticks(50);
        assert_eq!(room.decisions.len(), if forms_cluster { 3 } else { 0 });
    }
}

/// Node 3 ends before the first ballot reaches it, and a fourth record appears before it is back.
#[test]
fn a_directory_that_grows_during_a_ballot_stops_nobody() {
    let mut room = Room::new();
    LIST.iter().for_each(|node| room.start(naming(*node, 0, 0)));
    room.show(&[2, 3], view(LIST, true));
    room.ticks(5);
    room.nodes.remove(&3);
    room.show(&[1], view(LIST, true));
    room.ticks(5);
    assert!(room.disks.contains_key(&2) && room.decisions.is_empty());
    (2..=4).for_each(|node| room.start(naming(node, 0, 1)));
    room.show(&[1, 2, 3, 4], view(&[1, 2, 3, 4], true));
    room.ticks(100);
    assert_eq!(room.initial_members(), [1, 2, 3, 4]);
}
