//! Finds the directories of former replicas that nothing owns, and deletes them once that is safe.
//!
//! A restart during a removal leaves them. Nothing records why such a replica was removed, so its
//! files are deleted only while the metadata assigns the partition to other nodes, and a majority of
//! those has just been found caught up. Otherwise they stay where they are, and health reports them.
//! A replica that the write-ahead log knows is never touched: `placement.rs` has it. Each shard
//! searches its own partitions, once after a start.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use log::PartitionIdentity;
use metadata::Image;
use rt::{Dir, Mutation};
use wal::directories::TOPICS_DIRECTORY;
use wal::{shard_of, GroupId, Owner};

use super::proof::Copies;
use super::set_aside::{self, Reason};
use crate::shard::Broker;

/// Between two attempts. Each one asks the nodes of the partitions.
const INTERVAL: Duration = Duration::from_secs(2);
/// A node needs a moment to reach the others after its start, which is not worth a report.
const QUIET_ATTEMPTS: u64 = 2;

struct Leftover {
    identity: PartitionIdentity,
    path: PathBuf,
    /// Why it stays for as long as its topic exists, whatever the metadata says later.
    doubt: Option<&'static str>,
}

/// Runs until no such directory is left on this shard.
pub(crate) async fn follow(broker: Broker) {
    if broker.shard().is_mutated(Mutation::ForgetMovedReplica) {
        return;
    }
    let mut leftovers = Vec::new();
    for data in broker.directories().iter() {
        if let Err(error) = search(&broker, data, &mut leftovers).await {
            tracing::warn!("cannot search for the files of former replicas: {error}");
        }
    }
    let mut attempts = 0;
    while !leftovers.is_empty() && !broker.shutdown().has_begun() {
        broker.shard().sleep(INTERVAL).await;
        let reports = delete_needless(&broker, &mut leftovers).await;
        attempts += 1;
        if attempts == QUIET_ATTEMPTS + 1 {
            reports
                .iter()
                .for_each(|report| tracing::warn!("a former replica is kept in {report}"));
        }
        if attempts > QUIET_ATTEMPTS {
            broker.partition_table().inner.leftovers.replace(reports);
        }
    }
}

async fn search(broker: &Broker, data: &Dir, found: &mut Vec<Leftover>) -> io::Result<()> {
    let (image, shard) = (broker.image(), broker.shard());
    for topic in image.topics() {
        let partitions = (0..).zip(&topic.partitions);
        let mut own = partitions.filter(|(_, it)| shard_of(it.group, shard.count()) == shard.id());
        let Some(first) = own.next() else { continue };
        let name = topic.id.0.to_string();
        let Some(dir) = set_aside::open(data, &[TOPICS_DIRECTORY, &name]).await? else { continue };
        for (number, partition) in [first].into_iter().chain(own) {
            let searched = search_partition(broker, &dir, (&name, number), partition.group, found);
            // One partition's trouble must not hide the others.
            if let Err(error) = searched.await {
                tracing::warn!("cannot search for the files of former replicas: {error}");
            }
        }
    }
    Ok(())
}

async fn search_partition(
    broker: &Broker,
    topic_dir: &Dir,
    (topic, number): (&str, i32),
    group: GroupId,
    found: &mut Vec<Leftover>,
) -> io::Result<()> {
    let number = number.to_string();
    let Some(home) = set_aside::open(topic_dir, &[&number]).await? else { return Ok(()) };
    let directories = match home.list().await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        listed => listed?,
    };
    for directory in directories.iter().filter(|it| it.is_dir) {
        let Some(named) = PartitionIdentity::of_directories(topic, &number, &directory.name) else {
            continue;
        };
        let identity = PartitionIdentity { owner: Owner { group, ..named.owner }, ..named };
        let is_known = broker.image().has_given_replica(identity.owner.replica);
        let log = broker.partition(group).map(|it| it.borrow().log().clone());
        match log.filter(|log| log.identity().owner == identity.owner) {
            // A snapshot was being installed.
            Some(log) if identity.generation > log.identity().generation => {
                log.remove_leftovers().await.map_err(io::Error::other)?;
            }
            _ if is_owned(broker, identity.owner) => {}
            _ => found.push(Leftover {
                identity,
                path: home.path().join(&directory.name),
                doubt: (!is_known).then_some("the metadata does not know this replica"),
            }),
        }
    }
    Ok(())
}

fn is_owned(broker: &Broker, owner: Owner) -> bool {
    let image = broker.image();
    let found = image.partition_by_group(owner.group);
    let own = found.and_then(|it| it.partition.replica_on(broker.node_id()));
    broker.wal().knows(owner) || own.is_some_and(|replica| replica.id == owner.replica)
}

/// Deletes the directories for which there is proof now. Describes those that stay.
async fn delete_needless(broker: &Broker, leftovers: &mut Vec<Leftover>) -> Vec<String> {
    let image = broker.image();
    let asked = leftovers.iter().filter(|it| obstacle(broker, &image, it).is_none());
    let groups = Vec::from_iter(asked.map(|it| it.identity.owner.group));
    let copies = Copies::of(broker, &image, &groups).await;
    let asked_at = broker.shard().now();
    let mut reports = Vec::new();
    for mut leftover in std::mem::take(leftovers) {
        // A deletion in steps takes long, and the next one needs a new proof.
        if broker.shard().now().saturating_since(asked_at) > INTERVAL {
            leftovers.push(leftover);
            continue;
        }
        if let Err(reason) = delete(broker, &copies, &mut leftover).await {
            reports.push(format!("{}: {reason}", leftover.path.display()));
            leftovers.push(leftover);
        }
    }
    reports
}

/// An error says why the directory stays.
async fn delete(broker: &Broker, copies: &Copies, leftover: &mut Leftover) -> Result<(), String> {
    let (identity, path) = (&leftover.identity, &leftover.path);
    // An operator may have removed it.
    let opened = broker.shard().open_dir(path).await;
    let is_gone = opened.is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    if is_gone || is_owned(broker, identity.owner) {
        return Ok(());
    }
    let (image, group) = (broker.image(), identity.owner.group);
    let is_recovered = Reason::of(broker, &image, identity, false) == Some(Reason::Recovered);
    if is_recovered && leftover.doubt.is_none() {
        // The metadata forgets a recovery, so the files get the names that outlast a restart.
        let kept = set_aside::keep(broker, identity, Reason::Recovered).await;
        kept.map_err(|error| error.to_string())?;
        leftover.doubt = Some("it may have records that an unclean recovery has lost");
    }
    if let Some(obstacle) = obstacle(broker, &image, leftover) {
        return Err(obstacle.to_owned());
    }
    let is_deleted = image.partition_by_group(group).is_none();
    if !is_deleted && !copies.is_majority(group, copies.intact(group).count()) {
        return Err("no leader confirms that a majority of the replicas has caught up".to_owned());
    }
    let context = broker.partition_table().storage().context();
    context.remove_unopened(identity).await.map_err(|error| error.to_string())?;
    tracing::info!("the former replica in {} is no longer needed, and is deleted", path.display());
    Ok(())
}

/// Why no report of other nodes can prove that the files are needless. The deletion of their topic can.
fn obstacle(broker: &Broker, image: &Image, leftover: &Leftover) -> Option<&'static str> {
    let partition = image.partition_by_group(leftover.identity.owner.group)?.partition;
    let is_here = partition.is_on(broker.node_id());
    leftover.doubt.or(is_here.then_some("the partition has another replica on this node"))
}
