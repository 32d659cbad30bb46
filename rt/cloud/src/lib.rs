//! The real clients behind [`rt::Objects`] and [`rt::AwsSigner`], made of the crate `object_store`.
//!
//! Requests run on threads of their own, so a shard only waits for a channel. These threads inherit
//! the signal mask and the CPUs of the thread that opens a client, so that must happen before the
//! shards are pinned. Credentials come from the usual variables of each provider, and are never stored.

mod errors;
mod listing;
mod progress;
mod providers;
mod signer;
mod threads;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{stream, StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, PutOptions};
use rt::{ObjectError, ObjectProgress, ObjectRequest, Objects, Shard};

use errors::{asks_for_checksum, explained};
use listing::Lister;
pub use signer::Signer;
use threads::Threads;

/// The variables of the process.
pub type Environment = BTreeMap<String, String>;

/// The kind of store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// A directory.
    #[default]
    Local,
    S3,
    Gcs,
    Azure,
}

/// Where the objects are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    pub backend: Backend,
    /// The directory of [`Backend::Local`].
    pub path: Option<PathBuf>,
    pub bucket: Option<String>,
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub prefix: String,
}

/// The settings of a client cannot work. The text says what to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsError(pub String);

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A client for one prefix of a bucket.
#[derive(Clone)]
pub struct Client {
    store: Arc<dyn ObjectStore>,
    lister: Lister,
    /// For the uploads to S3, from the moment at which it has asked for checksums.
    with_checksums: Option<(Arc<dyn ObjectStore>, Arc<AtomicBool>)>,
    progress: ObjectProgress,
    prefix: Path,
    url: String,
    /// Of the prefix, with the backend `local`.
    directory: Option<PathBuf>,
    threads: Arc<Threads>,
}

impl Client {
    /// Checks the settings and starts the threads. It sends no request.
    pub fn open(
        location: &Location,
        environment: &Environment,
        threads: usize,
    ) -> Result<Client, SettingsError> {
        let (store, lister, prefix, url) = providers::open(location, environment)?;
        let threads = Threads::start(threads).map_err(|error| {
            SettingsError(format!("the threads for the object store cannot be started: {error}"))
        })?;
        let directory = (location.backend == Backend::Local).then(|| url.clone().into());
        let with_checksums = match location.backend {
            Backend::S3 => {
                Some((providers::with_checksums(location, environment)?, Arc::default()))
            }
            _ => None,
        };
        let (progress, threads) = (ObjectProgress::default(), Arc::new(threads));
        Ok(Client { store, lister, with_checksums, progress, prefix, url, directory, threads })
    }

    fn path(&self, key: &str) -> Path {
        self.prefix.parts().chain(key.split('/').map(Into::into)).collect()
    }
}

/// The stores of `object_store` would show their credentials.
impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Objects for Client {
    fn url(&self) -> String {
        self.url.clone()
    }

    fn create(&self, _: &Shard, key: &str, chunks: Vec<Bytes>) -> ObjectRequest<()> {
        let (path, directory) = (self.path(key), self.directory.clone());
        let checksums = self.with_checksums.clone();
        let asked = checksums.as_ref().filter(|(_, is_asked)| is_asked.load(Ordering::Relaxed));
        let store = asked.map_or(&self.store, |(store, _)| store).clone();
        let mut options = PutOptions::from(PutMode::Create);
        options.extensions.insert(self.progress.clone());
        self.threads.run(async move {
            // The store meets the same error, and explains it.
            let _ = directory.as_deref().map(providers::make_private);
            let payload = chunks.into_iter().collect();
            match store.put_opts(&path, payload, options).await {
                Ok(_) => Ok(()),
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                    Err(ObjectError::Exists)
                }
                Err(error) => {
                    if let Some((_, is_asked)) = checksums.filter(|_| asks_for_checksum(&error)) {
                        is_asked.store(true, Ordering::Relaxed);
                    }
                    Err(explained(&error))
                }
            }
        })
    }

    fn read(&self, _: &Shard, key: &str, range: Range<u64>) -> ObjectRequest<Bytes> {
        let (store, path, progress) = (self.store.clone(), self.path(key), self.progress.clone());
        let is_local = self.directory.is_some();
        self.threads.run(async move {
            let download = async {
                let options =
                    GetOptions { range: Some(range.clone().into()), ..GetOptions::default() };
                let response = store.get_opts(&path, options).await?;
                if is_local {
                    return response.bytes().await;
                }
                let chunks = response.into_stream().inspect_ok(|_| progress.advance());
                Ok(chunks.try_collect::<Vec<Bytes>>().await?.concat().into())
            };
            let error = match download.await {
                Ok(bytes) => return Ok(bytes),
                Err(error) => error,
            };
            match (&error, explained(&error)) {
                (Error::NotFound { .. }, ObjectError::Failed(_)) => Err(ObjectError::Missing),
                // Each store has another error for a range that begins after the end.
                (_, failed @ ObjectError::Failed(_)) => match store.head(&path).await {
                    Ok(object) if object.size <= range.start => Ok(Bytes::new()),
                    _ => Err(failed),
                },
                (_, refused) => Err(refused),
            }
        })
    }

    fn list(&self, _: &Shard, directory: &str, after: &str) -> ObjectRequest<Vec<String>> {
        let (lister, directory, after) =
            (self.lister.clone(), self.path(directory), after.to_owned());
        let progress = self.progress.clone();
        self.threads.run(async move {
            let (mut all, mut token) = lister.page(&directory, &after, None).await?;
            while token.is_some() {
                progress.advance();
                let (names, next) = lister.page(&directory, &after, token).await?;
                all.extend(names);
                token = next;
            }
            Ok(all)
        })
    }

    fn list_page(
        &self,
        _: &Shard,
        directory: &str,
        after: &str,
        token: Option<&str>,
    ) -> ObjectRequest<(Vec<String>, Option<String>)> {
        let (lister, directory) = (self.lister.clone(), self.path(directory));
        let (after, token) = (after.to_owned(), token.map(str::to_owned));
        self.threads.run(async move { lister.page(&directory, &after, token).await })
    }

    fn reporting_to(&self, progress: &ObjectProgress) -> Option<Arc<dyn Objects>> {
        let reporting = || Arc::new(Client { progress: progress.clone(), ..self.clone() }) as _;
        self.directory.is_none().then(reporting)
    }

    fn delete(&self, _: &Shard, keys: Vec<String>) -> ObjectRequest<()> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let (store, progress) = (self.store.clone(), self.progress.clone());
        self.threads.run(async move {
            let mut outcomes = store.delete_stream(stream::iter(paths).boxed());
            while let Some(outcome) = outcomes.next().await {
                match outcome {
                    Ok(_) | Err(Error::NotFound { .. }) => progress.advance(),
                    Err(error) => return Err(explained(&error)),
                }
            }
            Ok(())
        })
    }
}
