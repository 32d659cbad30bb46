//! A producer that begins each transaction as soon as the previous one is committed, and whose markers cross the sites.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use rt::sim::Bucket;
use shards::config::{BucketOptions, Timings};

use super::{ms, near, seconds, Plan, FAR_MS, TOPIC};
use crate::cluster::bucket::restore_points;
use crate::cluster::client::ClusterClient;
use crate::cluster::ground::Cluster;

const CONCURRENT_TRANSACTIONS: i16 = 51;

/// The responses to the first request of each transaction.
type Codes = Rc<RefCell<Vec<i16>>>;

fn begin_producer(cluster: &Cluster) -> Codes {
    let codes = Codes::default();
    let noted = codes.clone();
    cluster.begin_client(move |client| commit_for_ever(client, noted.clone()));
    codes
}

async fn commit_for_ever(client: ClusterClient, codes: Codes) {
    let node = client.transaction_coordinator("id").await;
    client.shard.sleep(seconds(2)).await;
    let known = client.call(node, &requests::init_producer(Some("id"), 60_000), 2).await;
    let producer = ("id", known.producer_id, known.producer_epoch);
    let add = requests::add_partitions(producer, TOPIC, &[0, 1, 2]);
    let end = requests::end_transaction(producer, true);
    loop {
        let response = client.call(node, &add, 3).await;
        let code =
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code;
        codes.borrow_mut().push(code);
        if code == 0 {
            client.shard.sleep(ms(client.shard.random() % 300)).await;
            assert_eq!(client.call(node, &end, 3).await.error_code, 0);
        }
    }
}

#[test]
fn the_next_transaction_meets_no_back_off() {
    let codes = |plan: Plan| {
        let cluster = plan.with_topic("", 3);
        let codes = begin_producer(&cluster);
        cluster.sim.run_for(seconds(8));
        codes.take()
    };
    let far = Plan::new(FAR_MS);
    let without = codes(far.clone().without(|it| it.markers_wait = near().markers_wait));
    assert!(without.contains(&CONCURRENT_TRANSACTIONS));
    let with = codes(far);
    assert!(with.len() > 5 && with.iter().all(|code| *code == 0), "{with:?}");
}

/// Markers take up to three round trips, so at 80 ms the wait of one datacentre is enough.
#[test]
fn the_restore_points_of_the_backup_are_consistent_at_200_ms() {
    let are_consistent = |change: fn(&mut Timings)| {
        let bucket = Bucket::default();
        let objects = bucket.clone();
        let plan = Plan::new([200; 3]).tuned(move |options| {
            let backup = BucketOptions::new(Arc::new(objects.client()));
            *options = options.clone().with_bucket(Some(backup));
            change(&mut options.replication.timings);
        });
        let cluster = plan.with_topic("", 3);
        begin_producer(&cluster);
        cluster.sim.run_for(seconds(10));
        let before = restore_points(&bucket).len();
        cluster.sim.run_for(seconds(60));
        let later = &restore_points(&bucket)[before..];
        assert!(later.len() > 4);
        later.iter().all(|restore_point| restore_point.consistent == restore_point.number)
    };
    assert!(!are_consistent(|it| it.snapshot_markers_wait = near().snapshot_markers_wait));
    assert!(are_consistent(|_| {}));
}
