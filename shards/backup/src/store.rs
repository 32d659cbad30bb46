//! Requests to the bucket, with time limits, retries and checksums. Nothing that fails a check is returned.
//!
//! A request times out only while it makes no progress, if the store reports that. Belongs to one shard, which has at most [`REQUESTS_MAX`] requests under way. Cheap to clone.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use rt::{Either, Mutation, ObjectError, ObjectProgress, ObjectRequest, Objects, Semaphore, Shard};

use crate::format::{Block, FormatError, Reference};
use crate::{Error, Object};

const REQUESTS_MAX: u64 = 32;
/// A request may stand still this long. Socket buffers hide the progress of a very slow link, so the limit doubles when
/// an upload that has begun exceeds it.
const TIMEOUT: Duration = Duration::from_secs(10);
const TIMEOUT_MAX: Duration = Duration::from_secs(160);
const PROGRESS_CHECK: Duration = Duration::from_secs(1);
/// S3 can take minutes for one page if it passes many delete markers. It gets this long while it responds to other requests.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1800);
/// How long a page may take before such another request is sent.
const PAGE_CHECK: Duration = Duration::from_secs(2);
/// A store that reports no progress gets a second more for each so many bytes.
const SLOWEST_BYTES_PER_S: u64 = 256 << 10;
/// How often a request may fail at least, and how often it may return wrong bytes.
const ATTEMPTS: u32 = 4;
/// Attempts that fail sooner go on for this long, which outlasts a usual throttling.
const RETRY_TIME: Duration = Duration::from_secs(8);
const PERSISTENT_RETRY_TIME: Duration = Duration::from_secs(60);
/// The pause before the second attempt. It doubles so many times.
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const DOUBLINGS_MAX: u32 = 5;
/// Google Cloud Storage and R2 allow one change a second to a name.
const NAME_PAUSE: Duration = Duration::from_millis(1100);
/// The most keys in one request that deletes.
const DELETED_AT_ONCE: usize = 250;
/// The most memory in which a replay reads ahead.
const AHEAD_MAX_BYTES: u64 = 64 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Read,
    List,
    Delete,
}

impl Operation {
    pub const NAMES: [&str; 4] = ["create", "read", "list", "delete"];
}

/// Counters, by [`Operation`] where they are arrays.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreStats {
    pub requests: [u64; 4],
    pub errors: [u64; 4],
    pub uploaded_bytes: u64,
    pub downloaded_bytes: u64,
}

#[derive(Clone)]
pub struct Store(Rc<Inner>, Duration);

struct Inner {
    shard: Shard,
    objects: Arc<dyn Objects>,
    slots: Semaphore,
    stats: Cell<StoreStats>,
    upload_timeout: Cell<Duration>,
    ahead_bytes: Cell<u64>,
}

impl Store {
    pub fn new(shard: &Shard, objects: Arc<dyn Objects>) -> Store {
        let (shard, slots) = (shard.clone(), Semaphore::new(REQUESTS_MAX));
        let (stats, upload_timeout) = (Cell::default(), Cell::new(TIMEOUT));
        let ahead_bytes = Cell::new(AHEAD_MAX_BYTES);
        let inner = Inner { shard, objects, slots, stats, upload_timeout, ahead_bytes };
        Store(Rc::new(inner), RETRY_TIME)
    }

    /// Lowers the memory in which a replay reads ahead. It always reads one object.
    pub fn limit_read_ahead(&self, max_bytes: u64) {
        self.0.ahead_bytes.update(|bytes| bytes.min(max_bytes.max(1)));
    }

    pub(crate) fn ahead_bytes(&self) -> u64 {
        self.0.ahead_bytes.get()
    }

    /// The same store with longer retries, for the objects without which finished uploads would be lost.
    pub fn persistent(&self) -> Store {
        Store(self.0.clone(), PERSISTENT_RETRY_TIME)
    }

    pub fn shard(&self) -> &Shard {
        &self.0.shard
    }

    pub fn url(&self) -> String {
        self.0.objects.url()
    }

    pub fn stats(&self) -> StoreStats {
        self.0.stats.get()
    }

    pub async fn upload(&self, object: Object) -> Result<Reference, Error> {
        let key = object.reference.key();
        match self.create(&key, object.chunks).await? {
            true => Ok(object.reference),
            false => Err(Error::Unavailable(format!(
                "the store returns other bytes than it was given for {key}"
            ))),
        }
    }

    /// The decoded head of an object.
    pub async fn head<T>(
        &self,
        object: &Reference,
        decode: fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<T, Error> {
        self.read(&object.key(), 0..object.body().start, |bytes| decode(object.open(&bytes)?)).await
    }

    /// The same, and the body from the same request. That is not verified yet: see [`Store::block_of`].
    pub(crate) async fn whole<T>(
        &self,
        object: &Reference,
        decode: fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<(T, Bytes), Error> {
        let body = object.body();
        let check = |bytes: Bytes| {
            let head = decode(object.open(&bytes)?)?;
            Ok((head, bytes.slice(bytes.len().min(body.start as usize)..)))
        };
        self.read(&object.key(), 0..body.end, check).await
    }

    pub(crate) async fn block(&self, object: &Reference, block: &Block) -> Result<Bytes, Error> {
        let start = object.body().start + block.position;
        let is_trusted = self.shard().is_mutated(Mutation::IgnoreBlockChecksum);
        let check = |bytes: Bytes| {
            (is_trusted || block.matches(&bytes)).then_some(bytes).ok_or(FormatError::Checksum)
        };
        self.read(&object.key(), start..start + u64::from(block.bytes), check).await
    }

    /// A block of a body that was read. It is read again if it is wrong there.
    pub(crate) async fn block_of(
        &self,
        object: &Reference,
        body: &Bytes,
        block: &Block,
    ) -> Result<Bytes, Error> {
        let range = block.position as usize..block.position as usize + block.bytes as usize;
        match body.get(range.clone()).is_some_and(|bytes| block.matches(bytes)) {
            true => Ok(body.slice(range)),
            false => self.block(object, block).await,
        }
    }

    /// Refuses a store that would let two clusters write the same restore point.
    pub async fn check_conditions(&self) -> Result<(), Error> {
        let key = format!("probes/{:032x}", u128::from_be_bytes(self.shard().entropy()));
        self.create(&key, vec![Bytes::from_static(b"first")]).await?;
        let second = |objects: &dyn Objects| {
            objects.create(self.shard(), &key, vec![Bytes::from_static(b"second")])
        };
        let attempt = async || {
            match self.request(Operation::Create, TIMEOUT, second).await {
            Ok(()) => Err(Error::Refused(
                "the store overwrites objects in spite of `If-None-Match: *`, so two clusters could destroy each \
                 other's backup: use a store that supports conditional writes"
                    .to_owned(),
            )),
            Err(ObjectError::Exists) => Ok(()),
            Err(error) => Err(Error::of_request(&key, error)),
        }
        };
        let outcome = self.retry(attempt).await;
        let (store, is_usable) = (self.clone(), outcome.is_ok());
        let delete = async move {
            // A store that is refused gets a new probe every second.
            store.shard().sleep(if is_usable { NAME_PAUSE } else { Duration::ZERO }).await;
            if let Err(error) = store.delete(&[key]).await {
                tracing::warn!(
                    "no object can be deleted in {}, so the backup will keep growing: {error}",
                    store.url()
                );
            }
        };
        self.shard().spawn(delete).detach();
        outcome
    }

    /// False if the key has other contents. The first chunk must identify all of them.
    pub(crate) async fn create(&self, key: &str, chunks: Vec<Bytes>) -> Result<bool, Error> {
        let bytes = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        let attempt = async || {
            let create = |objects: &dyn Objects| objects.create(self.shard(), key, chunks.clone());
            match self.request(Operation::Create, timeout(bytes), create).await {
                Ok(()) => Ok(true),
                // That may be an earlier attempt whose response was lost.
                Err(ObjectError::Exists) => self.begins_with(key, &chunks[0]).await,
                Err(error) => Err(Error::of_request(key, error)),
            }
        };
        let is_ours = self.retry(attempt).await?;
        self.count(|stats| stats.uploaded_bytes += bytes);
        Ok(is_ours)
    }

    async fn begins_with(&self, key: &str, start: &Bytes) -> Result<bool, Error> {
        let check = |bytes: Bytes| (bytes == *start).then_some(()).ok_or(FormatError::Checksum);
        match self.read(key, 0..start.len() as u64, check).await {
            Ok(()) => Ok(true),
            Err(Error::Corrupt { .. }) => Ok(false),
            Err(Error::Missing(_)) => {
                Err(Error::Unavailable(format!("another request for {key} is under way")))
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn read<T>(
        &self,
        key: &str,
        range: Range<u64>,
        check: impl Fn(Bytes) -> Result<T, FormatError>,
    ) -> Result<T, Error> {
        let attempt = async || {
            let read = |objects: &dyn Objects| objects.read(self.shard(), key, range.clone());
            let bytes = self.request(Operation::Read, timeout(range.end - range.start), read).await;
            let bytes = bytes.map_err(|error| Error::of_request(key, error))?;
            self.count(|stats| stats.downloaded_bytes += bytes.len() as u64);
            check(bytes).map_err(|fault| {
                self.count(|stats| stats.errors[Operation::Read as usize] += 1);
                Error::of_format(key, fault)
            })
        };
        self.retry(attempt).await
    }

    /// All names after `after`. `timeout` is for a store that reports no progress.
    pub(crate) async fn list(
        &self,
        directory: &str,
        after: &str,
        timeout: Duration,
    ) -> Result<Vec<String>, Error> {
        self.list_until(directory, after, timeout, |_| false).await
    }

    /// The same, but it ends after the first page with a name that `suffices`. A failure repeats only its page.
    pub(crate) async fn list_until(
        &self,
        directory: &str,
        after: &str,
        timeout: Duration,
        suffices: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>, Error> {
        let (mut all, mut token, mut store) = (Vec::new(), None, self.clone());
        loop {
            let (names, next) = store.page(directory, after, token.as_deref(), timeout).await?;
            token = next.filter(|_| !names.iter().any(|name| suffices(name)));
            all.extend(names);
            if token.is_none() {
                return Ok(all);
            }
            store = self.persistent();
        }
    }

    /// Only the last attempts have all of `timeout`, so that a lost request does not cost that long.
    async fn page(
        &self,
        directory: &str,
        after: &str,
        token: Option<&str>,
        timeout: Duration,
    ) -> Result<(Vec<String>, Option<String>), Error> {
        let left = Cell::new(ATTEMPTS);
        let list = |objects: &dyn Objects| objects.list_page(self.shard(), directory, after, token);
        let attempt = async || {
            left.set(left.get().saturating_sub(1));
            let page = if self.0.objects.reporting_to(&ObjectProgress::default()).is_some() {
                let slow = self.request_within(Operation::List, PAGE_TIMEOUT, PAGE_TIMEOUT, list);
                let (Either::Left(page) | Either::Right(page)) =
                    rt::either(slow, self.hedge(list)).await;
                page
            } else {
                let timeout = TIMEOUT.max(timeout / 3_u32.pow(left.get()));
                self.request(Operation::List, timeout, list).await
            };
            page.map_err(|error| Error::of_request(directory, error))
        };
        self.retry(attempt).await
    }

    /// Runs beside a listing that may be slow or lost, and repeats it. Fails if a read fails too.
    async fn hedge<T>(
        &self,
        list: impl Fn(&dyn Objects) -> ObjectRequest<T>,
    ) -> Result<T, ObjectError> {
        let probe = |objects: &dyn Objects| objects.read(self.shard(), "probes/absent", 0..1);
        loop {
            let due = self.shard().now() + TIMEOUT;
            self.shard().sleep(PAGE_CHECK).await;
            let read = self.request(Operation::Read, TIMEOUT, probe).await.err();
            if read == Some(silent(TIMEOUT)) {
                return Err(silent(TIMEOUT));
            }
            self.shard().sleep_until(due).await;
            let page = self.request(Operation::List, TIMEOUT, &list).await;
            if page.is_ok()
                || matches!(read, Some(ObjectError::Failed(_) | ObjectError::Refused(_)))
            {
                return page;
            }
        }
    }

    pub(crate) async fn delete(&self, keys: &[String]) -> Result<(), Error> {
        for some in keys.chunks(DELETED_AT_ONCE) {
            let attempt = async || {
                let delete = |objects: &dyn Objects| objects.delete(self.shard(), some.to_vec());
                let deleted = self.request(Operation::Delete, 6 * TIMEOUT, delete).await;
                deleted.map_err(|error| Error::of_request(&some[0], error))
            };
            self.retry(attempt).await?;
        }
        Ok(())
    }

    async fn retry<T>(&self, attempt: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
        let (mut failed, mut wrong, shard) = (0, 0, self.shard());
        let gives_up = shard.is_mutated(Mutation::FailureDiscardsUploads);
        let until = shard.now() + if gives_up { Duration::ZERO } else { self.1 };
        loop {
            let outcome = attempt().await;
            match outcome {
                Err(Error::Unavailable(_)) if failed + 1 < ATTEMPTS || shard.now() < until => {
                    let share = 0.5 + (shard.random() % 1000) as f64 / 1000.0;
                    shard
                        .sleep(FIRST_PAUSE.mul_f64(share) * (1 << failed.min(DOUBLINGS_MAX)))
                        .await;
                    failed += 1;
                }
                Err(Error::Corrupt { .. }) if wrong + 1 < ATTEMPTS => wrong += 1,
                outcome => return outcome,
            }
        }
    }

    /// `blind_timeout` limits the whole request if the store reports no progress.
    async fn request<T>(
        &self,
        operation: Operation,
        blind_timeout: Duration,
        start: impl FnOnce(&dyn Objects) -> ObjectRequest<T>,
    ) -> Result<T, ObjectError> {
        self.request_within(operation, TIMEOUT, blind_timeout, start).await
    }

    /// The same for a request that may stand still for `timeout`.
    async fn request_within<T>(
        &self,
        operation: Operation,
        timeout: Duration,
        blind_timeout: Duration,
        start: impl FnOnce(&dyn Objects) -> ObjectRequest<T>,
    ) -> Result<T, ObjectError> {
        let _slot = self.0.slots.acquire(1).await;
        self.count(|stats| stats.requests[operation as usize] += 1);
        let progress = ObjectProgress::default();
        let outcome = match self.0.objects.reporting_to(&progress) {
            Some(objects) => self.watch(operation, timeout, start(&*objects), &progress).await,
            None => {
                let request = self.shard().timeout(blind_timeout, start(&*self.0.objects));
                request.await.unwrap_or_else(|_| Err(silent(blind_timeout)))
            }
        };
        if matches!(outcome, Err(ObjectError::Failed(_) | ObjectError::Refused(_))) {
            self.count(|stats| stats.errors[operation as usize] += 1);
        }
        outcome
    }

    /// Waits for as long as a request makes progress. An upload may stand still for as long as it has been moving,
    /// because the socket's buffer drains at the same rate.
    async fn watch<T>(
        &self,
        operation: Operation,
        timeout: Duration,
        mut request: ObjectRequest<T>,
        progress: &ObjectProgress,
    ) -> Result<T, ObjectError> {
        let (mut steps, mut still, mut longest) = (0, Duration::ZERO, Duration::ZERO);
        let mut elapsed = Duration::ZERO;
        loop {
            let outcome = self.shard().timeout(PROGRESS_CHECK, &mut request).await;
            let is_sending = operation == Operation::Create && progress.steps() > 0;
            // As of now, so that the first upload that exceeds it saves the others.
            let shared = self.0.upload_timeout.get();
            if let Ok(outcome) = outcome {
                if is_sending && outcome.is_ok() && longest < shared / 4 {
                    self.0.upload_timeout.set(TIMEOUT.max(shared / 2));
                }
                return outcome;
            }
            let has_moved = std::mem::replace(&mut steps, progress.steps()) != steps;
            still = if has_moved { Duration::ZERO } else { still + PROGRESS_CHECK };
            (elapsed, longest) = (elapsed + PROGRESS_CHECK, longest.max(still));
            let timeout =
                if is_sending { (elapsed - still).clamp(shared, TIMEOUT_MAX) } else { timeout };
            if still >= timeout {
                if is_sending {
                    self.0.upload_timeout.set(TIMEOUT_MAX.min(2 * timeout));
                }
                return Err(silent(timeout));
            }
        }
    }

    fn count(&self, change: impl FnOnce(&mut StoreStats)) {
        let mut stats = self.0.stats.get();
        change(&mut stats);
        self.0.stats.set(stats);
    }
}

fn timeout(bytes: u64) -> Duration {
    TIMEOUT + Duration::from_secs(bytes / SLOWEST_BYTES_PER_S)
}

fn silent(timeout: Duration) -> ObjectError {
    ObjectError::Failed(format!("no response within {} s", timeout.as_secs()))
}
