//! A tiered topic gets the same records as a plain one, and must give the same responses.

use std::time::Duration;

use backup::format::HEADER_BYTES;
use rt::sim::{assert_revealed, BucketFaults};
use rt::Mutation;

use super::{corruption, require_intact, Plan, Site};
use crate::cluster::client::{fetch_request, ClusterClient};
use crate::cluster::history::Shared;
use crate::cluster::transactional::{Producer, Record};
use crate::seeds::for_seeds;

pub(super) const TIERED: &str = "tiered";
pub(super) const PLAIN: &str = "plain";
const SHORT_HISTORY: Duration = Duration::from_secs(12);

pub(super) fn with_topics(plan: Plan) -> Site {
    let site = plan.form();
    site.ask(move |client| async move {
        for topic in [TIERED, PLAIN] {
            assert_eq!(client.create(1, topic, 1, plan.nodes.min(3) as i16).await, 0);
        }
        client.set(1, TIERED, "remote.storage.enable", "true").await;
        client.set(1, TIERED, "local.retention.ms", "500").await;
        client.transaction_coordinator("a").await;
    });
    site
}

/// One transaction on both topics. Every fourth one is aborted.
async fn transact(producer: &mut Producer, number: u32) -> Result<(), i16> {
    let record = |it| (format!("{number} {it}"), Some(".".repeat(number as usize * 37 % 400)));
    let records: Vec<Record> = (0..3).map(record).collect();
    for topic in [TIERED, PLAIN] {
        producer.send(topic, &records).await?;
    }
    producer.end(number % 4 != 3).await
}

async fn write(client: ClusterClient, history: Shared) {
    let mut producer = Producer::start(&client, "a", true).await;
    for number in (0..).take_while(|_| !history.borrow().finish) {
        if transact(&mut producer, number).await.is_err() {
            producer = Producer::start(&client, "a", true).await;
        }
        client.shard.sleep(Duration::from_millis(100)).await;
    }
    history.borrow_mut().finished += 1;
}

impl Site {
    fn begin_writing(&self) {
        self.stage.history.borrow_mut().clients = 1;
        self.stage.add_client(write);
    }

    /// Writes for some seconds, and waits until the first records have left the disks.
    pub(super) fn fill(&self) -> Result<(), String> {
        self.begin_writing();
        self.wait(5);
        self.stage.settle()?;
        self.await_remote_part(TIERED);
        Ok(())
    }

    fn await_remote_part(&self, topic: &'static str) {
        self.ask(move |client| async move {
            while client.listed_offset(topic, -4).await == 0 {
                client.shard.sleep(super::PAUSE).await;
            }
        });
    }

    /// Every replica of the topic has the committed records of the plain one. Returns them with their offsets.
    pub(super) fn compare(&self, topic: &'static str) -> Result<Vec<(i64, Record)>, String> {
        self.ask(move |client| async move {
            let leader = client.leaders(1, PLAIN).await[0];
            let (plain, mut found) = (client.whole_topic(leader, PLAIN).await, Vec::new());
            assert!(plain.len() > 10, "next to nothing was written");
            for node in client.partitions(1, topic).await.remove(0).replica_nodes {
                found = client.whole_topic(node.0 as usize, topic).await;
                if !found.iter().map(|it| &it.1).eq(plain.iter().map(|it| &it.1)) {
                    return Err(format!("LOST: {node:?} has {} of {}", found.len(), plain.len()));
                }
            }
            Ok(found)
        })
    }

    pub(super) fn keys_in(&self, directory: &str) -> Vec<String> {
        self.bucket.objects().into_keys().filter(|key| key.starts_with(directory)).collect()
    }
}

/// One replica moves to the fourth node on the way.
fn tier_under_faults(seed: u64) -> Result<usize, String> {
    let site = with_topics(Plan { history: SHORT_HISTORY, ..Plan::new(seed, 4, None) });
    site.begin_writing();
    site.await_remote_part(TIERED);
    site.ask(|client| async move {
        let old = client.partitions(1, TIERED).await.remove(0).replica_nodes;
        let new = (1..=4).find(|node| old.iter().all(|it| it.0 != *node)).expect("a fourth node");
        client.assign(1, TIERED, 0, &[new, old[1].0, old[2].0]).await;
    });
    for _ in 0..site.stage.below(2, 5) {
        site.trouble_bucket();
        site.stage.round()?;
        site.stage.run_for(0, 3_000)?;
    }
    site.heal_bucket();
    site.stage.settle()?;
    site.await_backup()?;
    site.wait(5);
    let records = site.compare(TIERED)?;
    let new = site.restored_whole()?;
    require_intact(&site.bucket)?;
    // The restored cluster collects the history of the old one.
    new.wait(3 * SHORT_HISTORY.as_secs());
    require_intact(&new.bucket)?;
    (new.compare(TIERED)? == records).then_some(records.len()).ok_or("LOST: other offsets".into())
}

#[test]
fn a_tiered_topic_reads_like_a_plain_one() {
    let records = for_seeds(2, |seed| {
        tier_under_faults(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}"))
    });
    println!("records compared: {records:?}");
}

/// Writes go on without the bucket, and the backlog drains afterwards.
fn outlast_an_outage(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let site = with_topics(Plan::new(seed, 1, mutation));
    site.begin_writing();
    site.await_remote_part(TIERED);
    site.set_isolated(true);
    let end = || site.ask(|client| async move { client.listed_offset(TIERED, -1).await });
    let before = end();
    site.wait(10);
    site.stage.settle()?;
    assert!(end() > before + 200, "writes wait for the bucket");
    site.wait(100);
    site.set_isolated(false);
    site.await_backup()?;
    site.wait(5);
    assert!(
        site.ask(|client| async move { client.listed_offset(TIERED, -4).await }) > before + 200
    );
    site.compare(TIERED).map(drop)
}

#[test]
fn nothing_leaves_the_disks_during_an_outage() {
    outlast_an_outage(1, None).unwrap();
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_local_log_start_ahead() {
    let mutation = Mutation::LocalLogStartAhead;
    assert_revealed(mutation, 8, &["STUCK", "LOST"], |seed| {
        outlast_an_outage(seed, Some(mutation))
    });
}

/// The upload of its predecessor may have dropped remote segments from the restore point that is being written.
#[test]
fn a_new_leader_keeps_its_local_records_until_the_next_restore_point() {
    let site = with_topics(Plan::new(1, 3, None));
    let retain = |ms| site.ask(async move |it| it.set(1, TIERED, "local.retention.ms", ms).await);
    retain("3600000");
    site.begin_writing();
    site.wait(5);
    site.stage.settle().unwrap();
    site.await_backup().unwrap();
    site.bucket.set_faults(BucketFaults { upload_bytes_per_s: 1, ..BucketFaults::default() });
    site.wait(1);
    site.ask(async |client| {
        let next = client.leaders(1, TIERED).await[0] % 3 + 1;
        client.assign(1, TIERED, 0, &[next as i32]).await;
        while client.leaders(1, TIERED).await[0] != next {
            client.shard.sleep(super::PAUSE).await;
        }
    });
    retain("500");
    site.wait(3);
    assert_eq!(site.ask(async |client| client.listed_offset(TIERED, -4).await), 0);
    site.heal_bucket();
    site.await_remote_part(TIERED);
    site.compare(TIERED).unwrap();
}

/// The topic that comes back shares the remote segments of the deleted one, whose restore points leave the history.
fn undelete(seed: u64, mutation: Option<Mutation>) -> Result<Site, String> {
    let history = Duration::from_secs(150);
    let site = with_topics(Plan { history, ..Plan::new(seed, 1, mutation) });
    site.fill()?;
    site.await_backup()?;
    site.ask(|client| async move {
        client.delete_topic(TIERED).await;
        assert_eq!(client.create(1, TIERED, 1, 1).await, 0);
    });
    let restore_point = super::newest(&site.bucket) - 1;
    site.wait(history.as_secs() - 20);
    site.request_restore(&format!("point={restore_point}&topic={TIERED}&as=again"))?;
    site.await_restore();
    site.wait(2 * history.as_secs());
    require_intact(&site.bucket)?;
    site.compare("again").map(|_| site)
}

#[test]
fn a_deleted_topic_comes_back_and_nothing_is_left_of_it_in_the_end() {
    let site = undelete(1, None).unwrap();
    site.ask(|client| async move {
        for topic in [TIERED, PLAIN, "again"] {
            client.delete_topic(topic).await;
        }
    });
    site.wait(2 * site.plan.history.as_secs());
    for directory in ["segments/", "manifests/", "packs/"] {
        assert_eq!(site.keys_in(directory), [""; 0]);
    }
    assert_eq!(site.keys_in("metadata/").len(), 1);
    assert!(site.keys_in("points/").len() < 500);
}

#[test]
#[ignore = "tests/simulate.sh --mutations runs it"]
fn mutation_gc_deletes_adopted() {
    let mutation = Mutation::GcDeletesAdopted;
    assert_revealed(mutation, 8, &["DAMAGED"], |seed| undelete(seed, Some(mutation)).map(drop));
}

/// The bit is in the leader epoch of a batch, which Kafka's own checksum does not cover.
fn flip_a_bit(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let site = with_topics(Plan::new(seed, 1, mutation));
    site.fill()?;
    for (key, bytes) in site.bucket.objects().into_iter().filter(|it| it.0.starts_with("segments/"))
    {
        let head_bytes = u32::from_le_bytes(bytes[8..12].try_into().unwrap()) as usize;
        let mut bytes = bytes.to_vec();
        bytes[HEADER_BYTES + head_bytes + 14] ^= 1;
        site.bucket.tamper(&key, Some(bytes.into()));
    }
    assert!(corruption(&site.bucket).iter().any(|it| it.reason.to_string().contains("segments/")));
    let codes = site.ask(|client| async move {
        let mut codes = Vec::new();
        for _ in 0..10 {
            let mut response = client.call(1, &fetch_request(TIERED, 0, 0), 11).await;
            let found = response.responses.remove(0).partitions.remove(0);
            if found.records.is_some_and(|records| !records.is_empty()) {
                return Err("INVENTED: a damaged batch is served".to_owned());
            }
            codes.push(found.error_code);
            client.shard.sleep(super::PAUSE).await;
        }
        Ok(codes)
    })?;
    assert!(codes.iter().any(|code| *code != 0), "the consumer is not told");
    Ok(())
}

#[test]
fn a_flipped_bit_is_named_and_never_served() {
    flip_a_bit(1, None).unwrap();
}

#[test]
fn mutation_ignore_block_checksum() {
    let mutation = Mutation::IgnoreBlockChecksum;
    assert_revealed(mutation, 8, &["INVENTED"], |seed| flip_a_bit(seed, Some(mutation)));
}

impl Site {
    /// Runs `change` while the only node is down.
    pub(super) fn while_stopped(&self, change: impl FnOnce()) {
        self.stage.cluster.stop(1);
        change();
        self.stage.cluster.revive(1);
    }

    /// Writes for some more seconds.
    pub(super) fn write_more(&self, seconds: u64) {
        let mut history = self.stage.history.borrow_mut();
        (history.finish, history.finished) = (false, 0);
        drop(history);
        self.begin_writing();
        self.wait(seconds);
        self.stage.settle().unwrap();
    }
}

#[test]
fn the_restore_points_after_a_corrupt_one_keep_their_remote_segments() {
    let site = with_topics(Plan { history: SHORT_HISTORY, ..Plan::new(1, 1, None) });
    let restore_point = super::newest(&site.bucket) + 2;
    site.fill().unwrap();
    site.while_stopped(|| site.lose_restore_point(restore_point));
    site.wait(8 * SHORT_HISTORY.as_secs());
    site.compare(TIERED).unwrap();
    site.restored_whole().unwrap().compare(TIERED).unwrap();
}

#[test]
fn no_segment_is_collected_while_the_backup_lacks_tiered_records() {
    let site = with_topics(Plan { history: SHORT_HISTORY, ..Plan::new(1, 1, None) });
    site.fill().unwrap();
    let first_lost = super::newest(&site.bucket);
    site.write_more(5);
    let segments = site.keys_in("segments/");
    site.while_stopped(|| {
        (first_lost..=super::newest(&site.bucket))
            .for_each(|restore_point| site.lose_restore_point(restore_point));
    });
    site.await_status("lacks the restore points");
    assert!(site.post("/backup/reclaim".to_owned()).unwrap_err().contains("--accept-loss"));
    site.post("/backup/reclaim?accept_loss=true".to_owned()).unwrap();
    site.wait(8 * SHORT_HISTORY.as_secs());
    site.await_status("lacks its records from offset");
    assert!(segments.iter().all(|key| site.bucket.objects().contains_key(key)));
}

#[test]
fn a_manifest_that_is_put_back_counts_again() {
    let site = with_topics(Plan::new(1, 1, None));
    site.fill().unwrap();
    let (objects, manifests) = (site.bucket.objects(), site.keys_in("manifests/"));
    manifests.iter().for_each(|key| site.bucket.tamper(key, None));
    site.write_more(4);
    site.await_status("put that object back");
    manifests.iter().for_each(|key| site.bucket.tamper(key, objects.get(key).cloned()));
    site.await_backup().unwrap();
    site.compare(TIERED).unwrap();
}

/// The remote segments end within the first local segment, because a transaction is open there.
#[test]
fn records_in_both_places_count_once_for_retention() {
    let site = with_topics(Plan::new(1, 1, None));
    let (start, local) = site.ask(|client| async move {
        client.set(1, TIERED, "segment.ms", "20000").await;
        client.set(1, TIERED, "retention.bytes", "70000").await;
        let mut producer = Producer::start(&client, "a", true).await;
        for _ in 0..12 {
            assert_eq!(client.produce(1, TIERED, 0, &".".repeat(5_000)).await.0, 0);
        }
        client.set(1, TIERED, "retention.ms", "-1").await;
        client.shard.sleep(Duration::from_secs(2)).await;
        producer.send(TIERED, &[("open".to_owned(), None)]).await.unwrap();
        client.set(1, TIERED, "local.retention.bytes", "1").await;
        client.set(1, TIERED, "segment.ms", "1").await;
        client.produce(1, TIERED, 0, "next").await;
        client.shard.sleep(Duration::from_millis(1_500)).await;
        (client.listed_offset(TIERED, -2).await, client.listed_offset(TIERED, -4).await)
    });
    assert_eq!((start, local), (0, 12));
}
