//! A consumer on a follower gets a quiet partition's record without waiting for a heartbeat.

use std::time::Duration;

use net::builder::BatchBuilder;

use crate::cluster::elections::with_records;

#[test]
fn a_follower_with_a_consumer_learns_of_each_commit_at_once() {
    with_records(8, 2).client(|client| async move {
        let leader = client.leaders(2, "spread").await[0];
        let follower = leader % 3 + 1;
        client.fetch(follower, "spread", 0, 2, 12).await;
        for offset in 2..12 {
            client.shard.sleep(Duration::from_millis(730)).await;
            let batch = BatchBuilder::new().record(0, None, Some(b"quiet"));
            assert_eq!(client.produce_batch(leader, "spread", 0, batch).await, (0, offset));
            let request = requests::fetch("spread", 0, offset, 1000);
            let request = request.with_min_bytes(1).with_max_wait_ms(15);
            let response = client.call(follower, &request, 12).await;
            assert_eq!(response.responses[0].partitions[0].high_watermark, offset + 1);
        }
    });
}
