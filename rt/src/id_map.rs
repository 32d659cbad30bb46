//! A map for the look-ups that each batch needs. In a tree, each of them misses the CPU's caches several times.

/// Its hasher has no random seed, so its order is the same in every run. Clients must not choose its keys.
pub type IdMap<K, V> = rustc_hash::FxHashMap<K, V>;
