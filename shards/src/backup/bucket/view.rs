//! What a node knows of its bucket, and what follows from that for clients and operators.
//!
//! Shard 0 reads the restore points, and every shard has a copy of the result.

use std::sync::Arc;
use std::time::Duration;

use backup::{heartbeat, history, time, Catalog, Error};
use rt::Instant;

use super::ownership::{self, Ownership};
use super::scrub::LOSS;
use super::Bucket;
use crate::shard::Broker;

/// A backup whose last consistent restore point is older than this, and than three intervals, is a problem.
const AGE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct View {
    /// The newest one, whoever owns it. None until the bucket has responded.
    pub catalog: Option<Arc<Catalog>>,
    pub ownership: Ownership,
    /// Those of another writer.
    heartbeats: Vec<String>,
    /// Since when the node knows that restore point and those heartbeats, and whether it has known earlier ones.
    pub since: Instant,
    pub has_advanced: bool,
    /// When the bucket was last asked.
    pub asked: Instant,
    /// Why this node cannot read the restore points.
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
            ownership: Ownership::Own,
            heartbeats: Vec::new(),
            since: now,
            has_advanced: false,
            asked: now,
            unreadable,
            unwritten,
            started: now,
        }
    }

    /// Whether the first attempt to read the restore points is still under way.
    pub(crate) fn is_pending(&self) -> bool {
        self.catalog.is_none() && self.unreadable.is_none()
    }
}

impl Bucket {
    pub(crate) fn view(&self) -> View {
        self.view.borrow().clone()
    }

    /// Whether the restore points were there when the node last looked, and are its own.
    pub(crate) fn is_sound(&self) -> bool {
        let view = self.view.borrow();
        view.unreadable.is_none() && view.ownership == Ownership::Own
    }

    /// Whether the node serves no Kafka clients. An empty cluster may be about to be restored, and records that clients
    /// wrote now would stand in the way.
    pub(crate) fn keeps_clients_out(&self, broker: &Broker) -> bool {
        let (is_empty, is_restored) = broker.metadata().with_image(|image| {
            (
                image.topics().len() == 0,
                image.restore().is_some_and(|restore| restore.topic.is_none()),
            )
        });
        let view = self.view.borrow();
        let has_other = [Ownership::Foreign, Ownership::Orphaned].contains(&view.ownership);
        is_restored || (is_empty && (view.catalog.is_none() || has_other))
    }

    /// The age of the last consistent restore point of this cluster; without one, the time since the node's start.
    pub(crate) fn age(&self, broker: &Broker) -> Duration {
        match self.reader.catalog().filter(|catalog| catalog.summary.consistent > 0) {
            Some(it) => Duration::from_millis(
                (broker.shard().wall_ms() - it.summary.consistent_ms).max(0) as u64,
            ),
            None => broker.shard().now().saturating_since(self.view.borrow().started),
        }
    }

    /// What an operator must look after.
    pub(crate) fn problem(&self, broker: &Broker) -> Option<String> {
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
        let owner = &summary.cluster;
        match view.ownership {
            Ownership::Foreign if is_closed && !is_restored => Some(format!(
                "{url} has the backup of cluster {owner}, and this empty cluster serves no clients: run \
                 `chronik-server backup restore`, or set another object_store.prefix"
            )),
            Ownership::Foreign if !is_restored => Some(format!(
                "{url} belongs to cluster {owner}, so nothing is backed up or deleted there: stop this cluster if that \
                 one has replaced it. If that one has taken over this cluster's backup by mistake, stop it and run \
                 `chronik-server backup reclaim`. Otherwise set another object_store.prefix"
            )),
            Ownership::Diverged => Some(format!(
                "{url} has restore points with this cluster's id that it has not written, so nothing is backed up or \
                 deleted there. If this cluster is a copy, set another object_store.prefix; if it has tiered records, \
                 copy the objects there and reclaim that prefix. If its disks were rolled back, restore the backup \
                 onto empty nodes. If a copy has written them, stop that copy and run `chronik-server backup reclaim`"
            )),
            Ownership::Orphaned => Some(format!(
                "{url} has objects of a backup but no restore point, so no backup begins there{}: copy the directory \
                 `points` there too, or set another object_store.prefix",
                if is_closed { ", and this empty cluster serves no clients" } else { "" }
            )),
            Ownership::Incomplete => Some(format!(
                "{}, so nothing is backed up or deleted there: mount the directory, correct the bucket and the prefix, or \
                 copy all objects there. Only if they are lost, run `chronik-server backup reclaim`",
                match summary.number {
                    0 => format!("all points have gone from {url}, or it is not where this cluster's backup is"),
                    last => format!("{url} lacks the restore points that this cluster has written after point {last}"),
                }
            )),
            _ if summary.reason.contains(LOSS) || summary.reason.contains("this backup lacks") => Some(format!("{url}: {}", summary.reason)),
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

/// Reads the restore points that are new; with `anew`, also those that are known. On shard 0, as all below.
pub(crate) async fn refresh(
    broker: &Broker,
    bucket: &Bucket,
    anew: bool,
) -> Result<(Arc<Catalog>, Ownership), Error> {
    let _turn = bucket.following.acquire(1).await;
    let found = look(broker, bucket, anew).await;
    show(broker, bucket, found.clone()).await;
    found.map(|found| (found.newest, found.ownership))
}

/// What the prefix has.
#[derive(Clone)]
struct Found {
    newest: Arc<Catalog>,
    ownership: Ownership,
    heartbeats: Vec<String>,
    /// By which this cluster's records are found, if that has changed. Another writer has other records at the same offsets.
    own: Option<Arc<Catalog>>,
}

impl Found {
    fn own(newest: Arc<Catalog>) -> Found {
        Found {
            own: Some(newest.clone()),
            newest,
            ownership: Ownership::Own,
            heartbeats: Vec::new(),
        }
    }
}

async fn look(broker: &Broker, bucket: &Bucket, anew: bool) -> Result<Found, Error> {
    let (store, view, mark) = (bucket.store(), bucket.view(), ownership::mark(broker));
    // A prefix that is being put right may get other restore points with the same numbers.
    let known = view.catalog.filter(|_| !anew && view.ownership != Ownership::Incomplete);
    let newest = history::newest(store, known.as_ref()).await?;
    let ownership = ownership::judge(broker, bucket, &newest, mark).await?;
    if ownership == Ownership::Own {
        return Ok(Found::own(newest));
    }
    let is_new = view.ownership != ownership || bucket.reader.catalog().is_none();
    let own = match is_new && broker.image().topics().len() > 0 {
        true => ownership::last_own(broker, store, &newest).await?.map(Arc::new),
        false => None,
    };
    Ok(Found { heartbeats: heartbeat::read(store).await?, newest, ownership, own })
}

/// This node has written a restore point.
pub(crate) async fn publish(broker: &Broker, bucket: &Bucket, catalog: Arc<Catalog>) {
    let _turn = bucket.following.acquire(1).await;
    show(broker, bucket, Ok(Found::own(catalog))).await;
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

async fn show(broker: &Broker, bucket: &Bucket, found: Result<Found, Error>) {
    let (mut view, now, mut own) = (bucket.view(), broker.shard().now(), None);
    (view.asked, view.unreadable) = (now, found.as_ref().err().map(ToString::to_string));
    if let Ok(found) = found {
        let is_known = view.catalog.as_ref().is_some_and(|it| it.number() == found.newest.number());
        if !is_known || view.heartbeats != found.heartbeats {
            (view.since, view.has_advanced) = (now, view.catalog.is_some());
        }
        (view.catalog, view.ownership) = (Some(found.newest), found.ownership);
        (view.heartbeats, own) = (found.heartbeats, found.own);
    }
    let update = move |broker: Broker| {
        if let Some(bucket) = broker.bucket() {
            let unwritten = bucket.view.borrow().unwritten.clone();
            bucket.view.replace(View { unwritten, ..view.clone() });
            if let Some(catalog) = &own {
                if let Some(last) = bucket.reader.catalog().filter(|it| it.crc != catalog.crc) {
                    bucket
                        .confirmed
                        .replace(Some(last).filter(|it| it.number() < catalog.number()));
                }
                bucket.reader.set_catalog(catalog.clone());
            }
        }
        std::future::ready(())
    };
    broker.call_all(update).await;
}
