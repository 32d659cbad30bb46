//! Keeps a handler that visits many topics or partitions from blocking its shard.

use rt::{Shard, Yielder};

use super::Admin;

/// About a millisecond of work.
const STEPS_AT_ONCE: usize = 1024;

/// The steps for describing the configurations of one resource.
pub(super) const CONFIGS: usize = 40;

/// For steps of about a microsecond.
pub(super) fn yielder(shard: &Shard) -> Yielder<'_> {
    Yielder::new(shard, STEPS_AT_ONCE)
}

/// Collects items that each take so many steps to make.
pub(super) async fn collect<T>(
    admin: &impl Admin,
    items: impl Iterator<Item = T>,
    weight: impl Fn(&T) -> usize,
) -> Vec<T> {
    let mut all = Vec::new();
    let mut yielder = admin.yielder();
    for item in items {
        if let Some(yielder) = &mut yielder {
            yielder.steps(weight(&item)).await;
        }
        all.push(item);
    }
    all
}
