//! How much clients can make a node keep. `net::allowances` does the counting.

use net::allowances::Allowances;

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

    pub(crate) fn apply_to(&self, allowances: &Allowances) {
        allowances.partitions.set_max(self.partitions);
        allowances.metadata.set_max(self.metadata_bytes);
        allowances.groups.set_max(self.groups_bytes);
        allowances.transactions.set_max(self.transactions_bytes);
        allowances.producers.set_max(self.producers);
        allowances.aborted.set_max(self.aborted);
    }
}
