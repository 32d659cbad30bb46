//! Checks that a restore point can be restored, and that the history is intact. It needs only the bucket, and writes nothing.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::StreamExt;

use crate::format::{FormatError, Kind, MetadataHead, PackHead, Reference, SegmentHead, Summary};
use crate::replay::{replay, Depth, Found};
use crate::{history, Catalog, Error, PartitionKey, Store};

/// Something that is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Corruption {
    /// The records that it concerns, if that is known.
    pub records: Option<(PartitionKey, Range<i64>)>,
    pub reason: Error,
}

/// Reads all restore points of the history, and checks that each follows the one before it.
pub async fn chain(store: &Store, newest: &Summary) -> Result<Vec<Corruption>, Error> {
    let mut restore_points =
        std::pin::pin!(history::originals(store, newest.oldest.max(1)..=newest.number));
    let (mut before, mut corruption) = (None, Vec::new());
    while let Some((number, restore_point)) = restore_points.next().await {
        let follows = |summary: &Summary| {
            summary.is_full() || before.is_none_or(|crc| crc == summary.previous_crc)
        };
        let reason = match &restore_point {
            Ok((summary, ..)) if follows(summary) => None,
            Ok(_) => {
                let fault = FormatError::Contradiction("it does not follow the point before it");
                Some(Error::Corrupt { key: Summary::key(number), fault })
            }
            Err(error) if error.is_loss() => Some(error.clone()),
            Err(error) => return Err(error.clone()),
        };
        corruption.extend(reason.map(|reason| (number, Corruption { records: None, reason })));
        before = restore_point.ok().map(|(.., crc)| crc);
    }
    // A running cluster may have garbage-collected restore points meanwhile.
    let oldest =
        if corruption.is_empty() { 0 } else { history::newest(store, None).await?.summary.oldest };
    Ok(corruption
        .into_iter()
        .filter(|(number, _)| *number >= oldest)
        .map(|(_, corruption)| corruption)
        .collect())
}

/// Checks one object as far as it has records within these offsets, without any cache.
pub async fn object(
    store: &Store,
    object: &Reference,
    offsets: Range<i64>,
    depth: Depth,
) -> Result<(), Error> {
    let blocks = match object.kind {
        Kind::Segment => |head: &[u8]| Ok(SegmentHead::decode(head)?.blocks),
        Kind::Pack => {
            |head: &[u8]| Ok(PackHead::decode(head)?.runs.iter().map(|it| it.block).collect())
        }
        _ => |_: &[u8]| Ok(Vec::new()),
    };
    if depth == Depth::Heads {
        return store.head(object, blocks).await.map(drop);
    }
    let (blocks, body) = store.whole(object, blocks).await?;
    for block in blocks.iter().filter(|it| it.base < offsets.end && offsets.start < it.end) {
        store.block_of(object, &body, block).await?;
        store.shard().yield_now().await;
    }
    Ok(())
}

/// Checks every object to which a catalog refers, and that no offset is missing. `progress` gets the size of the
/// batches that were read.
pub async fn contents(
    store: &Store,
    catalog: &Catalog,
    depth: Depth,
    mut progress: impl FnMut(u64),
) -> Result<Vec<Corruption>, Error> {
    let mut corruption = Vec::new();
    if let Some(metadata) = &catalog.metadata {
        match store.head(metadata, MetadataHead::decode).await {
            Err(reason) if reason.is_loss() => {
                corruption.push(Corruption { records: None, reason })
            }
            other => drop(other?),
        }
    }
    let all: BTreeMap<PartitionKey, i64> = catalog.partitions().map(|(key, _)| (key, 0)).collect();
    let check = async |key, found| {
        match found {
            Found::Hole(offsets, reason) => {
                corruption.push(Corruption { records: Some((key, offsets)), reason })
            }
            Found::Listed(..) => {}
            Found::Batches(batches) => {
                progress(batches.iter().map(|batch| batch.bytes.len() as u64).sum());
                for batch in batches.iter().filter(|batch| batch.check_crc().is_err()) {
                    let reason = Error::Corrupt {
                        key: "with this batch".to_owned(),
                        fault: FormatError::Checksum,
                    };
                    let offsets = batch.header.base_offset..batch.header.next_offset();
                    corruption.push(Corruption { records: Some((key, offsets)), reason });
                }
            }
        }
        true
    };
    replay(store, catalog, &all, depth, check).await?;
    Ok(corruption)
}
