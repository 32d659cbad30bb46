//! Entries for which there may be no space: those of other nodes, and those that must be staged.
//!
//! raft-rs cannot give an entry back, so space is checked before it gets one. On the groups' shard.

use std::time::Duration;

use raft_proto::eraftpb::Entry;
use wal::{GroupId, ReplicaId};

use super::{Groups, Inner, RECORD_BYTES};
use crate::transport::Incoming;
use crate::{entry, EntryKind};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_raft::groups::room";

/// After this time a payload for which the staging area had no space is proposed again.
const STAGING_PAUSE: Duration = Duration::from_millis(10);
/// Messages cause an iteration at once when this many groups wait for one, which are then still in the CPU's caches.
const READY_MAX: usize = 16;

/// Decides whether a follower accepts records of a group. The flag says that they are committed already.
pub type AcceptsRecords = Box<dyn Fn(GroupId, bool) -> bool>;

impl Groups {
    /// Handles a message from another node. Records for which there is no space are dropped, as if the
    /// message was lost: the leader sends them again. So are corrupt ones. Everything else is always accepted.
    /// The CRC-32C of all payloads in a row, if the transport knows it, saves reading them.
    pub fn receive(&self, mut incoming: Incoming, payloads_crc: Option<u32>) {
        self.inner.drop_unaccepted(&mut incoming);
        let is_oversized = self.inner.driver.borrow().is_oversized(&incoming);
        if is_oversized {
            self.inner.write();
        }
        if self.inner.failed.borrow().is_none() && self.inner.has_space_for(&incoming) {
            let lost = self.inner.driver.borrow_mut().receive(incoming, payloads_crc);
            self.reread_refused();
            if is_oversized
                || (lost.is_none() && self.inner.driver.borrow().ready_count() >= READY_MAX)
            {
                self.inner.write();
            }
            if let Some((owner, corruption)) = lost {
                self.fence(owner, &corruption.to_string());
                if let Err(error) = self.inner.wal.fence_running(owner, corruption) {
                    tracing::warn!(target: LOG_TARGET, %owner, %error, "the fence of a replica is not in the log");
                }
            }
        }
        self.wake();
    }

    /// Sets which records followers accept while the disk is short of space. `None` accepts all.
    pub fn restrict_records(&self, accepts: Option<AcceptsRecords>) {
        self.inner.accepts_records.replace(accepts);
    }

    /// Says which replicas on other nodes would drop records for lack of disk space. Can be set once.
    pub fn note_full_disks(&self, is_full: impl Fn(GroupId, ReplicaId) -> bool + 'static) {
        self.inner.driver.borrow_mut().note_full_disks(is_full);
    }

    /// From now on, longer control entries are not proposed. They are never staged, so they must fit into a
    /// record of every replica's log.
    pub fn limit_controls(&self, max_bytes: u64) {
        self.inner.control_max_bytes.set(max_bytes);
    }

    /// The staging area makes space in the background, and tells nobody. So [`Groups::commits`] resolves soon.
    pub(super) fn announce_space(&self) {
        if !self.inner.announces_space.replace(true) {
            let inner = self.inner.clone();
            let announce = async move {
                inner.shard.sleep(STAGING_PAUSE).await;
                inner.announces_space.set(false);
                inner.commits.notify_all();
            };
            self.inner.shard.spawn(announce).detach();
        }
    }
}

impl Inner {
    /// Cuts a message before its first record if that is not accepted. The rest still carries the commit index, and
    /// can prove that the logs have diverged.
    fn drop_unaccepted(&self, incoming: &mut Incoming) {
        let Some(accepts) = &*self.accepts_records.borrow() else { return };
        let Incoming { group, message, payloads } = incoming;
        let Some(first) = message.entries.iter().position(has_records) else { return };
        if !accepts(*group, message.entries[first].index <= message.commit) {
            message.entries.truncate(first);
            payloads.truncate(first);
        }
    }

    /// Whether the log accepts the records of a message now. They are counted until the next iteration, which
    /// writes them.
    fn has_space_for(&self, incoming: &Incoming) -> bool {
        let entries = incoming.message.entries.iter().zip(&incoming.payloads);
        let records = entries.filter(|(entry, _)| has_records(entry));
        let bytes: usize = records.map(|(_, payload)| payload.len() + RECORD_BYTES).sum();
        if bytes == 0 {
            return true;
        }
        if !self.driver.borrow().has_space_to_follow(incoming.group, bytes as u64) {
            return false;
        }
        // A message may be longer than the whole log: it is accepted while there is some space.
        let bytes = self.proposed_bytes.get() + (bytes as u64).min(self.iteration_max_bytes);
        let waiting = self.driver.borrow().waiting_bytes();
        let has_space = self.wal.has_space_to_follow(waiting + bytes);
        if has_space {
            self.proposed_bytes.set(bytes);
        }
        has_space
    }
}

fn has_records(entry: &Entry) -> bool {
    entry::decode(&entry.data).is_some_and(|(kind, _)| kind == EntryKind::Data)
}
