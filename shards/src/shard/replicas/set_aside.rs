//! Keeps the segments of a removed replica for as long as they may hold the last copy of a record.
//!
//! The files get hard links below the data directory that has them, before the replica's own
//! directory is removed. Every step can be repeated after a crash. The broker never reads them.
//!
//! ```text
//! damaged/replaced/<topic id>.<partition>.<replica>-<generation>    until other copies are verified
//! damaged/recovered/<the same>                                      until an operator deletes it
//! ```
//! Both are deleted with their topic. Each shard checks the partitions that belong to it.

use std::io;
use std::path::Path;
use std::time::Duration;

use log::{KeptTotals, PartitionIdentity};
use metadata::{Image, Partition, TopicId};
use rt::{Dir, Mutation};
use uuid::Uuid;
use wal::directories::TOPICS_DIRECTORY;
use wal::GroupId;

use super::proof::{Copies, VERIFICATIONS_MAX};
use crate::shard::disks::headroom::Margin;
use crate::shard::replicas::source;
use crate::shard::Broker;

/// `chronik-server repair` keeps files there too.
const DIRECTORY: &str = "damaged";
const INTERVAL: Duration = Duration::from_secs(2);
const COUNT_EVERY: Duration = Duration::from_secs(10);

/// Why the files of a removed replica are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// It is corrupt, or a new replica takes its place on this node.
    Replaced,
    /// An unclean recovery has given it up, and it may have records that no other replica has.
    Recovered,
}

impl Reason {
    /// `None` if the files can go at once: the topic is deleted, or a reassignment has moved the
    /// replica, whose leader had the proof. `image` no longer has the replica.
    pub(crate) fn of(
        broker: &Broker,
        image: &Image,
        identity: &PartitionIdentity,
        may_be_corrupt: bool,
    ) -> Option<Reason> {
        let partition = partition_of(image, identity)?;
        if is_recovered(broker, image, partition, identity) {
            return Some(Reason::Recovered);
        }
        let is_replaced = may_be_corrupt || partition.is_on(broker.node_id());
        (is_replaced && !broker.shard().is_mutated(Mutation::RereplicateWithoutCopies))
            .then_some(Reason::Replaced)
    }

    async fn make_dir(self, data: &Dir) -> io::Result<Dir> {
        data.make_subdir(DIRECTORY).await?.make_subdir(self.directory()).await
    }

    fn log(self, path: &Path) {
        let outlook = match self {
            Reason::Replaced => "they are deleted once other replicas have verified theirs",
            Reason::Recovered => {
                "they may hold records that the recovery has lost; delete the directory when you \
                 no longer need them"
            }
        };
        tracing::warn!(
            "the segments of a removed replica are kept in {}: {outlook}",
            path.display()
        );
    }

    fn directory(self) -> &'static str {
        match self {
            Reason::Replaced => "replaced",
            Reason::Recovered => "recovered",
        }
    }
}

/// Whether the partition continues with fewer records than this former replica may have.
fn is_recovered(
    broker: &Broker,
    image: &Image,
    partition: &Partition,
    former: &PartitionIdentity,
) -> bool {
    let began_empty = partition.first_voters.iter().all(|id| *id > former.owner.replica);
    // Either of two replicas has every acknowledged record, but the successor of one does not.
    let is_pair = partition.replicas.len() == 2
        && partition.reassignment.as_ref().is_some_and(|it| it.from == it.to);
    let successor = partition.replica_on(broker.node_id()).map(|it| it.id);
    let ruler = image.ruler(partition.group);
    began_empty || ruler.is_some_and(|it| !is_pair || Some(it.replica) == successor)
}

fn partition_of<'a>(image: &'a Image, identity: &PartitionIdentity) -> Option<&'a Partition> {
    let topic = image.topic_by_id(TopicId(Uuid::from_bytes(identity.topic)))?;
    topic.partitions.get(usize::try_from(identity.partition).ok()?)
}

/// Durably gives the files of a replica a second name. Its log must not create files any more.
pub(crate) async fn keep(
    broker: &Broker,
    identity: &PartitionIdentity,
    reason: Reason,
) -> io::Result<()> {
    let (topic, partition) = (identity.topic_directory(), identity.partition_directory());
    for data in broker.directories().iter() {
        let Some(home) = open(data, &[TOPICS_DIRECTORY, &topic, &partition]).await? else {
            continue;
        };
        for directory in home.list().await? {
            let found = PartitionIdentity::of_directories(&topic, &partition, &directory.name);
            if found.is_none_or(|it| it.owner.replica != identity.owner.replica) {
                continue;
            }
            let all = reason.make_dir(data).await?;
            let kept = all.make_subdir(&format!("{topic}.{partition}.{}", directory.name)).await?;
            link_all(&home.open_subdir(&directory.name).await?, &kept).await?;
            broker.partition_table().inner.has_set_aside.set(true);
            reason.log(kept.path());
        }
    }
    Ok(())
}

/// Sets aside the directory of a replica that is not open. `home` is its partition's directory below `data`.
pub(crate) async fn move_away(data: &Dir, home: &Dir, names: [&str; 3]) -> io::Result<()> {
    let (all, name) = (Reason::Replaced.make_dir(data).await?, names.join("."));
    let kept = all.make_subdir(&name).await?;
    link_all(&home.open_subdir(names[2]).await?, &kept).await?;
    home.remove_subdir_all(names[2]).await?;
    Reason::Replaced.log(kept.path());
    home.sync().await
}

async fn link_all(from: &Dir, to: &Dir) -> io::Result<()> {
    use io::ErrorKind::{AlreadyExists, NotFound};
    for rt::DirEntry { name, is_dir, .. } in from.list().await? {
        let link = async {
            if !is_dir {
                return from.link_into(&name, to, &name).await;
            }
            // A segment's holes.
            Box::pin(link_all(&from.open_subdir(&name).await?, &to.make_subdir(&name).await?)).await
        };
        match link.await {
            // An earlier attempt has linked it, or the last flush round has renamed it.
            Err(error) if matches!(error.kind(), AlreadyExists | NotFound) => {}
            linked => linked?,
        }
    }
    to.sync().await
}

pub(crate) async fn open(data: &Dir, path: &[&str]) -> io::Result<Option<Dir>> {
    let mut dir = data.clone();
    for name in path {
        match dir.open_subdir(name).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => dir = opened?,
        }
    }
    Ok(Some(dir))
}

/// Deletes the files that are no longer needed. Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let has_set_aside = &broker.partition_table().inner.has_set_aside;
    loop {
        broker.shard().sleep(INTERVAL).await;
        if !has_set_aside.replace(false) {
            continue;
        }
        for data in broker.directories().iter() {
            for reason in [Reason::Replaced, Reason::Recovered] {
                let found = release(&broker, data, reason).await.unwrap_or_else(|error| {
                    tracing::debug!("segments that were set aside are not deleted yet: {error}");
                    true
                });
                has_set_aside.set(has_set_aside.get() || found);
            }
        }
    }
}

/// A kept WAL file has records of all partitions of its shard, including those that were deleted
/// since. So the metrics must show the files that only `damaged` still holds. Runs on one shard.
pub(crate) async fn follow_kept_files(broker: Broker) {
    loop {
        // A directory may be deleted meanwhile. The next round counts again.
        let _ = count_kept_files(&broker).await;
        broker.shard().sleep(COUNT_EVERY).await;
    }
}

async fn count_kept_files(broker: &Broker) -> io::Result<()> {
    let mut totals = KeptTotals::default();
    for data in broker.directories().iter() {
        if let Some(damaged) = open(data, &[DIRECTORY]).await? {
            totals.add_all(&damaged).await?;
        }
    }
    broker.partition_table().storage().keeper.set_aside_bytes.set(totals.stats().file_bytes);
    Ok(())
}

/// Returns whether it has found any replica.
async fn release(broker: &Broker, data: &Dir, reason: Reason) -> io::Result<bool> {
    let Some(all) = open(data, &[DIRECTORY, reason.directory()]).await? else { return Ok(false) };
    let (entries, image) = (all.list().await?, broker.image());
    let (mut needless, mut due) = (Vec::new(), Vec::new());
    for name in entries.iter().map(|entry| &entry.name) {
        // Metadata that has lost its last changes says nothing about a newer replica.
        let identity = parse(name).filter(|it| image.has_given_replica(it.owner.replica));
        let Some(identity) = identity else { continue };
        let Some(partition) = partition_of(&image, &identity) else {
            needless.push(name);
            continue;
        };
        if reason == Reason::Recovered || broker.shard_of(partition.group) != broker.shard().id() {
            continue;
        }
        if is_recovered(broker, &image, partition, &identity) {
            let kept = Reason::Recovered.make_dir(data).await?;
            all.rename_into(name, &kept, name).await?;
            kept.sync().await?;
            all.sync().await?;
            Reason::Recovered.log(&kept.path().join(name));
        } else if is_due(broker, partition) {
            due.push((name, partition.group));
        }
    }
    let groups: Vec<GroupId> = due.iter().map(|(_, group)| *group).collect();
    let copies = Copies::of(broker, &image, &groups).await;
    due.retain(|(_, group)| copies.is_majority(*group, copies.intact(*group).count()));
    let copies = &copies;
    let verify = async |(name, group)| is_verified(broker, copies, group).await.then_some(name);
    let verifying: Vec<_> = due.into_iter().take(VERIFICATIONS_MAX).map(verify).collect();
    needless.extend(rt::join_all(verifying).await.into_iter().flatten());
    for name in needless {
        all.remove_subdir_all(name).await?;
        tracing::info!("{}/{name} is no longer needed, and is deleted", all.path().display());
    }
    Ok(!entries.is_empty())
}

fn parse(name: &str) -> Option<PartitionIdentity> {
    let (topic, rest) = name.split_once('.')?;
    let (partition, replica) = rest.split_once('.')?;
    PartitionIdentity::of_directories(topic, partition, replica)
}

/// Whether the successor has caught up, or needs the space that the old files take.
fn is_due(broker: &Broker, partition: &Partition) -> bool {
    let lacks_space =
        || broker.partition(partition.group).is_some_and(|it| it.borrow().log().lacks_space());
    let is_filling_up = !broker.nodes().has_space(broker.node_id(), Margin::Least);
    partition.reassignment.is_none()
        || broker.directories().is_full()
        || is_filling_up
        || lacks_space()
}

/// Whether a majority of the voters has all entries, and has just read its segments without an error.
async fn is_verified(broker: &Broker, copies: &Copies, group: GroupId) -> bool {
    let mut verified = 0;
    for (asked, (node, report)) in copies.intact(group).enumerate() {
        if !copies.is_majority(group, asked) {
            let is_verified = source::is_verified(broker, group, (node, report.replica)).await;
            verified += usize::from(is_verified);
        }
    }
    copies.is_majority(group, verified)
}
