//! How much clients can make a node keep. `net::state_limits` does the counting.

use net::state_limits::StateLimits;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptLimits {
    pub partitions: u64,
    pub metadata_bytes: u64,
    pub groups_bytes: u64,
    pub transactions_bytes: u64,
    pub producers: u64,
    pub aborted: u64,
}

impl KeptLimits {
    pub const NONE: KeptLimits = KeptLimits {
        partitions: u64::MAX,
        metadata_bytes: u64::MAX,
        groups_bytes: u64::MAX,
        transactions_bytes: u64::MAX,
        producers: u64::MAX,
        aborted: u64::MAX,
    };

    pub(crate) fn apply_to(&self, state_limits: &StateLimits) {
        state_limits.partitions.set_max(self.partitions);
        state_limits.metadata.set_max(self.metadata_bytes);
        state_limits.groups.set_max(self.groups_bytes);
        state_limits.transactions.set_max(self.transactions_bytes);
        state_limits.producers.set_max(self.producers);
        state_limits.aborted.set_max(self.aborted);
    }
}
