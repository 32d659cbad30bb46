//! The file operations that one shard has in flight, so that a slow or hanging disk is noticed.
//!
//! Ages are counted in samples instead of clock time. An operation therefore costs no reading of the
//! clock, and a process that was paused does not blame its disk.
//!
//! On a busy disk operations wait for long too, but others complete meanwhile. The shards count those
//! together. Only operations that need the device count, since the kernel serves many from memory.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use crate::{Notify, Shard};

/// Removing large files takes seconds on a healthy disk, so these samples are not counted.
const REMOVAL_GRACE_SAMPLES: u64 = 100;

/// A disk hangs when an operation has been in flight for this many samples, and none has completed.
/// With a lower value, one large write to a slow disk would count.
const HANGING_SAMPLES: u64 = 30;
/// A sync or a read that has lasted this long has queued at the device, where writes move up too. A faster
/// sync may have had nothing to write, and a faster read may have passed the writes of a frozen file system.
const QUEUED_SAMPLES: u64 = 2;

/// A handle to the operations of one shard; see [`crate::Shard::pending_io`].
#[derive(Clone, Default)]
pub struct PendingIo(Rc<Inner>);

#[derive(Default)]
struct Inner {
    /// Ordered by id.
    operations: RefCell<Vec<Operation>>,
    next_id: Cell<u64>,
    samples: Cell<u64>,
    begun: Notify,
    /// By device number.
    disks: RefCell<BTreeMap<u64, Rc<Progress>>>,
    of_node: OnceCell<NodeCompletions>,
}

/// How many reads and writes each disk has completed for all shards, by device number.
type NodeCompletions = Arc<Mutex<BTreeMap<u64, Arc<[AtomicU64; 2]>>>>;

/// What one shard has seen of a disk's completions. The arrays are indexed by [`Access`].
struct Progress {
    completions: Arc<[AtomicU64; 2]>,
    /// The count, and the number of samples when it was first seen.
    seen: [Cell<(u64, u64)>; 2],
}

/// A frozen file system serves reads, so these are judged separately.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    /// Also syncs and changes of directories.
    Write,
}

struct Operation {
    id: u64,
    /// The first sample that counts towards its age.
    since_sample: u64,
    path: Rc<PathBuf>,
    access: Access,
    disk: Rc<Progress>,
}

/// The operations of one shard on one disk.
#[derive(Clone)]
pub(crate) struct DiskIo {
    io: PendingIo,
    disk: Rc<Progress>,
}

/// Ends its operation when it is dropped. That alone is no progress, since the caller may have given up.
pub(crate) struct Guard(PendingIo, u64);

impl PendingIo {
    /// Takes a sample. Returns the path of the oldest operation, and the number of earlier samples that saw it.
    /// It leaves out the operations in and below these directories.
    pub fn sample(&self, ignored: &[PathBuf]) -> Option<(Rc<PathBuf>, u64)> {
        let sample = self.0.samples.replace(self.0.samples.get() + 1);
        self.0.disks.borrow().values().for_each(|disk| disk.look(sample + 1));
        let operations = self.0.operations.borrow();
        let counts = |it: &&Operation| !ignored.iter().any(|path| it.path.starts_with(path));
        let oldest = operations.iter().filter(counts).min_by_key(|it| it.since_sample)?;
        Some((oldest.path.clone(), sample.saturating_sub(oldest.since_sample)))
    }

    /// Whether an operation in or below this directory has been in flight for many samples, in which its
    /// disk has completed no write, and nothing that had queued. For a read, any other read counts too.
    pub fn hangs_below(&self, directory: &Path) -> bool {
        self.has_stuck(directory, |operation| operation.access)
    }

    /// Whether that disk has completed no read either.
    pub fn is_silent_below(&self, directory: &Path) -> bool {
        self.has_stuck(directory, |_| Access::Read)
    }

    /// Whether an operation has been in flight for so long that it must have queued at its device.
    pub(crate) fn has_queued(&self) -> bool {
        let samples = self.0.samples.get();
        self.0.operations.borrow().iter().any(|it| it.since_sample + QUEUED_SAMPLES <= samples)
    }

    /// Resolves when an operation is in flight, or has been since this call.
    pub async fn activity(&self) {
        let begun = self.0.begun.notified();
        if self.0.operations.borrow().is_empty() {
            begun.await;
        }
    }

    /// Completed writes excuse the wait of any operation, and so does the access that `excuse` names.
    fn has_stuck(&self, directory: &Path, excuse: fn(&Operation) -> Access) -> bool {
        self.0.operations.borrow().iter().any(|it| {
            let progressed = |access: Access| it.disk.seen[access as usize].get().1;
            let since = it.since_sample.max(progressed(Access::Write)).max(progressed(excuse(it)));
            since + HANGING_SAMPLES <= self.0.samples.get() && it.path.starts_with(directory)
        })
    }

    fn on(&self, device: u64) -> DiskIo {
        let new = || {
            let all = self.0.of_node.get().expect("a directory was opened").lock();
            let mut all = all.unwrap_or_else(PoisonError::into_inner);
            let completions = all.entry(device).or_default().clone();
            Rc::new(Progress { completions, seen: Default::default() })
        };
        let disk = self.0.disks.borrow_mut().entry(device).or_insert_with(new).clone();
        DiskIo { io: self.clone(), disk }
    }
}

impl Progress {
    fn look(&self, samples: u64) {
        for (count, seen) in self.completions.iter().map(|it| it.load(Relaxed)).zip(&self.seen) {
            if count != seen.get().0 {
                seen.set((count, samples));
            }
        }
    }
}

impl DiskIo {
    pub(crate) fn of(shard: &Shard, device: u64) -> DiskIo {
        shard.pending_io().0.of_node.get_or_init(|| shard.common(NodeCompletions::default));
        shard.pending_io().on(device)
    }

    /// For a file or a subdirectory, which may be on another disk.
    pub(crate) fn on(&self, device: u64) -> DiskIo {
        self.io.on(device)
    }

    /// An operation begins on `path`.
    pub(crate) fn begin(&self, path: &Rc<PathBuf>, access: Access) -> Guard {
        self.begin_after(path, access, 0)
    }

    pub(crate) fn begin_removal(&self, path: &Rc<PathBuf>) -> Guard {
        self.begin_after(path, Access::Write, REMOVAL_GRACE_SAMPLES)
    }

    fn begin_after(&self, path: &Rc<PathBuf>, access: Access, grace_samples: u64) -> Guard {
        let inner = &self.io.0;
        let id = inner.next_id.replace(inner.next_id.get() + 1);
        let since_sample = inner.samples.get() + grace_samples;
        let (path, disk) = (path.clone(), self.disk.clone());
        inner.operations.borrow_mut().push(Operation { id, since_sample, path, access, disk });
        inner.begun.notify_all();
        Guard(self.io.clone(), id)
    }
}

impl Guard {
    /// A read or write has returned. Unless it was direct, the page cache may have served it.
    pub(crate) fn transferred(self, is_direct: bool) {
        if is_direct {
            self.count(true);
        }
    }

    pub(crate) fn synced(self) {
        self.count(false);
    }

    fn count(&self, is_transfer: bool) {
        let Guard(PendingIo(inner), id) = self;
        let operations = inner.operations.borrow();
        let at = operations.binary_search_by_key(id, |it| it.id).expect("it is in flight");
        let Operation { since_sample, access, disk, .. } = &operations[at];
        let has_queued = inner.samples.get() - since_sample >= QUEUED_SAMPLES;
        if is_transfer || has_queued {
            let access = if has_queued { Access::Write } else { *access };
            disk.completions[access as usize].fetch_add(1, Relaxed);
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let Guard(PendingIo(inner), id) = self;
        let mut operations = inner.operations.borrow_mut();
        if let Ok(at) = operations.binary_search_by_key(id, |operation| operation.id) {
            operations.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Access::{Read, Write};
    use super::*;

    fn shards() -> [PendingIo; 2] {
        let of_node = OnceCell::from(NodeCompletions::default());
        [(); 2].map(|()| PendingIo(Rc::new(Inner { of_node: of_node.clone(), ..Inner::default() })))
    }

    #[test]
    fn a_sample_names_the_oldest_operation() {
        let [io, _] = shards();
        let disk = io.on(1);
        let [a, b, c] = ["a", "b", "c"].map(|name| Rc::new(PathBuf::from(name)));
        let (_removal, first) = (disk.begin_removal(&c), disk.begin(&a, Write));
        assert_eq!((io.sample(&[]), io.has_queued()), (Some((a.clone(), 0)), false));
        let second = disk.begin(&b, Read);
        assert_eq!((io.sample(&[]), io.has_queued()), (Some((a, 1)), true));
        drop(first);
        assert_eq!(io.sample(&[]), Some((b, 1)));
        drop(second);
        assert_eq!((io.sample(&[]), io.has_queued()), (Some((c, 0)), false));
    }

    #[test]
    fn a_disk_that_completes_operations_for_any_shard_does_not_hang() {
        // Whether disk 1 hangs, and whether it is silent, while another shard ends one operation after the other.
        let verdicts = |waiting: Access, (device, access): (u64, Access), end: fn(Guard)| {
            let ([own, other], path) = (shards(), Rc::new(PathBuf::from("a")));
            let _waiting = own.on(1).begin(&path, waiting);
            for _ in 0..HANGING_SAMPLES {
                assert!(!own.hangs_below(&path));
                end(other.on(device).begin(&path, access));
                own.sample(&[]);
            }
            (own.hangs_below(&path), own.is_silent_below(&path))
        };
        let direct = |it: Guard| it.transferred(true);
        assert_eq!(verdicts(Write, (1, Write), direct), (false, false));
        assert_eq!(verdicts(Read, (1, Write), direct), (false, false));
        assert_eq!(verdicts(Read, (1, Read), direct), (false, false));
        assert_eq!(verdicts(Write, (1, Read), direct), (true, false), "it is frozen");
        let queued = |it: Guard| {
            (0..QUEUED_SAMPLES).for_each(|_| drop(it.0.sample(&[])));
            it.transferred(true);
        };
        assert_eq!(verdicts(Write, (1, Read), queued), (false, false));
        assert_eq!(verdicts(Write, (2, Write), direct), (true, true));
        assert_eq!(verdicts(Write, (1, Write), |it| it.transferred(false)), (true, true));
        assert_eq!(verdicts(Write, (1, Write), Guard::synced), (true, true));
        assert_eq!(verdicts(Read, (1, Read), drop), (true, true));
    }
}
