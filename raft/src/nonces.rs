//! The nonces of a log's newest terms: a random number that each leader puts into its first entry.
//!
//! Raft takes two entries with the same index and term for equal. Replicas that were restored from a copy can elect
//! a term a second time, but its leader draws another nonce. 0 stands for no nonce. Pure.
//!
//! Encoding, little-endian, 12 bytes for each: the term u64, its nonce u32.

use wal::Term;

const ITEM_BYTES: usize = 12;
/// Older nonces are forgotten.
const NONCES_MAX: usize = 64;
pub(crate) const NONCES_MAX_BYTES: usize = NONCES_MAX * ITEM_BYTES;

/// Invariant: the terms rise.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Nonces(Vec<(Term, u32)>);

impl Nonces {
    pub(crate) fn of(&self, term: Term) -> u32 {
        let found = self.0.iter().rev().find(|(known, _)| *known <= term);
        found.filter(|(known, _)| *known == term).map_or(0, |(_, nonce)| *nonce)
    }

    /// Whether both this log and another one know a term, with different nonces.
    pub(crate) fn contradict(&self, term: Term, other: u32) -> bool {
        other != 0 && ![0, other].contains(&self.of(term))
    }

    pub(crate) fn push(&mut self, term: Term, nonce: u32) {
        if nonce == 0 || self.0.last().is_some_and(|(last, _)| *last >= term) {
            return;
        }
        if self.0.len() == NONCES_MAX {
            self.0.remove(0);
        }
        self.0.push((term, nonce));
    }

    /// Those of a log that ends in this term.
    pub(crate) fn up_to(&self, last: Term) -> Nonces {
        Nonces(self.0.iter().copied().filter(|(term, _)| *term <= last).collect())
    }

    pub(crate) fn count(&self) -> u8 {
        self.0.len() as u8
    }

    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        for (term, nonce) in &self.0 {
            bytes.extend_from_slice(&term.0.to_le_bytes());
            bytes.extend_from_slice(&nonce.to_le_bytes());
        }
    }

    /// Decodes `count` nonces from the beginning of the bytes. `None` if there are too few bytes.
    pub(crate) fn split_from(mut bytes: &[u8], count: u8) -> Option<(Nonces, &[u8])> {
        let mut nonces = Nonces::default();
        for _ in 0..count {
            let (term, rest) = bytes.split_first_chunk()?;
            let (nonce, rest) = rest.split_first_chunk()?;
            nonces.push(Term(u64::from_le_bytes(*term)), u32::from_le_bytes(*nonce));
            bytes = rest;
        }
        Some((nonces, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_known_nonces_contradict_each_other() {
        let mut nonces = Nonces::default();
        (1..=70).for_each(|term| nonces.push(Term(2 * term), term as u32));
        assert!(nonces.contradict(Term(140), 9) && !nonces.contradict(Term(140), 70));
        assert!(!nonces.contradict(Term(140), 0), "the other log has no nonce");
        assert!(!nonces.contradict(Term(139), 9), "this log lacks the term");
        assert!(!nonces.contradict(Term(2), 9), "the nonce is forgotten");
        assert!(!nonces.up_to(Term(139)).contradict(Term(140), 9));
        let mut bytes = Vec::new();
        nonces.encode_into(&mut bytes);
        assert_eq!(Nonces::split_from(&bytes[1..], nonces.count()), None);
        assert_eq!(Nonces::split_from(&bytes, nonces.count()), Some((nonces, &[][..])));
    }
}
