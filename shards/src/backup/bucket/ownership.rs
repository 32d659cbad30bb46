//! Decides whether the newest restore point of the prefix is this cluster's own, and writes restore points so that it can.
//!
//! The cluster id does not suffice, because a copy of the data directories has it too. So each restore point is announced in the
//! metadata before it is written ([`BackupMark`]). Below format level 6 only the id is compared. On shard 0.

use std::sync::Arc;
use std::time::Duration;

use backup::format::{Changes, Summary};
use backup::{garbage_collection, history, Catalog, Error, Store};
use metadata::{BackupMark, Command, OWNERSHIP_LEVEL};
use rt::Mutation;

use super::Bucket;
use crate::shard::controller::commit_index::await_committed_metadata;
use crate::shard::Broker;

/// A mark keeps so many attempts, whose requests may still take effect.
const ATTEMPTS_MAX: usize = 16;
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type Mark = Option<Arc<BackupMark>>;

/// Who has written the newest restore point. Only with `Own` is anything written or deleted, in the bucket or for tiered storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// This cluster, or nobody has and a backup may begin.
    Own,
    /// A cluster with another id.
    Foreign,
    /// A copy of this cluster, or a later state of it.
    Diverged,
    /// The last restore points of this cluster are missing, perhaps all.
    Incomplete,
    /// There is no restore point, but there are objects, which the garbage collection of a new backup would delete.
    Orphaned,
}

pub(crate) fn mark(broker: &Broker) -> Mark {
    broker.controller().state().backup_mark().cloned()
}

/// The place of a catalog's restore point in the mark.
pub(crate) fn place(mark: &BackupMark, catalog: &Catalog) -> Option<usize> {
    let is_it = |(number, crc): &(u64, u32)| {
        *number == catalog.number() && (*crc == catalog.crc || *crc == 0 || catalog.is_broken())
    };
    mark.points.iter().position(is_it)
}

/// `before` is the mark from before `newest` was read.
pub(super) async fn judge(
    broker: &Broker,
    bucket: &Bucket,
    newest: &Catalog,
    before: Mark,
) -> Result<Ownership, Error> {
    let ownership = by_restore_points(broker, bucket, newest, before).await?;
    let begins = ownership == Ownership::Own && newest.number() == 0;
    if begins && garbage_collection::has_objects(bucket.store()).await? {
        // The backup may have begun meanwhile.
        let has_restore_points = !history::numbers(bucket.store(), 0).await?.is_empty();
        let later = Error::Unavailable("restore points are being added".to_owned());
        return if has_restore_points { Err(later) } else { Ok(Ownership::Orphaned) };
    }
    Ok(ownership)
}

async fn by_restore_points(
    broker: &Broker,
    bucket: &Bucket,
    newest: &Catalog,
    before: Mark,
) -> Result<Ownership, Error> {
    let number = newest.number();
    if number > 0 && newest.summary.cluster != broker.image().cluster_id() {
        return Ok(Ownership::Foreign);
    }
    let Some(before) = before.filter(|_| !broker.shard().is_mutated(Mutation::TrustClusterId))
    else {
        let was_there = bucket.reader.catalog().is_some_and(|it| it.number() > 0);
        let is_missed = number == 0 && (was_there || has_remote_records(broker).await);
        return Ok(if is_missed { Ownership::Incomplete } else { Ownership::Own });
    };
    if place(&before, newest).is_some() {
        return Ok(Ownership::Own);
    }
    // This node may not have heard of the last marks yet.
    catch_up(broker).await?;
    let now = mark(broker).unwrap_or(before.clone());
    let first = |mark: &BackupMark| mark.points.last().map_or(0, |(number, _)| *number);
    if place(&now, newest).is_some() || (first(&before)..first(&now)).contains(&number) {
        return Ok(Ownership::Own);
    }
    let has_moved = now.url != bucket.store().url();
    if has_moved && number > 0 && now.former.contains(&(number, newest.crc)) {
        let is_stale = may_need_old_objects(broker).await;
        return Ok(if is_stale { Ownership::Incomplete } else { Ownership::Own });
    }
    let is_new_prefix = number == 0 && has_moved;
    Ok(match number < first(&now) {
        true if is_new_prefix && !may_need_old_objects(broker).await => Ownership::Own,
        true => Ownership::Incomplete,
        false => Ownership::Diverged,
    })
}

async fn catch_up(broker: &Broker) -> Result<(), Error> {
    let caught_up =
        broker.shard().timeout(METADATA_TIMEOUT, await_committed_metadata(broker)).await;
    caught_up.map_err(|_| Error::Unavailable("the metadata has no leader".to_owned()))
}

/// Whether a partition on any node may have records that only the bucket has.
pub(crate) async fn may_need_old_objects(broker: &Broker) -> bool {
    let image = broker.image();
    let is_tiered =
        |id| broker.metadata().topic_config(id).is_some_and(|it| it.tiered_storage.is_enabled);
    mark(broker).is_some_and(|it| it.is_restored)
        || image.topics().any(|topic| is_tiered(topic.id))
        || has_remote_records(broker).await
}

async fn has_remote_records(broker: &Broker) -> bool {
    let of_shard = |broker: Broker| async move {
        broker.partition_table().partitions().iter().any(|it| it.borrow().remote().is_some())
    };
    broker.call_all(of_shard).await.contains(&true)
}

/// The catalog of the last restore point that this cluster has written, if the prefix still has it.
pub(crate) async fn last_own(
    broker: &Broker,
    store: &Store,
    newest: &Catalog,
) -> Result<Option<Catalog>, Error> {
    let found = async {
        let number = match mark(broker) {
            Some(mark) => last_marked(store, &mark).await?,
            None => last_before_claims(store, &broker.image().cluster_id(), newest).await?,
        };
        let Some(number) = number else { return Ok(None) };
        Ok::<_, Error>(Some(history::load_despite_corruption(store, number).await?.0))
    };
    found.await.or_else(|error| if error.is_loss() { Ok(None) } else { Err(error) })
}

async fn last_marked(store: &Store, mark: &BackupMark) -> Result<Option<u64>, Error> {
    for (number, crc) in mark.points.iter().filter(|(number, _)| *number > 0) {
        match history::checksum(store, *number).await {
            Ok(found) if found == *crc => return Ok(Some(*number)),
            Err(error) if !error.is_loss() => return Err(error),
            _ => {}
        }
    }
    Ok(None)
}

async fn last_before_claims(
    store: &Store,
    cluster: &str,
    newest: &Catalog,
) -> Result<Option<u64>, Error> {
    let mut claim = newest.summary.claim;
    while claim > 1 {
        let before = history::summary(store, claim - 1).await?;
        if before.cluster == cluster {
            return Ok(Some(before.number));
        }
        claim = before.claim;
    }
    Ok(None)
}

/// Announces the restore point after `before` and writes it. Fails if the mark is no longer `seen`, by which the caller has
/// judged `before`.
pub(crate) async fn append(
    broker: &Broker,
    (store, seen): (&Store, &Mark),
    before: &Catalog,
    point: (Summary, Changes),
    wants_full: bool,
) -> Result<Catalog, Error> {
    let announce = async |next: &Catalog| {
        if broker.image().format_level() < OWNERSHIP_LEVEL {
            return Ok(());
        }
        let wanted =
            following(&seen.as_deref().cloned().unwrap_or_default(), store.url(), before, next);
        let submitted = broker.submit(Command::MarkBackup { mark: wanted.clone() }).await;
        submitted.map_err(|error| Error::Unavailable(error.to_string()))?;
        if mark(broker).is_none_or(|it| it.serial < wanted.serial) {
            catch_up(broker).await?;
        }
        (mark(broker).as_deref() == Some(&wanted)).then_some(()).ok_or(Error::Taken(next.number()))
    };
    history::append(store, before, point, wants_full, announce).await
}

fn following(mark: &BackupMark, url: String, before: &Catalog, next: &Catalog) -> BackupMark {
    let is_claim = next.summary.claim == next.number();
    let (mut points, mut former) = (vec![(next.number(), next.crc)], mark.former.clone());
    match place(mark, before) {
        Some(at) => {
            points.extend(mark.points[..at].iter().take(ATTEMPTS_MAX));
            points.push(mark.points[at]);
        }
        // If the claim fails, the cluster still knows its own last restore point.
        None if is_claim => {
            let surplus = mark.points.len().saturating_sub(ATTEMPTS_MAX + 1);
            points.extend(&mark.points[surplus..]);
        }
        None => {
            points.push((before.number(), before.crc));
            former.clone_from(&mark.points);
        }
    }
    let is_restored = mark.is_restored || next.summary.claim > 0 || !next.adoptions.is_empty();
    BackupMark { serial: mark.serial + 1, url, is_restored, points, former }
}
