//! Opens this node's replica of `__meta` at a start, or creates it. On shard 0.
//!
//! A corrupt replica stays closed, and its records unchanged. A member of a cluster then replaces it
//! (`rebuild.rs`), and any other node does not start.

use std::io::ErrorKind;

use bytes::Bytes;
use metadata::FIRST_TERM;
use raft::driver::{OpenError, Opened};
use raft::{Groups, HeadError};
use rt::Dir;
use wal::{Index, RecoveredReplica, Term};

use super::rebuild::{self, CorruptReplica};
use super::{Controller, ControllerError};
use crate::config::Options;
use crate::shard::leaders::leaderships;
use crate::shard::nodes::Nodes;
use crate::shard::replicas::storage::FIRST_INDEX;
use crate::shard::start_error::StartError;

/// Opens the replica of `__meta`. If it is corrupt and other nodes can replace it, the controller starts without it.
pub(crate) async fn open(
    groups: &Groups,
    (data, options): (&Dir, &Options),
    replica: Option<RecoveredReplica>,
    nodes: &Nodes,
    is_formed: bool,
) -> Result<(Controller, Option<CorruptReplica>), StartError> {
    let may_rebuild = rebuild::is_enabled(groups.shard(), options)
        && replica.iter().flat_map(|it| &it.corrupt).all(rebuild::is_disk_corruption);
    // Missing files suggest a lost or copied data directory, whose partitions must not run either. Files that
    // the broker may not access are intact.
    let stops = [ErrorKind::NotFound, ErrorKind::PermissionDenied];
    let stops = |error: &ControllerError| matches!(error, ControllerError::Io(error) if stops.contains(&error.kind()));
    let reason = match open_intact(groups, data, replica.as_ref(), nodes, is_formed).await {
        Ok(controller) => return Ok((controller, None)),
        Err(StartError::MetadataCorrupt { corruption, .. }) if may_rebuild => corruption,
        Err(StartError::Metadata(error)) if may_rebuild && !stops(&error) => error.to_string(),
        Err(error) => return Err(error),
    };
    let (owner, replica) = (nodes.metadata_replicas().0, replica.unwrap_or_default());
    groups.release(owner);
    // An intact snapshot says where the other nodes are, and which replicas this node must have.
    let checkpoint = checkpoint_of(&replica).unwrap_or_default();
    let controller = match Controller::open(groups, data, owner, checkpoint).await {
        Ok(controller) => controller,
        Err(_) => Controller::open(groups, data, owner, None).await?,
    };
    let last_index = last_index(&replica);
    Ok((controller, Some(CorruptReplica { reason, hard_state: replica.hard_state, last_index })))
}

/// Where the log ended before it was corrupted. Unless an earlier entry is missing, the corruption may have destroyed
/// the last one. A log that has lost more at its end cannot be told from an outdated copy, and counts as one.
fn last_index(replica: &RecoveredReplica) -> Index {
    let checkpoint = replica.checkpoint.as_ref().map(|(index, ..)| *index);
    let indexes = checkpoint.into_iter().chain(replica.entries.iter().map(|entry| entry.index));
    let has_gap = indexes.clone().zip(indexes.clone().skip(1)).any(|(it, next)| it.next() != next);
    let intact = indexes.max().unwrap_or_default();
    let may_lack_last = replica.corrupt.is_some() && !has_gap;
    replica.hard_state.commit.max(if may_lack_last { intact.next() } else { intact })
}

/// The index, term and snapshot names of a checkpoint. The first checkpoint of the group names no snapshot.
fn checkpoint_of(replica: &RecoveredReplica) -> Result<Option<(Index, Term, Bytes)>, HeadError> {
    let Some((index, term, body)) = &replica.checkpoint else { return Ok(None) };
    let (_, names) = raft::decode_checkpoint(body)?;
    Ok((!names.is_empty()).then_some((*index, *term, names)))
}

async fn open_intact(
    groups: &Groups,
    data: &Dir,
    replica: Option<&RecoveredReplica>,
    nodes: &Nodes,
    is_formed: bool,
) -> Result<Controller, StartError> {
    let (owner, voters) = nodes.metadata_replicas();
    let corruption = replica.and_then(|replica| replica.corrupt.as_ref());
    if let Some(corruption) = corruption {
        return Err(StartError::metadata_fenced(corruption, nodes));
    }
    let checkpoint = replica.map_or(Ok(None), checkpoint_of);
    let checkpoint = checkpoint.map_err(|error| StartError::metadata_corrupt(&error, nodes))?;
    let controller = Controller::open(groups, data, owner, checkpoint).await?;
    let log = |error: OpenError| StartError::Log(error.to_string());
    match replica {
        Some(replica) => {
            let opened = groups.open(owner, replica, controller.machine()).map_err(log)?;
            if let Opened::Fenced(fence) = opened {
                return Err(StartError::metadata_corrupt(&fence, nodes));
            }
        }
        None if is_formed => return Err(StartError::MetadataMissing),
        None => {
            let machine = controller.machine();
            let created = groups.create(owner, &voters, FIRST_INDEX, FIRST_TERM, machine);
            created.map_err(log)?;
            // The initial members know that there is no leader yet; a node that joins is no voter.
            let place = voters.iter().position(|voter| *voter == owner.replica);
            if let Some(before) = place.filter(|_| voters.len() > 1) {
                groups.campaign_after(owner.group, leaderships::campaign_ticks(before));
            }
        }
    }
    // Announce commits at once, so that a client soon sees its change on every node.
    groups.tell_commits(owner.group);
    Ok(controller)
}
