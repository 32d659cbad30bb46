//! A fake object store. It outlives nodes and worlds, and several clusters can share it.
//!
//! Every request takes some time, and takes effect in the middle of it. With [`BucketFaults`] a request
//! can also be refused, lose its answer, take effect long after its caller has given up, or return
//! bytes that are cut or flipped. Each client can be cut off by itself.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;

use crate::{ObjectError, ObjectRequest, Objects, Shard};

/// A late write takes effect after up to this number of other requests.
const LATE_REQUESTS_MAX: u64 = 40;

/// What goes wrong. The chances are in requests per thousand.
#[derive(Clone, Copy, Debug, Default)]
pub struct BucketFaults {
    /// A request takes at least this long, and at most a millisecond more than 1.25 times as long.
    pub latency: Duration,
    pub refusals: u64,
    pub lost_answers: u64,
    pub late_writes: u64,
    pub bad_reads: u64,
    /// An existing object is overwritten.
    pub ignores_conditions: bool,
    pub has_expired_credentials: bool,
}

/// The requests that have arrived.
#[derive(Clone, Copy, Debug, Default)]
pub struct BucketCounts {
    pub requests: u64,
    pub creates: u64,
    pub created_bytes: u64,
    pub reads: u64,
}

/// A client of the store. A clone is the same client.
#[derive(Clone, Debug, Default)]
pub struct Bucket {
    store: Arc<Mutex<Store>>,
    is_cut_off: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct Store {
    objects: BTreeMap<String, Bytes>,
    faults: BucketFaults,
    counts: BucketCounts,
    /// Writes that are still to come, each with the number of the request before which it does.
    late: Vec<(u64, String, Bytes)>,
}

impl Bucket {
    /// Another client of the same store.
    pub fn client(&self) -> Bucket {
        Bucket { store: self.store.clone(), is_cut_off: Arc::default() }
    }

    /// While this holds, the requests of this client get no answer.
    pub fn cut_off(&self, is_cut_off: bool) {
        self.is_cut_off.store(is_cut_off, Ordering::Relaxed);
    }

    pub fn set_faults(&self, faults: BucketFaults) {
        self.store().faults = faults;
    }

    pub fn counts(&self) -> BucketCounts {
        self.store().counts
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.store().objects.clone()
    }

    /// Replaces or removes an object, as only a fault or a person can.
    pub fn tamper(&self, key: &str, bytes: Option<Bytes>) {
        match bytes {
            Some(bytes) => self.store().objects.insert(key.to_owned(), bytes),
            None => self.store().objects.remove(key),
        };
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn request<T: 'static>(
        &self,
        shard: &Shard,
        effect: impl FnOnce(&mut Store, &Shard) -> Result<T, ObjectError> + 'static,
    ) -> ObjectRequest<T> {
        let (bucket, shard) = (self.clone(), shard.clone());
        Box::pin(async move {
            let faults = bucket.store().faults;
            let spread_us = faults.latency.as_micros() as u64 / 4 + 1000;
            let half = (faults.latency + Duration::from_micros(shard.random() % spread_us)) / 2;
            shard.sleep(half).await;
            if bucket.is_cut_off.load(Ordering::Relaxed) {
                return std::future::pending().await;
            }
            bucket.store().arrive();
            let outcome = if faults.has_expired_credentials {
                Err(ObjectError::Refused("ExpiredToken".to_owned()))
            } else if happens(&shard, faults.refusals) {
                Err(ObjectError::Failed("503 Slow Down".to_owned()))
            } else {
                effect(&mut bucket.store(), &shard)
            };
            shard.sleep(half).await;
            match happens(&shard, faults.lost_answers) {
                true => Err(ObjectError::Failed("the connection was closed".to_owned())),
                false => outcome,
            }
        })
    }
}

impl Store {
    fn arrive(&mut self) {
        self.counts.requests += 1;
        let now = self.counts.requests;
        for (_, key, bytes) in self.late.extract_if(.., |(due, ..)| *due <= now) {
            self.objects.entry(key).or_insert(bytes);
        }
    }
}

fn happens(shard: &Shard, per_thousand: u64) -> bool {
    per_thousand > 0 && shard.random() % 1000 < per_thousand
}

impl Objects for Bucket {
    fn url(&self) -> String {
        "fake://bucket".to_owned()
    }

    fn create(&self, shard: &Shard, key: &str, pieces: Vec<Bytes>) -> ObjectRequest<()> {
        let (key, bytes) = (key.to_owned(), Bytes::from(pieces.concat()));
        self.request(shard, move |store, shard| {
            store.counts.creates += 1;
            store.counts.created_bytes += bytes.len() as u64;
            if happens(shard, store.faults.late_writes) {
                let due = store.counts.requests + 1 + shard.random() % LATE_REQUESTS_MAX;
                store.late.push((due, key, bytes));
                return Err(ObjectError::Failed("504 Gateway Timeout".to_owned()));
            }
            if store.objects.contains_key(&key) && !store.faults.ignores_conditions {
                return Err(ObjectError::Exists);
            }
            store.objects.insert(key, bytes);
            Ok(())
        })
    }

    fn read(&self, shard: &Shard, key: &str, range: Range<u64>) -> ObjectRequest<Bytes> {
        let key = key.to_owned();
        self.request(shard, move |store, shard| {
            store.counts.reads += 1;
            let object = store.objects.get(&key).ok_or(ObjectError::Missing)?;
            let within = |position: u64| position.min(object.len() as u64) as usize;
            let bytes = object.slice(within(range.start)..within(range.end));
            if bytes.is_empty() || !happens(shard, store.faults.bad_reads) {
                return Ok(bytes);
            }
            let (mut bytes, random) = (bytes.to_vec(), shard.random() as usize);
            let at = random / 2 % bytes.len();
            match random % 2 {
                0 => bytes.truncate(at),
                _ => bytes[at] ^= 4,
            }
            Ok(bytes.into())
        })
    }

    fn list(&self, shard: &Shard, folder: &str, after: &str) -> ObjectRequest<Vec<String>> {
        let (folder, after) = (format!("{folder}/"), after.to_owned());
        self.request(shard, move |store, _| {
            let keys = store.objects.range(format!("{folder}{after}")..).map(|(key, _)| key);
            let names = keys.map_while(|key| key.strip_prefix(&folder));
            Ok(names.filter(|name| **name > *after).map(str::to_owned).collect())
        })
    }

    fn delete(&self, shard: &Shard, keys: Vec<String>) -> ObjectRequest<()> {
        self.request(shard, move |store, _| {
            keys.iter().for_each(|key| drop(store.objects.remove(key)));
            Ok(())
        })
    }
}
