//! The real clients behind [`rt::Objects`] and [`rt::AwsSigner`], made of the crate `object_store`.
//!
//! Requests run on threads of their own, so a shard only waits for a channel. These threads inherit
//! the signal mask and the CPUs of the thread that opens a client, so that must happen before the
//! shards are pinned. Credentials come from the usual variables of each provider, and are never stored.

mod errors;
mod providers;
mod signer;
mod threads;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{stream, StreamExt, TryStreamExt};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};
use rt::{ObjectError, ObjectRequest, Objects, Shard};

use errors::explained;
pub use signer::Signer;
use threads::Threads;

/// The variables of the process.
pub type Environment = BTreeMap<String, String>;

/// The kind of store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// A folder.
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
    /// The folder of [`Backend::Local`].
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
pub struct Client {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    url: String,
    /// Of the prefix, with the backend `local`.
    folder: Option<PathBuf>,
    threads: Threads,
}

impl Client {
    /// Checks the settings and starts the threads. It sends no request.
    pub fn open(
        location: &Location,
        environment: &Environment,
        threads: usize,
    ) -> Result<Client, SettingsError> {
        let (store, prefix, url) = providers::open(location, environment)?;
        let threads = Threads::start(threads).map_err(|error| {
            SettingsError(format!("the threads for the object store cannot be started: {error}"))
        })?;
        let folder = (location.backend == Backend::Local).then(|| url.clone().into());
        Ok(Client { store, prefix, url, folder, threads })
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

    fn create(&self, _: &Shard, key: &str, pieces: Vec<Bytes>) -> ObjectRequest<()> {
        let (store, path, folder) = (self.store.clone(), self.path(key), self.folder.clone());
        self.threads.run(async move {
            // The store meets the same error, and explains it.
            let _ = folder.as_deref().map(providers::make_private);
            let payload = pieces.into_iter().collect();
            match store.put_opts(&path, payload, PutMode::Create.into()).await {
                Ok(_) => Ok(()),
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                    Err(ObjectError::Exists)
                }
                Err(error) => Err(explained(&error)),
            }
        })
    }

    fn read(&self, _: &Shard, key: &str, range: Range<u64>) -> ObjectRequest<Bytes> {
        let (store, path) = (self.store.clone(), self.path(key));
        self.threads.run(async move {
            let error = match store.get_range(&path, range.clone()).await {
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

    fn list(&self, _: &Shard, folder: &str, after: &str) -> ObjectRequest<Vec<String>> {
        let (store, after) = (self.store.clone(), self.path(&format!("{folder}/{after}")));
        let folder = self.path(folder);
        self.threads.run(async move {
            let objects = match after == folder {
                true => store.list(Some(&folder)),
                false => store.list_with_offset(Some(&folder), &after),
            };
            let names = objects.map_ok(|it| it.location.filename().unwrap_or_default().to_owned());
            names.try_collect().await.map_err(|error| explained(&error))
        })
    }

    fn delete(&self, _: &Shard, keys: Vec<String>) -> ObjectRequest<()> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let store = self.store.clone();
        self.threads.run(async move {
            let mut outcomes = store.delete_stream(stream::iter(paths).boxed());
            while let Some(outcome) = outcomes.next().await {
                match outcome {
                    Ok(_) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(explained(&error)),
                }
            }
            Ok(())
        })
    }
}
