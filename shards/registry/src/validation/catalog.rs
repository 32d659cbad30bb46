//! What validation needs from this node's copy of the registry: versions by id, and parsed schemas.
//!
//! All shards and threads of a node share it. A shard only tries its locks, and never parses. Only the
//! default context counts, and a soft-deleted version counts like any other.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, RwLockReadGuard};

use schemas::{Checker, SchemaId};

use crate::log::follower::{Progress, Shared};
use crate::names::{self, DEFAULT_CONTEXT};
use crate::state::{Clue, Found, State};
use crate::stored::{Bundle, Meaning};

/// For the parsed schemas of a node. A usual Avro or Protobuf schema counts the minimum.
const PARSED_MAX_BYTES: usize = 64 << 20;
const ENTRY_BYTES: usize = 4096;

/// A schema, or why it cannot be used.
pub(super) type Parsed = Result<Arc<Checker>, String>;

#[derive(Clone)]
pub(super) struct Catalog {
    state: Shared,
    pub progress: Progress,
    parsed: Arc<Mutex<Cache>>,
}

impl Catalog {
    pub(crate) fn of(shard: &rt::Shard) -> Catalog {
        let (state, progress) = (shard.common(Shared::default), shard.common(Progress::default));
        Catalog { state, progress, parsed: shard.common(Arc::default) }
    }

    pub(crate) fn state(&self, may_wait: bool) -> Option<RwLockReadGuard<'_, State>> {
        match may_wait {
            true => Some(self.state.read().unwrap_or_else(PoisonError::into_inner)),
            false => self.state.try_read().ok(),
        }
    }

    pub(crate) fn cached(&self, bundle: &Bundle, may_wait: bool) -> Option<Parsed> {
        let cache = if may_wait { self.parsed.lock().ok() } else { self.parsed.try_lock().ok() }?;
        cache.entries.get(&key(bundle)).map(|it| it.parsed.clone())
    }

    /// Can take a second.
    pub(crate) fn parse(&self, bundle: &Bundle) -> Parsed {
        let parsed = bundle.parse().map(|it| Arc::new(Checker::new(it))).map_err(|it| it.message);
        let size_bytes = ENTRY_BYTES + parsed.as_ref().map_or(0, |it| it.size_bytes());
        let mut cache = self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        cache.insert(key(bundle), parsed.clone(), size_bytes);
        parsed
    }
}

/// A version with this id in the subject, or in any subject.
pub(super) fn find<'a>(state: &'a State, id: SchemaId, subject: Option<&str>) -> Option<Found<'a>> {
    let clue = match id {
        SchemaId::Id(id) => Clue::Id(id),
        SchemaId::Guid(guid) => state.clue_of_guid(guid),
    };
    let first_from = |first: &str| {
        let found = state.found_from(clue.clone(), first).next();
        found.filter(|it| names::split(it.0).0 == DEFAULT_CONTEXT)
    };
    match subject {
        Some(subject) => first_from(subject).filter(|it| **it.0 == *subject),
        // The subjects of other contexts begin with ":.", and all sort before ":/".
        None => first_from("").or_else(|| first_from(":/")),
    }
}

/// A reference can come to mean another schema, so the GUIDs of the imports count too.
fn key(bundle: &Bundle) -> Key {
    bundle.files().map(|it| it.meaning()).collect()
}

type Key = Vec<Meaning>;

#[derive(Default)]
struct Cache {
    entries: BTreeMap<Key, Entry>,
    /// The sum of the entries' sizes. It exceeds the limit only with a single entry.
    size_bytes: usize,
    insertions: usize,
}

struct Entry {
    parsed: Parsed,
    size_bytes: usize,
    inserted_at: usize,
}

impl Cache {
    /// Evicts by the product of size and age. So huge schemas displace each other before they displace
    /// the small ones of other topics, and those that nobody uses still leave in the end.
    fn insert(&mut self, key: Key, parsed: Parsed, size_bytes: usize) {
        self.remove(&key);
        self.insertions += 1;
        while self.size_bytes + size_bytes > PARSED_MAX_BYTES {
            let weight =
                |it: &Entry| it.size_bytes.saturating_mul(self.insertions - it.inserted_at);
            let worst = self.entries.iter().max_by_key(|(_, it)| weight(it));
            let Some(worst) = worst.map(|(key, _)| key.clone()) else { break };
            self.remove(&worst);
        }
        self.size_bytes += size_bytes;
        self.entries.insert(key, Entry { parsed, size_bytes, inserted_at: self.insertions });
    }

    fn remove(&mut self, key: &[Meaning]) {
        self.size_bytes -= self.entries.remove(key).map_or(0, |it| it.size_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn huge_schemas_displace_each_other_and_not_small_ones() {
        let mut cache = Cache::default();
        for number in 0..100 {
            let size_bytes = if number < 10 { ENTRY_BYTES } else { PARSED_MAX_BYTES / 3 };
            cache.insert(vec![([number; 16], None, [false; 2])], Err(String::new()), size_bytes);
            assert!(cache.size_bytes <= PARSED_MAX_BYTES);
        }
        let kept = Vec::from_iter(cache.entries.keys().map(|it| it[0].0[0]));
        assert_eq!(kept, Vec::from_iter((0..10).chain([98, 99])));
        assert_eq!(cache.size_bytes, cache.entries.values().map(|it| it.size_bytes).sum::<usize>());
    }
}
