//! What a produce is told by one node in a simulation, where the response depends on the log.

use bytes::Bytes;
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{SimOptions, Simulation};

use crate::node::talk::{self, add_broker, create, delete_records, run_client};

/// Error code, base offset and log start.
async fn produce(client: &mut Client, batch: Bytes) -> (i16, i64, i64) {
    let told = talk::produce(client, batch).await;
    (told.error_code, told.base_offset, told.log_start_offset)
}

fn batch(builder: BatchBuilder) -> Bytes {
    let builder = builder.record(0, None, Some(b"one")).record(0, None, Some(b"two"));
    builder.build().expect("a batch").bytes
}

async fn conversation(client: &mut Client) {
    create(client).await;
    let good = || batch(BatchBuilder::new());
    assert_eq!(produce(client, good()).await, (0, 0, 0));
    assert_eq!(produce(client, good()).await, (0, 2, 0));
    assert_eq!(delete_records(client, 3).await.error_code, 0);
    assert_eq!(produce(client, good()).await, (0, 4, 3));
    // Found without a look at the log.
    assert_eq!(produce(client, Bytes::new()).await, (87, -1, -1));
    assert_eq!(produce(client, batch(BatchBuilder::new().transactional())).await, (53, -1, -1));
    // Found where Kafka has the log at hand.
    let displaced = batch(BatchBuilder::new().base_offset(1));
    assert_eq!(produce(client, displaced).await, (87, -1, 3));
    let mut late = BatchBuilder::new();
    late.push(i64::MAX, None, None, &[]);
    assert_eq!(produce(client, late.build().expect("a batch").bytes).await, (32, -1, 3));
    let out_of_order = batch(BatchBuilder::new().producer(7, 0, 5));
    assert_eq!(
        produce(client, out_of_order).await,
        (0, 6, 3),
        "an unknown producer starts anywhere"
    );
    let out_of_order = batch(BatchBuilder::new().producer(7, 0, 9));
    assert_eq!(produce(client, out_of_order).await, (45, -1, 3));
}

#[test]
fn a_refusal_tells_the_log_start_when_kafkas_does() {
    let sim = Simulation::new(1, SimOptions::default());
    let (_, address) = add_broker(&sim, 2, || talk::options(&[]), async |_| {});
    run_client(&sim, address, async |_, client| conversation(client).await);
}
