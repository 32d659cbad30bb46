//! The marks of a log's newest terms: a random number that each leader puts into its first entry.
//!
//! Raft takes two entries with the same index and term for equal. Replicas that were restored from a copy can elect
//! a term a second time, but its leader draws another mark. 0 stands for no mark. Pure.
//!
//! Encoding, little-endian, 12 bytes for each: the term u64, its mark u32.

use wal::Term;

const ITEM_BYTES: usize = 12;
/// Older marks are forgotten.
const MARKS_MAX: usize = 64;
pub(crate) const MARKS_MAX_BYTES: usize = MARKS_MAX * ITEM_BYTES;

/// Invariant: the terms rise.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Marks(Vec<(Term, u32)>);

impl Marks {
    pub(crate) fn of(&self, term: Term) -> u32 {
        let found = self.0.iter().rev().find(|(known, _)| *known <= term);
        found.filter(|(known, _)| *known == term).map_or(0, |(_, mark)| *mark)
    }

    /// Whether both this log and another one know a term, with different marks.
    pub(crate) fn contradict(&self, term: Term, other: u32) -> bool {
        other != 0 && ![0, other].contains(&self.of(term))
    }

    pub(crate) fn push(&mut self, term: Term, mark: u32) {
        if mark == 0 || self.0.last().is_some_and(|(last, _)| *last >= term) {
            return;
        }
        if self.0.len() == MARKS_MAX {
            self.0.remove(0);
        }
        self.0.push((term, mark));
    }

    /// Those of a log that ends in this term.
    pub(crate) fn up_to(&self, last: Term) -> Marks {
        Marks(self.0.iter().copied().filter(|(term, _)| *term <= last).collect())
    }

    pub(crate) fn count(&self) -> u8 {
        self.0.len() as u8
    }

    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        for (term, mark) in &self.0 {
            bytes.extend_from_slice(&term.0.to_le_bytes());
            bytes.extend_from_slice(&mark.to_le_bytes());
        }
    }

    /// Decodes `count` marks from the beginning of the bytes. `None` if there are too few bytes.
    pub(crate) fn split_from(mut bytes: &[u8], count: u8) -> Option<(Marks, &[u8])> {
        let mut marks = Marks::default();
        for _ in 0..count {
            let (term, rest) = bytes.split_first_chunk()?;
            let (mark, rest) = rest.split_first_chunk()?;
            marks.push(Term(u64::from_le_bytes(*term)), u32::from_le_bytes(*mark));
            bytes = rest;
        }
        Some((marks, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_known_marks_contradict_each_other() {
        let mut marks = Marks::default();
        (1..=70).for_each(|term| marks.push(Term(2 * term), term as u32));
        assert!(marks.contradict(Term(140), 9) && !marks.contradict(Term(140), 70));
        assert!(!marks.contradict(Term(140), 0), "the other log has no mark");
        assert!(!marks.contradict(Term(139), 9), "this log lacks the term");
        assert!(!marks.contradict(Term(2), 9), "the mark is forgotten");
        assert!(!marks.up_to(Term(139)).contradict(Term(140), 9));
        let mut bytes = Vec::new();
        marks.encode_into(&mut bytes);
        assert_eq!(Marks::split_from(&bytes[1..], marks.count()), None);
        assert_eq!(Marks::split_from(&bytes, marks.count()), Some((marks, &[][..])));
    }
}
