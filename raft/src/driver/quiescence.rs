//! The quiesced groups of a shard: which they are, and what wakes all of them (`group/quiescence.rs` says when a
//! group quiesces).

use std::cell::OnceCell;
use std::rc::Rc;

use wal::{GroupId, ReplicaId};

use super::group::Group;
use super::Driver;

/// Says whether another replica is unavailable: its node is down, or its disk is full. Nobody has to wait for
/// a node that is down: when it is back, [`Driver::wake_all`] wakes all groups.
#[derive(Clone, Default)]
pub(super) struct Absences(Rc<OnceCell<IsAbsent>>);

type IsAbsent = Box<dyn Fn(GroupId, ReplicaId) -> bool>;

impl Absences {
    pub(crate) fn set(&self, is_absent: impl Fn(GroupId, ReplicaId) -> bool + 'static) {
        let set = self.0.set(Box::new(is_absent));
        assert!(set.is_ok(), "there is one source of absences");
    }

    pub(crate) fn include(&self, group: GroupId, replica: ReplicaId) -> bool {
        self.0.get().is_some_and(|is_absent| is_absent(group, replica))
    }
}

impl Driver {
    /// From now on `is_absent` says which replicas are on nodes that are down. Can be set once.
    pub fn note_absences(&mut self, is_absent: impl Fn(GroupId, ReplicaId) -> bool + 'static) {
        self.absences.set(is_absent);
    }

    /// Wakes all quiesced groups. To be called when a connection from another node has ended or was
    /// replaced, however short the interruption: that node may have lost its leaderships, or its data.
    pub fn wake_all(&mut self) {
        self.wake_where(|_| true);
    }

    /// The same for a caller that knows which groups may have a replica on that node.
    pub(crate) fn wake_where(&mut self, is_affected: impl Fn(GroupId) -> bool) {
        for key in 0..self.members.len() {
            let group = self.member(key).map(|member| member.owner().group);
            group
                .filter(|group| is_affected(*group))
                .into_iter()
                .for_each(|group| self.wake_group(group));
        }
    }

    /// The same for one group.
    pub(crate) fn wake_group(&mut self, group: GroupId) {
        let Ok((key, group)) = self.running(group) else { return };
        let (was_quiesced, greeting) = (group.is_quiesced(), group.look_around());
        self.effects.messages.extend(greeting);
        if was_quiesced {
            self.queue(key);
        }
    }

    /// Releases memory that only a busy group needs. Groups that quiesce do so themselves.
    pub(crate) fn release_memory(&mut self, group: GroupId) {
        if let Ok((_, group)) = self.running(group) {
            group.release_memory();
        }
    }

    /// Whether a group is quiesced.
    pub fn is_quiesced(&self, group: GroupId) -> bool {
        self.group(group).is_some_and(Group::is_quiesced)
    }
}
