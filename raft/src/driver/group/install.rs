//! Takes over another replica's data if this one lacks entries from before the log start.
//!
//! The leader offers a snapshot in a `MsgSnapshot`. That message is not passed to raft-rs at
//! once: first the archive fetches the data and makes it durable beside the present data, while
//! this replica continues as before. When the data is complete, raft-rs gets the snapshot as if the
//! present leader had sent it. The switch takes one frame: a checkpoint with this replica's own
//! term and vote, then a truncation of all entries above it. A crash before that frame is durable
//! leaves the replica as it was.
//!
//! Heartbeat responses name the snapshot that a replica is taking over. If a response names none,
//! the leader offers a snapshot again.

use bytes::Bytes;
use raft_rs::eraftpb::{Message, MessageType, Snapshot, SnapshotMetadata};
use raft_rs::{ProgressState, SnapshotStatus, StateRole};
use wal::{Index, RecordRef, ReplicaId, Term};

use super::records::RecordNumber;
use super::{Group, Iteration};
use crate::driver::effects::{Call, Effects, TakeOver};
use crate::driver::journal::JournalError;
use crate::snapshot::SnapshotHead;
use crate::{Installed, Offer};

/// A snapshot that this replica is taking over.
pub(super) struct Install {
    metadata: SnapshotMetadata,
    data: Bytes,
    state: State,
}

enum State {
    /// The replica that has offered the snapshot.
    Offered(ReplicaId),
    Fetching,
    /// The data is complete; contains the machine's part of the checkpoint.
    Prepared(Bytes),
    /// The switch is written and not durable yet.
    Switching(RecordNumber, Bytes),
}

impl Group {
    /// The index of the snapshot that this replica is taking over, 0 if there is none. Heartbeat
    /// responses carry it.
    pub(super) fn installing(&self) -> u64 {
        self.install.as_ref().map_or(0, |install| install.metadata.index)
    }

    /// Whether the switch is written and not durable yet. Meanwhile raft-rs must not campaign.
    pub(crate) fn is_switching(&self) -> bool {
        matches!(self.install.as_deref(), Some(Install { state: State::Switching(..), .. }))
    }

    /// Handles a snapshot that a leader offers. Returns whether raft-rs can handle it at
    /// once, because this replica already has the entries.
    pub(super) fn offered(&mut self, message: &mut Message) -> bool {
        let log = &self.raw.raft.raft_log;
        let (index, term) = {
            let metadata = message.get_snapshot().get_metadata();
            (metadata.index, metadata.term)
        };
        if index <= log.committed || log.match_term(index, term) {
            return true;
        }
        if self.install.is_none() && message.term >= self.raw.raft.term {
            let Snapshot { data, metadata } = message.take_snapshot();
            let metadata = metadata.expect("the transport has checked the snapshot");
            let state = State::Offered(ReplicaId(message.from));
            self.install = Some(Box::new(Install { metadata, data, state }));
        }
        false
    }

    /// Continues with a snapshot: lets the archive fetch it, or passes it to raft-rs when it is
    /// complete.
    pub(super) fn go_on_installing(&mut self, effects: &mut Effects) {
        if self.is_leader() {
            // A leader has all committed entries and needs no snapshot.
            self.install = None;
        }
        let Some(install) = &mut self.install else { return };
        match install.state {
            State::Offered(from) => {
                let Some(archive) = self.raw.store().archive() else {
                    self.install = None;
                    return;
                };
                let head = SnapshotHead::split(&install.data);
                let (_, manifest) = head.expect("the transport has checked the snapshot");
                let SnapshotMetadata { index, term, .. } = install.metadata;
                let (index, term) = (Index(index), Term(term));
                let prepared = archive.take_over(Offer { from, index, term, manifest });
                effects.take_overs.push(TakeOver { owner: self.owner, index, prepared });
                install.state = State::Fetching;
            }
            State::Prepared(_) => self.step_offer(),
            State::Fetching | State::Switching(..) => {}
        }
    }

    /// The archive has the data of the snapshot at `index`, or cannot get it.
    pub(crate) fn taken_over(&mut self, index: Index, response: Result<Bytes, String>) {
        let Some(install) = &mut self.install else { return };
        if install.metadata.index != index.0 || !matches!(install.state, State::Fetching) {
            return;
        }
        match response {
            Ok(application) => install.state = State::Prepared(application),
            Err(reason) => {
                tracing::warn!(owner = %self.owner, %index, reason, "cannot take over a snapshot");
                self.install = None;
            }
        }
    }

    /// Passes the snapshot to raft-rs. raft-rs accepts it only from the present leader. Committed
    /// data is valid under any leader, so the message names the present one; without a leader it
    /// waits.
    fn step_offer(&mut self) {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Follower || raft.leader_id == 0 {
            return;
        }
        let Some(Install { metadata, data, .. }) = self.install.as_deref() else { return };
        let snapshot = Snapshot { data: data.clone(), metadata: Some(metadata.clone()) };
        let message = Message {
            msg_type: MessageType::MsgSnapshot as i32,
            from: raft.leader_id,
            to: raft.id,
            term: raft.term,
            snapshot: Some(snapshot),
            ..Message::default()
        };
        if let Err(error) = self.raw.step(message) {
            tracing::debug!(owner = %self.owner, %error, "raft-rs has refused a snapshot");
        }
        if self.raw.snap().is_none() {
            // This replica has received the entries in another way meanwhile.
            self.install = None;
        }
    }

    /// Writes the switch: from now on the log begins after the snapshot's checkpoint.
    pub(super) fn switch(
        &mut self,
        snapshot: &Snapshot,
        iteration: &mut Iteration<'_>,
    ) -> Result<RecordNumber, JournalError> {
        let Some(mut install) = self.install.take() else {
            unreachable!("raft-rs gets a snapshot only from `step_offer`")
        };
        let State::Prepared(application) = install.state else {
            unreachable!("raft-rs gets a snapshot only when its data is complete")
        };
        let metadata = snapshot.get_metadata();
        let (index, term) = (Index(metadata.index), Term(metadata.term));
        let (head, _) =
            SnapshotHead::split(&snapshot.data).expect("the transport has checked the snapshot");

        // Waiting records belong to the old log and must precede the switch.
        self.place_all(iteration)?;
        let lost = Index(self.raw.raft.raft_log.applied).next();
        if self.log().last() >= lost {
            if let Some(staging) = &self.staging {
                staging.truncated(lost);
            }
            iteration.effects.calls.push((self.machine.clone(), Call::Truncated(lost)));
        }
        let log = self.raw.mut_store();
        log.begin_after(index, head.terms);
        log.set_membership(head.membership_index, metadata.get_conf_state().clone());
        self.uncommitted_bytes = 0;
        self.persisted = self.persisted.min(lost.previous());
        self.flushed = index;

        let (owner, head) = (self.owner, self.head(index).encode());
        let body: &[&[u8]] = &[&head, &application];
        self.append(iteration, RecordRef::Checkpoint { owner, index, term, body })?;
        let cut = RecordRef::Truncate { owner, from: index.next(), term };
        let number = self.append(iteration, cut)?;
        self.truncation = self.staging.is_some().then_some(number);
        self.written.commit = self.written.commit.max(index);
        install.state = State::Switching(number, application);
        self.install = Some(install);
        Ok(number)
    }

    /// Completes the switch if it is among the records up to `durable`, which are durable.
    pub(super) fn end_switch(&mut self, durable: RecordNumber, effects: &mut Effects) {
        let switched = |install: &mut Box<Install>| match &install.state {
            State::Switching(number, _) => *number <= durable,
            _ => false,
        };
        let Some(install) = self.install.take_if(switched) else { return };
        let State::Switching(_, application) = install.state else { return };
        // It belongs to the old data. The machine sets another one.
        self.staging = None;
        let SnapshotMetadata { index, term, .. } = install.metadata;
        self.raw.advance_apply_to(index);
        let installed = Installed { index: Index(index), term: Term(term), application };
        effects.calls.push((self.machine.clone(), Call::Installed(installed)));
    }

    /// Lets raft-rs offer a snapshot again if a follower needs one and its response says that it is
    /// not taking one over.
    pub(super) fn watch_offer(&mut self, response: &Message) {
        let progress = self.raw.raft.prs().get(response.from);
        let waits = progress.is_some_and(|progress| progress.state == ProgressState::Snapshot);
        if waits && response.index == 0 {
            self.raw.report_snapshot(response.from, SnapshotStatus::Failure);
        }
    }
}
