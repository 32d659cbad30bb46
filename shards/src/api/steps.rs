//! Keeps a handler that visits many topics or partitions from blocking its shard.

use super::Admin;

/// About a millisecond of work.
const STEPS_AT_ONCE: usize = 1024;

/// The steps for describing the configurations of one resource.
pub(super) const CONFIGS: usize = 40;

#[derive(Default)]
pub(super) struct Steps(usize);

impl Steps {
    /// Counts steps of about a microsecond, and lets other tasks run when it is time.
    pub(crate) async fn take(&mut self, admin: &impl Admin, count: usize) {
        self.0 += count;
        if self.0 >= STEPS_AT_ONCE {
            self.0 = 0;
            admin.yield_now().await;
        }
    }
}

/// Collects items that each take so many steps to make.
pub(super) async fn collect<T>(
    admin: &impl Admin,
    items: impl Iterator<Item = T>,
    weight: impl Fn(&T) -> usize,
) -> Vec<T> {
    let mut all = Vec::new();
    let mut steps = Steps::default();
    for item in items {
        steps.take(admin, weight(&item)).await;
        all.push(item);
    }
    all
}
