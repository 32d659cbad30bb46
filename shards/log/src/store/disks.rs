//! The directories `topics` of a node's data directories, and which of them has a partition.
//!
//! Nothing records that: a partition is where its directory is found. So an operator can move the directory
//! to another disk while the broker is stopped. New partitions get one of the disks that have
//! enough free space. Belongs to one shard.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use rt::{Dir, Shard};

use crate::store::files::{existing, subdir, Directory};
use crate::store::placement::Placement;
use crate::types::PartitionIdentity;

pub(crate) struct Disks {
    shard: Shard,
    /// The directory `topics` of each data directory.
    pub roots: Vec<Dir>,
    /// The directories of topics that are known to exist, by topic and disk.
    topics: RefCell<BTreeMap<([u8; 16], usize), Directory>>,
    pub placement: Placement,
    /// The replicas that get the first disk.
    pub pinned: RefCell<BTreeSet<wal::Owner>>,
    /// The disks that get no new replicas, unless that is all of them.
    pub cordoned: RefCell<BTreeSet<usize>>,
    /// The partitions of which this process has begun a move, by topic and number.
    pub moved: RefCell<BTreeSet<([u8; 16], i32)>>,
}

/// The directory of all replicas of a partition.
pub(crate) struct Home {
    pub disk: usize,
    pub topic: Dir,
    pub partition: Dir,
}

impl Disks {
    pub(crate) fn new(shard: &Shard, roots: Vec<Dir>) -> Disks {
        assert!(!roots.is_empty(), "a node has a data directory");
        Disks {
            shard: shard.clone(),
            placement: Placement::new(shard),
            roots,
            topics: RefCell::default(),
            moved: RefCell::default(),
            pinned: RefCell::default(),
            cordoned: RefCell::default(),
        }
    }

    /// The free space of the fullest disk; none if it is unknown.
    pub(crate) async fn available_bytes(&self) -> u64 {
        self.available().await.into_iter().min().unwrap_or(0)
    }

    async fn available(&self) -> Vec<u64> {
        let mut all = Vec::with_capacity(self.roots.len());
        for disk in 0..self.count() {
            all.push(self.available_on(disk).await);
        }
        all
    }

    pub(crate) async fn available_on(&self, disk: usize) -> u64 {
        self.roots[disk].space().await.map_or(0, |space| space.available_bytes)
    }

    /// Whether an operation of this shard has been waiting for seconds, while the disk made no progress.
    pub(crate) fn hangs(&self, disk: usize) -> bool {
        self.shard.pending_io().hangs_below(self.roots[disk].path())
    }

    /// Whether it hangs, and completes no reads either.
    pub(crate) fn is_silent(&self, disk: usize) -> bool {
        self.shard.pending_io().is_silent_below(self.roots[disk].path())
    }

    /// The partition's directory, if it has one. An error if two disks have directories of this replica.
    pub(crate) async fn find(&self, identity: &PartitionIdentity) -> io::Result<Option<Home>> {
        if self.count() > 1 {
            self.promote(identity, false).await?;
        }
        let mut found = Vec::new();
        for disk in 0..self.roots.len() {
            let Some(topic) = existing(self.topic(identity, disk).await)? else { continue };
            let partition = existing(topic.open_subdir(&identity.partition_directory()).await)?;
            found.extend(partition.map(|partition| Home { disk, topic, partition }));
        }
        if found.len() <= 1 {
            return Ok(found.pop());
        }
        // A crash can bring back the directory of an earlier replica.
        let mut own = Vec::new();
        for (place, home) in found.iter().enumerate() {
            let directories = existing(home.partition.list().await)?.unwrap_or_default();
            own.extend(
                directories
                    .iter()
                    .any(|it| identity.generation_of(&it.name).is_some())
                    .then_some(place),
            );
        }
        if let [one, other, ..] = own[..] {
            let [one, other] = [one, other].map(|at| found[at].partition.path().display());
            let what = format!(
                "both {one} and {other} have its files; move the wrong one out of the data directories"
            );
            return Err(io::Error::other(what));
        }
        Ok(Some(found.swap_remove(own.pop().unwrap_or(0))))
    }

    pub(crate) fn holding(&self, dir: &Dir) -> Option<usize> {
        self.holding_path(dir.path())
    }

    pub(crate) fn holding_path(&self, path: &Path) -> Option<usize> {
        self.roots.iter().position(|root| path.starts_with(root.path()))
    }

    /// New partitions prefer the disk of this directory.
    pub(crate) fn set_home(&self, wal: &Dir) {
        let data = |disk: &usize| {
            self.roots[*disk].path().parent().filter(|it| wal.path().starts_with(it))
        };
        // One data directory may be mounted below another.
        let home = (0..self.count()).filter(|disk| data(disk).is_some()).max_by_key(data);
        self.placement.home.set(home.unwrap_or(0));
    }

    pub(crate) fn count(&self) -> usize {
        self.roots.len()
    }

    pub(crate) async fn topic(&self, identity: &PartitionIdentity, disk: usize) -> io::Result<Dir> {
        if let Some(directory) = self.topics.borrow().get(&(identity.topic, disk)) {
            return Ok(directory.dir.clone());
        }
        let dir = self.roots[disk].open_subdir(&identity.topic_directory()).await?;
        let found = Directory { dir: dir.clone(), named: false };
        self.topics.borrow_mut().entry((identity.topic, disk)).or_insert(found);
        Ok(dir)
    }

    /// The partition's directory, made if there is none. The name of its topic's directory is durable, but not its own.
    pub(crate) async fn make(&self, identity: &PartitionIdentity) -> io::Result<Home> {
        let disk = match self.roots.len() {
            1 => 0,
            _ => match self.find(identity).await? {
                Some(home) => home.disk,
                None if self.pinned.borrow().contains(&identity.owner) => 0,
                None => self.choose(identity).await,
            },
        };
        let topic = self.make_topic(identity, disk).await?;
        let partition = subdir(&topic, &identity.partition_directory()).await?;
        Ok(Home { disk, topic, partition })
    }

    /// One of the disks that have at least half as much free space as the emptiest.
    async fn choose(&self, identity: &PartitionIdentity) -> usize {
        let available = self.available().await;
        let cordoned = self.cordoned.borrow();
        // A replica that was assigned before the node was cordoned still needs a disk.
        let is_open = |disk: &usize| !cordoned.contains(disk) || cordoned.len() >= self.count();
        let open = (0..self.count()).filter(is_open);
        // All new partitions of the shard would wait behind one that gets a hanging disk.
        let all_hang = open.clone().all(|disk| self.hangs(disk));
        let open = open.filter(|disk| all_hang || !self.hangs(*disk));
        let most = open.clone().map(|disk| available[disk]).max().unwrap_or(0);
        let with_space: Vec<usize> = open.filter(|at| available[*at] >= most / 2).collect();
        self.placement.choose((identity.topic, identity.partition), &with_space)
    }

    pub(crate) async fn make_topic(
        &self,
        identity: &PartitionIdentity,
        disk: usize,
    ) -> io::Result<Dir> {
        let known = self.topics.borrow().get(&(identity.topic, disk)).cloned();
        if let Some(directory) = known.filter(|directory| directory.named) {
            return Ok(directory.dir);
        }
        let dir = subdir(&self.roots[disk], &identity.topic_directory()).await?;
        self.roots[disk].sync().await?;
        let directory = Directory { dir: dir.clone(), named: true };
        self.topics.borrow_mut().insert((identity.topic, disk), directory);
        Ok(dir)
    }

    pub(crate) fn forget_topic(&self, topic: [u8; 16]) {
        for disk in 0..self.roots.len() {
            self.topics.borrow_mut().remove(&(topic, disk));
        }
    }
}
