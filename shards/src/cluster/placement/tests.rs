//! Properties of all placements, on clusters with random racks and an uneven history.

use std::collections::BTreeSet;
use std::sync::Arc;

use metadata::{Assignment, Command, Image, NewTopic, NodeId, State, TopicId};
use proptest::prelude::*;
use uuid::Uuid;

use super::planner::{self, Facts, Goal, Load, Mode};
use super::{Budget, Placer, Racks, Spread};
use crate::config::Settings;

/// Nodes 0, 1, ... in these racks, and a topic whose partitions are all on the first three.
fn cluster(racks: &[u8], partitions: usize) -> (Arc<Image>, Vec<NodeId>) {
    let mut state = State::new();
    let nodes = Vec::from_iter((0..racks.len() as i32).map(NodeId));
    for (&node, rack) in nodes.iter().zip(racks) {
        let node_uuid = Uuid::from_u128(node.0 as u128);
        let rack = Some(rack.to_string());
        state
            .apply(Command::RegisterBroker { node, node_uuid, endpoints: vec![], rack }, 0)
            .unwrap();
    }
    let partitions = vec![nodes[..3].to_vec(); partitions];
    let topic =
        NewTopic { id: TopicId(Uuid::max()), name: "old".into(), partitions, configs: vec![] };
    state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
    (state.image(), nodes)
}

fn placer(image: &Image) -> Placer<'_> {
    Placer::new(image, 2, &|_| true, &|_| false)
}

fn distinct(nodes: &Assignment) -> usize {
    BTreeSet::from_iter(nodes).len()
}

fn racks() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(0..4u8, 4..9)
}

proptest! {
    #[test]
    fn a_new_topic_uses_all_nodes_and_racks(racks in racks(), old in 1..90usize, count in 1..40usize, replicas in 1..5usize) {
        let (image, all) = cluster(&racks, old);
        let placed = placer(&image).place(&[], count, replicas as i16).unwrap();
        let racks = Racks::of(&image);
        for nodes in &placed {
            prop_assert_eq!(distinct(nodes), replicas);
            prop_assert_eq!(racks.count(nodes), replicas.min(racks.count(&all)));
        }
        for node in &all {
            let leads = placed.iter().filter(|nodes| nodes[0] == *node).count();
            prop_assert!((count / all.len()..=count.div_ceil(all.len())).contains(&leads));
        }
    }

    #[test]
    fn a_reassigned_spare_is_copied_only_to_gain_a_rack(racks in racks(), first in 0..4usize, step in 1..4usize) {
        let (image, all) = cluster(&racks, 1);
        let pair = [all[first], all[(first + step) % all.len()]];
        let mut nodes = pair.to_vec();
        prop_assert!(placer(&image).add_spare(&mut nodes, &all[..3], &pair));
        prop_assert_eq!(distinct(&nodes), 3);
        let shared = |node: &NodeId| Racks::of(&image).beside(*node, &pair);
        let least = |among: &[NodeId]| among.iter().filter(|node| !pair.contains(node)).map(shared).min();
        prop_assert_eq!(Some(shared(&nodes[2])), least(&all));
        prop_assert_eq!(all[..3].contains(&nodes[2]), least(&all[..3]) == least(&all));
    }

    #[test]
    fn a_spare_moves_off_a_dead_node_but_not_off_an_avoided_one(racks in racks()) {
        let (image, all) = cluster(&racks, 1);
        let spare = |mut placer: Placer<'_>, mut nodes: Vec<NodeId>| {
            placer.add_spare(&mut nodes, &all[..3], &[]);
            nodes[2]
        };
        let dead = Placer::new(&image, 2, &|node| node != all[2], &|_| false);
        prop_assert_ne!(spare(dead, vec![all[3], all[1]]), all[2]);
        let avoided = Placer::new(&image, 2, &|_| true, &|node| node == all[2]);
        prop_assert_eq!(spare(avoided, vec![all[1], all[0]]), spare(placer(&image), vec![all[1], all[0]]));
    }

    #[test]
    fn a_replacement_gives_no_rack_a_majority_if_it_can_stay_in_its_own(racks in racks()) {
        let (image, all) = cluster(&racks, 4);
        let (racks, mut spread) = (Racks::of(&image), Spread::of(&image, Budget::default()));
        for old in image.topic("old").unwrap().partitions.iter().filter(|_| racks.beside(all[0], &all[3..]) > 0) {
            let nodes = spread.replaced(old, all[0], &all[1..]).unwrap();
            prop_assert!(racks.beside(nodes[0], &nodes) <= racks.beside(nodes[0], &all[..3]).max(1), "{nodes:?}");
        }
    }

    #[test]
    fn no_automatic_change_loses_a_replica_or_a_rack(racks in racks(), old in 1..20usize) {
        let (image, all) = cluster(&racks, old);
        let partitions = &image.topic("old").unwrap().partitions;
        let loads = &partitions.iter().map(|partition| (partition.group, Load::default())).collect();
        let settings = &Settings::new(all[0]);
        let facts = Facts { image: &image, settings, loads, able: &all, full: &[], budget: Budget::default() };
        let balanced = planner::plan(facts, &Goal::of_rebalance(true, None), Mode::AtOnce).unwrap();
        let mut spread = Spread::of(&image, Budget::default());
        let recovered = partitions.iter().filter_map(|old| spread.without_dead(old, all[0], &all[1..]));
        let racks = Racks::of(&image);
        for nodes in balanced.reassignments.into_iter().map(|planned| planned.to).chain(recovered) {
            prop_assert_eq!(distinct(&nodes), 3);
            prop_assert!(racks.count(&nodes) >= racks.count(&all[..3]));
        }
    }
}
