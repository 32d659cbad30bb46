//! The plans of `cluster rebalance`.

use metadata::{Command, NewTopic, State, TopicId};
use uuid::Uuid;

use super::super::*;
use crate::shard::disks::headroom::Headroom;

#[derive(Clone, Copy, Default)]
struct Wish {
    all_nodes: bool,
    replicas: Option<usize>,
}

const ALL: Wish = Wish { all_nodes: true, replicas: None };

/// The nodes of each partition after the plan, and how many replicas it copies. Nodes 1, 2, ... are in `racks`.
fn planned(racks: &[&str], partitions: &[(Vec<i32>, u64)], wish: Wish) -> (Vec<Vec<i32>>, usize) {
    planned_within(racks, partitions, wish, &[]).unwrap()
}

/// The same with limited disks: `spare` lists nodes, each with its free MiB. One without any is full.
fn planned_within(
    racks: &[&str],
    partitions: &[(Vec<i32>, u64)],
    wish: Wish,
    spare: &[(i32, u64)],
) -> Result<(Vec<Vec<i32>>, usize), NoSpace> {
    let mut state = State::new();
    let able: Vec<NodeId> = (1..=racks.len() as i32).map(NodeId).collect();
    for (node, rack) in able.iter().copied().zip(racks) {
        let (node_uuid, rack) =
            (Uuid::from_u128(node.0 as u128), (!rack.is_empty()).then(|| rack.to_string()));
        state
            .apply(Command::RegisterBroker { node, node_uuid, endpoints: Vec::new(), rack }, 0)
            .unwrap();
    }
    let assigned =
        partitions.iter().map(|(nodes, _)| nodes.iter().copied().map(NodeId).collect()).collect();
    let topic = NewTopic {
        id: TopicId(Uuid::from_u128(9)),
        name: "t".into(),
        partitions: assigned,
        configs: vec![],
    };
    state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
    let loads: BTreeMap<_, _> = (1..)
        .map(GroupId)
        .zip(
            partitions
                .iter()
                .map(|(_, mebibytes)| Load { bytes: mebibytes << 20, ..Load::default() }),
        )
        .collect();
    let (mut after, mut copied): (Vec<Vec<i32>>, _) =
        (partitions.iter().map(|it| it.0.clone()).collect(), 0);
    let headroom = |bytes| Headroom { spare_bytes: bytes, least_spare_bytes: bytes, held_bytes: 0 };
    let headrooms =
        spare.iter().map(|(node, mebibytes)| (NodeId(*node), headroom(mebibytes << 20)));
    let budget = Budget { headrooms: headrooms.collect(), ..Budget::default() };
    let (image, settings) = (&state.image(), &Settings::new(NodeId(1)));
    let (full, able): (Vec<_>, Vec<_>) = able.iter().partition(|it| spare.contains(&(it.0, 0)));
    let facts = Facts { image, settings, loads: &loads, able: &able, full: &full, budget };
    let planned = plan(facts, &Goal::of_rebalance(wish.all_nodes, wish.replicas), Mode::AtOnce)?;
    for PlannedReassignment { group, to: nodes, .. } in planned.reassignments {
        let old = &mut after[group.0 as usize - 1];
        copied += nodes.iter().filter(|node| !old.contains(&node.0)).count();
        *old = nodes.iter().map(|node| node.0).collect();
    }
    Ok((after, copied))
}

fn on_three(partitions: i32) -> Vec<(Vec<i32>, u64)> {
    (0..partitions).map(|first| ((first..first + 3).map(|it| it % 3 + 1).collect(), 10)).collect()
}

#[test]
fn a_new_node_gets_its_share_of_replicas_and_leaders_with_the_fewest_reassignments() {
    let (after, copied) = planned(&[""; 4], &on_three(12), Wish::default());
    assert_eq!(copied, 9);
    for node in 1..=4 {
        assert_eq!(after.iter().filter(|nodes| nodes.contains(&node)).count(), 9, "{after:?}");
    }
    assert_eq!(after.iter().filter(|nodes| nodes[0] == 4).count(), 3, "{after:?}");
    let again: Vec<_> = after.into_iter().map(|nodes| (nodes, 10)).collect();
    assert_eq!(planned(&[""; 4], &again, ALL).1, 0);
}

#[test]
fn only_the_wish_for_all_nodes_evens_out_counts_and_bytes() {
    let uneven = [(vec![1], 5), (vec![1], 5), (vec![1], 5), (vec![2], 5)];
    assert_eq!(planned(&[""; 2], &uneven, Wish::default()).1, 0);
    assert_eq!(planned(&[""; 2], &uneven, ALL).1, 1);
    let (after, copied) =
        planned(&[""; 2], &[(vec![1], 90), (vec![1], 80), (vec![2], 1), (vec![2], 2)], ALL);
    assert!(after[0] != after[1] && after[2] != after[3] && copied == 2, "{after:?}");
}

#[test]
fn no_partition_ends_in_fewer_racks_than_it_can_have() {
    let (after, copied) = planned(&["a", "b", "c", "a"], &on_three(12), Wish::default());
    assert!(
        after.iter().all(|nodes| nodes.contains(&2) && nodes.contains(&3)) && copied == 6,
        "{after:?}"
    );
    let (after, _) = planned(&["a", "a", "b", "c"], &on_three(1), ALL);
    assert_eq!(after, [[1, 4, 3]]);
}

#[test]
fn a_second_node_in_a_rack_does_not_give_that_rack_a_majority() {
    let before = Vec::from_iter((0..12).map(|it| (vec![it % 3 + 1, (it + 1) % 3 + 1, 4], 10)));
    let (after, copied) = planned(&["a", "a", "a", "b", "b"], &before, ALL);
    assert!(after.iter().all(|nodes| nodes.contains(&4) != nodes.contains(&5)), "{after:?}");
    assert_eq!(copied, 6);
}

#[test]
fn a_small_disk_gets_only_what_fits() {
    let copied = |partitions: &[_], wish, spare| {
        planned_within(&[""; 4], partitions, wish, &[(4, spare)]).map(|it| it.1)
    };
    assert_eq!(copied(&on_three(12), ALL, 56), Ok(4), "a fifth would nearly fill it");
    let four = Wish { all_nodes: false, replicas: Some(4) };
    assert_eq!(copied(&on_three(6), four, 67), Ok(6));
    assert_eq!(copied(&on_three(6), four, 65), Err(NoSpace(1)));
}

#[test]
fn a_full_node_gives_its_share_to_a_new_one_and_gets_nothing() {
    for wish in [Wish::default(), ALL] {
        let (after, copied) = planned_within(&[""; 4], &on_three(12), wish, &[(2, 0)]).unwrap();
        let count = |node| after.iter().filter(|nodes| nodes.contains(&node)).count();
        assert_eq!((copied, [1, 2, 3, 4].map(count)), (9, [9; 4]), "{after:?}");
    }
    let empty = vec![(vec![1], 0); 4];
    assert_eq!(planned_within(&[""; 2], &empty, ALL, &[(2, 0)]).unwrap().1, 0);
}

#[test]
fn a_full_or_nearly_full_node_is_relieved_although_it_has_the_fewest_replicas() {
    let partitions = [vec![(vec![1], 40); 2], vec![(vec![2], 1); 12]].concat();
    for (wish, spare) in [(Wish::default(), 0), (Wish::default(), 5), (ALL, 0), (ALL, 5)] {
        let (after, _) = planned_within(&[""; 3], &partitions, wish, &[(1, spare)]).unwrap();
        assert!(after[..2].iter().any(|nodes| *nodes != [1]), "{after:?}");
    }
    // Without `--replicas`, only empty nodes get any.
    let planned = planned_within(&[""; 2], &partitions, Wish::default(), &[(1, 0)]);
    assert_eq!(planned.unwrap().1, 0);
}

#[test]
fn more_replicas_spread_the_leaders() {
    let (after, copied) =
        planned(&[""; 3], &vec![(vec![1], 1); 6], Wish { all_nodes: false, replicas: Some(3) });
    let leads = |node| after.iter().filter(|nodes| nodes[0] == node).count();
    assert_eq!((copied, [1, 2, 3].map(leads)), (12, [2; 3]));
}
