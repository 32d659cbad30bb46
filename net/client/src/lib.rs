//! The Kafka client of the command line, the console and features: routing, retries, versions and records.
//!
//! [`Cluster`] is what an operation needs to reach brokers. [`Session`] provides it over sockets, and the console
//! within the broker. Nothing here is global, so one process can use several clusters. A client belongs to one shard.

mod credentials;
mod error;
pub mod fetch;
pub mod group;
mod in_flight;
pub mod metadata;
pub mod produce;
mod requests;
mod session;
pub mod spares;

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use net::{ApiKey, StrBytes};

pub use credentials::{Credentials, Login};
pub use error::{checked, ClusterError, Error, FailedAttempt};
pub use requests::Sent;
pub use session::{leaders_of, Session, CONNECT_LIMIT};

/// If a DescribeLogDirs request has this tagged field, which other brokers ignore (KIP-482), the
/// response has it too: `disk_reserve_bytes` as a big-endian `u64`.
pub const RESERVE_TAG: i32 = 11_000;
/// If a DescribeConfigs request has this empty tagged field, so has the result of each topic that is a mirror.
pub const MIRROR_TAG: i32 = 11_020;

const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The pause of producers and consumers after a retriable error, and how long they keep trying.
pub const BACKOFF: Duration = Duration::from_millis(200);
pub const OUTAGE_LIMIT: Duration = Duration::from_secs(60);

/// The leader of each partition of a topic, if it has one.
pub type Leaders = BTreeMap<i32, Option<i32>>;

pub trait Cluster {
    type Error: ClusterError;
    /// The time that a broker gets for a change. The client waits longer, so that it gets the broker's error.
    const TIMEOUT_MS: i32;
    /// How long [`with_retries`] keeps trying after the first failure, which can itself be a timeout.
    const RETRY_LIMIT: Duration;

    fn shard(&self) -> &rt::Shard;

    /// Sends a request once, to this broker or to any, in the highest version that both sides know.
    fn request<R: Sent>(
        &self,
        broker: Option<i32>,
        request: R,
    ) -> impl Future<Output = Result<R::Response, Self::Error>>;

    /// Whether a broker takes an API that older brokers lack. If so, it may still respond with UNSUPPORTED_VERSION.
    fn serves(&self, broker: i32, api: ApiKey) -> impl Future<Output = Result<bool, Self::Error>>;

    /// The current leaders of a topic, which must exist.
    fn leaders(&self, topic: &str) -> impl Future<Output = Result<Leaders, Self::Error>>;
}

/// Repeats an attempt while its error is retriable. The attempt must be idempotent, and look up its broker each time.
pub fn with_retries<C: Cluster, T>(
    cluster: &C,
    attempt: impl AsyncFn() -> Result<T, C::Error>,
) -> impl Future<Output = Result<T, C::Error>> {
    let retries = Retries { limit: C::RETRY_LIMIT, pause: RETRY_PAUSE };
    retries.run(cluster.shard(), <C::Error as ClusterError>::is_retriable, attempt)
}

/// The timing of retries, for a caller that needs another one than that of [`with_retries`].
pub struct Retries {
    /// It counts from the first failure, which can itself be a timeout.
    pub limit: Duration,
    pub pause: Duration,
}

impl Retries {
    /// Repeats an idempotent attempt while its error passes the test.
    pub async fn run<T, E>(
        self,
        shard: &rt::Shard,
        is_retriable: impl Fn(&E) -> bool,
        attempt: impl AsyncFn() -> Result<T, E>,
    ) -> Result<T, E> {
        let mut deadline = None;
        let mut has_time = || {
            let now = shard.now();
            now < *deadline.get_or_insert(now + self.limit)
        };
        loop {
            match attempt().await {
                Err(error) if is_retriable(&error) && has_time() => {}
                outcome => return outcome,
            }
            shard.sleep(self.pause).await;
        }
    }
}

/// The partitions of each broker that leads any.
pub fn by_leader(leaders: &Leaders) -> BTreeMap<i32, Vec<i32>> {
    metadata::grouped(leaders.iter().filter_map(|(number, leader)| leader.zip(Some(*number))))
}

/// Any of the string types of Kafka's messages.
pub fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}
