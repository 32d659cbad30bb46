//! The allocations of a replicated batch, summed over three simulated nodes.
//!
//! The load is that of production: an idempotent producer sends requests with many batches of 1 KB,
//! each for another partition. The count includes the flush, and the simulator's own allocations for
//! sockets and disks, which the batches of a request share.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{ProduceResponse, ResponseHeader};
use kafka_protocol::protocol::{Decodable, HeaderVersion};
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{CrashKind, SimOptions, Simulation};
use shards::config::{ClusterOptions, Options, PeerOptions};
use shards::metadata::NodeId;

use crate::job::Job;
use crate::{frame, OWN, TIMEOUT, TOPIC};

const NODES: [i32; 3] = [1, 2, 3];
const PARTITIONS: i32 = 64;
const RECORDS: i32 = 4;
const REQUESTS: i32 = 100;
const VERSION: i16 = 9;

fn options(node: i32) -> Options {
    let host = |node| format!("broker{node}");
    let mut options = Options::new(NodeId(node), "/data".into());
    (options.wal_budget_bytes, options.disk_reserve_bytes) = (64 << 20, 0);
    (options.advertised_addr, options.advertised_port) = (Some(host(node)), Some(9092));
    let peer =
        |id| PeerOptions { node: NodeId(id), host: host(id), kafka_port: 9092, raft_port: 9093 };
    let peers = NODES.map(peer).into();
    options.cluster =
        Some(ClusterOptions { name: "test".into(), peers, ..ClusterOptions::default() });
    options
}

/// The request with each partition's batch of this number.
fn produce(number: i32) -> Bytes {
    let batch = BatchBuilder::new().producer(7, 0, number * RECORDS);
    let batch = (0..RECORDS).fold(batch, |it, _| it.record(1_000, Some(b"key"), Some(&[0; 240])));
    let batch = batch.build().unwrap().bytes;
    let batches = (0..PARTITIONS).map(|partition| (partition, batch.clone()));
    frame(&requests::produce_each(TOPIC, batches, 30_000), VERSION)
}

/// Sends the requests one after the other. Returns their responses and the allocations meanwhile.
fn send(sim: &Simulation, address: SocketAddr, requests: Vec<Bytes>) -> (Vec<Bytes>, usize) {
    let client = Job::start(sim, "client", async move |shard| {
        let mut client = Client::connect(&shard, address, "test").await.unwrap();
        let (mut responses, [before, _]) = (Vec::with_capacity(requests.len()), OWN.get());
        for request in requests {
            client.send_bytes(request).await.unwrap();
            responses.push(client.receive_frame().await.unwrap());
        }
        (responses, OWN.get()[0] - before)
    });
    let (machine, result) = (client.node, client.finish(sim, TIMEOUT));
    sim.crash(machine, CrashKind::Kill);
    result
}

#[test]
fn a_replicated_batch_needs_few_allocations() {
    let machines =
        SimOptions { tasks_per_turn_max: 16, net_fragment: false, ..SimOptions::default() };
    let sim = Simulation::new(1, machines);
    let nodes = NODES.map(|node| {
        sim.add_node(&format!("broker{node}"), 1, move |shard| async move {
            let _broker = bootstrap::start(&shard, &Arc::new(options(node)), |_| {}).await.unwrap();
            std::future::pending().await
        })
    });
    sim.run_for(Duration::from_secs(10));
    let leader = SocketAddr::new(sim.address(nodes[0]), 9092);
    let topic = requests::placed_topic(TOPIC, PARTITIONS, &NODES);
    send(&sim, leader, vec![frame(&requests::create_topics([topic], 30_000), 4)]);
    sim.run_for(Duration::from_secs(10));

    // The first requests create the segments, and let lists grow.
    send(&sim, leader, (0..2 * REQUESTS).map(produce).collect());
    let numbers = 2 * REQUESTS..5 * REQUESTS;
    let (responses, allocations) = send(&sim, leader, numbers.clone().map(produce).collect());
    for (number, mut response) in numbers.clone().zip(responses) {
        ResponseHeader::decode(&mut response, ProduceResponse::header_version(VERSION)).unwrap();
        let response = ProduceResponse::decode(&mut response, VERSION).unwrap();
        let results = response.responses[0].partition_responses.iter();
        let results: Vec<_> = results.map(|it| (it.error_code, it.base_offset)).collect();
        assert_eq!(results, [(0, i64::from(number * RECORDS)); PARTITIONS as usize]);
    }
    let each = allocations as f64 / numbers.len() as f64 / f64::from(PARTITIONS);
    println!("a batch on three replicas: {each:.1} allocations");
    assert!(each < 18.0, "a batch on three replicas needs {each:.1} allocations");
}
