//! The metadata of a directory whose log has lost records that may have been changes of it.
//!
//! All changes up to the first gap are known, from the newest snapshot and the log behind it. The others
//! are given up, if nothing on the disk depends on them: no partition may belong to a topic that is not
//! known any more, since its records would be taken for those of a deleted one. Numbers that the lost
//! changes may have given out are skipped. Only for a node that stands alone: others have the metadata.

use std::io;
use std::sync::Arc;

use metadata::{Command, Image, State, TopicId, META_GROUP, META_OWNER};
use raft::eraftpb::ConfState;
use raft::{RaftHead, Terms};
use rt::Dir;
use wal::directories::Directories;
use wal::repair::{StoppedLog, SurvivingReplica};
use wal::{HardState, Index, Owner, RecordRef, RecoveredReplica, ReplicaId, Term, Wal};

use super::partition::is_data;
use super::{unreadable, RepairError};
use crate::shard::controller;
use crate::shard::controller::offline;
use crate::shard::replicas::storage;
use crate::shard::replicas::storage::FIRST_INDEX;

/// What is left of corrupt metadata.
pub struct MendedMetadata {
    /// What is wrong, in words.
    pub fault: String,
    /// The last changes of topics and configurations may be lost.
    pub are_changes_in_doubt: bool,
    state: State,
    /// Above all that its log may have had.
    index: Index,
    /// The last one that is known.
    term: Term,
}

impl MendedMetadata {
    pub(super) async fn read(
        directories: &Directories,
        logs: &[StoppedLog],
        fault: String,
        now_ms: i64,
    ) -> Result<MendedMetadata, RepairError> {
        let none = SurvivingReplica { entries_in_doubt: true, ..SurvivingReplica::default() };
        let (owner, surviving) = replica(&logs[0]).unwrap_or((META_OWNER, &none));
        let replica = &surviving.replica;
        let head = replica.checkpoint.as_ref().map(|(_, _, body)| raft::decode_checkpoint(body));
        let head = head.and_then(Result::ok).map(|(head, _)| head);
        let has_peers = head.as_ref().is_some_and(|head| head.membership.voters.len() > 1);
        let (mut state, snapshot) = newest_snapshot(directories.first()).await?;
        let mut last = snapshot;
        for entry in replica.entries.iter().filter(|entry| entry.index > snapshot) {
            if entry.index != last.next() {
                break;
            }
            let body = logs[0].body(entry).await?;
            offline::apply(&mut state, entry.index, &body)?;
            last = entry.index;
        }
        if owner != META_OWNER || has_peers || state.image().brokers().len() > 1 {
            return Err(unreadable(&format!(
                "{fault}; the other nodes of the cluster have it: replace this one"
            )));
        }
        if !state.image().is_formed() {
            return Err(unreadable(&format!("{fault}; no snapshot of it is left")));
        }
        let end = replica.entries.last().map_or(snapshot, |entry| entry.index);
        let checkpoint = replica.checkpoint.as_ref().map_or(snapshot, |(index, ..)| *index);
        let known = [snapshot, end, checkpoint, replica.hard_state.commit];
        let terms = [
            replica.hard_state.term,
            replica.entries.last().map_or(Term(0), |entry| entry.term),
            head.map_or(Term(0), |head| head.hard_state.term),
        ];
        let mut mended = MendedMetadata {
            fault,
            are_changes_in_doubt: surviving.entries_in_doubt || known.iter().any(|at| *at > last),
            state,
            index: known.into_iter().max().unwrap_or_default().next(),
            term: terms.into_iter().max().unwrap_or_default(),
        };
        if mended.are_changes_in_doubt {
            mended.give_up_changes(directories, logs, now_ms).await?;
        }
        Ok(mended)
    }

    pub(super) fn image(&self) -> Arc<Image> {
        self.state.image()
    }

    /// The last entry that the metadata includes.
    pub(super) fn index(&self) -> Index {
        self.index
    }

    async fn give_up_changes(
        &mut self,
        directories: &Directories,
        logs: &[StoppedLog],
        now_ms: i64,
    ) -> Result<(), RepairError> {
        let image = self.state.image();
        let replicas = || logs.iter().flat_map(|log| &log.replicas);
        let of_partitions = || replicas().filter(|(owner, _)| owner.group != META_GROUP);
        let is_known = |owner: &Owner| image.has_given(owner.group);
        // One without records may go: nobody misses it.
        let unknown = of_partitions().filter(|(owner, known)| {
            !known.replica.tombstone && !is_known(owner) && has_records(&known.replica)
        });
        let unknown = unknown.count();
        if unknown > 0 {
            return Err(unreadable(&format!(
                "{}; it has lost the topics of {unknown} partitions whose records are still there",
                self.fault
            )));
        }
        for data in directories.all() {
            let Some(directory) = unknown_directory(data, &image).await? else { continue };
            return Err(unreadable(&format!(
                "{}; nobody knows whose records are in the directory {directory}: move it out of the data \
                 directory, and keep it",
                self.fault
            )));
        }
        // A tombstone is written when a deletion has taken place.
        let is_deleted = |owner: &Owner| {
            of_partitions().any(|(of, known)| of == owner && known.replica.tombstone)
        };
        let deleted = image.topics().filter(|topic| {
            let groups = topic.partitions.iter();
            let mut owners = groups.flat_map(|partition| {
                let group = partition.group;
                partition.replicas.iter().map(move |replica| Owner { group, replica: replica.id })
            });
            owners.any(|owner| is_deleted(&owner))
        });
        let topics: Vec<TopicId> = deleted.map(|topic| topic.id).collect();
        self.state
            .apply(Command::DeleteTopics { topics }, now_ms)
            .map_err(|error| unreadable(&error))?;
        let terms = replicas().map(|(_, known)| known.replica.hard_state.term);
        self.state.skip_numbers(terms.max().unwrap_or_default().next());
        Ok(())
    }

    /// Makes the log of shard 0 begin with this metadata.
    pub(super) async fn write(&self, data: &Dir, wal: &Wal) -> Result<(), RepairError> {
        let (owner, index, term) = (META_OWNER, self.index, self.term);
        if self.are_changes_in_doubt {
            let name = controller::file_name(index);
            let directory = data.make_subdir(controller::DIRECTORY).await?;
            directory.replace(&name, &self.state.snapshot()).await?;
            let head = RaftHead {
                hard_state: HardState { term, vote: ReplicaId(0), commit: index },
                membership_index: index,
                membership: ConfState { voters: vec![owner.replica.0], ..ConfState::default() },
                terms: Terms::since(index, term),
            };
            let body: &[&[u8]] = &[&head.encode(), name.as_bytes()];
            wal.append(RecordRef::Checkpoint { owner, index, term, body })?;
        }
        let accepted = wal.accept_corruption(owner, term.next())?;
        wal.wait_durable(accepted.frame).await?;
        wal.discard_frames();
        Ok(())
    }
}

/// Whether records are left of a replica, in the log or in segments.
fn has_records(replica: &RecoveredReplica) -> bool {
    let has_segments = replica.checkpoint.as_ref().is_some_and(|(_, _, body)| {
        raft::decode_checkpoint(body).is_ok_and(|(_, app)| !app.is_empty())
    });
    has_segments || replica.entries.iter().any(is_data)
}

/// The replica of the metadata, which has another id on each node of a cluster.
pub(super) fn replica(log: &StoppedLog) -> Option<(Owner, &SurvivingReplica)> {
    let mut replicas = log.replicas.iter();
    let is_ours = |(owner, known): &(&Owner, &SurvivingReplica)| {
        owner.group == META_GROUP && !known.replica.tombstone
    };
    replicas.find(is_ours).map(|(owner, known)| (*owner, known))
}

/// The newest snapshot that can be read, with its last entry. A snapshot is written of what is committed,
/// so it counts whether a checkpoint names it or not.
async fn newest_snapshot(data: &Dir) -> Result<(State, Index), RepairError> {
    let directory = match data.open_subdir(controller::DIRECTORY).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok((State::new(), FIRST_INDEX))
        }
        opened => opened?,
    };
    let mut corrupt = None;
    for entry in directory.list().await?.into_iter().rev() {
        let Some(index) = controller::index_of(&entry.name) else { continue };
        match State::restore(&directory.read(&entry.name).await?) {
            Ok(state) => return Ok((state, index)),
            Err(error) => corrupt = corrupt.or(Some(error)),
        }
    }
    match corrupt {
        Some(error) => Err(unreadable(&format!("its snapshot: {error}"))),
        None => Ok((State::new(), FIRST_INDEX)),
    }
}

/// A directory with segments of a topic that is not known: a start would remove it.
async fn unknown_directory(data: &Dir, image: &Image) -> Result<Option<String>, RepairError> {
    let topics = match data.open_subdir(storage::DIRECTORY).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let is_unknown = |name: &str| {
        let id = uuid::Uuid::parse_str(name).ok();
        id.is_some_and(|id| image.topic_by_id(TopicId(id)).is_none())
    };
    let listed = topics.list().await?;
    let unknown = listed.into_iter().find(|entry| entry.is_dir && is_unknown(&entry.name));
    Ok(unknown.map(|entry| topics.path().join(entry.name).display().to_string()))
}
