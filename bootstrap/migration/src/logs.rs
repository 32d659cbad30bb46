//! Writes the new write-ahead log of a shard: today's checkpoints, and the old entries above them.
//!
//! The bodies of entries, pointers included, have not changed. Replicas of deleted topics are left out.

use std::collections::BTreeMap;

use rt::{Dir, Shard};
use shards::metadata::META_OWNER;
use wal::format::{record_bytes, Pointer, POINTER_BYTES};
use wal::layout::Layout;
use wal::{Import, Owner, RecordRef, WalOptions};

use crate::checkpoint::Checkpoint;
use crate::error::{Cause, Malformed};
use crate::old_log::{Bodies, OldLog, OldReplica};

/// `checkpoints` are those of all shards.
pub(crate) async fn write(
    shard: &Shard,
    data: &Dir,
    next: &Layout,
    old: &OldLog,
    checkpoints: &BTreeMap<Owner, Checkpoint>,
    options: WalOptions,
) -> Result<(), Cause> {
    let is_here = |owner: &Owner| wal::shard_of(owner.group, next.shards) == old.shard;
    let here = checkpoints.iter().filter(|(owner, _)| is_here(owner));
    let entries = || old.replicas.values().flat_map(|replica| replica.entries.values());
    let lengths = entries().map(|entry| entry.length);
    let lengths = lengths.chain(here.clone().map(|(owner, it)| it.encode(owner.replica).len()));
    let sizes: Vec<u64> = lengths.map(|length| record_bytes(length) as u64).collect();
    let (live, longest) = (sizes.iter().sum(), sizes.iter().copied().max().unwrap_or(0));
    // Small files, so that the log takes little more space than its records.
    let options = WalOptions { file_bytes: options.first_file_bytes, ..options };
    let options = WalOptions {
        frame_max_bytes: options.frame_max_bytes.min(options.file_bytes / 2),
        ..options
    };
    let (dir, identity) = (next.wal_dir(data, old.shard).await?, next.identity(old.shard));
    let import = Import::open(shard, dir, options, identity, live, longest).await?;
    let copy = async {
        let mut bodies = old.bodies();
        for (&owner, checkpoint) in here {
            let (index, term, body) =
                (checkpoint.index, checkpoint.term, checkpoint.encode(owner.replica));
            import.record(RecordRef::Checkpoint { owner, index, term, body: &[&body] }).await?;
            // The snapshot of the metadata includes all of their entries.
            if let Some(replica) = old.replicas.get(&owner).filter(|_| owner != META_OWNER) {
                copy_replica(&import, owner, replica, &mut bodies).await?;
            }
        }
        Ok::<_, Cause>(())
    };
    let copied = copy.await;
    let finished = import.finish().await;
    copied.and(finished.map_err(Cause::from))
}

async fn copy_replica(
    import: &Import,
    owner: Owner,
    replica: &OldReplica,
    bodies: &mut Bodies<'_>,
) -> Result<(), Cause> {
    if let Some(state) = replica.hard_state {
        import.record(RecordRef::HardState { owner, state }).await?;
    }
    for (&index, entry) in &replica.entries {
        let (term, body) = (entry.term, bodies.read(entry).await?);
        if !entry.is_pointer {
            import
                .record(RecordRef::Append { owner, index, term, body: &[&body], tail: None })
                .await?;
            continue;
        }
        let short = || {
            Cause::Malformed(
                format!("entry {index} of {owner}"),
                Malformed::Other("it is too short"),
            )
        };
        let pointer = Pointer::decode(&body).ok_or_else(short)?;
        let prefix: &[&[u8]] = &[&body[POINTER_BYTES..]];
        import.record(RecordRef::Pointer { owner, index, term, pointer, prefix }).await?;
    }
    if let Some(fence) = replica.fence {
        import.fence(owner, fence).await?;
    }
    Ok(())
}
