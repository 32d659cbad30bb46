//! Entries for which there may be no room: those of other nodes, and those that must be staged.
//!
//! raft-rs cannot give an entry back, so room is checked before it gets one. On the groups' shard.

use std::time::Duration;

use super::{Groups, Inner, RECORD_BYTES};
use crate::transport::Incoming;
use crate::{entry, EntryKind};

/// After this time a payload for which the staging area had no room is proposed again.
const STAGING_PAUSE: Duration = Duration::from_millis(10);

impl Groups {
    /// Handles a message from another node. Records for which the log has no room are dropped, as if the
    /// message was lost: the leader sends them again. Everything else is always accepted.
    pub fn receive(&self, incoming: Incoming) {
        let is_oversized = self.inner.driver.borrow().is_oversized(&incoming);
        if is_oversized {
            self.inner.write();
        }
        if self.inner.failed.borrow().is_none() && self.inner.has_room_for(&incoming) {
            let lost = self.inner.driver.borrow_mut().receive(incoming);
            if is_oversized {
                self.inner.write();
            }
            if let Some((owner, damage)) = lost {
                self.fence(owner, &damage.to_string());
                if let Err(error) = self.inner.wal.fence_running(owner, damage) {
                    tracing::warn!(%owner, %error, "the fence of a replica is not in the log");
                }
            }
        }
        self.wake();
    }

    /// From now on, longer control entries are not proposed. They are never staged, so they must fit into a
    /// record of every replica's log.
    pub fn limit_controls(&self, max_bytes: u64) {
        self.inner.control_max_bytes.set(max_bytes);
    }

    /// The staging area makes room in the background, and tells nobody. So [`Groups::commits`] resolves soon.
    pub(super) fn announce_room(&self) {
        if !self.inner.announces_room.replace(true) {
            let inner = self.inner.clone();
            let announce = async move {
                inner.shard.sleep(STAGING_PAUSE).await;
                inner.announces_room.set(false);
                inner.commits.notify_all();
            };
            self.inner.shard.spawn(announce).detach();
        }
    }
}

impl Inner {
    /// Whether the log accepts the records of a message now. They are counted until the next turn, which
    /// writes them.
    fn has_room_for(&self, incoming: &Incoming) -> bool {
        let entries = incoming.message.entries.iter().zip(&incoming.payloads);
        let records = entries.filter(|(entry, _)| {
            entry::decode(&entry.data).is_some_and(|(kind, _)| kind == EntryKind::Data)
        });
        let bytes: usize = records.map(|(_, payload)| payload.len() + RECORD_BYTES).sum();
        if bytes == 0 {
            return true;
        }
        // A message may be longer than the whole log: it is accepted while there is some room.
        let bytes = self.proposed_bytes.get() + (bytes as u64).min(self.turn_max_bytes);
        let waiting = self.driver.borrow().waiting_bytes();
        let has_room = self.wal.has_room_to_follow(waiting + bytes);
        if has_room {
            self.proposed_bytes.set(bytes);
        }
        has_room
    }
}
