//! Counts how many members of a group name each text, so that no request goes through all members. Pure.

use std::collections::BTreeMap;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tally(BTreeMap<String, usize>);

impl Tally {
    /// Returns whether any of them is new.
    pub(super) fn add<'a>(&mut self, texts: impl IntoIterator<Item = &'a String>) -> bool {
        let before = self.0.len();
        for text in texts {
            match self.0.get_mut(text) {
                Some(count) => *count += 1,
                None => drop(self.0.insert(text.clone(), 1)),
            }
        }
        self.0.len() > before
    }

    /// They must have been added. Returns whether any of them is gone.
    pub(super) fn remove<'a>(&mut self, texts: impl IntoIterator<Item = &'a String>) -> bool {
        let before = self.0.len();
        for text in texts {
            let count = self.0.get_mut(text).expect("it was added");
            *count -= 1;
            if *count == 0 {
                self.0.remove(text);
            }
        }
        self.0.len() < before
    }

    pub(super) fn count(&self, text: &str) -> usize {
        self.0.get(text).copied().unwrap_or(0)
    }

    /// Each once, in order.
    pub(super) fn texts(&self) -> impl ExactSizeIterator<Item = &String> {
        self.0.keys()
    }
}
