//! Deletes what no restore point of the history needs.
//!
//! First a restore point says which one is the *oldest* from now on. That proves that this cluster still owns the prefix, and no
//! later restore chooses an older one. An object that is born after restore point N is introduced by restore point N + 1 or never. So
//! one that is born before the oldest restore point is needed only if that restore point refers to it, or a later adoption does.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{future, stream, StreamExt};
use rt::Mutation;

use crate::format::{Kind, Manifest, PartitionState, Reference, Summary};
use crate::{history, Catalog, Error, Store};

/// For the list of a whole directory.
const LIST_TIMEOUT: Duration = Duration::from_secs(1800);
const MANIFESTS_AT_ONCE: usize = 4;
const COLLECTED: [Kind; 4] = [Kind::Manifest, Kind::Segment, Kind::Pack, Kind::Metadata];

/// Whether the prefix has anything that a garbage collection could delete, apart from restore points.
pub async fn has_objects(store: &Store) -> Result<bool, Error> {
    let is_object = |name: &str| Reference::parse_name(name).is_some();
    let first = |kind: Kind| store.list_until(kind.directory(), "", history::LONG_LIST, is_object);
    let names = future::try_join_all(COLLECTED.map(first)).await?;
    Ok(names.iter().flatten().any(|name| is_object(name)))
}

/// The restore point that is to be the oldest, if that is a later one than so far.
pub async fn horizon(
    store: &Store,
    newest: &Summary,
    history: Duration,
) -> Result<Option<u64>, Error> {
    let history_ms = i64::try_from(history.as_millis()).unwrap_or(i64::MAX);
    let Some(old) = history::at(store, newest, newest.time_ms.saturating_sub(history_ms)).await?
    else {
        return Ok(None);
    };
    // A clock that jumps ahead, or a long stop, must not end the whole history at once.
    let kept = history_ms as u64 / u64::from(newest.interval_ms.max(1)) / 2;
    let last = old.number.min(newest.number.saturating_sub(kept));
    if last <= newest.oldest {
        return Ok(None);
    }
    // The history begins with a restore point that can be restored.
    let consistent = history::summary(store, last).await?.consistent;
    if consistent <= newest.oldest {
        return Ok(None);
    }
    Ok(Some(history::summary(store, consistent).await?.full).filter(|full| *full > newest.oldest))
}

/// Returns the number of deleted objects. It can be stopped at any moment.
pub async fn collect_garbage(store: &Store, newest: &Catalog) -> Result<usize, Error> {
    let (oldest, mut needed) = (newest.summary.oldest, BTreeSet::new());
    let adoptions =
        newest.adoptions.iter().filter(|_| !store.shard().is_mutated(Mutation::GcDeletesAdopted));
    for number in adoptions.chain([&oldest]) {
        mark(store, &history::load(store, *number).await?, &mut needed).await?;
    }
    let restore_points =
        history::numbers(store, 0).await?.into_iter().filter(|number| *number < oldest);
    let copies = history::numbers_in(store, history::COPIES, 0).await?.into_iter();
    let copies = copies.filter(|number| *number < oldest).map(history::copy_key);
    let restore_points: Vec<String> = copies.chain(restore_points.map(Summary::key)).collect();
    store.delete(&restore_points).await?;
    let mut count = restore_points.len();
    for directory in COLLECTED.map(Kind::directory) {
        let is_garbage = |(born, id)| born < oldest && !needed.contains(&id);
        let mut garbage = Vec::new();
        for some in store.list(directory, "", LIST_TIMEOUT).await?.chunks(1024) {
            let names =
                some.iter().filter(|name| Reference::parse_name(name).is_some_and(is_garbage));
            garbage.extend(names.map(|name| format!("{directory}/{name}")));
            store.shard().yield_now().await;
        }
        store.delete(&garbage).await?;
        count += garbage.len();
    }
    Ok(count)
}

async fn mark(
    store: &Store,
    catalog: &Catalog,
    needed: &mut BTreeSet<[u8; 16]>,
) -> Result<(), Error> {
    needed.extend(catalog.packs.iter().chain(&catalog.metadata).map(|object| object.id));
    let of_partition = async |state: &PartitionState| {
        let mut manifest = Manifest::load(store, state).await?;
        let mut objects: Vec<Reference> =
            manifest.pages.iter().map(|page| page.object).chain(state.manifest).collect();
        manifest.flatten(store, state.start).await?;
        objects.extend(manifest.segments.iter().map(|segment| segment.object));
        Ok::<_, Error>(objects)
    };
    let states =
        catalog.partitions().map(|(_, state)| state).filter(|state| state.manifest.is_some());
    let mut found = stream::iter(states).map(&of_partition).buffer_unordered(MANIFESTS_AT_ONCE);
    while let Some(objects) = found.next().await {
        needed.extend(objects?.iter().map(|object| object.id));
    }
    Ok(())
}
