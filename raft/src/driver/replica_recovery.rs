//! What the driver offers for groups whose replicas were restored, corrupt or lost.

use wal::{GroupId, Owner, ReplicaId, Term};

use super::{Driver, Group, Member};

impl Driver {
    /// From now on new leaders give their terms a nonce, by which a second history is recognised. All
    /// replicas must support format level 2.
    pub(crate) fn enable_term_nonces(&mut self) {
        self.uses_term_nonces = true;
    }

    /// Makes a replica the only voter of its group, unless it has entries of a later term than this one. To be
    /// repeated until it leads. No other replica may ever have reached `term`, or be used again.
    pub(crate) fn rule_alone(&mut self, owner: Owner, term: Term) {
        let Ok((key, group)) = self.running(owner.group) else { return };
        if group.owner() == owner && group.rule_alone(term) {
            self.wake(key);
        }
    }

    /// Closes a replica, running or fenced, and leaves its records in the log, so that it can be opened again.
    pub(crate) fn release(&mut self, owner: Owner) {
        let Some(&key) = self.keys.get(&owner.group) else { return };
        if self.member(key).map(Member::owner) == Some(owner) {
            self.keys.remove(&owner.group);
            self.end(key, None);
            self.free.push(key);
        }
    }

    /// Whether a follower of a group that this replica leads has all that was committed a moment ago.
    pub(crate) fn is_current(&self, group: GroupId, follower: ReplicaId) -> bool {
        self.group(group).is_some_and(|group| group.has_caught_up(follower))
    }

    /// The term of a running replica's last entry, and why it refuses the entries of its leader, if it does.
    pub(crate) fn standing(&self, group: GroupId) -> Option<(Term, Option<&'static str>)> {
        self.group(group).map(Group::standing)
    }
}
