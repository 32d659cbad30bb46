//! The last term in which each group is known to have had a leader, on any node. One per shard.
//!
//! Clients see it as the leader epoch, also while there is no leader. A candidate's term is never noted, because clients
//! would then ignore the leader of an earlier term.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use rt::Instant;
use wal::{GroupId, Term};

/// How long this node may show itself after it has lost a leadership. Kafka goes from one leader straight to the next,
/// and KafkaJS fails a whole Metadata request if one partition has none.
const SUCCESSOR_AWAITED_FOR: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct LastLeaders {
    terms: RefCell<BTreeMap<GroupId, Term>>,
    /// The groups that this node has led in that term, and until when it waits to hear of their next leader.
    resigned: RefCell<BTreeMap<GroupId, Instant>>,
}

impl LastLeaders {
    pub(crate) fn note(&self, group: GroupId, term: Term) {
        if Some(term) > self.term(group) {
            self.terms.borrow_mut().insert(group, term);
            self.resigned.borrow_mut().remove(&group);
        }
    }

    /// This node's leadership in `term` has ended.
    pub(crate) fn note_resigned(&self, group: GroupId, term: Term, now: Instant) {
        if Some(term) == self.term(group) {
            self.resigned.borrow_mut().insert(group, now + SUCCESSOR_AWAITED_FOR);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.terms.borrow().len()
    }

    pub(crate) fn term(&self, group: GroupId) -> Option<Term> {
        self.terms.borrow().get(&group).copied()
    }

    pub(crate) fn awaits_successor(&self, group: GroupId, now: Instant) -> bool {
        self.resigned.borrow().get(&group).is_some_and(|until| now < *until)
    }

    pub(crate) fn awaits_any_successor(&self, now: Instant) -> bool {
        self.resigned.borrow().values().any(|until| now < *until)
    }

    pub(crate) fn retain(&self, may_exist: impl Fn(GroupId) -> bool) {
        self.terms.borrow_mut().retain(|group, _| may_exist(*group));
        self.resigned.borrow_mut().retain(|group, _| may_exist(*group));
    }
}
