//! The work that requests cause on a simulated node with many topics, ACLs and groups.
//!
//! Allocations stand for CPU time, because they are the same on any machine. A loop that allocates
//! nothing is not seen; `perf/scale.py` measures the time.

use std::cell::Cell;
use std::net::SocketAddr;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::*;
use net::client::Client;
use net::registry::advertised;
use net::schema::sample::{stretched, Palette, Shape};
use requests::text;
use rt::sim::{SimOptions, Simulation};
use shards::config::Options;

use crate::{frame, OWN};

const LARGE: usize = 10_000;

struct Node {
    sim: Simulation,
    address: SocketAddr,
}

struct Work {
    allocations: usize,
    bytes: usize,
    /// The most allocations in one poll.
    longest: usize,
    /// After the correlation id.
    response: Option<Bytes>,
}

fn name(number: usize) -> String {
    format!("topic-{number:05}")
}

fn create(numbers: Range<usize>) -> Bytes {
    let topics = numbers.map(|number| requests::new_topic(&name(number), 1, 1, &[]));
    frame(&requests::create_topics(topics, 60_000), 4)
}

/// Allows everybody to read these topics.
fn allow(numbers: Range<usize>) -> Bytes {
    let acl = create_acls_request::AclCreation::default()
        .with_resource_type(2)
        .with_principal(text("User:*"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    let acls = numbers.map(|number| acl.clone().with_resource_name(text(&name(number))));
    frame(&CreateAclsRequest::default().with_creations(acls.collect()), 1)
}

impl Node {
    fn with(topics: usize) -> Node {
        let machine =
            SimOptions { tasks_per_turn_max: 1, net_fragment: false, ..SimOptions::default() };
        let sim = Simulation::new(1, machine);
        let id = sim.add_node("broker", 1, async |shard| {
            let mut options = Options::new(shards::metadata::NodeId(1), "/data".into());
            (options.wal_budget_bytes, options.disk_reserve_bytes) = (64 << 20, 0);
            options.security.has_acls = true;
            options.security.super_users = vec!["User:ANONYMOUS".into()];
            options.replica_recovery.scan_bytes_per_second = 0;
            let _broker = bootstrap::start(&shard, &Arc::new(options), |_| {}).await.unwrap();
            std::future::pending().await
        });
        sim.run_for(Duration::from_secs(3));
        let node = Node { address: SocketAddr::new(sim.address(id), 9092), sim };
        node.send(create(0..topics));
        node.send(allow(0..topics));
        node.send(frame(&FindCoordinatorRequest::default().with_key(text("g")), 1));
        node
    }

    /// Includes what the node does just after its response.
    fn send(&self, request: Bytes) -> Work {
        self.send_all(vec![request])
    }

    fn send_all(&self, requests: Vec<Bytes>) -> Work {
        let result = Rc::new(Cell::new(None));
        let (address, slot) = (self.address, result.clone());
        self.sim.add_node("client", 1, move |shard| {
            let (requests, slot) = (requests.clone(), slot.clone());
            async move {
                let mut client = Client::connect(&shard, address, "test").await.unwrap();
                let mut response = None;
                for request in requests {
                    client.send_bytes(request).await.unwrap();
                    let received = shard.timeout(Duration::from_secs(5), client.receive_frame());
                    response = received.await.ok().and_then(Result::ok);
                }
                shard.sleep(Duration::from_millis(20)).await;
                slot.set(Some(response.map(|frame| frame.slice(4..))));
            }
        });
        let first = OWN.get();
        let mut longest = 0;
        loop {
            let [before, _] = OWN.get();
            assert!(self.sim.step());
            let [allocations, bytes] = OWN.get();
            longest = longest.max(allocations - before);
            if let Some(response) = result.take() {
                return Work {
                    allocations: allocations - first[0],
                    bytes: bytes - first[1],
                    longest,
                    response,
                };
            }
        }
    }
}

/// Requests of every API with empty arrays and with one element, and those that ask for everything.
fn short_requests() -> Vec<Bytes> {
    let any_acl = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let mut all = vec![
        frame(&MetadataRequest::default().with_topics(None), 12),
        frame(&DescribeLogDirsRequest::default().with_topics(None), 4),
        frame(&ElectLeadersRequest::default().with_topic_partitions(None), 2),
        frame(&ListPartitionReassignmentsRequest::default().with_topics(None), 0),
        frame(&any_acl, 3),
    ];
    for (api, count) in advertised().flat_map(|api| [(api, 0), (api, 1)]) {
        let palette = Palette { strings: &[&name(0)], blobs: &[b""] };
        let shapes = [Shape { count, is_numbered: false }; 16];
        let (body, _) = stretched((api, api.max), &[0; 32], &palette, &shapes).unwrap();
        // The correlation id, an empty client id, and no tagged fields.
        let zeros = 6 + usize::from(api.is_flexible(api.max));
        let mut request = BytesMut::new();
        request.put_u32((4 + zeros + body.len()) as u32);
        request.put_i16(api.key as i16);
        request.put_i16(api.max);
        request.put_bytes(0, zeros);
        request.put(body);
        all.push(request.freeze());
    }
    all
}

#[test]
fn no_short_request_of_any_api_visits_all_topics_in_one_poll() {
    let node = Node::with(LARGE);
    let requests = short_requests();
    let works =
        requests.iter().map(|request| ((&request[4..]).get_i16(), node.send(request.clone())));
    let works = Vec::from_iter(works);
    let long = works.iter().map(|(key, work)| (*key, work.longest));
    assert_eq!(Vec::from_iter(long.filter(|(_, longest)| *longest >= LARGE)), []);
    let lengths =
        Vec::from_iter(works.iter().filter_map(|(_, work)| Some(work.response.as_ref()?.len())));
    assert!(10 * lengths.len() > 9 * requests.len(), "{} responses", lengths.len());
    assert!(lengths.iter().filter(|length| **length > 10 * LARGE).count() >= 4);
    let [first, second] = [(); 2].map(|()| node.send(requests[0].clone()));
    assert_eq!(first.response, second.response);
    assert!(second.allocations < LARGE / 2, "equal responses are encoded once");
}

#[test]
fn a_change_costs_about_the_same_in_a_cluster_of_a_hundred_times_the_size() {
    let [small, large] = [LARGE / 100, LARGE].map(|size| {
        let node = Node::with(size);
        let commit = |group| frame(&requests::commit(&name(group), &name(0), [(0, 0)], ""), 2);
        let committed = node.send_all((0..size / 2).map(commit).collect());
        assert!(committed.response.unwrap().ends_with(&[0, 0]));
        let heartbeat = requests::subscribe("g", "member", "none")
            .with_subscribed_topic_regex(Some(text(".*00001")));
        let round = |number: usize| {
            [
                create(number..number + 1),
                allow(number..number + 1),
                frame(&requests::set_config((2, &name(number)), "retention.ms", "999999"), 1),
                frame(&heartbeat, 1),
                frame(&requests::delete_topic(&name(number), 10_000, 4), 4),
            ]
            .map(|request| node.send(request))
        };
        // Periodic work falls into some rounds.
        let rounds = Vec::from_iter((size..size + 5).map(round));
        [0, 1, 2, 3, 4].map(|change| {
            rounds
                .iter()
                .map(|round| [round[change].allocations, round[change].bytes])
                .min()
                .unwrap()
        })
    });
    let mut pairs = small.as_flattened().iter().zip(large.as_flattened());
    assert!(pairs.all(|(small, large)| *large < 2 * small), "{small:?}, {large:?}");
}

#[test]
fn a_reassignment_copies_its_topic_once() {
    use shards::metadata::{Command, NewTopic, NodeId, State, TopicId};
    let mut state = State::new();
    let node_uuid = uuid::Uuid::max();
    for node in [NodeId(1), NodeId(2)] {
        state
            .apply(Command::RegisterBroker { node, node_uuid, endpoints: vec![], rack: None }, 0)
            .unwrap();
    }
    let partitions = vec![vec![NodeId(1)]; 1000];
    let topic = NewTopic { id: TopicId(node_uuid), name: name(0), partitions, configs: vec![] };
    state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
    let old = state.image();
    let partitions = old.newest_partitions().map(|partition| (partition.group, vec![NodeId(2)]));
    let [before, _] = OWN.get();
    state.apply(Command::ReassignPartitions { partitions: partitions.collect() }, 0).unwrap();
    assert!(OWN.get()[0] - before < 50_000);
    assert_eq!((old.tally().reassigning.len(), state.image().tally().reassigning.len()), (0, 1000));
}
