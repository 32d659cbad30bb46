//! Topics, partitions, groups and transactions.
