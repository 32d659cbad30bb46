//! The rules table of kafka-semantics.md section 6, row by row; then a property test that a state rolled
//! back, snapshotted, restored and replayed equals one that only ever saw the surviving log.

use proptest::prelude::*;
use wal::FieldError;

use super::*;

mod transactions;

const DAY_MS: i64 = 86_400_000;

fn states() -> ProducerStates {
    ProducerStates::new(Index(5))
}

/// Everything in one chunk.
fn snapshot(states: &ProducerStates) -> Vec<u8> {
    let Changes { bytes, up_to, complete } = states.changes(Index(0), usize::MAX);
    assert_eq!((up_to, complete), (states.committed_index, true));
    assert_eq!(bytes.len(), states.snapshot_bytes());
    bytes
}

fn restore(bytes: &[u8]) -> Result<ProducerStates, SnapshotError> {
    ProducerStates::restore(&[bytes])
}

/// What the leader commits at a time of its clock, at the next index; `None` if nothing is due.
/// All before it is committed.
fn look(states: &mut ProducerStates, now_ms: i64) -> Option<Expiry> {
    states.committed(states.last_index);
    let expiry = states.expiry_due(now_ms, DAY_MS, false)?;
    states.expired(states.last_index.next(), expiry);
    Some(expiry)
}

impl ProducerStates {
    fn next_of(&self, producer_id: i64) -> i32 {
        let last = self.active().find(|producer| producer.producer_id == producer_id);
        last.map_or(0, |last| last.last_sequence + 1)
    }
}

fn ids(states: &ProducerStates) -> Vec<i64> {
    states.active().map(|producer| producer.producer_id).collect()
}

fn info(producer_id: i64, epoch: i16, first: i32, records: i32) -> BatchInfo {
    BatchInfo::new(producer_id, epoch, first, records - 1)
}

/// Appends at the next index, which also stands for base offset and timestamp.
fn append(states: &mut ProducerStates, info: BatchInfo) -> Index {
    let index = Index(states.last_index.0 + 1);
    assert_eq!(states.check(&info), Verdict::Append);
    states.appended(&info, index.0 as i64 * 100, index, index.0 as i64);
    index
}

fn out_of_order() -> Verdict {
    Verdict::Reject(Reject::OutOfOrderSequence)
}

#[test]
fn an_unknown_producer_may_begin_anywhere() {
    let mut states = states();
    append(&mut states, info(7, 3, 42, 10));
    append(&mut states, info(9, 0, 0, 1));
}

#[test]
fn the_next_sequence_appends_and_a_gap_or_overlap_does_not() {
    let mut states = states();
    append(&mut states, info(7, 0, 0, 10));
    assert_eq!(states.check(&info(7, 0, 11, 1)), out_of_order());
    assert_eq!(states.check(&info(7, 0, 5, 10)), out_of_order());
    assert_eq!(states.check(&info(7, 0, 0, 9)), out_of_order());
    assert_eq!(states.check(&info(7, 0, 0, 11)), out_of_order());
    append(&mut states, info(7, 0, 10, 1));
}

#[test]
fn sequences_wrap_to_zero_between_batches_and_inside_one() {
    let mut states = states();
    append(&mut states, info(7, 0, i32::MAX - 1, 2));
    append(&mut states, info(7, 0, 0, 1));
    append(&mut states, info(8, 0, i32::MAX, 3));
    assert_eq!(info(8, 0, i32::MAX, 3).last_sequence, 1);
    append(&mut states, info(8, 0, 2, 1));
}

#[test]
fn a_duplicate_names_its_original_in_flight_or_committed() {
    let mut states = states();
    let index = append(&mut states, info(7, 0, 0, 10));
    let duplicate = Verdict::Duplicate { base_offset: 600, max_timestamp: 6, index };
    assert_eq!(states.check(&info(7, 0, 0, 10)), duplicate);
    states.committed(index);
    assert_eq!(states.check(&info(7, 0, 0, 10)), duplicate);
}

#[test]
fn the_window_holds_five_across_the_commit() {
    let mut states = states();
    let indexes: Vec<Index> =
        (0..6).map(|batch| append(&mut states, info(7, 0, batch * 10, 10))).collect();
    for committed in [None, Some(indexes[3]), Some(indexes[5])] {
        if let Some(index) = committed {
            states.committed(index);
        }
        assert_eq!(states.check(&info(7, 0, 0, 10)), out_of_order(), "sixth from the end");
        for batch in 1..6 {
            let verdict = states.check(&info(7, 0, batch * 10, 10));
            assert!(matches!(verdict, Verdict::Duplicate { index, .. }
                if index == indexes[batch as usize]));
        }
    }
}

#[test]
fn a_higher_epoch_begins_at_zero_and_resets_the_window() {
    let mut states = states();
    append(&mut states, info(7, 1, 0, 10));
    assert_eq!(states.check(&info(7, 2, 10, 1)), out_of_order());
    append(&mut states, info(7, 2, 0, 4));
    assert_eq!(states.check(&info(7, 2, 0, 10)), out_of_order(), "a batch of the epoch before");
    append(&mut states, info(7, 2, 4, 1));
}

#[test]
fn a_lower_epoch_is_refused_as_such() {
    let mut states = states();
    append(&mut states, info(7, 2, 0, 1));
    let stale = Verdict::Reject(Reject::FencedEpoch);
    assert_eq!(states.check(&info(7, 1, 1, 1)), stale);
    assert_eq!(states.check(&info(7, 1, 0, 1)), stale);
}

#[test]
fn truncation_restores_window_epoch_and_absence() {
    let mut states = states();
    for batch in 0..6 {
        append(&mut states, info(7, 0, batch, 1));
    }
    states.committed(Index(11));
    let before = states.clone();
    let from = append(&mut states, info(7, 1, 0, 1));
    append(&mut states, info(8, 0, 0, 1));
    states.truncated(from);
    assert_eq!(states, before);
    assert!(matches!(states.check(&info(7, 0, 1, 1)), Verdict::Duplicate { .. }));
    append(&mut states, info(8, 0, 99, 1));
}

#[test]
#[should_panic(expected = "never truncated")]
fn truncating_the_commit_is_a_bug() {
    let mut states = states();
    let index = append(&mut states, info(7, 0, 0, 1));
    states.committed(index);
    states.truncated(index);
}

/// A copy of old data, and a producer whose clock is a year ahead: neither makes the other silent.
#[test]
fn timestamps_of_records_let_nobody_expire() {
    let mut states = states();
    states.appended(&info(7, 0, 0, 1), 0, Index(6), 3);
    states.appended(&info(8, 0, 0, 1), 1, Index(7), 400 * DAY_MS);
    states.committed(Index(7));
    assert_eq!(look(&mut states, DAY_MS).map(|expiry| expiry.up_to), Some(Index(0)));
    assert_eq!(ids(&states), [7, 8]);
    let retry = states.check(&info(7, 0, 0, 1));
    assert!(matches!(retry, Verdict::Duplicate { base_offset: 0, .. }), "{retry:?}");
}

#[test]
fn producers_expire_by_what_the_leader_commits() {
    let mut states = states();
    append(&mut states, info(7, 0, 0, 1));
    append(&mut states, info(8, 0, 0, 1));
    states.committed(Index(7));
    assert_eq!(look(&mut states, 1_000), Some(Expiry { leader_ms: 1_000, up_to: Index(0) }));
    let last = append(&mut states, info(8, 0, 1, 1));
    states.committed(last);
    assert_eq!(look(&mut states, 2_000), None, "the time was committed a moment ago");
    assert!(look(&mut states, DAY_MS / 2).is_some());
    assert_eq!(look(&mut states, DAY_MS + 999), None);
    let expiry = states.expiry_due(DAY_MS + 1_000, DAY_MS, false).expect("7 is silent for a day");
    assert_eq!(expiry.up_to, Index(8));
    assert_eq!(states.expiry_due(DAY_MS + 1_000, DAY_MS, true), None, "a new leader waits");
    assert_eq!(ids(&states), [7, 8], "nobody expires before the commit");
    states.expired(Index(12), expiry);
    assert_eq!(ids(&states), [8]);
    assert_eq!(states.check(&info(7, 0, 50, 1)), Verdict::Append);
    assert!(look(&mut states, 2 * DAY_MS).is_some());
    assert!(states.is_empty());
}

#[test]
fn an_idle_partition_needs_two_entries_at_most() {
    let mut states = states();
    assert_eq!(look(&mut states, 0), None, "there are no producers");
    let last = append(&mut states, info(7, 0, 0, 1));
    states.committed(last);
    let looks = (0..1_000).filter(|hour| look(&mut states, hour * 3_600_000).is_some());
    assert_eq!(looks.count(), 2, "the time, and the expiry a day later");
    assert!(states.is_empty());
}

#[test]
fn another_expiration_time_counts_at_once_and_makes_no_long_list() {
    let (mut states, mut now_ms) = (states(), 0);
    append(&mut states, info(8, 0, 0, 1));
    for (sequence, expiration_ms) in
        (0..).zip([[DAY_MS; 20], [DAY_MS / 24; 20], [9 * DAY_MS; 20]].concat())
    {
        let last = append(&mut states, info(7, 0, sequence, 1));
        states.committed(last);
        now_ms += expiration_ms / 8;
        if let Some(expiry) = states.expiry_due(now_ms, expiration_ms, false) {
            states.expired(last.next(), expiry);
        }
        assert!(states.marks.len() <= TIME_MARKS_MAX);
        let silent = sequence >= 8;
        assert_eq!(ids(&states), if silent { vec![7] } else { vec![7, 8] }, "at {sequence}");
    }
}

#[test]
fn an_expiry_takes_its_turn_among_the_batches() {
    let expiry = Expiry { leader_ms: 1, up_to: Index(7) };
    let batch = |states: &mut ProducerStates, sequence, index| {
        states.appended(&info(7, 0, sequence, 1), 0, Index(index), 0);
    };
    // The leader has the third batch in flight when the expiry is committed.
    let (mut leader, mut follower) = (states(), states());
    for (sequence, index) in [(0, 6), (1, 7), (2, 9)] {
        batch(&mut leader, sequence, index);
    }
    leader.expired(Index(8), expiry);
    leader.committed(Index(9));
    batch(&mut follower, 0, 6);
    batch(&mut follower, 1, 7);
    follower.expired(Index(8), expiry);
    assert!(follower.is_empty());
    batch(&mut follower, 2, 9);
    follower.committed(Index(9));
    assert_eq!(leader, follower);
    assert_eq!(leader.batches, 1);
}

#[test]
fn the_longest_silent_producer_yields_to_the_limit() {
    let mut states = states();
    states.producers_max = 2;
    for (producer, index) in [(7, 6), (8, 7), (7, 8), (9, 9)] {
        let first = i32::from(index == 8);
        states.appended(&info(producer, 0, first, 1), 0, Index(index), -1);
        states.committed(Index(index));
    }
    assert_eq!(ids(&states), [7, 9]);
    assert_eq!(ids(&restore(&snapshot(&states)).unwrap()), [7, 9]);
}

#[test]
fn describe_shows_the_last_batch_of_each() {
    let mut states = states();
    append(&mut states, info(7, 2, 0, 10));
    append(&mut states, info(7, 2, 10, 5));
    let expected = ActiveProducer {
        producer_id: 7,
        epoch: 2,
        last_sequence: 14,
        last_timestamp: 7,
        coordinator_epoch: -1,
        txn_start_offset: -1,
    };
    assert_eq!(states.active().collect::<Vec<_>>(), [expected]);
}

#[test]
fn entries_that_a_snapshot_holds_are_not_counted_twice() {
    let mut states = states();
    for batch in 0..2 {
        append(&mut states, info(7, 0, batch, 1));
    }
    look(&mut states, 77).expect("the time, at index 8");
    append(&mut states, info(7, 0, 2, 1));
    let mut restored = restore(&snapshot(&states)).unwrap();
    assert_eq!(restored.committed_index(), Index(8));
    restored.appended(&info(7, 0, 1, 1), 700, Index(7), 7);
    restored.expired(Index(8), Expiry { leader_ms: 77, up_to: Index(7) });
    restored.appended(&info(7, 0, 2, 1), 900, Index(9), 9);
    assert_eq!(restored, states);
}

#[test]
fn the_snapshot_format_is_fixed() {
    let mut states = states();
    states.expired(Index(6), Expiry { leader_ms: 0x11, up_to: Index(2) });
    states.appended(&info(0x0102, 3, 4, 5), 6, Index(7), 8);
    states.committed(Index(9));
    let hex: String = snapshot(&states).iter().map(|b| format!("{b:02x}")).collect();
    assert_eq!(
        hex,
        concat!(
            "0300", // version
            "0100", // marks
            "0900000000000000",
            "0200000000000000",
            "01000000", // producers
            "0600000000000000",
            "1100000000000000",
            "0201000000000000",
            "0300",
            "01",
            "04000000",
            "08000000",
            "0600000000000000",
            "0800000000000000",
            "0700000000000000",
            "0700000000000000", // its last entry
            "0800000000000000",
            "ffffffff",
            "ffffffffffffffff",
            "0000000000000000", // aborted transactions
            "00000000",
        )
    );
    let version_2 = [&[2][..], &snapshot(&states)[1..83]].concat();
    assert_eq!(restore(&version_2), Ok(states));
}

/// A later chunk has only what has changed, and no chunk is longer than it may be.
#[test]
fn chunks_make_the_whole() {
    let mut states = states();
    let (mut chunks, mut after) = (Vec::new(), Index(0));
    for round in 0..6 {
        for producer in 0..40 {
            if (producer + round) % 3 > 0 {
                let next = states.next_of(producer);
                append(&mut states, info(producer, 0, next, 1));
            }
        }
        look(&mut states, i64::from(round as i32) * DAY_MS / 3).expect("the time");
        loop {
            let chunk = states.changes(after, 1_000);
            assert!(chunk.bytes.len() <= 1_000 && chunk.up_to > after);
            after = chunk.up_to;
            chunks.push(chunk.bytes);
            if chunk.complete {
                break;
            }
        }
        assert_eq!(ProducerStates::restore(&chunks).as_ref(), Ok(&states), "round {round}");
    }
    assert!(chunks.len() > 12);
    let idle = states.changes(after, 1_000);
    assert!(idle.bytes.len() < 200 && idle.complete, "{} bytes", idle.bytes.len());
    assert!(ProducerStates::restore(&[&chunks[1], &chunks[0]]).is_err(), "out of order");
    assert!(ProducerStates::restore::<Vec<u8>>(&[]).is_err());
}

#[test]
fn nonsense_is_refused_without_allocating_for_its_counts() {
    let mut states = states();
    append(&mut states, info(7, 0, 0, 1));
    append(&mut states, info(8, 0, 0, 1));
    look(&mut states, 1).expect("the time");
    let bytes = snapshot(&states);
    for length in 0..bytes.len() {
        assert!(restore(&bytes[..length]).is_err(), "{length} bytes");
    }
    let with = |position: usize, value: u8| {
        let mut bytes = bytes.clone();
        bytes[position] = value;
        restore(&bytes).unwrap_err()
    };
    assert_eq!(with(0, 5), SnapshotError::Version(5));
    assert_eq!(with(3, 9), SnapshotError::Malformed("too many times"));
    assert_eq!(with(23, 0xff), SnapshotError::Field(FieldError::Short));
    assert_eq!(with(4, 7), SnapshotError::Malformed("times do not ascend"));
    assert_eq!(with(50, 6), SnapshotError::Malformed("number of batches"));
}

#[derive(Debug, Clone)]
enum Step {
    /// A producer's next batch, valid or not; only what `check` allows is appended.
    Batch {
        producer: i64,
        bump: bool,
        skip: i32,
        records: i32,
        time: i64,
    },
    /// The leader looks for silent producers after some hours.
    Look(i64),
    Commit(u8),
    Truncate(u8),
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..4i64, prop::bool::weighted(0.1), 0..8, 1..4, 0..2 * DAY_MS).prop_map(
            |(producer, bump, skip, records, time): (_, _, i32, _, _)| Step::Batch {
                producer, bump, skip: (skip - 6).max(0), records, time
            }
        ),
        3 => (0..20i64).prop_map(Step::Look),
        3 => any::<u8>().prop_map(Step::Commit),
        1 => any::<u8>().prop_map(Step::Truncate),
        1 => Just(Step::Restart),
    ]
}

#[derive(Debug, Clone, Copy)]
enum Entry {
    Batch(BatchInfo, i64),
    Expiry(Expiry),
}

/// A log, how far it is committed, and what was kept of the states: all that a restart has.
struct Log {
    entries: Vec<(Index, Entry)>,
    committed: Index,
    chunks: Vec<Vec<u8>>,
    kept_up_to: Index,
}

impl Log {
    fn last(&self) -> Index {
        self.entries.last().map_or(self.committed, |entry| entry.0).max(self.committed)
    }

    fn push(&mut self, states: &mut ProducerStates, entry: Entry) -> Index {
        let index = self.last().next();
        self.entries.push((index, entry));
        if let Entry::Batch(info, time) = entry {
            states.appended(&info, index.0 as i64, index, time);
        }
        index
    }

    /// Commits entries as a partition is told of them: some together.
    fn commit(&self, states: &mut ProducerStates, from: Index, to: Index) {
        for (index, entry) in self.entries.iter().filter(|(index, _)| *index > from) {
            match entry {
                Entry::Batch(info, time) => {
                    states.appended(info, index.0 as i64, *index, *time);
                }
                Entry::Expiry(expiry) if *index <= to => states.expired(*index, *expiry),
                Entry::Expiry(_) => {}
            }
        }
        states.committed(to);
    }
}

proptest! {
    #[test]
    fn living_through_a_log_equals_replaying_what_survived(
        steps in prop::collection::vec(step(), 0..80)
    ) {
        let (mut states, mut now_ms) = (states(), 0);
        let mut log = Log {
            entries: Vec::new(),
            committed: Index(5),
            chunks: Vec::new(),
            kept_up_to: Index(0),
        };
        for step in steps {
            match step {
                Step::Batch { producer, bump, skip, records, time } => {
                    let last = states.active().find(|p| p.producer_id == producer);
                    let (epoch, next) = last
                        .map_or((0, 0), |p| (p.epoch, sequence_after(p.last_sequence, 1)));
                    let batch = match bump {
                        true => info(producer, epoch + 1, skip, records),
                        false => info(producer, epoch, next + skip, records),
                    };
                    match states.check(&batch) {
                        Verdict::Append => {
                            let index = log.push(&mut states, Entry::Batch(batch, time));
                            let is_duplicate =
                                matches!(states.check(&batch), Verdict::Duplicate { index: i, .. } if i == index);
                            prop_assert!(is_duplicate);
                        }
                        verdict => prop_assert!(skip > 0, "{:?} {:?}", batch, verdict),
                    }
                }
                Step::Look(hours) => {
                    now_ms += hours * DAY_MS / 24;
                    if let Some(expiry) = states.expiry_due(now_ms, DAY_MS, false) {
                        log.push(&mut states, Entry::Expiry(expiry));
                    }
                }
                Step::Commit(part) => {
                    let open = log.last().0 - log.committed.0;
                    let to = Index(log.committed.0 + open * u64::from(part) / 255);
                    log.commit(&mut states, log.committed, to);
                    log.committed = to;
                }
                Step::Truncate(part) => {
                    let open = log.last().0 - log.committed.0;
                    let from = Index(log.committed.0 + 1 + open * u64::from(part) / 255);
                    states.truncated(from);
                    log.entries.retain(|entry| entry.0 < from);
                }
                Step::Restart => {
                    let chunk = states.changes(log.kept_up_to, usize::MAX);
                    log.chunks.push(chunk.bytes);
                    log.kept_up_to = chunk.up_to;
                    states = ProducerStates::restore(&log.chunks).unwrap();
                    log.commit(&mut states, Index(0), log.committed);
                }
            }
            let mut replayed = self::states();
            log.commit(&mut replayed, Index(0), log.committed);
            // Where the log ended before a truncation is all that may differ.
            replayed.last_index = states.last_index;
            prop_assert_eq!(&states, &replayed);
        }
    }
}

#[test]
fn a_log_that_loses_its_end_commits_no_transaction_by_that() {
    let mut states = states();
    let abort = Kind::Marker(Marker::Abort, 0);
    let log = [
        (1, Kind::Transactional),
        (1, abort),
        (2, Kind::Transactional),
        (3, Kind::Transactional),
        (2, abort),
        (4, Kind::Transactional),
    ];
    for (offset, (id, kind)) in (0..).zip(log) {
        states.appended(
            &BatchInfo { kind, ..info(id, 0, 0, 1) },
            offset,
            states.last_index.next(),
            0,
        );
    }
    states.committed(states.last_index);
    let cut = restore(&snapshot(&states.reset(Index(9), 4))).unwrap();
    assert_eq!(cut.aborted_between(0, 4), states.aborted_between(0, 1));
    let open: Vec<_> = cut.active().map(|it| (it.producer_id, it.txn_start_offset)).collect();
    assert_eq!((open, cut.committed_index()), (vec![(2, 2), (3, 3)], Index(9)));
}
