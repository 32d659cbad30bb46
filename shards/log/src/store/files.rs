//! The directories and files of a shard's replicas: names, the directories that are known, and the bounded
//! sets of open segment files and of indexes in memory. Only what is in nobody's hands is let go of.
//!
//! Belongs to one shard. It manages names and handles, not the contents of files. A directory is only
//! a path, without a file descriptor, so all directories are kept.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;

use rt::{Dir, DirEntry, File, FileOptions, Mapped, Mutation, Semaphore, Shard};
use wal::{Owner, ReplicaId};

use super::cache::Cache;
use super::debt::Ledger;
use super::directory_locks::DirectoryLocks;
use super::disks::{Disks, Home};
use super::holes::Holes;
use super::reader::{ReadLimits, SegmentReader};
use super::reclaim::Reclaim;
use super::slabs::CacheBudget;
use super::spans::Usage;
use crate::types::{DirectoryMove, Offset, PartitionIdentity};

/// The number of new directories that are synced concurrently.
const SYNCS_AT_ONCE: usize = 4;

/// The kinds of files in a partition's directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileKind {
    /// `.log`: the batches.
    Segment,
    /// `.map`: their Raft indexes.
    Map,
    /// `.index`: the sparse index.
    Index,
}

impl FileKind {
    /// All kinds, in the order in which the files of a segment are removed: the batches last.
    pub(crate) const ALL: [FileKind; 3] = [FileKind::Index, FileKind::Map, FileKind::Segment];

    pub(crate) fn suffix(self) -> &'static str {
        match self {
            FileKind::Segment => ".log",
            FileKind::Map => ".map",
            FileKind::Index => ".index",
        }
    }
}

/// `<base offset in 20 digits>.<suffix>`.
pub(crate) fn file_name(base: Offset, kind: FileKind) -> String {
    format!("{:020}{}", base.0, kind.suffix())
}

/// The segment and kind of a file name; `None` for other names.
pub(crate) fn parse_name(name: &str) -> Option<(Offset, FileKind)> {
    let kind = FileKind::ALL.into_iter().find(|kind| name.ends_with(kind.suffix()))?;
    let digits = name.strip_suffix(kind.suffix())?;
    let plain = digits.len() == 20 && digits.bytes().all(|byte| byte.is_ascii_digit());
    let base = digits.parse::<i64>().ok().filter(|_| plain)?;
    Some((Offset(base), kind))
}

/// The name of a state file.
pub(crate) fn state_name(number: u64) -> String {
    format!("{number:020}.state")
}

/// The number in the name of a state file; `None` for other names.
pub(crate) fn parse_state_name(name: &str) -> Option<u64> {
    let number = name.strip_suffix(".state")?.parse().ok()?;
    (state_name(number) == name).then_some(number)
}

/// Names the directory of one replica of the shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DirectoryKey {
    topic: [u8; 16],
    partition: i32,
    replica: ReplicaId,
    generation: u32,
}

impl DirectoryKey {
    pub(crate) fn new(identity: &PartitionIdentity) -> Self {
        let PartitionIdentity { topic, partition, owner, generation } = *identity;
        DirectoryKey { topic, partition, replica: owner.replica, generation }
    }

    /// All directories of the replica.
    fn range(identity: &PartitionIdentity) -> RangeInclusive<DirectoryKey> {
        let key = DirectoryKey::new(identity);
        DirectoryKey { generation: 0, ..key }..=DirectoryKey { generation: u32::MAX, ..key }
    }

    /// Its directories of earlier generations.
    fn older(identity: &PartitionIdentity) -> RangeInclusive<DirectoryKey> {
        let key = DirectoryKey::new(identity);
        let generation = key.generation.checked_sub(1).expect("the first generation is the oldest");
        DirectoryKey { generation: 0, ..key }..=DirectoryKey { generation, ..key }
    }
}

/// Names one file in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileKey {
    directory: DirectoryKey,
    base: i64,
}

impl FileKey {
    pub(crate) fn new(identity: &PartitionIdentity, base: Offset) -> Self {
        FileKey { directory: DirectoryKey::new(identity), base: base.0 }
    }

    /// All files in these directories.
    pub(crate) fn range(directories: &RangeInclusive<DirectoryKey>) -> RangeInclusive<FileKey> {
        FileKey { directory: *directories.start(), base: i64::MIN }..=FileKey {
            directory: *directories.end(),
            base: i64::MAX,
        }
    }
}

/// A set with a limit on the total size of its values. The least recently used ones are removed first.
struct Recent<T> {
    entries: BTreeMap<FileKey, Kept<T>>,
    by_use: BTreeMap<u64, FileKey>,
    /// The total size. At most `size_max`, unless a single value is larger.
    size: u64,
    size_max: u64,
    clock: u64,
}

struct Kept<T> {
    value: T,
    size: u64,
    /// The time of the last use.
    used: u64,
}

impl<T: Clone> Recent<T> {
    fn new(size_max: u64) -> Self {
        let (entries, by_use) = (BTreeMap::new(), BTreeMap::new());
        Recent { entries, by_use, size: 0, size_max, clock: 0 }
    }

    fn find(&mut self, key: FileKey) -> Option<T> {
        let kept = self.entries.get(&key)?;
        let (value, size) = (kept.value.clone(), kept.size);
        self.insert(key, value.clone(), size);
        Some(value)
    }

    fn insert(&mut self, key: FileKey, value: T, size: u64) {
        self.remove(key);
        while self.size + size > self.size_max {
            let Some((_, oldest)) = self.by_use.first_key_value() else { break };
            self.remove(*oldest);
        }
        self.clock += 1;
        self.size += size;
        self.by_use.insert(self.clock, key);
        self.entries.insert(key, Kept { value, size, used: self.clock });
    }

    fn remove(&mut self, key: FileKey) {
        if let Some(kept) = self.entries.remove(&key) {
            self.by_use.remove(&kept.used);
            self.size -= kept.size;
        }
    }

    fn remove_directories(&mut self, directories: &RangeInclusive<DirectoryKey>) {
        let keys: Vec<_> =
            self.entries.range(FileKey::range(directories)).map(|(key, _)| *key).collect();
        for key in keys {
            self.remove(key);
        }
    }
}

/// An existing directory.
#[derive(Clone)]
pub(crate) struct Directory {
    pub dir: Dir,
    /// Its name is durable, because this process has synced the parent directory.
    pub named: bool,
}

/// The open handles of one shard.
pub(crate) struct Files {
    pub(super) shard: Shard,
    pub disks: Disks,
    pub cache: Cache,
    /// For each disk.
    limits: Vec<Rc<ReadLimits>>,
    pub ledgers: Vec<Arc<Ledger>>,
    files: RefCell<Recent<File>>,
    indexes: RefCell<Recent<Rc<Mapped>>>,
    pub(super) directories: RefCell<BTreeMap<DirectoryKey, Directory>>,
    /// The directories whose holes are known, and those holes.
    pub(super) listed: RefCell<BTreeSet<DirectoryKey>>,
    pub(super) holes: RefCell<BTreeMap<FileKey, Rc<Holes>>>,
    pub usage: Rc<Usage>,
    pub reclaim: Reclaim,
    /// Held while directories are made or removed.
    pub directory_locks: DirectoryLocks,
    /// One removal at a time on each disk, which leaves its threads to other work.
    removals: Vec<Semaphore>,
    /// The requested moves to other data directories.
    pub moves: RefCell<BTreeMap<Owner, DirectoryMove>>,
    opened: Cell<u64>,
}

impl Files {
    pub(crate) fn new(
        shard: &Shard,
        roots: Vec<Dir>,
        open_files_max: usize,
        index_bytes_max: u64,
        budget: CacheBudget,
    ) -> Self {
        let disks = roots.len();
        Files {
            shard: shard.clone(),
            disks: Disks::new(shard, roots),
            cache: Cache::new(shard, budget),
            limits: (0..disks).map(|_| Rc::new(ReadLimits::new(shard))).collect(),
            ledgers: Ledger::of_node(shard, disks),
            files: RefCell::new(Recent::new(open_files_max as u64)),
            indexes: RefCell::new(Recent::new(index_bytes_max)),
            directories: RefCell::default(),
            listed: RefCell::default(),
            holes: RefCell::default(),
            usage: Rc::default(),
            reclaim: Reclaim::new(disks),
            directory_locks: DirectoryLocks::default(),
            removals: (0..disks).map(|_| Semaphore::new(1)).collect(),
            moves: RefCell::default(),
            opened: Cell::new(0),
        }
    }

    /// How many segment files were opened so far.
    pub(crate) fn opened(&self) -> u64 {
        self.opened.get()
    }

    /// How many segment files are kept open.
    pub(crate) fn open(&self) -> usize {
        self.files.borrow().entries.len()
    }

    /// Closes the segment files that are in nobody's hands.
    pub(crate) fn close_segments(&self) {
        self.files.replace_with(|open| Recent::new(open.size_max));
    }

    /// The memory that indexes take.
    pub(crate) fn index_bytes(&self) -> u64 {
        self.indexes.borrow().size
    }

    /// The free space of the fullest disk; none if it is unknown.
    pub(crate) async fn available_bytes(&self) -> u64 {
        self.disks.available_bytes().await
    }

    /// The free space of the replica's disk, or of the fullest if it has none yet.
    pub(crate) async fn available_bytes_for(&self, identity: &PartitionIdentity) -> u64 {
        match self.disk(identity) {
            Some(disk) => self.disks.available_on(disk).await,
            None => self.available_bytes().await,
        }
    }

    /// The ledger of the replica's disk, or of the first if it has none yet.
    pub(crate) fn ledger(&self, identity: &PartitionIdentity) -> &Arc<Ledger> {
        &self.ledgers[self.disk(identity).unwrap_or(0)]
    }

    /// The replica's directory; `NotFound` if it has none yet.
    pub(crate) async fn dir(&self, identity: &PartitionIdentity) -> io::Result<Dir> {
        let key = DirectoryKey::new(identity);
        if let Some(directory) = self.directories.borrow().get(&key) {
            return Ok(directory.dir.clone());
        }
        let partition = self.partition_dir(identity).await?.ok_or_else(|| {
            let (topic, partition) = (identity.topic_directory(), identity.partition_directory());
            io::Error::new(
                io::ErrorKind::NotFound,
                format!("the directory topics/{topic}/{partition} is missing"),
            )
        })?;
        let dir = partition.open_subdir(&identity.replica_directory()).await?;
        let found = Directory { dir: dir.clone(), named: false };
        self.directories.borrow_mut().entry(key).or_insert(found);
        Ok(dir)
    }

    /// The disk of the replica's directory, without any I/O. `None` if no directory is known.
    pub(crate) fn disk(&self, identity: &PartitionIdentity) -> Option<usize> {
        let directories = self.directories.borrow();
        self.disks.holding(&directories.get(&DirectoryKey::new(identity))?.dir)
    }

    /// The replica's directory, made if there is none, its name durable.
    pub(crate) async fn make_dir(&self, identity: &PartitionIdentity) -> io::Result<Dir> {
        self.make_dirs(&[*identity]).await?;
        self.dir(identity).await
    }

    /// Makes the directories that are missing. The names of all are durable then; a directory that is found
    /// may be that of a process which was killed before it had synced it. All are made before the
    /// first is synced: most file systems name all of them with that one, and the others are quick.
    pub(crate) async fn make_dirs(&self, identities: &[PartitionIdentity]) -> io::Result<()> {
        if self.disks.count() > 1 {
            self.sync_found(identities).await?;
        }
        let unnamed: Vec<_> = {
            let directories = self.directories.borrow();
            let named = |identity: &PartitionIdentity| {
                directories
                    .get(&DirectoryKey::new(identity))
                    .is_some_and(|directory| directory.named)
            };
            identities.iter().filter(|identity| !named(identity)).copied().collect()
        };
        if unnamed.is_empty() {
            return Ok(());
        }
        let _turn = self.directory_locks.acquire(&unnamed).await;
        let (mut topics, mut made) = (BTreeMap::new(), Vec::with_capacity(unnamed.len()));
        let mut partitions = Vec::with_capacity(unnamed.len());
        for identity in unnamed {
            let Home { disk, topic, partition } = self.disks.make(&identity).await?;
            let dir = subdir(&partition, &identity.replica_directory()).await?;
            made.push((DirectoryKey::new(&identity), Directory { dir, named: true }));
            topics.insert((identity.topic, disk), topic);
            partitions.push(partition);
        }
        let parents: Vec<&Dir> = partitions.iter().chain(topics.values()).collect();
        for parents in parents.chunks(SYNCS_AT_ONCE) {
            let synced =
                rt::join_all(parents.iter().map(|parent| parent.sync()).collect::<Vec<_>>()).await;
            synced.into_iter().collect::<io::Result<()>>()?;
        }
        self.directories.borrow_mut().extend(made);
        Ok(())
    }

    /// Makes the names of known directories durable. It takes no lock that a hanging disk could hold.
    async fn sync_found(&self, identities: &[PartitionIdentity]) -> io::Result<()> {
        let unnamed = |key| {
            Some((key, self.directories.borrow().get(&key).filter(|it| !it.named)?.dir.clone()))
        };
        let found = Vec::from_iter(identities.iter().map(DirectoryKey::new).filter_map(unnamed));
        // Those of the partition, of the topic, and of all topics.
        let parents = found.iter().flat_map(|(_, dir)| dir.path().ancestors().skip(1).take(3));
        for path in BTreeSet::from_iter(parents) {
            existing(async { self.shard.open_dir(path).await?.sync().await }.await)?;
        }
        for (key, _) in found {
            self.directories.borrow_mut().entry(key).and_modify(|it| it.named = true);
        }
        Ok(())
    }

    /// The replica's files; none if it has no directory.
    pub(crate) async fn list(&self, identity: &PartitionIdentity) -> io::Result<Vec<DirEntry>> {
        let Some(dir) = existing(self.dir(identity).await)? else { return Ok(Vec::new()) };
        let entries = dir.list().await?;
        self.find_holes(identity, &dir, &entries).await?;
        Ok(entries)
    }

    /// The files in all directories of the replica, whatever their generation.
    pub(crate) async fn list_all(&self, identity: &PartitionIdentity) -> io::Result<Vec<DirEntry>> {
        let Some((partition, directories)) = self.replica_directories(identity).await? else {
            return Ok(Vec::new());
        };
        let mut files = Vec::new();
        for directory in directories {
            if identity.generation_of(&directory.name).is_some() {
                files.extend(partition.open_subdir(&directory.name).await?.list().await?);
            }
        }
        Ok(files)
    }

    /// The directory of all replicas of the partition, if there is one.
    async fn partition_dir(&self, identity: &PartitionIdentity) -> io::Result<Option<Dir>> {
        Ok(self.disks.find(identity).await?.map(|home| home.partition))
    }

    /// That directory and its entries. Until a replica has its own directory in it, the removal of the replica's
    /// predecessor can delete it at any moment.
    async fn replica_directories(
        &self,
        identity: &PartitionIdentity,
    ) -> io::Result<Option<(Dir, Vec<DirEntry>)>> {
        let Some(partition) = self.partition_dir(identity).await? else { return Ok(None) };
        Ok(existing(partition.list().await)?.map(|directories| (partition, directories)))
    }

    /// The highest generation of which the replica has a directory.
    pub(crate) async fn newest_generation(
        &self,
        identity: &PartitionIdentity,
    ) -> io::Result<Option<u32>> {
        let Some((_, directories)) = self.replica_directories(identity).await? else {
            return Ok(None);
        };
        Ok(directories.iter().filter_map(|directory| identity.generation_of(&directory.name)).max())
    }

    /// Removes the replica's directories of earlier generations.
    pub(crate) async fn remove_older(&self, identity: &PartitionIdentity) -> io::Result<()> {
        let _turn = self.directory_locks.acquire(&[*identity]).await;
        self.forget(&DirectoryKey::older(identity));
        let Some(partition) = self.partition_dir(identity).await? else { return Ok(()) };
        for directory in partition.list().await? {
            let generation = identity.generation_of(&directory.name);
            if generation.is_some_and(|generation| generation < identity.generation) {
                partition.remove_subdir_all(&directory.name).await?;
            }
        }
        self.forget(&DirectoryKey::older(identity));
        partition.sync().await
    }

    pub(crate) async fn reader(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<SegmentReader> {
        let holes = self.holes(identity, base).await?;
        let holes = holes.filter(|_| !self.shard.is_mutated(Mutation::ServeHoles));
        Ok(self.reader_of(self.segment(identity, base).await?).with_holes(holes))
    }

    /// For bytes that are in no hole.
    pub(crate) fn reader_of(&self, file: File) -> SegmentReader {
        let disk = self.disks.holding_path(file.path()).unwrap_or(0);
        SegmentReader::new(&self.limits[disk], file)
    }

    /// A segment file, opened for direct writes.
    pub(crate) async fn segment(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<File> {
        let key = FileKey::new(identity, base);
        if let Some(file) = self.files.borrow_mut().find(key) {
            return Ok(file);
        }
        let dir = self.dir(identity).await?;
        let name = file_name(base, FileKind::Segment);
        let file = dir.open_file(&name, FileOptions::READ_WRITE_DIRECT).await?;
        // The replica may have moved meanwhile. Then a writer must not get this handle.
        let directories = self.directories.borrow();
        let is_current =
            directories.get(&key.directory).is_some_and(|it| it.dir.path() == dir.path());
        Ok(if is_current { self.keep(key, file) } else { file })
    }

    /// The replica's files are now in this directory, whose name is durable.
    pub(crate) fn relocate(&self, identity: &PartitionIdentity, dir: Dir) {
        self.forget(&DirectoryKey::range(identity));
        self.directories
            .borrow_mut()
            .insert(DirectoryKey::new(identity), Directory { dir, named: true });
    }

    /// Creates a segment file. A file of that name that remains after a crash is reused, since
    /// nothing in it was ever sealed.
    pub(crate) async fn create_segment(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<File> {
        let dir = self.make_dir(identity).await?;
        let name = file_name(base, FileKind::Segment);
        match dir.create_file(&name, FileOptions::READ_WRITE_DIRECT).await {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                self.segment(identity, base).await
            }
            made => Ok(self.keep(FileKey::new(identity, base), made?)),
        }
    }

    /// Adds an open segment file to the set.
    fn keep(&self, key: FileKey, file: File) -> File {
        self.opened.set(self.opened.get() + 1);
        self.files.borrow_mut().insert(key, file.clone(), 1);
        file
    }

    /// The index of a closed segment, if it is in memory.
    pub(crate) fn index(&self, identity: &PartitionIdentity, base: Offset) -> Option<Rc<Mapped>> {
        self.indexes.borrow_mut().find(FileKey::new(identity, base))
    }

    /// Reads the index of a closed segment into memory; `None` if it has no index file.
    pub(crate) async fn load_index(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<Option<Rc<Mapped>>> {
        let dir = self.dir(identity).await?;
        let map = existing(dir.map(&file_name(base, FileKind::Index)).await)?;
        Ok(map.map(|map| self.keep_index(identity, base, map)))
    }

    /// Keeps an index in memory; its file is not read.
    pub(crate) fn keep_index(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
        index: Mapped,
    ) -> Rc<Mapped> {
        let (size, index) = (index.len() as u64, Rc::new(index));
        self.indexes.borrow_mut().insert(FileKey::new(identity, base), Rc::clone(&index), size);
        index
    }

    /// Drops the handle, the index and the chunks of a segment whose files are replaced or removed.
    pub(crate) fn forget_segment(&self, identity: &PartitionIdentity, base: Offset) {
        let key = FileKey::new(identity, base);
        self.files.borrow_mut().remove(key);
        self.indexes.borrow_mut().remove(key);
        if !self.shard.is_mutated(Mutation::CacheOutlivesSegment) {
            self.forget_chunks(identity, base);
        }
    }

    pub(crate) fn forget_chunks(&self, identity: &PartitionIdentity, base: Offset) {
        let key = self.cache_key(identity, base);
        self.cache.forget(key..=key);
    }

    pub(super) fn cache_key(&self, identity: &PartitionIdentity, base: Offset) -> FileKey {
        let mut key = FileKey::new(identity, base);
        if self.shard.is_mutated(Mutation::CacheIgnoresGeneration) {
            key.directory.generation = 0;
        }
        if self.shard.is_mutated(Mutation::CacheIgnoresTopic) {
            key.directory.topic = [0; 16];
        }
        key
    }

    /// Removes the directory of a generation that no checkpoint names.
    pub(crate) async fn remove_generation(&self, identity: &PartitionIdentity) -> io::Result<()> {
        let _turn = self.directory_locks.acquire(&[*identity]).await;
        self.forget(&(DirectoryKey::new(identity)..=DirectoryKey::new(identity)));
        let Some(partition) = self.partition_dir(identity).await? else { return Ok(()) };
        existing(partition.remove_subdir_all(&identity.replica_directory()).await).map(drop)
    }

    /// Removes the files of a segment. Missing files are no error.
    pub(crate) async fn remove_segment(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<()> {
        self.remove_holes(identity, base).await?;
        self.forget_segment(identity, base);
        // The disk may have been full when the directory was to be made.
        let Some(dir) = existing(self.dir(identity).await)? else { return Ok(()) };
        for kind in FileKind::ALL {
            self.unlink(&dir, &file_name(base, kind)).await?;
        }
        Ok(())
    }

    /// Removes a state file. A missing file is no error.
    pub(crate) async fn remove_state(
        &self,
        identity: &PartitionIdentity,
        number: u64,
    ) -> io::Result<()> {
        existing(self.dir(identity).await?.unlink(&state_name(number)).await).map(|_| ())
    }

    /// Removes all directories of the replica, and the partition's if no other replica has one in it:
    /// one that returns to this node may be there before its predecessor is gone.
    pub(crate) async fn remove_replica(&self, identity: &PartitionIdentity) -> io::Result<()> {
        let _turn = self.directory_locks.acquire(&[*identity]).await;
        self.forget(&DirectoryKey::range(identity));
        self.moves.borrow_mut().remove(&identity.owner);
        self.disks.placement.forget((identity.topic, identity.partition));
        self.disks.remove_move_leftovers(identity).await?;
        let home = self.disks.find(identity).await;
        self.forget_topic(identity);
        let Some(Home { disk, topic, partition }) = home? else { return Ok(()) };
        let _alone = self.removals[disk].acquire(1).await;
        let directories = partition.list().await?.into_iter();
        let (own, others): (Vec<_>, Vec<_>) =
            directories.partition(|directory| identity.generation_of(&directory.name).is_some());
        for directory in own {
            partition.remove_subdir_all(&directory.name).await?;
        }
        // A reader may have opened its files again meanwhile.
        self.forget(&DirectoryKey::range(identity));
        if !others.is_empty() {
            return partition.sync().await;
        }
        topic.remove_subdir_all(&identity.partition_directory()).await?;
        topic.sync().await
    }

    pub(super) fn forget_replica(&self, identity: &PartitionIdentity) {
        self.forget(&DirectoryKey::range(identity));
    }

    /// Lets go of directories and of all that is in them.
    fn forget(&self, removed: &RangeInclusive<DirectoryKey>) {
        self.files.borrow_mut().remove_directories(removed);
        self.indexes.borrow_mut().remove_directories(removed);
        self.cache.forget(FileKey::range(removed));
        self.holes.borrow_mut().retain(|key, _| !removed.contains(&key.directory));
        let mut listed = self.listed.borrow_mut();
        while let Some(key) = listed.range(removed.clone()).next().copied() {
            listed.remove(&key);
        }
        let mut directories = self.directories.borrow_mut();
        let known: Vec<_> = directories.range(removed.clone()).map(|(key, _)| *key).collect();
        for key in known {
            directories.remove(&key);
        }
    }

    /// Lets go of the topic's directory if no directory in it is known any more.
    fn forget_topic(&self, identity: &PartitionIdentity) {
        let directories = self.directories.borrow();
        let (topic, partition) = (identity.topic, i32::MIN);
        let first = DirectoryKey { topic, partition, replica: ReplicaId(0), generation: 0 };
        if directories.range(first..).next().is_none_or(|(key, _)| key.topic != topic) {
            self.disks.forget_topic(topic);
        }
    }
}

/// `None` for what is not there.
pub(crate) fn existing<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// The directory, which is created if necessary, but not synced.
pub(crate) async fn subdir(parent: &Dir, name: &str) -> io::Result<Dir> {
    match parent.create_subdir(name).await {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            parent.open_subdir(name).await
        }
        made => made,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_twenty_digits_and_other_files_are_left_alone() {
        assert_eq!(file_name(Offset(42), FileKind::Segment), "00000000000000000042.log");
        for kind in FileKind::ALL {
            let name = file_name(Offset(i64::MAX), kind);
            assert_eq!(parse_name(&name), Some((Offset(i64::MAX), kind)));
        }
        for name in ["42.log", "00000000000000000042.log.tmp", "+0000000000000000042.log", "x"] {
            assert_eq!(parse_name(name), None, "{name}");
        }
        assert_eq!(parse_name("99999999999999999999.log"), None, "beyond an offset");
    }

    #[test]
    fn the_least_recently_used_handle_makes_space() {
        let identity =
            |partition| PartitionIdentity::new([1; 16], partition, wal::Owner::default());
        let key = |partition, base| FileKey::new(&identity(partition), Offset(base));
        let mut recent = Recent::new(20);
        recent.insert(key(0, 1), "a", 10);
        recent.insert(key(0, 2), "b", 10);
        assert_eq!(recent.find(key(0, 1)), Some("a"));
        recent.insert(key(1, 3), "c", 10);
        assert_eq!(recent.find(key(0, 2)), None);
        recent.remove_directories(&DirectoryKey::range(&identity(0)));
        assert_eq!((recent.find(key(0, 1)), recent.size), (None, 10));
        assert_eq!(recent.find(key(1, 3)), Some("c"));
        recent.insert(key(0, 1), "larger than the limit", 30);
        assert_eq!((recent.find(key(1, 3)), recent.size), (None, 30));
        assert!(recent.find(key(0, 1)).is_some());
    }
}
