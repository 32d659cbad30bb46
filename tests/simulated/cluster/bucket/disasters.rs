//! All machines are lost at some moment, after faults of the cluster and of the bucket.
//!
//! The workers of `workers.rs` are at work until then. A consistent restore point must pass the audit of `exactly_once.rs`, with
//! every commit that was confirmed before its cycle began.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use net::batch::BatchHeader;
use rt::sim::{assert_revealed, BucketFaults};
use rt::Mutation;

use super::{consistent_restore_points, newest, require_intact, Plan, Site, PAUSE};
use crate::cluster::client::{fetch_request, ClusterClient};
use crate::cluster::exactly_once::{audit, create_topics};
use crate::cluster::ground::LIMIT;
use crate::cluster::transactional::Producer;
use crate::cluster::workers::{Ledger, Progress, SharedLedger, TABLE};
use crate::seeds::for_seeds;

/// The first restore point that must have each confirmed transaction, by its number.
type Due = Rc<RefCell<BTreeMap<usize, u64>>>;

impl Site {
    fn begin_work(&self) -> (SharedLedger, Due) {
        let (ledger, due) = (self.stage.add_workers(), Due::default());
        let shared = (ledger.clone(), due.clone(), self.bucket.clone());
        self.stage.add_client(move |client, _| {
            let (ledger, due, bucket) = shared.clone();
            async move {
                loop {
                    // The cycle of the next restore point may have begun already.
                    let restore_point = newest(&bucket) + 2;
                    for (number, it) in ledger.borrow().transactions.iter().enumerate() {
                        if it.progress == Progress::Committed {
                            due.borrow_mut().entry(number).or_insert(restore_point);
                        }
                    }
                    client.shard.sleep(PAUSE).await;
                }
            }
        });
        (ledger, due)
    }

    /// Audits a cluster that was restored to a restore point. Returns the number of commits that it had to have.
    fn judge(
        &self,
        restore_point: u64,
        (ledger, due): &(SharedLedger, Due),
    ) -> Result<usize, String> {
        let mut transactions = ledger.borrow().transactions.clone();
        for (number, it) in transactions.iter_mut().enumerate() {
            let is_due = due.borrow().get(&number).is_some_and(|first| *first <= restore_point);
            if it.progress == Progress::Committed && !is_due {
                it.progress = Progress::Committing;
            }
        }
        let ledger = Rc::new(RefCell::new(Ledger { transactions }));
        let commits = ledger.borrow().confirmed().count();
        self.ask(|client| async move { client.transaction_coordinator("a").await });
        let audited = self.stage.audit(async move |client, _| audit(client, &ledger).await);
        audited.map(|()| commits).map_err(|what| format!("{what}, at point {restore_point}"))
    }

    fn any_consistent_restore_point(&self) -> u64 {
        let restore_points = consistent_restore_points(&self.bucket);
        restore_points[self.stage.below(0, restore_points.len() as u64 - 1) as usize]
    }
}

/// The restore suffers faults too, and the cluster that it gives is lost again.
fn lose_everything(seed: u64) -> Result<usize, String> {
    let history = Duration::from_secs(if seed.is_multiple_of(2) { 6 } else { 3600 });
    let old = Plan { history, ..Plan::new(seed, if seed % 5 == 4 { 1 } else { 3 }, None) }.form();
    old.stage.cluster.client(create_topics);
    old.await_backup()?;
    let first = newest(&old.bucket);
    let work = old.begin_work();
    for _ in 0..old.stage.below(2, 5) {
        old.stage.run_for(0, 4_000)?;
        old.trouble_bucket();
        old.stage.round()?;
    }
    old.heal_bucket();
    if !seed.is_multiple_of(3) {
        old.stage.heal();
        old.stage.restart_stopped();
        old.await_backup()?;
    }
    require_intact(&old.bucket)?;
    let any = old.any_consistent_restore_point().max(first);
    old.restored(any)?.judge(any, &work)?;
    let last = *consistent_restore_points(&old.bucket).last().expect("there is one");
    let new = old.successor();
    new.request_restore(&format!("point={last}"))?;
    new.trouble_bucket();
    for _ in 0..2 {
        new.stage.round()?;
    }
    new.heal_bucket();
    new.stage.settle()?;
    new.await_restore();
    new.judge(last, &work)?;
    let third = new.restored_whole()?;
    require_intact(&new.bucket)?;
    third.judge(last, &work)
}

#[test]
fn a_cluster_comes_back_from_its_bucket() {
    let commits = for_seeds(4, |seed| {
        lose_everything(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}"))
    });
    println!("transactions restored: {commits:?}");
}

/// On a slow network, the nodes take the steps of a cluster snapshot at different times.
fn check_every_restore_point(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let old = Plan::new(seed, 3, mutation).form();
    old.stage.cluster.client(create_topics);
    let work = old.begin_work();
    old.stage.cluster.sim.run_until(|_| work.0.borrow().confirmed().count() > 5, LIMIT);
    let first = newest(&old.bucket) + 2;
    old.stage.cluster.sim.set_network((20_000, 12_000_000), 0);
    old.stage.run_for(6_000, 6_000)?;
    let restore_points = consistent_restore_points(&old.bucket)
        .into_iter()
        .filter(|restore_point| *restore_point >= first);
    let commits: Result<Vec<_>, _> =
        restore_points.map(|it| old.restored(it)?.judge(it, &work)).collect();
    assert!(commits?.last() > Some(&10), "the points have next to nothing");
    Ok(())
}

#[test]
fn no_restore_point_has_half_a_transaction() {
    for_seeds(1, |seed| check_every_restore_point(seed, None).unwrap());
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_commit_during_snapshot() {
    let mutation = Mutation::CommitDuringSnapshot;
    assert_revealed(mutation, 60, &["PARTIAL", "NOT ONCE", "TABLE"], |seed| {
        check_every_restore_point(seed, Some(mutation))
    });
}

/// Writes records, and commits the offset behind each one outside of transactions.
async fn write_and_commit(client: ClusterClient) {
    let (leader, coordinator) =
        (client.leaders(1, "spread").await[0], client.coordinator(1, "g").await);
    loop {
        if let (0, offset) = client.produce(leader, "spread", 0, "record").await {
            client.commit(coordinator, "g", offset + 1).await;
        }
    }
}

/// A node that stands still now and then keeps the steps of a cluster snapshot apart.
fn commit_beyond_the_end(seed: u64) -> Result<(), String> {
    let old = Plan::new(seed, 3, None).form();
    let busy = old.ask(|client| async move {
        assert_eq!(client.create(1, "spread", 1, 1).await, 0);
        [client.leaders(1, "spread").await[0], client.coordinator(1, "g").await]
    });
    old.stage.cluster.begin_client(write_and_commit);
    let (cluster, first) = (&old.stage.cluster, newest(&old.bucket) + 2);
    let idle = cluster.node((1..=3).find(|node| !busy.contains(node)).expect("a third node"));
    while newest(&old.bucket) < first + 3 {
        cluster.sim.pause(idle);
        cluster.sim.run_for(Duration::from_millis(20));
        cluster.sim.resume(idle);
        cluster.sim.run_for(Duration::from_micros(50));
    }
    for restore_point in consistent_restore_points(&old.bucket)
        .into_iter()
        .filter(|restore_point| *restore_point >= first)
    {
        let (committed, end) = old.restored(restore_point)?.ask(|client| async move {
            loop {
                if let Some(offset) = client.committed(client.coordinator(1, "g").await, "g").await
                {
                    return (offset, client.listed_offset("spread", -1).await);
                }
                client.shard.sleep(PAUSE).await;
            }
        });
        if !(1..=end).contains(&committed) {
            return Err(format!(
                "SKIPPED: point {restore_point} has offset {committed} of {end} records"
            ));
        }
    }
    Ok(())
}

#[test]
fn no_restored_offset_is_beyond_the_restored_records() {
    commit_beyond_the_end(1).unwrap();
}

/// The first batch that this node gives a consumer which starts at offset 0.
async fn first_batch(client: &ClusterClient, node: usize, partition: usize) -> BatchHeader {
    loop {
        let response = client.attempt(node, fetch_request("spread", partition, 0), 11).await;
        let found = response.and_then(|mut it| it.responses.pop()?.partitions.pop()?.records);
        if let Some(header) = found.and_then(|records| BatchHeader::parse(&records).ok()) {
            return header;
        }
        client.shard.sleep(Duration::from_millis(10)).await;
    }
}

/// The metadata can end a restore before a follower has applied its last entries.
#[test]
fn no_replica_skips_restored_records_that_stay_in_the_bucket() {
    const PARTITIONS: usize = 12;
    for_seeds(2, |seed| {
        let old = Plan::new(seed, 3, None).form();
        old.ask(|client| async move {
            assert_eq!(client.create(1, "spread", PARTITIONS, 3).await, 0);
            for (partition, leader) in client.leaders(1, "spread").await.into_iter().enumerate() {
                assert_eq!(client.produce(leader, "spread", partition, "first").await, (0, 0));
            }
        });
        // By then, remote segments have replaced the packs.
        old.wait(12);
        let new = old.successor();
        new.request_restore("take_over=true").unwrap();
        new.ask(|client| async move {
            let replicas = (1..=3).flat_map(|node| (0..PARTITIONS).map(move |it| (node, it)));
            let reads = replicas.map(|(node, partition)| first_batch(&client, node, partition));
            for header in rt::join_all(reads).await {
                assert_eq!((header.base_offset, header.record_count), (0, 1));
            }
        });
    });
}

/// Writes these keys of the table in one transaction. None deletes them.
fn write_rows(site: &Site, keys: std::ops::Range<u32>, value: Option<&'static str>) {
    site.ask(move |client| {
        let rows: Vec<_> =
            keys.clone().map(|key| (key.to_string(), value.map(Into::into))).collect();
        async move {
            let mut producer = Producer::start(&client, "a", true).await;
            producer.send(TABLE, &rows).await.unwrap();
            producer.end(true).await.unwrap();
        }
    });
}

/// The table must have the keys from 5 to 19.
fn check_keys(site: &Site) -> Result<(), String> {
    let records = site.ask(|client| async move { client.whole_topic(1, TABLE).await });
    let table: BTreeMap<_, _> = records.into_iter().map(|(_, record)| record).collect();
    let mut keys: Vec<u32> =
        table.iter().filter(|it| it.1.is_some()).map(|it| it.0.parse().unwrap()).collect();
    keys.sort_unstable();
    keys.iter().copied().eq(5..20).then_some(()).ok_or(format!("TABLE: it has {keys:?}"))
}

/// A table whose first keys are in a remote segment, and are too few for a remote rewrite when they are deleted.
fn with_table(seed: u64, mutation: Option<Mutation>) -> Result<Site, String> {
    let site = Plan::new(seed, 1, mutation).form();
    site.stage.cluster.client(create_topics);
    write_rows(&site, 0..10, Some("old"));
    site.wait(12);
    site.await_backup().map(|()| site)
}

/// It takes longer than tombstones are kept.
fn delete_keys(site: &Site) {
    write_rows(site, 0..5, None);
    for _ in 0..12 {
        write_rows(site, 10..20, Some("new"));
        site.wait(1);
    }
}

fn set(site: &Site, key: &'static str, value: &'static str) {
    site.ask(move |client| async move { client.set(1, TABLE, key, value).await });
}

fn delete_keys_during_an_outage(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let old = with_table(seed, mutation)?;
    old.set_isolated(true);
    delete_keys(&old);
    old.set_isolated(false);
    check_keys(&old.restored_whole()?)
}

#[test]
fn compaction_goes_on_during_an_outage() {
    let site = with_table(1, None).unwrap();
    site.bucket.set_faults(BucketFaults { has_expired_credentials: true, ..Default::default() });
    (0..10).for_each(|_| delete_keys(&site));
    let records = site.ask(|client| async move { client.whole_topic(1, TABLE).await });
    // 1,260 were written.
    assert!(records.len() < 300, "it has {} records", records.len());
}

#[test]
fn keys_that_were_deleted_while_the_backup_was_off_stay_deleted() {
    let old = with_table(1, None).unwrap();
    old.set_isolated(true);
    set(&old, "backup.enable", "false");
    delete_keys(&old);
    set(&old, "backup.enable", "true");
    old.set_isolated(false);
    check_keys(&old.restored_whole().unwrap()).unwrap();
}

#[test]
fn a_restored_topic_can_be_excluded_and_included_again() {
    let write = |site: &Site, value: String| {
        site.ask(move |client| async move {
            client.leaders(1, "spread").await;
            assert_eq!(client.produce(1, "spread", 0, &value).await.0, 0);
        });
        site.await_backup().unwrap();
    };
    let enable = |site: &Site, value: &'static str| {
        site.ask(move |client| async move { client.set(1, "spread", "backup.enable", value).await })
    };
    let offsets = |site: &Site| {
        let records = site.ask(|client| async move { client.whole_topic(1, "spread").await });
        Vec::from_iter(records.into_iter().map(|(offset, _)| offset))
    };
    let first = Plan::new(1, 1, None).form();
    first.write_one();
    write(&first, ".".repeat(5_000));
    // Only remote segments stay in the bucket.
    first.wait(12);
    let site = first.restored_whole().unwrap();
    write(&site, ".".repeat(5_000));
    enable(&site, "false");
    (0..2).for_each(|_| write(&site, "private".repeat(500)));
    site.wait(15);
    let has_private = |bytes: &[u8]| bytes.windows(7).any(|it| it == b"private");
    assert!(!site.bucket.objects().values().any(|bytes| has_private(bytes)));
    super::require_intact(&site.bucket).unwrap();
    let without = site.restored_whole().unwrap();
    assert_eq!((offsets(&without), without.write_one()), (vec![0, 1], 5));
    enable(&site, "true");
    assert_eq!(offsets(&site.restored_whole().unwrap()), [0, 1, 2, 3, 4]);
}

#[test]
fn keys_stay_deleted_when_a_compacted_topic_is_tiered() {
    let site = with_table(1, None).unwrap();
    delete_keys(&site);
    set(&site, "cleanup.policy", "delete");
    set(&site, "remote.storage.enable", "true");
    set(&site, "local.retention.ms", "1");
    site.wait(10);
    assert!(site.ask(|client| async move { client.listed_offset(TABLE, -4).await }) > 10);
    let records = site.ask(|client| async move { client.whole_topic(1, TABLE).await });
    assert!(records.iter().all(|(offset, _)| *offset >= 5), "{records:?}");
    check_keys(&site).unwrap();
}

#[test]
fn keys_that_were_deleted_during_an_outage_stay_deleted() {
    delete_keys_during_an_outage(1, None).unwrap();
}

#[test]
fn mutation_tombstone_before_backup() {
    let mutation = Mutation::TombstoneBeforeBackup;
    assert_revealed(mutation, 20, &["TABLE"], |seed| {
        delete_keys_during_an_outage(seed, Some(mutation))
    });
}
