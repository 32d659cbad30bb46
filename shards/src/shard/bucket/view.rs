//! What a node knows of its bucket, and what follows from that for clients and operators.
//!
//! Shard 0 reads the points, and every shard has a copy of the result.

use std::sync::Arc;
use std::time::Duration;

use backup::{history, time, Catalog, Error};
use rt::Instant;

use super::Bucket;
use crate::shard::Broker;

/// A backup whose last consistent point is older than this, and than three intervals, is a problem.
const AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct View {
    /// The newest one, whoever owns it. None until the bucket has answered.
    pub catalog: Option<Arc<Catalog>>,
    /// Since when the node knows that point, and whether it has known an earlier one.
    pub since: Instant,
    pub has_advanced: bool,
    /// When the bucket was last asked.
    pub asked: Instant,
    /// Why this node cannot read the points.
    unreadable: Option<String>,
    /// Why the leader of `__meta` could not write the last one.
    unwritten: Option<String>,
    started: Instant,
}

impl View {
    pub(super) fn new(now: Instant) -> View {
        let (unreadable, unwritten) = (None, None);
        View {
            catalog: None,
            since: now,
            has_advanced: false,
            asked: now,
            unreadable,
            unwritten,
            started: now,
        }
    }
}

impl Bucket {
    pub fn view(&self) -> View {
        self.view.borrow().clone()
    }

    /// The id of the cluster that owns the prefix, if that is another one.
    pub fn stranger(&self, broker: &Broker) -> Option<String> {
        let catalog = self.view.borrow().catalog.clone()?;
        (!is_own(broker, &catalog)).then(|| catalog.summary.cluster.clone())
    }

    /// Whether the points were there when the node last looked, and are its own.
    pub fn is_sound(&self, broker: &Broker) -> bool {
        self.view.borrow().unreadable.is_none() && self.stranger(broker).is_none()
    }

    /// Whether the node serves no Kafka clients. An empty cluster may be about to be restored, and records that clients
    /// wrote now would stand in the way.
    pub fn keeps_clients_out(&self, broker: &Broker) -> bool {
        let (is_empty, is_restored) = broker.with_image(|image| {
            (
                image.topics().len() == 0,
                image.restore().is_some_and(|restore| restore.topic.is_none()),
            )
        });
        is_restored
            || (is_empty
                && (self.view.borrow().catalog.is_none() || self.stranger(broker).is_some()))
    }

    /// The age of the last consistent point of this cluster; without one, the time since the node's start.
    pub fn age(&self, broker: &Broker) -> Duration {
        match self.reader.catalog().filter(|catalog| catalog.summary.consistent > 0) {
            Some(it) => Duration::from_millis(
                (broker.shard().wall_ms() - it.summary.consistent_ms).max(0) as u64,
            ),
            None => broker.shard().now().saturating_since(self.view.borrow().started),
        }
    }

    /// What an operator must look after.
    pub fn problem(&self, broker: &Broker) -> Option<String> {
        let (view, url, image) = (self.view(), self.store().url(), broker.image());
        let is_restored = image.restore().is_some_and(|restore| restore.topic.is_none());
        let is_closed = self.keeps_clients_out(broker);
        if let Some(reason) = view.unreadable {
            let effect = if is_closed {
                "this cluster serves no clients, because it may have to be restored"
            } else {
                "nothing is backed up"
            };
            return Some(format!("{url} cannot be read, so {effect}: {reason}"));
        }
        let summary = &view.catalog.as_ref()?.summary;
        match self.stranger(broker) {
            Some(owner) if is_closed && !is_restored => Some(format!(
                "{url} has the backup of cluster {owner}, and this empty cluster serves no clients: run \
                 `chronik-server backup restore`, or set another object_store.prefix"
            )),
            Some(owner) if !is_restored => Some(format!(
                "{url} belongs to cluster {owner}, so nothing is backed up or deleted there: stop this cluster if that \
                 one has replaced it, or else set another object_store.prefix"
            )),
            _ if view.unwritten.is_some() => Some(format!("no point can be written to {url}: {}", view.unwritten?)),
            _ if is_restored || self.age(broker) <= AGE_MAX.max(3 * self.options.interval) => None,
            _ if summary.consistent == 0 => Some(format!("{url} has no consistent point yet: {}", summary.reason)),
            _ => Some(format!(
                "the last consistent point in {url} is from {}: {}",
                time::format(summary.consistent_ms),
                if summary.reason.is_empty() { "no leader of the metadata has written one since" } else { &summary.reason }
            )),
        }
    }
}

/// A prefix without points belongs to the first cluster that writes one.
pub(crate) fn is_own(broker: &Broker, catalog: &Catalog) -> bool {
    catalog.number() == 0 || catalog.summary.cluster == broker.image().cluster_id()
}

/// Reads the points that are new; with `anew`, also those that are known. On shard 0, as all below.
pub(crate) async fn refresh(
    broker: &Broker,
    bucket: &Bucket,
    anew: bool,
) -> Result<Arc<Catalog>, Error> {
    let _turn = bucket.following.acquire(1).await;
    let known = bucket.view().catalog.filter(|_| !anew);
    let newest = match history::newest(bucket.store(), known.as_ref()).await {
        // A folder may be unmounted for a while. What was tiered into its place would be hidden afterwards.
        Ok(newest)
            if newest.number() == 0
                && bucket.reader.catalog().is_some_and(|it| it.number() > 0) =>
        {
            Err(Error::Refused(
                "all points have gone: put them back, or restart all nodes to begin a new backup"
                    .to_owned(),
            ))
        }
        newest => newest,
    };
    show(broker, bucket, newest.clone()).await;
    newest
}

/// This node has written a point.
pub(crate) async fn publish(broker: &Broker, bucket: &Bucket, catalog: Arc<Catalog>) {
    let _turn = bucket.following.acquire(1).await;
    show(broker, bucket, Ok(catalog)).await;
}

/// How the last cycle has ended.
pub(crate) async fn note_cycle(broker: &Broker, failure: Option<String>) {
    broker
        .call_all(move |broker| {
            broker
                .bucket()
                .iter()
                .for_each(|bucket| bucket.view.borrow_mut().unwritten.clone_from(&failure));
            std::future::ready(())
        })
        .await;
}

async fn show(broker: &Broker, bucket: &Bucket, newest: Result<Arc<Catalog>, Error>) {
    let (mut view, now) = (bucket.view(), broker.shard().now());
    (view.asked, view.unreadable) = (now, newest.as_ref().err().map(ToString::to_string));
    if let Ok(catalog) = newest {
        if view.catalog.as_ref().is_none_or(|known| known.number() != catalog.number()) {
            (view.since, view.has_advanced) = (now, view.catalog.is_some());
        }
        view.catalog = Some(catalog);
    }
    // Another cluster has other records at the same offsets.
    let own = view.catalog.clone().filter(|catalog| is_own(broker, catalog));
    let update = move |broker: Broker| {
        if let Some(bucket) = broker.bucket() {
            let unwritten = bucket.view.borrow().unwritten.clone();
            bucket.view.replace(View { unwritten, ..view.clone() });
            own.iter().for_each(|catalog| bucket.reader.set_catalog(catalog.clone()));
        }
        std::future::ready(())
    };
    broker.call_all(update).await;
}
