//! How the entries of a corrupt replica are made to follow one another again.
//!
//! A Raft log has no gap in its indexes, and a partition none in its offsets. What is missing is
//! taken from where it was found, such as the partition's segments, and else replaced: lost records by a batch
//! that takes their offsets, other entries by empty ones. Behind an end that is in doubt a large number of
//! offsets is skipped, so that none that a client has committed or been told is used again. Pure.

use std::ops::Range;

use log::repair::RESERVED_OFFSETS;
use wal::{Index, Term};

/// The last entry that a checkpoint has passed, and the offset after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Base {
    pub index: Index,
    pub term: Term,
    pub offset: i64,
}

/// An entry that the log has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub index: Index,
    pub term: Term,
    /// None if it carries no records.
    pub offsets: Option<Range<i64>>,
    /// Its records stand in a segment, and the log only points to them.
    pub staged: Option<Staged>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Staged {
    Readable,
    Lost,
}

/// A batch that was found elsewhere than in its place in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct FoundBatch {
    pub term: Term,
    pub offsets: Range<i64>,
}

/// An entry to be written into the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Restated {
    pub index: Index,
    pub term: Term,
    pub content: Content,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Content {
    /// A batch that takes the offsets of lost records, or of none.
    Placeholder(Range<i64>),
    /// Nothing: an entry without records was there, or nobody knows what.
    Empty,
    /// The found batch with this number.
    Found(usize),
    /// The records that the entry points to now.
    Staged,
    /// Makes the partition forget its producers: some of their batches are lost.
    ForgetProducers,
    /// Deletes the records below this offset again: the new checkpoint passes the entry that did.
    LogStart(i64),
    /// Withdraws the record of validated batches, because a lost entry may have done that.
    Unvalidated,
}

/// What is to be done, and what it means for the records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Mended {
    /// By index.
    pub restated: Vec<Restated>,
    pub lost: Vec<Range<i64>>,
    /// Offsets that are skipped because records behind the end may be lost.
    pub reserved: Option<Range<i64>>,
    /// The offset that the next record takes.
    pub end: i64,
}

impl Mended {
    /// Adds an entry after the surviving and the restated ones, unless there are none.
    pub(crate) fn append(&mut self, entries: &[Entry], content: Content) {
        let surviving = entries.last().map(|it| (it.index, it.term));
        let last = surviving.max(self.restated.last().map(|it| (it.index, it.term)));
        self.restated.extend(last.map(|(index, term)| Restated {
            index: index.next(),
            term,
            content,
        }));
    }

    /// The log holds other entries than before, or will.
    pub(crate) fn changes_entries(&self) -> bool {
        !self.restated.is_empty()
    }

    /// Staged batches go into the log as well: a place in a segment depends on all that comes before.
    pub(crate) fn restate_staged(&mut self, entries: &[Entry]) {
        let staged = entries.iter().filter(|entry| entry.staged == Some(Staged::Readable));
        let staged = staged.map(|entry| {
            let (index, term) = (entry.index, entry.term);
            Restated { index, term, content: Content::Staged }
        });
        self.restated.extend(staged);
        self.restated.sort_by_key(|restated| restated.index);
    }
}

/// Fills the gaps in `entries`, which follow `base`.
pub(super) fn mend(
    base: Base,
    entries: &[Entry],
    found: &[FoundBatch],
    end_in_doubt: bool,
) -> Result<Mended, String> {
    let mended = Mended { end: base.offset, ..Mended::default() };
    let mut mender = Mender { index: base.index, term: base.term, found, mended };
    let mut end_in_doubt = end_in_doubt;
    for (place, entry) in entries.iter().enumerate() {
        if entry.term < mender.term {
            return Err(format!("entry {} has a lower term than the one before it", entry.index));
        }
        if entry.index > mender.index.next() {
            let later = entries[place..].iter().find_map(|entry| entry.offsets.as_ref());
            // Of the last records of all nobody knows how many there were.
            end_in_doubt |= later.is_none();
            let to = later.map_or(mender.mended.end, |offsets| offsets.start);
            mender.fill(to, entry.index, entry.term)?;
        }
        mender.take(entry)?;
    }
    if end_in_doubt {
        mender.extend();
    }
    let mut mended = mender.mended;
    if !mended.lost.is_empty() || mended.reserved.is_some() {
        let (index, term) = (mender.index.next(), mender.term);
        mended.restated.push(Restated { index, term, content: Content::ForgetProducers });
    }
    Ok(mended)
}

struct Mender<'a> {
    /// Of the last entry so far.
    index: Index,
    term: Term,
    found: &'a [FoundBatch],
    mended: Mended,
}

impl Mender<'_> {
    fn take(&mut self, entry: &Entry) -> Result<(), String> {
        (self.index, self.term) = (entry.index, entry.term);
        let Some(offsets) = &entry.offsets else { return Ok(()) };
        if offsets.start != self.mended.end {
            let (index, end) = (entry.index, self.mended.end);
            return Err(format!("entry {index} begins with offset {} after {end}", offsets.start));
        }
        self.mended.end = offsets.end;
        if entry.staged == Some(Staged::Lost) {
            self.mended.lost.push(offsets.clone());
            let content = Content::Placeholder(offsets.clone());
            self.mended.restated.push(Restated { index: self.index, term: self.term, content });
        }
        Ok(())
    }

    /// Puts entries between the last one and `next`, with the offsets up to `to`.
    fn fill(&mut self, to: i64, next: Index, term: Term) -> Result<(), String> {
        if to < self.mended.end {
            return Err(format!("offset {to} follows {}", self.mended.end));
        }
        let remaining = (next.0 - self.index.0 - 1) as usize;
        let mut contents = self.contents(to, term);
        if contents.len() > remaining {
            contents = vec![(self.term, Content::Placeholder(self.mended.end..to))];
        }
        for (term, content) in contents {
            self.put(term, content);
        }
        while self.index.next() < next {
            self.put(self.term, Content::Empty);
        }
        self.mended.end = to;
        Ok(())
    }

    /// What stands for the offsets from the end up to `to`.
    fn contents(&self, to: i64, term_max: Term) -> Vec<(Term, Content)> {
        let (mut next, mut term, mut contents) = (self.mended.end, self.term, Vec::new());
        for (number, found) in self.found.iter().enumerate() {
            let fits = found.offsets.start >= next && found.offsets.end <= to;
            if !fits || found.term < term || found.term > term_max {
                continue;
            }
            if found.offsets.start > next {
                contents.push((term, Content::Placeholder(next..found.offsets.start)));
            }
            (next, term) = (found.offsets.end, found.term);
            contents.push((term, Content::Found(number)));
        }
        if next < to {
            contents.push((term, Content::Placeholder(next..to)));
        }
        contents
    }

    fn put(&mut self, term: Term, content: Content) {
        (self.index, self.term) = (self.index.next(), term);
        if let Content::Placeholder(offsets) = &content {
            self.mended.lost.push(offsets.clone());
        }
        self.mended.restated.push(Restated { index: self.index, term, content });
    }

    /// Goes on behind the last entry: with what was found elsewhere, then with skipped offsets.
    fn extend(&mut self) {
        let to = self.found.iter().map(|found| found.offsets.end).max().unwrap_or_default();
        for (term, content) in self.contents(to, Term(u64::MAX)) {
            self.put(term, content);
        }
        self.mended.end = self.mended.end.max(to);
        let reserved = self.mended.end..self.mended.end + RESERVED_OFFSETS;
        (self.index, self.mended.end) = (self.index.next(), reserved.end);
        let content = Content::Placeholder(reserved.clone());
        self.mended.restated.push(Restated { index: self.index, term: self.term, content });
        self.mended.reserved = Some(reserved);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: Base = Base { index: Index(5), term: Term(5), offset: 100 };

    fn records(index: u64, term: u64, offsets: Range<i64>) -> Entry {
        let (index, term) = (Index(index), Term(term));
        Entry { index, term, offsets: Some(offsets), staged: None }
    }

    fn empty(index: u64, term: u64) -> Entry {
        Entry { index: Index(index), term: Term(term), offsets: None, staged: None }
    }

    fn restated(mended: &Mended) -> Vec<(u64, u64, Content)> {
        let restated = mended.restated.iter();
        restated.map(|one| (one.index.0, one.term.0, one.content.clone())).collect()
    }

    use Content::{Empty, ForgetProducers, Found, Placeholder};

    #[test]
    fn whole_entries_stay_as_they_are() {
        let entries = [empty(6, 6), records(7, 6, 100..103), records(8, 6, 103..104)];
        let mended = mend(BASE, &entries, &[], false);
        assert_eq!(mended, Ok(Mended { end: 104, ..Mended::default() }));
    }

    #[test]
    fn lost_records_are_replaced_and_producers_forgotten() {
        let entries = [records(6, 5, 100..103), records(9, 6, 110..112)];
        let mended = mend(BASE, &entries, &[], false).expect("they can be mended");
        let expected = [(7, 5, Placeholder(103..110)), (8, 5, Empty), (10, 6, ForgetProducers)];
        assert_eq!(restated(&mended), expected);
        let lost = 103..110;
        assert_eq!(mended.lost, [lost]);
        assert_eq!((mended.reserved, mended.end), (None, 112));
        // An entry without records, as it seems.
        let entries = [records(6, 5, 100..103), records(8, 6, 103..112)];
        let mended = mend(BASE, &entries, &[], false).expect("they can be mended");
        assert_eq!((restated(&mended), mended.lost), (vec![(7, 5, Empty)], vec![]));
    }

    #[test]
    fn what_was_found_elsewhere_is_not_lost() {
        let found = |term, offsets| FoundBatch { term: Term(term), offsets };
        let found = [found(5, 100..102), found(5, 102..105), found(7, 105..108)];
        let entries = [records(8, 6, 107..109)];
        let mended = mend(BASE, &entries, &found, false).expect("they can be mended");
        assert_eq!(restated(&mended)[..1], [(6, 5, Placeholder(100..107))], "no room for three");
        let entries = [records(9, 6, 107..109)];
        let mended = mend(BASE, &entries, &found, false).expect("they can be mended");
        let expected = [
            (6, 5, Found(0)),
            (7, 5, Found(1)),
            (8, 5, Placeholder(105..107)),
            (10, 6, ForgetProducers),
        ];
        assert_eq!(restated(&mended), expected);
    }

    #[test]
    fn behind_an_end_in_doubt_offsets_are_skipped() {
        let found = [FoundBatch { term: Term(5), offsets: 103..105 }];
        let end = 105 + RESERVED_OFFSETS;
        for (entries, in_doubt) in [
            (vec![records(6, 5, 100..103)], true),
            (vec![records(6, 5, 100..103), empty(8, 5)], false),
        ] {
            let mended = mend(BASE, &entries, &found, in_doubt).expect("they can be mended");
            assert_eq!((mended.reserved, mended.end, mended.lost), (Some(105..end), end, vec![]));
        }
    }

    #[test]
    fn entries_that_contradict_each_other_are_left_alone() {
        for entries in [
            vec![records(6, 5, 101..103)],
            vec![records(6, 5, 100..103), records(7, 4, 103..104)],
            vec![records(6, 5, 100..103), records(8, 5, 102..104)],
        ] {
            assert!(mend(BASE, &entries, &[], false).is_err(), "{entries:?}");
        }
    }
}
