//! The log of a stopped broker as an operator's repair sees it: what is left of each replica.
//!
//! Reads only, and judges like a start. The repair then opens the log, puts entries into it with
//! [`crate::Wal::restate`] and ends with [`crate::Wal::accept_corruption`]. On the shard that calls it,
//! with nobody else in the directory.

use std::collections::BTreeMap;

use bytes::Bytes;
use rt::{Dir, FileOptions, Shard};

use crate::error::WalError;
use crate::index::Replica;
use crate::read_cache;
use crate::record::Corruption;
use crate::recover::{self, RecoveredEntry, RecoveredReplica};
use crate::replay::{self, WalDirectory};
use crate::types::{Identity, Index, Owner};

/// A log that was read to its end.
pub struct StoppedLog {
    shard: Shard,
    found: WalDirectory,
    pub replicas: BTreeMap<Owner, SurvivingReplica>,
    /// See [`crate::RecoveryReport::lost`].
    pub lost: Option<Corruption>,
}

/// One replica as a start would find it.
#[derive(Debug, Clone, Default)]
pub struct SurvivingReplica {
    /// With gaps where entries are lost.
    pub replica: RecoveredReplica,
    /// Entries may be missing behind the last one, and nobody knows how many.
    pub end_in_doubt: bool,
    /// Entries, or the checkpoint before them, may be missing; without that, only what Raft has
    /// promised (term, vote, membership) is in doubt.
    pub entries_in_doubt: bool,
}

impl StoppedLog {
    pub async fn read(
        shard: &Shard,
        dir: &Dir,
        identity: Identity,
    ) -> Result<StoppedLog, WalError> {
        let found = replay::find(dir, FileOptions::READ_DIRECT, Some(identity)).await?;
        let replayed = replay::replay(shard, &found).await?;
        let (recovered, _) = recover::describe(&found, &replayed);
        let replicas = recovered.replicas.into_iter().map(|(owner, replica)| {
            let known = replayed.index.replica(owner).expect("it was described");
            let surviving = SurvivingReplica {
                replica,
                end_in_doubt: is_end_in_doubt(known),
                entries_in_doubt: are_entries_in_doubt(known),
            };
            (owner, surviving)
        });
        let replicas = replicas.collect();
        Ok(StoppedLog { shard: shard.clone(), found, replicas, lost: recovered.report.lost })
    }

    /// Whether somebody is in the log, or may have been.
    pub fn has_replicas(&self) -> bool {
        !self.replicas.is_empty() || self.lost.is_some()
    }

    /// The whole body of an entry.
    pub async fn body(&self, entry: &RecoveredEntry) -> Result<Bytes, WalError> {
        let at = entry.location;
        let file = self.found.files.iter().find(|file| file.header.sequence == at.file);
        let file = file.ok_or(WalError::Gone(at))?;
        read_cache::read_body(&self.shard, &file.file, at).await
    }
}

fn is_end_in_doubt(replica: &Replica<Bytes>) -> bool {
    let last = replica.last_index();
    let last_is_corrupt = replica.entries.last().is_some_and(|(_, last)| last.corrupt);
    // The corrupt frames are gone, and what they told of a fenced replica with them.
    let fence = replica.fence.filter(|(corruption, _)| *corruption != Corruption::UnderRepair);
    let forgotten = fence.is_some() && replica.lost.is_none();
    let missing = replica.lost.is_some_and(|lost| {
        // A checkpoint that is lost may have passed entries that are gone since.
        lost.entries > last || (lost.checkpoint && replica.entries.is_empty())
    });
    last_is_corrupt || missing || Some(replica.commit()) > last || forgotten
}

fn are_entries_in_doubt(replica: &Replica<Bytes>) -> bool {
    let follow = |pair: (Index, Index)| pair.0.next() == pair.1;
    let first = replica.checkpoint.as_ref().map(|mark| mark.index);
    let indexes = || first.into_iter().chain(replica.entries.indexes());
    let whole = indexes().zip(indexes().skip(1)).all(follow)
        && replica.entries.values().all(|entry| !entry.corrupt);
    !whole || is_end_in_doubt(replica) || replica.lost.is_some_and(|lost| lost.checkpoint)
}
