//! Reads `__meta` from the data directory of a stopped node: the newest snapshot, and the commands in
//! the log after it.
//!
//! It changes nothing and uses the same rules as a start: the checkpoint in the log names the
//! snapshot, and a sole voter has committed all entries of its log. Only tools use it.

use std::sync::Arc;

use bytes::Bytes;
use metadata::{Command, Image, State, META_GROUP};
use raft::EntryKind;
use rt::{Dir, Shard};
use wal::inspect::{read_replica, OfflineReplica};
use wal::{Corruption, Index, WalError};

use crate::shard::controller::{self, ControllerError, Stored, COMMAND};

/// The metadata of a node, and its sources.
#[derive(Debug, Clone)]
pub struct Metadata {
    pub image: Arc<Image>,
    /// As of the last checkpoint of this node's own: every replica that it contains was in a log.
    pub known: Arc<Image>,
    /// What the checkpoint names: the snapshot file, and a second one if that was taken over from
    /// another node; none if there is no snapshot yet.
    pub snapshot: Option<String>,
    /// The last entry that the snapshot includes.
    pub index: Index,
    /// The number of commands in the log after the snapshot.
    pub commands: usize,
    /// The log has lost entries of it: a broker could not start from this directory.
    pub corruption: Option<Corruption>,
}

impl Metadata {
    /// Metadata that a repair has put together: all of it is to be in the next checkpoint.
    pub(crate) fn mended(image: Arc<Image>, index: Index) -> Metadata {
        let known = image.clone();
        Metadata { image, known, snapshot: None, index, commands: 0, corruption: None }
    }
}

/// Why the metadata cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum OfflineError {
    #[error("write-ahead log: {0}")]
    Wal(#[from] WalError),
    #[error(transparent)]
    Snapshot(#[from] ControllerError),
    #[error("the checkpoint of the metadata is damaged: {0}")]
    Checkpoint(String),
    #[error("metadata entry {index}: {reason}")]
    Entry { index: Index, reason: String },
}

/// Reads the metadata; `log` is the directory of shard 0's log. `None` if the log has none yet.
pub async fn metadata(
    shard: &Shard,
    data: &Dir,
    log: &Dir,
) -> Result<Option<Metadata>, OfflineError> {
    let Some(OfflineReplica { replica, bodies }) = read_replica(shard, log, META_GROUP).await?
    else {
        return Ok(None);
    };
    let app = match &replica.checkpoint {
        Some((_, _, body)) => {
            let decoded = raft::decode_checkpoint(body);
            decoded.map_err(|error| OfflineError::Checkpoint(error.to_string()))?.1
        }
        None => Bytes::new(),
    };
    let mut index = replica.checkpoint.as_ref().map_or(Index(0), |(index, ..)| *index);
    // The checkpoint of the group's creation names no snapshot.
    let snapshot = (!app.is_empty()).then(|| String::from_utf8_lossy(&app).into_owned());
    let stored = match &snapshot {
        Some(_) => controller::load(data, index, &app).await?,
        None => Stored::first(),
    };
    let (mut state, known, mut commands) = (stored.state, stored.known, 0);
    for (entry, body) in replica.entries.iter().zip(&bodies) {
        index = entry.index;
        commands += usize::from(apply(&mut state, index, body)?);
    }
    let image = state.image();
    Ok(Some(Metadata { image, known, snapshot, index, commands, corruption: replica.corrupt }))
}

/// Applies an entry if it is a command.
pub(crate) fn apply(state: &mut State, index: Index, body: &Bytes) -> Result<bool, OfflineError> {
    let failed = |reason: String| OfflineError::Entry { index, reason };
    let entry = raft::entry_of(body).ok_or_else(|| failed("it is of no known kind".to_owned()))?;
    let (EntryKind::Control(COMMAND), payload) = entry else { return Ok(false) };
    let (now_ms, command) = Command::decode(&payload).map_err(|error| failed(error.to_string()))?;
    // A refused command changed nothing then, and changes nothing now.
    let _ = state.apply(command, now_ms);
    Ok(true)
}
