//! Running totals of a group's members, with which a request costs no more than its own subscription. Pure.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::group::Consumer;
use super::records::Subscriber;
use crate::consumer_groups::tally::Tally;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    pub topics: Tally,
    pub expressions: Tally,
    pub assignors: Tally,
    /// Instance ids with their members. An id has several only while a compacted log is replayed.
    pub instances: BTreeSet<(String, Rc<str>)>,
    /// The sums of [`Subscriber::size_bytes`] and [`Subscriber::kept_bytes`].
    pub size_bytes: usize,
    pub kept_bytes: usize,
    /// The sum of [`Consumer::derived_bytes`].
    pub derived_bytes: usize,
}

impl Totals {
    /// Returns whether the group has a new topic or expression.
    pub(super) fn add(&mut self, id: &str, subscriber: &Subscriber) -> bool {
        self.size_bytes += subscriber.size_bytes(id);
        self.kept_bytes += subscriber.kept_bytes(id);
        self.assignors.add(&subscriber.assignor);
        self.instances.extend(subscriber.instance_id.clone().map(|it| (it, id.into())));
        self.topics.add(&subscriber.topics) | self.expressions.add(subscriber.expression())
    }

    /// Returns whether the group has lost a topic or an expression.
    pub(super) fn remove(&mut self, id: &str, subscriber: &Subscriber) -> bool {
        self.size_bytes -= subscriber.size_bytes(id);
        self.kept_bytes -= subscriber.kept_bytes(id);
        self.assignors.remove(&subscriber.assignor);
        if let Some(instance_id) = subscriber.instance_id.clone() {
            self.instances.remove(&(instance_id, id.into()));
        }
        self.topics.remove(&subscriber.topics) | self.expressions.remove(subscriber.expression())
    }

    /// Changes a member's partitions, or what it may see.
    pub(super) fn change<T>(
        &mut self,
        member: &mut Consumer,
        change: impl FnOnce(&mut Consumer) -> T,
    ) -> T {
        self.derived_bytes -= member.derived_bytes();
        let outcome = change(member);
        self.derived_bytes += member.derived_bytes();
        outcome
    }
}
