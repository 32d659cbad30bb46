//! A fake object store. It outlives nodes and simulations, and several clusters can share it.
//!
//! Every request takes some time, and takes effect in the middle of it. With [`BucketFaults`] a request
//! can also be refused, lose its response, take effect long after its caller has given up, or return
//! bytes that are cut or flipped. It can also have the limits of real stores: a slow link, throttling, short
//! pages, and a rate for each name. Each client can be isolated by itself.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;

use crate::{Instant, ObjectError, ObjectProgress, ObjectRequest, Objects, Shard};

/// A late write takes effect after up to this number of other requests.
const LATE_REQUESTS_MAX: u64 = 40;
/// An upload over a slow link reports its progress this often.
const UPLOAD_STEPS: u32 = 16;
const NAME_PAUSE: Duration = Duration::from_secs(1);

/// What goes wrong. The chances are in requests per thousand.
#[derive(Clone, Copy, Debug, Default)]
pub struct BucketFaults {
    /// A request takes at least this long, and at most a millisecond more than 1.25 times as long.
    pub latency: Duration,
    pub refusals: u64,
    pub lost_responses: u64,
    pub late_writes: u64,
    pub bad_reads: u64,
    /// An existing object is overwritten.
    pub ignores_conditions: bool,
    pub has_expired_credentials: bool,
    /// A request never gets a response.
    pub stalls: u64,
    /// The rate that all uploads share; 0 for no limit.
    pub upload_bytes_per_s: u64,
    /// After each so many bytes, uploads are refused for this long.
    pub throttle: Option<(u64, Duration)>,
    /// The most names in one response of a listing; 0 for no limit.
    pub page_names: usize,
    /// A name can be created or deleted only once a second, as in Google Cloud Storage and R2.
    pub limits_names: bool,
}

/// The requests that have arrived.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BucketCounts {
    pub requests: u64,
    pub creates: u64,
    pub created_bytes: u64,
    pub reads: u64,
}

/// A client of the store. A clone is the same client.
#[derive(Clone, Debug, Default)]
pub struct Bucket {
    store: Arc<Mutex<Store>>,
    is_isolated: Arc<AtomicBool>,
    progress: ObjectProgress,
}

#[derive(Debug, Default)]
struct Store {
    objects: BTreeMap<String, Bytes>,
    faults: BucketFaults,
    counts: BucketCounts,
    /// Writes that are still to come, each with the number of the request before which it does.
    late: Vec<(u64, String, Bytes)>,
    prefix: String,
    /// One for each upload that uses the slow link.
    uploads: Arc<()>,
    /// The bytes since the last throttling, and when that began.
    throttled: (u64, Option<Instant>),
    changed: BTreeMap<String, Instant>,
}

impl Bucket {
    /// Another client of the same store.
    pub fn client(&self) -> Bucket {
        Bucket { store: self.store.clone(), ..Bucket::default() }
    }

    /// An empty store with another URL than the default one.
    pub fn with_prefix(prefix: &str) -> Bucket {
        let bucket = Bucket::default();
        bucket.store().prefix = format!("/{prefix}");
        bucket
    }

    /// While this holds, the requests of this client get no response.
    pub fn set_isolated(&self, is_isolated: bool) {
        self.is_isolated.store(is_isolated, Ordering::Relaxed);
    }

    pub fn set_faults(&self, faults: BucketFaults) {
        self.store().faults = faults;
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
            if bucket.is_isolated.load(Ordering::Relaxed) || happens(&shard, faults.stalls) {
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
            match happens(&shard, faults.lost_responses) {
                true => Err(ObjectError::Failed("the connection was closed".to_owned())),
                false => outcome,
            }
        })
    }
}

impl Bucket {
    /// Takes as long as the link needs for these bytes.
    async fn send(&self, shard: &Shard, bytes: usize) {
        let _using = self.store().uploads.clone();
        for _ in 0..UPLOAD_STEPS {
            let (rate, others) = {
                let store = self.store();
                (store.faults.upload_bytes_per_s, Arc::strong_count(&store.uploads) - 1)
            };
            if rate == 0 {
                return;
            }
            let seconds = (bytes * others) as f64 / rate as f64;
            shard.sleep(Duration::from_secs_f64(seconds) / UPLOAD_STEPS).await;
            self.progress.advance();
        }
    }
}

impl Store {
    /// Refuses a change that exceeds a limit. The times of another simulation may be later than `now`.
    fn admit(&mut self, key: &str, bytes: u64, now: Instant) -> Result<(), ObjectError> {
        let is_within = |since: Instant, span| (since..since + span).contains(&now);
        if let Some((bytes_max, pause)) = self.faults.throttle.filter(|_| bytes > 0) {
            if self.throttled.0 > bytes_max {
                self.throttled = (0, Some(now));
            }
            if self.throttled.1.is_some_and(|since| is_within(since, pause)) {
                return Err(ObjectError::Failed("503 Slow Down".to_owned()));
            }
            self.throttled.0 += bytes;
        }
        self.changed.retain(|_, since| is_within(*since, NAME_PAUSE));
        if self.faults.limits_names {
            if self.changed.contains_key(key) {
                return Err(ObjectError::Failed("429 Too Many Requests".to_owned()));
            }
            self.changed.insert(key.to_owned(), now);
        }
        Ok(())
    }

    fn names(&self, directory: &str, after: &str) -> impl Iterator<Item = String> + use<'_> {
        let (directory, after) = (format!("{directory}/"), after.to_owned());
        let keys = self.objects.range(format!("{directory}{after}")..).map(|(key, _)| key);
        let names = keys.map_while(move |key| key.strip_prefix(&directory));
        names.filter(move |name| **name > *after).map(str::to_owned)
    }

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
        format!("fake://bucket{}", self.store().prefix)
    }

    fn create(&self, shard: &Shard, key: &str, chunks: Vec<Bytes>) -> ObjectRequest<()> {
        let (key, bytes) = (key.to_owned(), Bytes::from(chunks.concat()));
        let (bucket, own, length) = (self.clone(), shard.clone(), bytes.len());
        let request = self.request(shard, move |store, shard| {
            store.admit(&key, bytes.len() as u64, shard.now())?;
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
        });
        Box::pin(async move {
            bucket.send(&own, length).await;
            request.await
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

    fn list(&self, shard: &Shard, directory: &str, after: &str) -> ObjectRequest<Vec<String>> {
        let (bucket, shard) = (self.clone(), shard.clone());
        let (directory, mut after) = (directory.to_owned(), after.to_owned());
        Box::pin(async move {
            let mut all = Vec::new();
            loop {
                let (names, has_more) = bucket.list_some(&shard, &directory, &after).await?;
                all.extend(names);
                match all.last().filter(|_| has_more) {
                    Some(last) => after.clone_from(last),
                    None => return Ok(all),
                }
            }
        })
    }

    fn list_some(
        &self,
        shard: &Shard,
        directory: &str,
        after: &str,
    ) -> ObjectRequest<(Vec<String>, bool)> {
        let (directory, after) = (directory.to_owned(), after.to_owned());
        self.request(shard, move |store, _| {
            let most = Some(store.faults.page_names).filter(|it| *it > 0).unwrap_or(usize::MAX);
            let names: Vec<String> = store.names(&directory, &after).take(most).collect();
            let has_more = names.len() == most;
            Ok((names, has_more))
        })
    }

    fn reporting_to(&self, progress: &ObjectProgress) -> Option<Arc<dyn Objects>> {
        Some(Arc::new(Bucket { progress: progress.clone(), ..self.clone() }))
    }

    fn delete(&self, shard: &Shard, keys: Vec<String>) -> ObjectRequest<()> {
        self.request(shard, move |store, shard| {
            // A repeated request must not fail for the names that it has deleted itself.
            for key in &keys {
                if store.objects.contains_key(key) {
                    store.admit(key, 0, shard.now())?;
                    store.objects.remove(key);
                }
            }
            Ok(())
        })
    }
}
