//! Object storage, as four operations, and signatures for AWS.
//!
//! The binary implements these traits with a real client, and [`crate::sim::Bucket`] is the fake. An
//! implementation makes one attempt and has no time limit: both are up to the caller, so that the
//! simulator covers them. Dropping a future withdraws its request, which may still take effect.

use std::fmt::Debug;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use bytes::Bytes;

use crate::Shard;

/// A request that is under way.
pub type ObjectRequest<T> = Pin<Box<dyn Future<Output = Result<T, ObjectError>>>>;

/// Why a request has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectError {
    /// The key is taken, or another request for it is under way.
    #[error("the object exists already")]
    Exists,
    #[error("the object does not exist")]
    Missing,
    /// The credentials or the bucket are wrong. Another attempt will not help soon.
    #[error("{0}")]
    Refused(String),
    /// The request may have taken effect.
    #[error("{0}")]
    Failed(String),
}

/// Counts the steps that a request makes, such as chunks of a body. Any thread.
#[derive(Clone, Debug, Default)]
pub struct ObjectProgress(Arc<AtomicU64>);

impl ObjectProgress {
    pub fn advance(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub fn steps(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The objects under one prefix of a bucket. Keys have the form `DIRECTORY/NAME`.
pub trait Objects: Debug + Send + Sync {
    /// The bucket and the prefix, for messages.
    fn url(&self) -> String;

    /// Stores the chunks as one object, unless the key is taken.
    fn create(&self, shard: &Shard, key: &str, chunks: Vec<Bytes>) -> ObjectRequest<()>;

    /// Reads a range that is not empty. The result is shorter if the object ends before the range does.
    fn read(&self, shard: &Shard, key: &str, range: Range<u64>) -> ObjectRequest<Bytes>;

    /// The names in a directory that come after `after`, in any order.
    fn list(&self, shard: &Shard, directory: &str, after: &str) -> ObjectRequest<Vec<String>>;

    /// The first of those names, and whether there may be more. If so, these are the lowest ones, and at least one.
    fn list_some(
        &self,
        shard: &Shard,
        directory: &str,
        after: &str,
    ) -> ObjectRequest<(Vec<String>, bool)> {
        let all = self.list(shard, directory, after);
        Box::pin(async move { Ok((all.await?, false)) })
    }

    /// One page of those names, and the token for the next page if there is one. A page may be empty although more
    /// follow, as in S3 where it passes delete markers.
    fn list_page(
        &self,
        shard: &Shard,
        directory: &str,
        after: &str,
        token: Option<&str>,
    ) -> ObjectRequest<(Vec<String>, Option<String>)> {
        let some = self.list_some(shard, directory, token.unwrap_or(after));
        Box::pin(async move {
            let (names, has_more) = some.await?;
            let token = names.iter().max().filter(|_| has_more).cloned();
            Ok((names, token))
        })
    }

    /// The same objects, with requests that report their progress. None if this store cannot tell it.
    fn reporting_to(&self, _: &ObjectProgress) -> Option<Arc<dyn Objects>> {
        None
    }

    /// Deletes objects. One that does not exist is no error.
    fn delete(&self, shard: &Shard, keys: Vec<String>) -> ObjectRequest<()>;
}

/// Signs requests to AWS with the credentials of this process.
pub trait AwsSigner: Debug + Send + Sync {
    /// The headers that a POST request to `url` with this body needs.
    fn sign(
        &self,
        service: &str,
        region: &str,
        url: &str,
        body: Bytes,
    ) -> ObjectRequest<Vec<(String, String)>>;
}
