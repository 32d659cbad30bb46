//! Copies the partitions of mirrors that this shard leads.
//!
//! One task for each link finds the leaders in the source, and one for each of those fetches (`fetcher.rs`).
//! `mirrored.rs` has the rules of one partition. A new leader continues at its log end, so no position is stored.

mod batches;
mod fetcher;
mod mirrored;
mod outcomes;
pub(crate) mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use shards::metadata::{Image, Mirror, Stage, LINKED_PRODUCER_IDS};
use shards::partition::PartitionRef;
use shards::Broker;
use wal::Term;

use crate::source::{Source, Trouble};
use crate::Links;
pub(crate) use mirrored::Mirrored;

const PAUSE: Duration = Duration::from_millis(100);
/// While the cluster has no link.
pub(crate) const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// A leader that hangs does not say that it was replaced.
const METADATA_INTERVAL: Duration = Duration::from_secs(5);
/// While all fetches succeed, the Metadata interval grows with the number of partitions.
const INTERVAL_PER_PARTITION: Duration = Duration::from_millis(250);
const METADATA_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// Runs for as long as the shard lives.
pub(crate) async fn run(broker: Broker) {
    let (links, mut tasks) = (Links::of(&broker), BTreeMap::new());
    loop {
        let has_links = broker.metadata().with_image(|image| !image.links().by_name.is_empty());
        broker.shard().sleep(if has_links { PAUSE } else { IDLE_PAUSE }).await;
        // A producer that was left running with an id of the source must not meet one of ours.
        if has_links && broker.reserved_producer_ids().borrow().start < LINKED_PRODUCER_IDS {
            broker.reserved_producer_ids().replace(0..0);
        }
        links.partitions.borrow_mut().retain(|_, it| it.is_current(&broker));
        let new = broker.metadata().with_image(|image| new_partitions(&broker, &links, image));
        if !new.is_empty() {
            // An earlier leader may have finished a promotion, and clients may have written since.
            broker.await_committed_metadata().await;
        }
        let new = new.into_iter().filter(|it| it.is_current(&broker));
        links.partitions.borrow_mut().extend(new.map(|it| (it.group, Rc::new(it))));
        let names = BTreeSet::from_iter(
            links.partitions.borrow().values().map(|it| it.mirror.link.clone()),
        );
        tasks.retain(|name, _| names.contains(name));
        for name in names {
            tasks
                .entry(name.clone())
                .or_insert_with(|| broker.shard().spawn(follow(broker.clone(), name)));
        }
    }
}

/// The partitions of a mirror that this shard leads.
fn led<'a>(
    broker: &'a Broker,
    image: &'a Image,
    mirror: &Mirror,
) -> impl Iterator<Item = (PartitionRef, Term)> + use<'a> {
    let partitions =
        image.topic_by_id(mirror.topic).into_iter().flat_map(|topic| &topic.partitions);
    partitions.filter_map(|it| broker.partition(it.group)).filter_map(|partition| {
        let term = partition.borrow().check_open().ok()?;
        Some((partition, term))
    })
}

fn new_partitions(broker: &Broker, links: &Links, image: &Image) -> Vec<Mirrored> {
    let known = links.partitions.borrow();
    let is_copied = |mirror: &&Arc<Mirror>| {
        let is_paused = image.links().by_name.get(&mirror.link).is_none_or(|link| link.is_paused);
        matches!(mirror.stage, Stage::Following | Stage::Adopting)
            && mirror.stopped.is_none()
            && !is_paused
    };
    let mut new = Vec::new();
    for mirror in image.links().mirrors.values().filter(is_copied) {
        let led = led(broker, image, mirror);
        let led = led.filter(|(it, _)| !known.contains_key(&it.borrow().identity().owner.group));
        new.extend(led.map(|(partition, term)| Mirrored::new(partition, term, mirror.clone())));
    }
    new
}

impl Links {
    fn partitions_of(&self, link: &str) -> Vec<Rc<Mirrored>> {
        self.partitions.borrow().values().filter(|it| &*it.mirror.link == link).cloned().collect()
    }
}

/// Keeps a fetcher for each broker of the source that leads any partition of this shard.
async fn follow(broker: Broker, link: Arc<str>) {
    let (links, shard) = (Links::of(&broker), broker.shard());
    let (source, mut fetchers) = (Rc::new(Source::new(&broker, link.clone())), BTreeMap::new());
    let mut refreshed_at = shard.now();
    loop {
        let partitions = links.partitions_of(&link);
        let lacks_leader = |it: &Rc<Mirrored>| it.leader().is_none() && it.is_due(shard.now());
        let served = partitions.iter().filter(|it| it.source_end(shard.now()).is_some()).count();
        let served = if served == partitions.len() { served as u32 } else { 0 };
        let interval =
            (INTERVAL_PER_PARTITION * served).clamp(METADATA_INTERVAL, METADATA_INTERVAL_MAX);
        if shard.now() >= refreshed_at + interval || partitions.iter().any(lacks_leader) {
            find_leaders(&broker, &source, &link, &partitions).await;
            refreshed_at = shard.now();
        }
        let leaders =
            BTreeSet::from_iter(partitions.iter().filter_map(|it| Some(it.leader()?.broker)));
        fetchers.retain(|id, _| leaders.contains(id));
        for id in leaders {
            let fetch =
                || shard.spawn(fetcher::run(broker.clone(), source.clone(), link.clone(), id));
            fetchers.entry(id).or_insert_with(fetch);
        }
        shard.sleep(PAUSE).await;
    }
}

async fn find_leaders(broker: &Broker, source: &Source, link: &str, partitions: &[Rc<Mirrored>]) {
    let Some(link) = broker.image().links().by_name.get(link).cloned() else { return };
    let names = BTreeSet::from_iter(partitions.iter().map(|it| it.mirror.name.to_string()));
    let described = source
        .describe(&link.source_cluster, Some(&Vec::from_iter(names)))
        .await
        .map_err(Trouble::Passing);
    for partition in partitions {
        let leader = described.as_ref().map_err(Trouble::clone).and_then(|described| {
            let topic = described.topic(&partition.mirror.name, partition.mirror.source)?;
            let leader = topic.leaders.get(partition.number as usize).copied().flatten();
            leader.ok_or_else(|| Trouble::Passing("it has no leader in the source".to_owned()))
        });
        match leader {
            Ok(leader) => partition.follow(leader),
            Err(trouble) => partition.fail(broker, trouble),
        }
    }
}
