//! How often a fetch that waits reads its partitions, by one node in a simulation.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::messages::FetchRequest;
use net::builder::BatchBuilder;
use rt::sim::{SimOptions, Simulation};
use shards::Broker;

use crate::node::talk::{
    self, add_broker, begin_client, create, produce_request, told, LIMIT, PRODUCE_VERSION, TOPIC,
};

/// Partitions of one shard.
const PARTITIONS: [i32; 2] = [1, 3];

/// One of each shard.
type Started = Rc<RefCell<Vec<Broker>>>;

fn batch(bytes: usize) -> Bytes {
    BatchBuilder::new().record(0, None, Some(&vec![7; bytes])).build().expect("a batch").bytes
}

/// The partitions from their beginning, the second one for less than its batch is long.
fn request(min_bytes: i32, max_bytes: i32) -> FetchRequest {
    let mut topic = requests::fetch_topic(TOPIC, PARTITIONS.map(|number| (number, 0)), 1 << 20);
    topic.partitions[1].partition_max_bytes = 100;
    let request = FetchRequest::default().with_max_wait_ms(500).with_min_bytes(min_bytes);
    request.with_max_bytes(max_bytes).with_topics(vec![topic])
}

/// A batch of each partition, and a fetch of both that has space for the first one only. Gives how
/// often that one was read.
fn reads(request: FetchRequest) -> u64 {
    let sim = Simulation::new(1, SimOptions::default());
    let started = Started::default();
    let inside = started.clone();
    let options = || talk::options(&[("num.partitions", "4")]);
    let keep = async move |broker: &Broker| inside.borrow_mut().push(broker.clone());
    let (_, address) = add_broker(&sim, 2, options, keep);
    let client = begin_client(&sim, address, async move |_, client| {
        create(client).await;
        for (partition, bytes) in PARTITIONS.into_iter().zip([10, 1000]) {
            let produce = produce_request(partition, 5000, batch(bytes));
            let response = client.call(&produce, PRODUCE_VERSION).await.expect("an answer");
            assert_eq!(told(response).error_code, 0);
        }
        let mut response = client.call(&request, 12).await.expect("an answer");
        let partitions = response.responses.remove(0).partitions;
        let bytes = |n: usize| partitions[n].records.as_ref().map(Bytes::len);
        assert_eq!((bytes(0), bytes(1)), (Some(batch(10).len()), Some(0)));
    });
    let read = |_: &Simulation| {
        let brokers = started.borrow();
        let partitions = brokers.iter().flat_map(|broker| broker.partition_table().partitions());
        let mut first = partitions.filter(|one| one.borrow().identity().partition == PARTITIONS[0]);
        let bytes = first.next().map_or(0, |one| one.borrow().traffic().bytes_out.get());
        bytes / batch(10).len() as u64
    };
    // Whoever spins over two shards ends here, too; on one alone nothing else would ever run.
    assert!(sim.run_until(|sim| client.is_done() || read(sim) > 100, LIMIT), "no answer");
    read(&sim)
}

#[test]
fn a_fetch_does_not_look_again_for_what_it_had_no_space_for() {
    assert_eq!(reads(request(1 << 19, 1 << 20)), 1);
}

/// As Kafka has it: what cannot become more is enough.
#[test]
fn a_fetch_does_not_wait_for_more_than_it_takes() {
    let space = batch(10).len() as i32;
    assert_eq!(reads(request(space + 1, space)), 1);
}
