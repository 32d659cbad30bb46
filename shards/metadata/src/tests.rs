//! Tests of the metadata state machine: its rules, its bytes, and that a snapshot restores it whole.

use std::sync::Arc;

use proptest::prelude::*;
use uuid::Uuid;
use wal::FieldError;

use super::ids::base64url;
use super::*;

fn topic_id(n: u128) -> TopicId {
    TopicId(Uuid::from_u128(n))
}

fn register(node: i32) -> Command {
    Command::RegisterBroker {
        node: NodeId(node),
        node_uuid: Uuid::from_u128(node as u128),
        endpoints: vec![Endpoint { name: "PLAINTEXT".into(), host: "h".into(), port: 9092 }],
        rack: None,
    }
}

fn new_topic(id: u128, name: &str, partitions: usize) -> NewTopic {
    NewTopic {
        id: topic_id(id),
        name: name.into(),
        partitions: vec![vec![NodeId(1)]; partitions],
        configs: vec![],
    }
}

fn create(id: u128, name: &str, partitions: usize) -> Command {
    Command::CreateTopics { topics: vec![new_topic(id, name, partitions)] }
}

fn one(state: &mut State, command: Command) -> Result<(), MetaError> {
    match state.apply(command, 7)? {
        Outcome::Each(results) => results.into_iter().next().expect("one item was asked for"),
        _ => Ok(()),
    }
}

fn with_broker() -> State {
    let mut state = State::new();
    one(&mut state, register(1)).unwrap();
    state
}

#[test]
fn a_cluster_is_formed_once() {
    let mut state = State::new();
    let form = |n| Command::FormCluster {
        cluster_id: Uuid::from_u128(n),
        feature_level: FEATURE_LEVEL,
        members: vec![],
    };
    assert!(!state.image().is_formed());
    one(&mut state, form(9)).unwrap();
    let version = state.image().version();
    one(&mut state, form(9)).unwrap();
    assert_eq!(state.image().version(), version, "repeating it changes nothing");
    assert_eq!(one(&mut state, form(10)), Err(MetaError::AlreadyFormed));
    assert_eq!(state.image().cluster_id(), "AAAAAAAAAAAAAAAAAAAACQ");
}

/// The id of a node that has lost its disk is not free: its replica of `__meta` has promised votes that
/// the new one does not know.
#[test]
fn a_node_is_admitted_once_and_bound_to_its_uuid() {
    let mut state = State::new();
    let admit =
        |node, uuid| Command::AdmitNode { node: NodeId(node), node_uuid: Uuid::from_u128(uuid) };
    assert_eq!(one(&mut state, admit(3, 3)), Err(MetaError::NotFormed));
    let initial_member =
        Member { node: NodeId(1), uuid: Uuid::from_u128(1), replica: ReplicaId(2) };
    let (cluster_id, feature_level) = (Uuid::from_u128(9), FEATURE_LEVEL);
    let found = Command::FormCluster { cluster_id, feature_level, members: vec![initial_member] };
    one(&mut state, found).unwrap();
    one(&mut state, admit(1, 1)).unwrap();
    assert_eq!(state.image().member(NodeId(1)), Some(&initial_member));
    assert_eq!(one(&mut state, admit(1, 7)), Err(MetaError::BrokerIdTaken { node: NodeId(1) }));

    one(&mut state, admit(3, 3)).unwrap();
    let admitted = *state.image().member(NodeId(3)).unwrap();
    one(&mut state, admit(3, 3)).unwrap();
    assert_eq!(state.image().member(NodeId(3)), Some(&admitted));
    assert_eq!(one(&mut state, admit(3, 4)), Err(MetaError::BrokerIdTaken { node: NodeId(3) }));
    one(&mut state, admit(4, 4)).unwrap();
    // Once it is removed, another one may have its id, but never its replica.
    one(&mut state, Command::UnregisterBroker { node: NodeId(3) }).unwrap();
    one(&mut state, admit(3, 5)).unwrap();
    let replicas: Vec<u64> = state.image().members().map(|member| member.replica.0).collect();
    assert_eq!(replicas, [2, (1 << 16) + 2, (1 << 16) + 1]);
}

#[test]
fn uuids_have_kafkas_text_form() {
    // The pair stands in Kafka's own quick start.
    let id = Uuid::from_u128(0xe0bea0de74a14fe78c0ad2bef97f3ab3);
    assert_eq!(base64url(id), "4L6g3nShT-eMCtK--X86sw");
    assert_eq!(TopicId::from_random([0xf8; 16]), None, "would start with a dash");
    let id = TopicId::from_random([1; 16]).unwrap();
    assert_eq!(id.0.get_version_num(), 4);
}

#[test]
fn a_topic_is_found_by_name_id_and_group() {
    let mut state = with_broker();
    one(&mut state, create(5, "a", 3)).unwrap();
    one(&mut state, create(6, "b", 2)).unwrap();
    let more = MorePartitions { topic: topic_id(5), expected: 3, added: vec![vec![NodeId(1)]; 2] };
    one(&mut state, Command::CreatePartitions { topics: vec![more] }).unwrap();

    let image = state.image();
    let a = image.topic("a").unwrap();
    assert_eq!(a.partitions.iter().map(|p| p.group.0).collect::<Vec<_>>(), [1, 2, 3, 6, 7]);
    assert!(Arc::ptr_eq(a, image.topic_by_id(topic_id(5)).unwrap()));
    for topic in image.topics() {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let found = image.partition_by_group(partition.group).unwrap();
            assert_eq!((found.topic.id, found.number), (topic.id, number));
        }
    }
    assert!(image.partition_by_group(META_GROUP).is_none());
    assert!(image.partition_by_group(GroupId(8)).is_none());
    assert!(a.partition(-1).is_none() && a.partition(5).is_none());
    let from_b: Vec<_> = image.topics_from("aa").map(|t| t.name.to_string()).collect();
    assert_eq!(from_b, ["b"]);
}

#[test]
fn groups_and_replicas_are_never_given_twice() {
    let mut state = with_broker();
    one(&mut state, create(5, "a", 2)).unwrap();
    let first = state.image().topic("a").unwrap().partitions.clone();
    one(&mut state, Command::DeleteTopics { topics: vec![topic_id(5)] }).unwrap();
    assert!(state.image().topic("a").is_none());
    assert!(state.image().partition_by_group(first[1].group).is_none());
    one(&mut state, create(6, "a", 1)).unwrap();
    let second = state.image().topic("a").unwrap().partitions.clone();
    assert!(second[0].group > first[1].group);
    assert!(second[0].replicas[0].id > first[1].replicas[0].id);
}

/// What clients may have seen of the leader epochs of a name, against where its next topic begins.
#[test]
fn a_topic_begins_above_every_epoch_that_its_name_had() {
    let mut state = with_broker();
    let mut seen = Term(0);
    let delete = |id| Command::DeleteTopics { topics: vec![topic_id(id)] };
    for (incarnation, elections) in (5..).zip([1, 3, 8, 9, 40, 0, 1]) {
        one(&mut state, create(incarnation, "t", 1)).unwrap();
        let begins = state.image().topic("t").unwrap().partitions[0].first_term.next();
        assert!(begins > seen, "epoch {begins} after {seen}");
        seen = begins;
        for _ in 0..elections {
            // As a node does that starts again.
            seen = seen.next();
            if seen > state.image().epochs_max() {
                one(&mut state, Command::ReserveEpochs { term: seen }).unwrap();
            }
            assert!(seen <= state.image().epochs_max());
        }
        // Another topic that stays, and a partition that comes later.
        one(&mut state, create(100 + incarnation, &format!("other{incarnation}"), 1)).unwrap();
        let added = vec![vec![NodeId(1)]];
        let more = MorePartitions { topic: topic_id(incarnation), expected: 1, added };
        one(&mut state, Command::CreatePartitions { topics: vec![more] }).unwrap();
        seen = seen.max(state.image().topic("t").unwrap().partitions[1].first_term.next());
        one(&mut state, delete(incarnation)).unwrap();
        state = State::restore(&state.snapshot()).unwrap();
    }
    // Far beyond what a cluster sees, terms still fit into 31 bits.
    one(&mut state, Command::ReserveEpochs { term: Term(u64::MAX) }).unwrap();
    one(&mut state, create(50, "t", 1)).unwrap();
    one(&mut state, delete(50)).unwrap();
    one(&mut state, create(51, "t", 1)).unwrap();
    assert_eq!(state.image().topic("t").unwrap().partitions[0].first_term, Term(1 << 30));
}

#[test]
fn what_a_topic_may_not_be() {
    let mut state = with_broker();
    one(&mut state, create(5, "a.b", 1)).unwrap();
    let before = state.clone();
    let exists = MetaError::TopicExists { name: "a.b".into() };
    assert_eq!(one(&mut state, create(6, "a.b", 1)), Err(exists));
    let collides = MetaError::TopicCollides { name: "a_b".into(), existing: "a.b".into() };
    assert_eq!(one(&mut state, create(6, "a_b", 1)), Err(collides));
    assert_eq!(one(&mut state, create(5, "c", 1)), Err(MetaError::TopicIdInUse(topic_id(5))));
    let bad = MetaError::BadAssignment { name: "c".into() };
    assert_eq!(one(&mut state, create(6, "c", 0)), Err(bad.clone()));
    let mut twice = new_topic(6, "c", 1);
    twice.partitions = vec![vec![NodeId(1), NodeId(1)]];
    assert_eq!(one(&mut state, Command::CreateTopics { topics: vec![twice.clone()] }), Err(bad));
    twice.partitions = vec![vec![NodeId(9)]];
    let command = Command::CreateTopics { topics: vec![twice] };
    assert_eq!(one(&mut state, command), Err(MetaError::UnknownBroker(NodeId(9))));
    assert_eq!(state, before, "a refused command leaves no trace, not even in the ids to give");
}

#[test]
fn one_bad_topic_does_not_fail_the_others() {
    let mut state = with_broker();
    let topics = vec![new_topic(5, "a", 1), new_topic(6, "a", 1), new_topic(7, "b", 1)];
    let outcome = state.apply(Command::CreateTopics { topics }, 1).unwrap();
    let exists = Err(MetaError::TopicExists { name: "a".into() });
    assert_eq!(outcome, Outcome::Each(vec![Ok(()), exists, Ok(())]));
}

#[test]
fn partitions_are_added_to_the_count_that_was_seen() {
    let mut state = with_broker();
    one(&mut state, create(5, "a", 2)).unwrap();
    let more =
        |expected| MorePartitions { topic: topic_id(5), expected, added: vec![vec![NodeId(1)]] };
    let stale = one(&mut state, Command::CreatePartitions { topics: vec![more(1)] });
    assert_eq!(stale, Err(MetaError::PartitionCountChanged { expected: 1, found: 2 }));
    one(&mut state, Command::CreatePartitions { topics: vec![more(2)] }).unwrap();
    assert_eq!(state.image().topic("a").unwrap().partitions.len(), 3);
}

#[test]
fn brokers_come_and_go() {
    let mut state = with_broker();
    let version = state.image().version();
    one(&mut state, register(1)).unwrap();
    assert_eq!(state.image().version(), version, "the same registration changes nothing");
    let Command::RegisterBroker { endpoints, rack, .. } = register(1) else { unreachable!() };
    let other = Command::RegisterBroker {
        node: NodeId(1),
        node_uuid: Uuid::from_u128(77),
        endpoints,
        rack,
    };
    assert_eq!(one(&mut state, other), Err(MetaError::BrokerIdTaken { node: NodeId(1) }));
    one(&mut state, create(5, "a", 1)).unwrap();
    let remove = |node| Command::UnregisterBroker { node: NodeId(node) };
    let in_use = MetaError::BrokerInUse { node: NodeId(1), topic: "a".to_owned() };
    assert_eq!(one(&mut state, remove(1)), Err(in_use));
    assert_eq!(one(&mut state, remove(2)), Err(MetaError::UnknownBroker(NodeId(2))));
    one(&mut state, Command::DeleteTopics { topics: vec![topic_id(5)] }).unwrap();
    one(&mut state, remove(1)).unwrap();
    assert_eq!(state.image().brokers().len(), 0);
}

/// A node is removed with its disk. Partitions whose majority is elsewhere get another replica there.
#[test]
fn a_removed_node_leaves_places_for_its_successor() {
    let mut state = with_broker();
    for node in [2, 3] {
        one(&mut state, register(node)).unwrap();
    }
    let nodes = |ids: &[i32]| -> Assignment { ids.iter().copied().map(NodeId).collect() };
    let mut new = |id, name: &str, replicas: &[i32]| {
        let Command::CreateTopics { mut topics } = create(id, name, 1) else { unreachable!() };
        topics[0].partitions = vec![nodes(replicas)];
        one(&mut state, Command::CreateTopics { topics }).unwrap();
    };
    new(5, "three", &[1, 2, 3]);
    new(6, "two", &[2, 3]);
    let remove = Command::UnregisterBroker { node: NodeId(3) };
    let in_use = MetaError::BrokerInUse { node: NodeId(3), topic: "two".to_owned() };
    assert_eq!(one(&mut state, remove.clone()), Err(in_use));
    one(&mut state, Command::DeleteTopics { topics: vec![topic_id(6)] }).unwrap();
    let before = state.image().topic("three").unwrap().partitions[0].clone();
    one(&mut state, remove).unwrap();
    let after = state.image().topic("three").unwrap().partitions[0].clone();
    assert_eq!(after.replicas[..2], before.replicas[..2]);
    assert_eq!(after.replicas[2].node, NodeId(3));
    assert!(after.replicas[2].id > before.replicas[2].id, "no replica returns");
    assert_eq!(after.wanted(), after.replicas);
    // The new replica is empty, so the others are needed.
    let in_use = |node| MetaError::BrokerInUse { node: NodeId(node), topic: "three".to_owned() };
    let remove = |node| Command::UnregisterBroker { node: NodeId(node) };
    assert_eq!(one(&mut state, remove(2)), Err(in_use(2)));
    // The removed node may have run on and filled the new replica: its successor has another one.
    let cluster_id = Uuid::from_u128(9);
    let found = Command::FormCluster { cluster_id, feature_level: FEATURE_LEVEL, members: vec![] };
    one(&mut state, found).unwrap();
    one(&mut state, Command::AdmitNode { node: NodeId(3), node_uuid: Uuid::from_u128(33) })
        .unwrap();
    let admitted = state.image().topic("three").unwrap().partitions[0].clone();
    assert!(admitted.replicas[2].id > after.replicas[2].id);
    // It may die as well before it has everything.
    one(&mut state, remove(3)).unwrap();
    let last = state.image().topic("three").unwrap().partitions[0].clone();
    let began = last.reassignment.expect("it is not finished").began;
    one(&mut state, Command::FinishReassignment { group: last.group, began }).unwrap();
    assert_eq!(state.image().topic("three").unwrap().partitions[0].reassignment, None);
    one(&mut state, remove(2)).unwrap();
}

/// A partition whose only records are on node 1 moves to nodes 2 and 3.
#[test]
fn a_node_stays_while_its_partitions_move() {
    let mut state = with_broker();
    for node in [2, 3] {
        one(&mut state, register(node)).unwrap();
    }
    one(&mut state, create(5, "a", 1)).unwrap();
    let group = state.image().topic("a").unwrap().partitions[0].group;
    one(
        &mut state,
        Command::ReassignPartitions { partitions: vec![(group, vec![NodeId(2), NodeId(3)])] },
    )
    .unwrap();
    let in_use = MetaError::BrokerInUse { node: NodeId(1), topic: "a".to_owned() };
    assert_eq!(one(&mut state, Command::UnregisterBroker { node: NodeId(1) }), Err(in_use));
}

/// Node 1 gives its replica to node 3, is stopped in that, and leaves in the end.
#[test]
fn a_decommissioning_node_gets_no_replicas_and_goes_without_any() {
    let mut state = with_broker();
    one(&mut state, register(2)).unwrap();
    let decommission = |node, step| Command::Decommission { node: NodeId(node), step };
    let nodes = |ids: &[i32]| -> Assignment { ids.iter().copied().map(NodeId).collect() };
    let Command::CreateTopics { mut topics } = create(5, "a", 1) else { unreachable!() };
    topics[0].partitions = vec![nodes(&[1, 2])];
    one(&mut state, Command::CreateTopics { topics }).unwrap();
    let before = state.clone();
    let too_few =
        MetaError::TooFewBrokers { node: NodeId(1), topic: "a".into(), replicas: 2, left: 1 };
    let topic = "__consumer_offsets".into();
    let advice =
        MetaError::TooFewBrokers { node: NodeId(1), topic, replicas: 2, left: 1 }.to_string();
    assert!(advice.contains("offsets_topic_replication_factor") && !advice.contains("delete"));
    assert_eq!(one(&mut state, decommission(1, DecommissionStep::Begin)), Err(too_few));
    assert_eq!(
        one(&mut state, decommission(3, DecommissionStep::Begin)),
        Err(MetaError::UnknownBroker(NodeId(3)))
    );
    assert_eq!(
        one(&mut state, decommission(1, DecommissionStep::Cancel)),
        Err(MetaError::NotDecommissioning(NodeId(1)))
    );
    one(&mut state, decommission(1, DecommissionStep::Finish)).unwrap();
    assert_eq!(state, before);

    one(&mut state, register(3)).unwrap();
    one(&mut state, decommission(1, DecommissionStep::Begin)).unwrap();
    assert_eq!(one(&mut state, create(6, "b", 1)), Err(MetaError::Decommissioning(NodeId(1))));
    assert_eq!(State::restore(&state.snapshot()), Ok(state.clone()));
    let partition = |state: &State| state.image().topic("a").unwrap().partitions[0].clone();
    let group = partition(&state).group;
    let go = Command::ReassignPartitions { partitions: vec![(group, nodes(&[3, 2]))] };
    one(&mut state, go.clone()).unwrap();
    one(&mut state, decommission(1, DecommissionStep::Finish)).unwrap();
    assert!(state.image().broker(NodeId(1)).is_some(), "it still has a replica");
    one(&mut state, decommission(1, DecommissionStep::Cancel)).unwrap();
    let stays: Assignment = partition(&state).wanted().iter().map(|it| it.node).collect();
    assert_eq!(stays, nodes(&[1, 2]));

    one(&mut state, decommission(1, DecommissionStep::Begin)).unwrap();
    one(&mut state, go).unwrap();
    let began = partition(&state).reassignment.unwrap().began;
    one(&mut state, Command::FinishReassignment { group, began }).unwrap();
    one(&mut state, decommission(1, DecommissionStep::Finish)).unwrap();
    assert_eq!((state.image().broker(NodeId(1)), state.image().decommissioning().len()), (None, 0));
}

#[test]
fn configurations_are_merged_or_replaced() {
    let mut state = with_broker();
    let alter = |resource: &ConfigResource, replace, changes: &[(&str, Option<&str>)]| {
        let change = |(name, value): &(&str, Option<&str>)| ConfigChange {
            name: (*name).into(),
            value: value.map(Into::into),
        };
        let changes = changes.iter().map(change).collect();
        let resource = resource.clone();
        Command::AlterConfigs { resources: vec![AlteredResource { resource, replace, changes }] }
    };
    let configs = |state: &State, resource: &ConfigResource| -> Vec<(String, String)> {
        let image = state.image();
        let configs = image.configs(resource).cloned().unwrap_or_default();
        configs.iter().map(|(k, v)| (k.clone(), v.clone())).collect()
    };
    one(&mut state, create(5, "t", 1)).unwrap();
    let topic = ConfigResource::Topic(topic_id(5));
    let all = [topic.clone(), ConfigResource::AllBrokers, ConfigResource::Group("g".into())];
    for resource in &all {
        one(&mut state, alter(resource, false, &[("x", Some("1")), ("y", Some("2"))])).unwrap();
        one(&mut state, alter(resource, false, &[("y", None), ("never", None)])).unwrap();
        assert_eq!(configs(&state, resource), [("x".into(), "1".into())]);
        one(&mut state, alter(resource, true, &[("z", Some("3"))])).unwrap();
        assert_eq!(configs(&state, resource), [("z".into(), "3".into())]);
        let version = state.image().version();
        one(&mut state, alter(resource, false, &[("z", Some("3"))])).unwrap();
        assert_eq!(state.image().version(), version, "the same value changes nothing");
        one(&mut state, alter(resource, true, &[])).unwrap();
        assert_eq!(configs(&state, resource), []);
    }
    assert_eq!(state.image().configured().count(), 0, "what is empty is forgotten");
    let gone = ConfigResource::Topic(topic_id(6));
    let unknown = Err(MetaError::UnknownTopic(topic_id(6)));
    assert_eq!(one(&mut state, alter(&gone, false, &[("x", Some("1"))])), unknown);
}

#[test]
fn producer_ids_come_in_blocks() {
    let mut state = with_broker();
    let allocate = Command::AllocateProducerIds { node: NodeId(1) };
    for first in [0, 1000, 2000] {
        let block = state.apply(allocate.clone(), 0).unwrap();
        assert_eq!(block, Outcome::ProducerIds { first, count: 1000 });
    }
    let restored = State::restore(&state.snapshot()).unwrap();
    assert_eq!(restored.next_producer_id, 3000);
    state.next_producer_id = i64::MAX - 999;
    assert_eq!(state.apply(allocate, 0), Err(MetaError::ProducerIdsExhausted));
}

#[test]
fn an_image_in_use_never_changes() {
    let mut state = with_broker();
    one(&mut state, create(5, "a", 1)).unwrap();
    let held = state.image();
    let copy = Image::clone(&held);
    one(&mut state, create(6, "b", 1)).unwrap();
    one(&mut state, Command::DeleteTopics { topics: vec![topic_id(5)] }).unwrap();
    assert_eq!(*held, copy);
    assert!(held.topic("a").is_some() && state.image().topic("a").is_none());
}

#[test]
fn commands_have_fixed_bytes() {
    let topic = NewTopic {
        id: topic_id(1),
        name: "t".into(),
        partitions: vec![vec![NodeId(1), NodeId(2)]],
        configs: vec![("k".into(), "v".into())],
    };
    let bytes = Command::CreateTopics { topics: vec![topic] }.encode(258);
    let mut expected = vec![1, 4, 2, 1, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0];
    expected.extend([0; 15]);
    expected.extend([1, 1, 0, 0, 0, b't', 1, 0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0]);
    expected.extend([1, 0, 0, 0, 1, 0, 0, 0, b'k', 1, 0, 0, 0, b'v']);
    assert_eq!(bytes[..], expected[..]);

    let alter = Command::AlterConfigs {
        resources: vec![AlteredResource {
            resource: ConfigResource::Broker(NodeId(-2)),
            replace: true,
            changes: vec![ConfigChange { name: "k".into(), value: None }],
        }],
    };
    let mut expected = vec![1, 7, 255, 255, 255, 255, 255, 255, 255, 255, 1, 0, 0, 0];
    expected.extend([2, 254, 255, 255, 255, 1, 1, 0, 0, 0, 1, 0, 0, 0, b'k', 0]);
    assert_eq!(alter.encode(-1)[..], expected[..]);
}

/// A node that keeps its replica keeps its id; a node that gets one anew gets another id. A leader that reports
/// the end of an older reassignment changes nothing.
#[test]
fn replicas_move_and_return_under_new_ids() {
    let mut state = State::new();
    (1..=3).for_each(|node| one(&mut state, register(node)).unwrap());
    one(&mut state, create(5, "t", 1)).unwrap();
    let group = state.image().topic("t").unwrap().partitions[0].group;
    let nodes = |nodes: &[i32]| nodes.iter().copied().map(NodeId).collect::<Assignment>();
    let placed = |state: &State| {
        let partition = state.image().topic("t").unwrap().partitions[0].clone();
        partition.replicas.iter().map(|it| (it.node.0, it.id.0 - (1 << 16))).collect::<Vec<_>>()
    };
    let start = |state: &mut State, to: &[i32]| {
        one(state, Command::ReassignPartitions { partitions: vec![(group, nodes(to))] })
    };
    let began = |state: &State| {
        state.image().topic("t").unwrap().partitions[0]
            .reassignment
            .as_ref()
            .map_or(0, |it| it.began)
    };
    let finish = |state: &mut State, began| {
        one(state, Command::FinishReassignment { group, began }).unwrap()
    };
    start(&mut state, &[2, 1]).unwrap();
    let older = began(&state);
    assert_eq!(placed(&state), [(1, 0), (2, 1)]);
    start(&mut state, &[2, 3]).unwrap();
    finish(&mut state, older);
    assert_eq!(placed(&state), [(1, 0), (2, 1), (3, 2)], "that move is not the current one");
    let newest = began(&state);
    finish(&mut state, newest);
    assert_eq!(placed(&state), [(2, 1), (3, 2)]);
    start(&mut state, &[1]).unwrap();
    assert_eq!(placed(&state), [(2, 1), (3, 2), (1, 3)]);
    start(&mut state, &[]).unwrap();
    let newest = began(&state);
    finish(&mut state, newest);
    assert_eq!(placed(&state), [(2, 1), (3, 2)], "the move was taken back");
    assert_eq!(start(&mut state, &[4]), Err(MetaError::UnknownBroker(NodeId(4))));
    assert_eq!(State::restore(&state.snapshot()).unwrap(), state);
}

#[test]
fn a_snapshot_has_fixed_bytes() {
    let mut state = with_broker();
    one(&mut state, create(5, "t", 1)).unwrap();
    let bytes = state.snapshot();
    assert_eq!(bytes.len(), 261);
    assert_eq!(&bytes[..20], b"CHRMETA\n\x02\0\0\0\xed\0\0\0\0\0\0\0");
    // In version 1, nothing is between the members and the brokers: here two empty lists, of which it has one.
    let mut first = bytes[..bytes.len() - 4].to_vec();
    assert_eq!(first.splice(98..102, []).collect::<Vec<_>>(), [0; 4]);
    (first[8], first[12]) = (1, 0xe9);
    let checksum = crc32c::crc32c(&first);
    // Computed from that version's description by another program; it stands for all bytes before it.
    assert_eq!(checksum, 0x8155_8362);
    first.extend(checksum.to_le_bytes());
    assert_eq!(State::restore(&first), Ok(state));
}

#[test]
fn corrupt_and_newer_bytes_are_refused_by_name() {
    let mut state = with_broker();
    one(&mut state, create(5, "t", 1)).unwrap();
    let bytes = state.snapshot();
    for cut in 0..bytes.len() {
        assert!(State::restore(&bytes[..cut]).is_err());
    }
    for position in 0..bytes.len() {
        let mut corrupt = bytes.to_vec();
        corrupt[position] ^= 4;
        assert!(State::restore(&corrupt).is_err(), "a flipped bit at {position} went unnoticed");
    }
    let mut newer = bytes[..bytes.len() - 4].to_vec();
    newer[8] = 15;
    let checksum = crc32c::crc32c(&newer);
    newer.extend(checksum.to_le_bytes());
    let error = State::restore(&newer).unwrap_err();
    assert_eq!(
        error.to_string(),
        "this metadata snapshot has version 15, but this release supports versions up to 14; run the \
         newer release that wrote it"
    );
    let mut command = register(1).encode(0).to_vec();
    command[0] = 9;
    assert!(matches!(Command::decode(&command), Err(DecodeError::Version { found: 9, .. })));
    let hostile = [1, 5, 0, 0, 0, 0, 0, 0, 0, 0, 255, 255, 255, 255];
    assert!(matches!(Command::decode(&hostile), Err(DecodeError::Field(FieldError::Count { .. }))));
}

fn names() -> impl Strategy<Value = String> {
    "[ab][._]?[ab]?"
}

fn nodes() -> impl Strategy<Value = NodeId> {
    (1..4).prop_map(NodeId)
}

fn assignments() -> impl Strategy<Value = Vec<Assignment>> {
    prop::collection::vec(prop::collection::vec(nodes(), 0..3), 0..4)
}

fn ids() -> impl Strategy<Value = TopicId> {
    (0..12u128).prop_map(topic_id)
}

fn resources() -> impl Strategy<Value = ConfigResource> {
    prop_oneof![
        ids().prop_map(ConfigResource::Topic),
        nodes().prop_map(ConfigResource::Broker),
        Just(ConfigResource::AllBrokers),
        names().prop_map(ConfigResource::Group),
        names().prop_map(ConfigResource::ClientMetrics),
    ]
}

fn commands() -> impl Strategy<Value = Command> {
    let pairs = || prop::collection::vec((names(), names()), 0..3);
    let changes = prop::collection::vec((names(), prop::option::of(names())), 0..3);
    prop_oneof![
        (0..2u128).prop_map(|n| Command::FormCluster {
            cluster_id: Uuid::from_u128(n),
            feature_level: 27,
            members: vec![Member {
                node: NodeId(1),
                uuid: Uuid::from_u128(1),
                replica: ReplicaId(2)
            }],
        }),
        (nodes(), 0..3u128).prop_map(|(node, uuid)| {
            Command::AdmitNode { node, node_uuid: Uuid::from_u128(uuid) }
        }),
        (1..4i32).prop_map(register),
        nodes().prop_map(|node| Command::UnregisterBroker { node }),
        (ids(), names(), assignments(), pairs()).prop_map(|(id, name, partitions, configs)| {
            Command::CreateTopics { topics: vec![NewTopic { id, name, partitions, configs }] }
        }),
        prop::collection::vec(ids(), 0..3).prop_map(|topics| Command::DeleteTopics { topics }),
        (ids(), 0..6u32, assignments()).prop_map(|(topic, expected, added)| {
            Command::CreatePartitions { topics: vec![MorePartitions { topic, expected, added }] }
        }),
        (resources(), any::<bool>(), changes).prop_map(|(resource, replace, changes)| {
            let change = |(name, value)| ConfigChange { name, value };
            let changes = changes.into_iter().map(change).collect();
            let altered = AlteredResource { resource, replace, changes };
            Command::AlterConfigs { resources: vec![altered] }
        }),
        nodes().prop_map(|node| Command::AllocateProducerIds { node }),
        (20..30i16).prop_map(|level| Command::SetFeatureLevel { level }),
        (0..40u64).prop_map(|term| Command::ReserveEpochs { term: Term(term) }),
        (1..5u64, prop::collection::vec(nodes(), 0..3)).prop_map(|(group, to)| {
            Command::ReassignPartitions { partitions: vec![(GroupId(group), to)] }
        }),
        (1..5u64, 0..9u64).prop_map(|(group, began)| Command::FinishReassignment {
            group: GroupId(group),
            began
        }),
        (nodes(), 0..3usize).prop_map(|(node, step)| {
            let step =
                [DecommissionStep::Begin, DecommissionStep::Cancel, DecommissionStep::Finish][step];
            Command::Decommission { node, step }
        }),
        (nodes(), 0..40u64, prop::collection::vec(1..5u64, 0..3)).prop_map(
            |(node, term, empty)| {
                let empty = empty.into_iter().map(GroupId).collect();
                Command::KeepOnly { node, term: Term(term), empty }
            }
        ),
    ]
}

proptest! {
    #[test]
    fn commands_survive_their_encoding(command in commands(), now_ms in any::<i64>()) {
        prop_assert_eq!(Command::decode(&command.encode(now_ms)), Ok((now_ms, command)));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = Command::decode(&bytes);
        let _ = State::restore(&bytes);
    }

    /// A node that restarts from a snapshot goes on exactly as one that never stopped.
    #[test]
    fn a_restored_state_is_equal_and_stays_equal(
        before in prop::collection::vec(commands(), 0..30),
        after in prop::collection::vec(commands(), 0..10),
    ) {
        let mut state = State::new();
        for (now_ms, command) in (0..).zip(before) {
            let version = state.image().version();
            let old = state.image();
            let _ = state.apply(command, now_ms);
            prop_assert_eq!(state.image().version() == version, *old == *state.image());
        }
        let mut restored = State::restore(&state.snapshot()).unwrap();
        prop_assert_eq!(&restored, &state);
        for (now_ms, command) in (100..).zip(after) {
            prop_assert_eq!(restored.apply(command.clone(), now_ms), state.apply(command, now_ms));
        }
        prop_assert_eq!(restored.snapshot(), state.snapshot());
        prop_assert_eq!(restored, state);
    }
}

#[test]
fn changes_name_exactly_the_topics_that_differ() {
    let mut state = with_broker();
    for (id, name) in [(1, "a"), (2, "b"), (3, "c"), (4, "d")] {
        one(&mut state, create(id, name, 2)).unwrap();
    }
    let old = state.image();
    one(&mut state, register(2)).unwrap();
    assert!(state.image().topics_changed_since(&old).is_empty());
    one(&mut state, Command::DeleteTopics { topics: vec![topic_id(2)] }).unwrap();
    one(&mut state, create(5, "b", 1)).unwrap();
    one(&mut state, create(6, "e", 1)).unwrap();
    let group = old.topic("c").unwrap().partitions[1].group;
    let partitions = vec![(group, vec![NodeId(2), NodeId(1)])];
    one(&mut state, Command::ReassignPartitions { partitions }).unwrap();
    let new = state.image();
    let id = |topic: &Option<Arc<Topic>>| topic.as_ref().map_or(0, |it| it.id.0.as_u128());
    let changes = new.topics_changed_since(&old);
    let ids: Vec<_> = changes.iter().map(|it| (id(&it.old), id(&it.new))).collect();
    assert_eq!(ids, [(2, 0), (0, 5), (3, 3), (0, 6)]);
    let tally = new.tally();
    assert_eq!(tally.replicas, [(NodeId(1), 8), (NodeId(2), 1)].into());
    assert_eq!(tally.follows, [((NodeId(2), NodeId(1)), 1)].into());
    assert_eq!(tally.reassigning, [group].into());
}

/// A restore of the topic with this name, or of the cluster.
fn begin_restore(id: u64, name: Option<&str>) -> RestoreStep {
    let topic =
        name.map(|name| RestoredTopic { source: topic_id(4), id: topic_id(5), name: name.into() });
    let restore =
        Restore { id, point: 2, newest: 3, topic, with_offsets: true, ..Restore::default() };
    RestoreStep::Begin { restore, epochs_max: Term(0x7000), next_producer_id: 0x9000 }
}

fn take(state: &mut State, step: RestoreStep) -> Result<(), MetaError> {
    one(state, Command::Restore { step })
}

#[test]
fn the_steps_of_a_restore_are_pinned_byte_by_byte() {
    let number = u64::to_le_bytes;
    let (source, id) = (4_u128.to_be_bytes(), 5_u128.to_be_bytes());
    let begin = |topic: &[u8]| {
        let (first, last) = ([1, 2, 3].map(number).concat(), [0x7000, 0x9000].map(number).concat());
        [&[1][..], &first, topic, &[1, 0, 0, 0], &last].concat()
    };
    let short = |kind: u8| [&[kind][..], &number(9)].concat();
    let head = [1, 24, 2, 0, 0, 0, 0, 0, 0, 0];
    for (step, body) in [
        (begin_restore(1, None), begin(&[0])),
        (begin_restore(1, Some("t")), begin(&[&[1][..], &source, &id, b"\x01\0\0\0t"].concat())),
        (RestoreStep::Prepare(9), short(2)),
        (RestoreStep::AcceptLoss(9), short(3)),
        (RestoreStep::Finish(9), short(4)),
        (RestoreStep::Cancel(9), short(5)),
    ] {
        let (command, bytes) = (Command::Restore { step }, [&head[..], &body].concat());
        assert_eq!(command.format_level(), BUCKET_LEVEL);
        assert_eq!(command.encode(2)[..], bytes);
        assert_eq!(Command::decode(&bytes), Ok((2, command)));
        assert!((0..bytes.len()).all(|cut| Command::decode(&bytes[..cut]).is_err()));
    }
    let unknown = Command::decode(&[&head[..], &short(6)].concat());
    assert!(matches!(unknown, Err(DecodeError::Kind { found: 6, .. })));
}

#[test]
fn one_restore_runs_at_a_time_and_only_its_own_steps_count() {
    use RestoreStep::*;
    let mut state = with_broker();
    take(&mut state, begin_restore(1, None)).unwrap();
    assert_eq!(state.next_producer_id(), 0x9000);
    let begun = state.clone();
    assert_eq!(take(&mut state, begin_restore(2, None)), Err(MetaError::RestoreIsRunning));
    // That of a whole cluster cannot be cancelled.
    for step in [begin_restore(1, None), Prepare(2), AcceptLoss(2), Finish(2), Cancel(2), Cancel(1)]
    {
        take(&mut state, step).unwrap();
        assert_eq!(state, begun);
    }
    one(&mut state, create(8, "a", 1)).unwrap();
    take(&mut state, Prepare(1)).unwrap();
    take(&mut state, AcceptLoss(1)).unwrap();
    let image = state.image();
    assert!(image.restore().is_some_and(|it| it.is_prepared && it.accepts_loss));
    assert!(image.is_restoring(image.topic("a").unwrap()));
    take(&mut state, Finish(1)).unwrap();
    assert!(!state.image().is_restoring(image.topic("a").unwrap()));
    assert_eq!(take(&mut state, begin_restore(3, None)), Err(MetaError::HasTopics));
    let taken = take(&mut state, begin_restore(3, Some("a")));
    assert_eq!(taken, Err(MetaError::TopicExists { name: "a".into() }));
}

#[test]
fn the_restore_of_a_topic_and_its_topic_end_together() {
    let cancel = Command::Restore { step: RestoreStep::Cancel(1) };
    for end in [cancel, Command::DeleteTopics { topics: vec![topic_id(5)] }] {
        let mut state = with_broker();
        one(&mut state, create(8, "other", 1)).unwrap();
        take(&mut state, begin_restore(1, Some("t"))).unwrap();
        one(&mut state, create(5, "t", 1)).unwrap();
        let image = state.image();
        let is_restoring = |name| image.is_restoring(image.topic(name).unwrap());
        assert!(is_restoring("t") && !is_restoring("other"));
        one(&mut state, Command::DeleteTopics { topics: vec![topic_id(8)] }).unwrap();
        assert!(state.image().restore().is_some());
        one(&mut state, end).unwrap();
        assert!(state.image().restore().is_none() && state.image().topic("t").is_none());
    }
}

#[test]
fn a_snapshot_has_version_6_only_during_a_restore() {
    let mut state = with_broker();
    one(&mut state, Command::SetFormatLevel { level: BUCKET_LEVEL }).unwrap();
    let steps = [
        (begin_restore(1, Some("t")), 6),
        (RestoreStep::Prepare(1), 6),
        (RestoreStep::Finish(1), 5),
    ];
    for (step, version) in steps {
        take(&mut state, step).unwrap();
        let snapshot = state.snapshot();
        assert_eq!(snapshot[8..12], [version, 0, 0, 0]);
        assert_eq!(State::restore(&snapshot), Ok(state.clone()));
        // The restore is the last part before the checksum, and ends with its name and its flags.
        let (body, is_prepared) =
            (&snapshot[..snapshot.len() - 4], state.image().restore().map(|it| it.is_prepared));
        assert!(is_prepared.is_none_or(|it| body.ends_with(&[b't', 1, 0, 0, it.into()])));
    }
}
