//! Which groups have offsets of a topic, so that its deletion need not visit all groups. Pure.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;

/// Share groups know their topics only by id. They are listed under this name, which no topic has.
pub(super) const ANY_TOPIC: &str = "";

/// The hash of a topic's name, and a group.
type Reader = (u64, Rc<str>);

/// A coordinator shares it with its groups.
#[derive(Clone, Debug, Default)]
pub(super) struct Readers(Rc<RefCell<BTreeSet<Reader>>>);

impl Readers {
    pub(crate) fn set(&self, topic: &str, group: &Rc<str>, has_offsets: bool) {
        let reader = (hash(topic), group.clone());
        match has_offsets {
            true => self.0.borrow_mut().insert(reader),
            false => self.0.borrow_mut().remove(&reader),
        };
    }

    pub(crate) fn of(&self, topic: &str) -> Vec<Rc<str>> {
        let wanted = hash(topic);
        let all = self.0.borrow();
        let found = all.range((wanted, Rc::default())..).take_while(|(hash, _)| *hash == wanted);
        found.map(|(_, group)| group.clone()).collect()
    }
}

fn hash(topic: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(topic)
}
