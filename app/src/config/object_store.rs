//! The object store of a configuration: whether there is one, and its client.

use std::sync::Arc;
use std::time::Duration;

use cloud::{Backend, Location};
use shards::config::BucketOptions;

use super::Config;
use crate::failure::{Exit, Failure};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectStore {
    /// An empty prefix stands for the cluster's name.
    pub location: Location,
    pub interval: Duration,
    /// None unless it is set.
    pub history: Option<Duration>,
    pub cache_bytes: Option<u64>,
    pub threads: usize,
    pub upload_bytes_per_s: Option<u64>,
    pub scrub_bytes_per_s: u64,
}

impl ObjectStore {
    pub(crate) fn is_set(&self) -> bool {
        self.location.backend != Backend::Local || self.location.path.is_some()
    }
}

impl Config {
    /// None if there is no object store. It starts threads and sends no request.
    pub(crate) fn open_bucket(&self) -> Result<Option<BucketOptions>, Failure> {
        let ObjectStore {
            ref location,
            interval,
            history,
            cache_bytes,
            threads,
            upload_bytes_per_s,
            scrub_bytes_per_s,
        } = self.object_store;
        if !self.object_store.is_set() {
            return Ok(None);
        }
        let prefix = if location.prefix.is_empty() { &self.cluster_name } else { &location.prefix };
        let location = Location { prefix: prefix.clone(), ..location.clone() };
        let client = cloud::Client::open(&location, &self.surroundings, threads);
        let client = client.map_err(|error| Failure::new(Exit::Usage, error.to_string()))?;
        Ok(Some(BucketOptions {
            interval,
            history,
            cache_bytes,
            upload_bytes_per_s,
            scrub_bytes_per_s,
            ..BucketOptions::new(Arc::new(client))
        }))
    }
}

/// Whoever has named a bucket believes that there is a backup.
pub(super) fn warnings(config: &Config) -> Option<String> {
    let Location { backend, bucket, path, .. } = &config.object_store.location;
    let absolute = |path: &std::path::Path| std::path::absolute(path).ok();
    let is_inside = |it: &std::path::Path| {
        path.as_deref()
            .and_then(absolute)
            .zip(absolute(it))
            .is_some_and(|(path, data)| path.starts_with(data))
    };
    let text = match (backend, bucket, path) {
        (Backend::Local, Some(_), None) => "object_store.bucket is set, but nothing is backed up: set object_store.backend to s3, gcs or azure",
        (Backend::Local, Some(_), Some(_)) => "object_store.bucket has no effect: the backend `local` uses object_store.path",
        (Backend::Local, _, Some(path)) if path.is_file() => "object_store.path is a file, so nothing is backed up, and a new cluster serves no clients: name a directory",
        (Backend::Local, ..) if config.data_dirs().any(is_inside) => "object_store.path lies in a data directory, so the backup would be lost with the data",
        (Backend::Local, ..) | (.., None) => return None,
        _ => "object_store.path has no effect: only the backend `local` uses it",
    };
    Some(text.to_owned())
}
