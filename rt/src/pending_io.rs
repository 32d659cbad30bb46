//! The file operations that one shard has in flight, so that a slow or hanging disk is noticed.
//!
//! Ages are counted in samples instead of clock time. An operation therefore costs no reading of the
//! clock, and a process that was paused does not blame its disk.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::Notify;

/// Removing large files takes seconds on a healthy disk, so these samples are not counted.
const REMOVAL_GRACE_SAMPLES: u64 = 100;

/// A disk counts as hanging when an operation has been in flight for this many samples. Tasks that
/// serve several disks then skip it. With a lower value, they would also skip a disk that is only busy.
const HANGING_SAMPLES: u64 = 30;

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
}

struct Operation {
    id: u64,
    /// The first sample that counts towards its age.
    since_sample: u64,
    path: Rc<PathBuf>,
}

/// Ends its operation when it is dropped.
pub(crate) struct Guard(PendingIo, u64);

impl PendingIo {
    /// Takes a sample. Returns the path of the oldest operation, and the number of earlier samples that saw it.
    pub fn sample(&self) -> Option<(Rc<PathBuf>, u64)> {
        let sample = self.0.samples.replace(self.0.samples.get() + 1);
        let operations = self.0.operations.borrow();
        let oldest = operations.iter().min_by_key(|operation| operation.since_sample)?;
        Some((oldest.path.clone(), sample.saturating_sub(oldest.since_sample)))
    }

    /// Whether an operation in this directory, or below it, has been in flight for many samples.
    #[doc(hidden)]
    pub fn hangs_below(&self, directory: &Path) -> bool {
        self.0.operations.borrow().iter().any(|operation| {
            operation.since_sample + HANGING_SAMPLES <= self.0.samples.get()
                && operation.path.starts_with(directory)
        })
    }

    /// Resolves when an operation is in flight, or has been since this call.
    pub async fn activity(&self) {
        let begun = self.0.begun.notified();
        if self.0.operations.borrow().is_empty() {
            begun.await;
        }
    }

    /// An operation begins on the disk that holds `path`.
    pub(crate) fn begin(&self, path: &Rc<PathBuf>) -> Guard {
        self.begin_after(path, 0)
    }

    pub(crate) fn begin_removal(&self, path: &Rc<PathBuf>) -> Guard {
        self.begin_after(path, REMOVAL_GRACE_SAMPLES)
    }

    fn begin_after(&self, path: &Rc<PathBuf>, grace_samples: u64) -> Guard {
        let id = self.0.next_id.replace(self.0.next_id.get() + 1);
        let since_sample = self.0.samples.get() + grace_samples;
        self.0.operations.borrow_mut().push(Operation { id, since_sample, path: path.clone() });
        self.0.begun.notify_all();
        Guard(self.clone(), id)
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
    use super::*;

    #[test]
    fn a_sample_names_the_oldest_operation() {
        let io = PendingIo::default();
        let [a, b, c] = ["a", "b", "c"].map(|name| Rc::new(PathBuf::from(name)));
        let (_removal, first) = (io.begin_removal(&c), io.begin(&a));
        assert_eq!(io.sample(), Some((a.clone(), 0)));
        let second = io.begin(&b);
        assert_eq!(io.sample(), Some((a, 1)));
        drop(first);
        assert_eq!(io.sample(), Some((b, 1)));
        drop(second);
        assert_eq!(io.sample(), Some((c, 0)));
    }
}
