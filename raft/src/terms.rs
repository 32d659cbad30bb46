//! The terms of a group's log: every term with the index of its first entry.
//!
//! Raft asks for the term of any entry and cannot wait for a disk, also if the entry is only in
//! segments. So this list reaches back to the group's log start, and every checkpoint contains it.
//! Pure.
//!
//! Encoding, little-endian, 16 bytes per term: the term, then the index of its first entry. The
//! first item is that of the entry before the log start, whose term Raft compares with the logs of
//! other replicas.
//!
//! A checkpoint has space for the newest terms only. If there were more, the list is short after a
//! restart, until it is completed from the archive ([`Terms::complete`]).

use wal::{Index, Term};

use crate::nonces::Nonces;

const ITEM_BYTES: usize = 16;

/// The maximum number of terms in a checkpoint.
const TERMS_MAX: usize = 256;
/// The bytes that they need there.
pub(crate) const TERMS_MAX_BYTES: usize = TERMS_MAX * ITEM_BYTES;

/// The terms of a log. Invariant: never empty; terms and indexes rise from item to item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Terms(Vec<(Term, Index)>, Nonces);

impl Terms {
    /// The terms of a log that begins with the entry at `index`.
    pub fn since(index: Index, term: Term) -> Terms {
        Terms(vec![(term, index)], Nonces::default())
    }

    /// The first entry whose term is known.
    pub(crate) fn start(&self) -> Index {
        self.0[0].1
    }

    /// The term of an entry of the log; `None` if it lies before the start.
    pub(crate) fn of(&self, index: Index) -> Option<Term> {
        let after = self.0.partition_point(|(_, first)| *first <= index);
        Some(self.0[after.checked_sub(1)?].0)
    }

    /// Adds the next entry of the log.
    pub(crate) fn push(&mut self, index: Index, term: Term) {
        let last = self.0[self.0.len() - 1].0;
        assert!(term >= last, "entry {index} has term {term}, after {last}");
        if term > last {
            self.0.push((term, index));
        }
    }

    pub(crate) fn nonces(&self) -> &Nonces {
        &self.1
    }

    pub(crate) fn nonces_mut(&mut self) -> &mut Nonces {
        &mut self.1
    }

    /// Adds the terms of older entries. False, and without effect, if they do not lead up to this
    /// list.
    pub(crate) fn complete(&mut self, mut older: Vec<(Term, Index)>) -> bool {
        let (term, start) = self.0[0];
        // This list may begin within its first term.
        older.truncate(older.partition_point(|(old, _)| *old <= term));
        let leads_up = older.last().is_some_and(|(last, first)| *last == term && *first <= start);
        let is_sound = leads_up && rise(&older);
        if is_sound {
            self.0.splice(..1, older);
        }
        is_sound
    }

    /// Removes the entries from `from` on. The start always stays.
    pub(crate) fn truncate(&mut self, from: Index) {
        let keep = self.0.partition_point(|(_, first)| *first < from);
        self.0.truncate(keep.max(1));
        self.1 = self.1.up_to(self.0[self.0.len() - 1].0);
    }

    /// Forgets the terms of entries before `index`, which is an entry of the log.
    pub(crate) fn forget_before(&mut self, index: Index) {
        let known = self.0.partition_point(|(_, first)| *first <= index);
        self.0.drain(..known.saturating_sub(1));
        self.0[0].1 = self.0[0].1.max(index);
    }

    /// The terms of the log up to its entry `index`: the newest ones if there are too many.
    pub(crate) fn up_to(&self, index: Index) -> Terms {
        let end = self.0.partition_point(|(_, first)| *first <= index);
        let nonces = self.1.up_to(self.of(index).unwrap_or_default());
        Terms(self.0[end.saturating_sub(TERMS_MAX)..end].to_vec(), nonces)
    }

    pub(crate) fn count(&self) -> u32 {
        self.0.len() as u32
    }

    pub(crate) fn encode_into(&self, bytes: &mut Vec<u8>) {
        for (term, first) in &self.0 {
            bytes.extend_from_slice(&term.0.to_le_bytes());
            bytes.extend_from_slice(&first.0.to_le_bytes());
        }
        self.1.encode_into(bytes);
    }

    /// Decodes `count` terms and the nonces after them from the beginning of the bytes. `None` if there
    /// are too few bytes, or if the terms do not rise.
    pub(crate) fn split_from(bytes: &[u8], count: u32, nonces: u8) -> Option<(Terms, &[u8])> {
        let length = (count as usize).checked_mul(ITEM_BYTES)?;
        let (items, rest) = bytes.split_at_checked(length)?;
        let number = |item: &[u8], at: usize| {
            u64::from_le_bytes(std::array::from_fn(|byte| item[at + byte]))
        };
        let terms: Vec<(Term, Index)> = items
            .as_chunks::<ITEM_BYTES>()
            .0
            .iter()
            .map(|item| (Term(number(item, 0)), Index(number(item, 8))))
            .collect();
        let (nonces, rest) = Nonces::split_from(rest, nonces)?;
        (rise(&terms) && !terms.is_empty()).then_some((Terms(terms, nonces), rest))
    }

    /// Whether these can be the terms of a log whose last entry has this index and term.
    pub(crate) fn end_with(&self, index: Index, term: Term) -> bool {
        self.0.last().is_some_and(|(last, first)| *last == term && *first <= index)
    }
}

fn rise(terms: &[(Term, Index)]) -> bool {
    terms.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entry 5 is of term 5, entries from 7 on of term 6, from 9 on of term 9.
    fn terms() -> Terms {
        let mut terms = Terms::since(Index(5), Term(5));
        for (index, term) in [(6, 5), (7, 6), (8, 6), (9, 9), (10, 9)] {
            terms.push(Index(index), Term(term));
        }
        terms
    }

    fn all(terms: &Terms) -> Vec<Option<u64>> {
        (4..=10).map(|index| terms.of(Index(index)).map(|term| term.0)).collect()
    }

    #[test]
    fn every_entry_since_the_start_has_its_term() {
        assert_eq!(all(&terms()), [None, Some(5), Some(5), Some(6), Some(6), Some(9), Some(9)]);
        assert_eq!(terms().start(), Index(5));
    }

    #[test]
    fn after_a_truncation_the_log_continues_with_another_term() {
        let mut terms = terms();
        terms.truncate(Index(9));
        terms.push(Index(9), Term(7));
        assert_eq!(terms.of(Index(9)), Some(Term(7)));
        terms.truncate(Index(8));
        assert_eq!(terms.of(Index(8)), Some(Term(6)));
        terms.truncate(Index(5));
        assert_eq!(terms, Terms::since(Index(5), Term(5)), "the start stays");
    }

    #[test]
    fn only_terms_before_the_start_are_forgotten() {
        let mut terms = terms();
        terms.forget_before(Index(8));
        assert_eq!(all(&terms), [None, None, None, None, Some(6), Some(9), Some(9)]);
        terms.forget_before(Index(3));
        assert_eq!(terms.start(), Index(8), "the start never falls");
        assert_eq!(terms.up_to(Index(8)), Terms::since(Index(8), Term(6)));
    }

    #[test]
    fn a_checkpoint_contains_only_the_newest_terms() {
        let mut terms = Terms::since(Index(1), Term(1));
        (2..=TERMS_MAX as u64 + 9).for_each(|at| terms.push(Index(at), Term(at)));
        let written = terms.up_to(Index(TERMS_MAX as u64 + 1));
        assert_eq!((written.count() as usize, written.start()), (TERMS_MAX, Index(2)));
    }

    #[test]
    fn a_short_list_is_completed_with_older_terms() {
        let item = |term, index| (Term(term), Index(index));
        let short = Terms(vec![item(6, 8), item(9, 9)], Nonces::default());
        for wrong in [
            vec![],
            vec![item(5, 5)],
            vec![item(5, 5), item(6, 9)],
            vec![item(5, 5), item(7, 7)],
            vec![item(5, 7), item(6, 7)],
        ] {
            let mut unchanged = short.clone();
            assert!(!unchanged.complete(wrong));
            assert_eq!(unchanged, short);
        }
        let mut whole = short;
        assert!(whole.complete(vec![item(5, 5), item(6, 7), item(9, 9), item(10, 12)]));
        assert_eq!(whole, terms());
    }

    #[test]
    fn invalid_lists_of_terms_are_refused() {
        let mut bytes = Vec::new();
        terms().encode_into(&mut bytes);
        assert_eq!(bytes.len(), 3 * ITEM_BYTES);
        bytes.push(7);
        assert_eq!(Terms::split_from(&bytes, 3, 0), Some((terms(), &[7][..])));
        assert_eq!(Terms::split_from(&bytes, 4, 0), None, "too few bytes");
        assert_eq!(Terms::split_from(&bytes, 0, 0), None, "no terms");
        assert_eq!(Terms::split_from(&bytes, u32::MAX, 0), None);
        bytes.copy_within(16..32, 0);
        assert_eq!(Terms::split_from(&bytes, 3, 0), None, "a term occurs twice");
    }
}
