//! The history of leader epochs of one partition: at which offset each epoch's records begin.
//!
//! It is used for OffsetForLeaderEpoch, and to verify the epoch of batches that are read from disk.
//! The checkpoint contains it. Epochs without records have no entry. Pure; any shard.

use super::types::Offset;

/// One epoch and the offset of its first record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochStart {
    /// Leader epoch, which is the Raft term.
    pub epoch: i32,
    /// Offset of the first record written under it.
    pub start: Offset,
}

/// The history. Events: `assign`, `move_start`; all other methods are getters.
///
/// Invariant: epochs and starts are strictly ascending.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EpochList {
    starts: Vec<EpochStart>,
}

impl EpochList {
    /// An empty history.
    pub fn new() -> Self {
        EpochList::default()
    }

    /// Restores a history from stored entries; `None` if they are not in ascending order.
    pub fn from_entries(starts: Vec<EpochStart>) -> Option<Self> {
        let rises =
            |pair: &[EpochStart]| pair[0].epoch < pair[1].epoch && pair[0].start < pair[1].start;
        starts.windows(2).all(rises).then_some(EpochList { starts })
    }

    /// Combines parts of a history that were stored at different times, oldest first; `None` if its
    /// epochs are not in ascending order. Entries below the log start may be inconsistent, so call
    /// [`EpochList::move_start`] afterwards.
    pub(crate) fn from_history(stored: impl IntoIterator<Item = EpochStart>) -> Option<Self> {
        let mut starts: Vec<EpochStart> = Vec::new();
        for entry in stored {
            if starts.last().is_some_and(|last| last.epoch >= entry.epoch) {
                return None;
            }
            // As in `assign`, if all records of the log were deleted.
            while starts.last().is_some_and(|last| last.start >= entry.start) {
                starts.pop();
            }
            starts.push(entry);
        }
        Some(EpochList { starts })
    }

    /// The epochs that began at `offset` or before.
    pub(crate) fn below(&self, offset: Offset) -> EpochList {
        let end = self.starts.partition_point(|entry| entry.start <= offset);
        EpochList { starts: self.starts[..end].to_vec() }
    }

    /// The epochs after `epoch`; all if it is `None`.
    pub(crate) fn after(&self, epoch: Option<i32>) -> EpochList {
        let from = self.starts.partition_point(|entry| Some(entry.epoch) <= epoch);
        EpochList { starts: self.starts[from..].to_vec() }
    }

    /// A batch of `epoch` was committed at `offset`. Epochs never decrease; that would be a bug of
    /// the caller, so it aborts.
    pub fn assign(&mut self, epoch: i32, offset: Offset) {
        match self.starts.last() {
            Some(last) if last.epoch == epoch => {}
            Some(last) => {
                assert!(last.epoch < epoch, "epoch {epoch} after {}", last.epoch);
                assert!(last.start <= offset, "epoch {epoch} starts before its predecessor");
                if last.start == offset {
                    // All of its records are below the log start, so it is not part of the history.
                    self.starts.pop();
                }
                self.starts.push(EpochStart { epoch, start: offset });
            }
            None => self.starts.push(EpochStart { epoch, start: offset }),
        }
    }

    /// The log start has moved: removes entries completely below it, and shortens the one that
    /// contains it.
    pub(crate) fn move_start(&mut self, log_start: Offset) {
        let keep_from = self.starts.iter().rposition(|entry| entry.start <= log_start);
        let Some(keep_from) = keep_from else { return };
        self.starts.drain(..keep_from);
        self.starts[0].start = log_start;
    }

    /// The epoch of the record at `offset`; `None` below the history.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<i32> {
        let after = self.starts.partition_point(|entry| entry.start <= offset);
        after.checked_sub(1).map(|at| self.starts[at].epoch)
    }

    /// The newest epoch that wrote a record.
    pub(crate) fn last_epoch(&self) -> Option<i32> {
        self.starts.last().map(|entry| entry.epoch)
    }

    /// OffsetForLeaderEpoch (kafka-semantics.md section 8): the epoch to return, and where it ends.
    ///
    /// `current` is the leader's epoch. The current epoch ends at `log_end`; for an older one, the
    /// result is the largest epoch up to it that has records, and the start of the next one; for
    /// one before the history, the epoch itself and `log_start`; for a newer or negative one,
    /// `None`, which the protocol represents as (-1, -1).
    pub(crate) fn end_offset(
        &self,
        asked: i32,
        current: i32,
        log_start: Offset,
        log_end: Offset,
    ) -> Option<(i32, Offset)> {
        if asked < 0 || asked > current {
            return None;
        }
        if asked == current {
            return Some((current, log_end));
        }
        let after = self.starts.partition_point(|entry| entry.epoch <= asked);
        let end = self.starts.get(after).map_or(log_end, |next| next.start);
        match after.checked_sub(1) {
            Some(at) => Some((self.starts[at].epoch, end)),
            None => Some((asked, log_start)),
        }
    }

    /// The entries, oldest first.
    pub fn entries(&self) -> &[EpochStart] {
        &self.starts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history() -> EpochList {
        let mut list = EpochList::new();
        for (epoch, offset) in [(6, 0), (6, 4), (8, 10), (11, 30), (11, 31)] {
            list.assign(epoch, Offset(offset));
        }
        list
    }

    #[test]
    fn responses_follow_the_rules_of_offset_for_leader_epoch() {
        let list = history();
        let ask = |asked| list.end_offset(asked, 12, Offset(0), Offset(40));
        assert_eq!(ask(12), Some((12, Offset(40))), "the current epoch ends at the log end");
        assert_eq!(ask(11), Some((11, Offset(40))), "the next epoch wrote nothing yet");
        assert_eq!(ask(10), Some((8, Offset(30))), "an epoch without records");
        assert_eq!(ask(8), Some((8, Offset(30))));
        assert_eq!(ask(7), Some((6, Offset(10))));
        assert_eq!(ask(6), Some((6, Offset(10))));
        assert_eq!(ask(5), Some((5, Offset(0))), "older than the history");
        assert_eq!(ask(13), None);
        assert_eq!(ask(-1), None);
        let empty = EpochList::new();
        assert_eq!(empty.end_offset(6, 6, Offset(0), Offset(0)), Some((6, Offset(0))));
        assert_eq!(empty.end_offset(5, 6, Offset(0), Offset(0)), Some((5, Offset(0))));
    }

    #[test]
    fn moving_the_start_keeps_the_epoch_that_covers_it() {
        let mut list = history();
        list.move_start(Offset(12));
        let expected = [
            EpochStart { epoch: 8, start: Offset(12) },
            EpochStart { epoch: 11, start: Offset(30) },
        ];
        assert_eq!(list.entries(), expected);
        assert_eq!(list.end_offset(6, 12, Offset(12), Offset(40)), Some((6, Offset(12))));
        list.move_start(Offset(30));
        assert_eq!(list.entries(), [EpochStart { epoch: 11, start: Offset(30) }]);
        list.move_start(Offset(40));
        assert_eq!(list.last_epoch(), Some(11), "the newest epoch survives an emptied log");
        list.assign(11, Offset(40));
        list.assign(12, Offset(41));
        assert_eq!(list.epoch_at(Offset(40)), Some(11));
        assert_eq!(list.epoch_at(Offset(41)), Some(12));
    }

    #[test]
    fn an_epoch_that_begins_where_an_emptied_log_starts_replaces_the_old_one() {
        let mut list = EpochList::new();
        list.assign(6, Offset(0));
        list.move_start(Offset(10));
        list.assign(7, Offset(10));
        assert_eq!(list.epoch_at(Offset(10)), Some(7));
        assert_eq!(list.end_offset(6, 7, Offset(10), Offset(11)), Some((6, Offset(10))));
    }

    #[test]
    fn a_history_in_parts_is_that_of_the_list() {
        // Stored after each step: what is newer than the epoch stored last.
        let (mut list, mut stored, mut last) = (EpochList::new(), Vec::new(), None);
        let mut store = |list: &EpochList| {
            stored.extend_from_slice(list.after(last).entries());
            last = list.last_epoch();
            EpochList::from_history(stored.iter().copied()).expect("epochs rise")
        };
        for (epoch, offset, log_start) in
            [(6, 0, 0), (8, 10, 0), (9, 20, 12), (11, 30, 30), (12, 30, 30), (15, 41, 35)]
        {
            list.assign(epoch, Offset(offset));
            list.move_start(Offset(log_start));
            let mut again = store(&list);
            again.move_start(Offset(log_start));
            assert_eq!(again, list, "up to epoch {epoch}");
        }
        assert_eq!(list.below(Offset(40)).last_epoch(), Some(12));
        let entry = |epoch, start| EpochStart { epoch, start: Offset(start) };
        assert!(EpochList::from_history([entry(2, 0), entry(2, 5)]).is_none());
    }

    #[test]
    fn stored_entries_must_rise() {
        let entry = |epoch, start| EpochStart { epoch, start: Offset(start) };
        assert!(EpochList::from_entries(vec![entry(1, 0), entry(2, 5)]).is_some());
        assert!(EpochList::from_entries(vec![entry(2, 0), entry(2, 5)]).is_none());
        assert!(EpochList::from_entries(vec![entry(1, 5), entry(2, 5)]).is_none());
    }
}
