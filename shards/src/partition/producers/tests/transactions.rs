//! Open and aborted transactions through truncations and snapshots.

use super::*;

const ABORT: Kind = Kind::Marker(Marker::Abort, 3);
const COMMIT: Kind = Kind::Marker(Marker::Commit, 3);

/// Appends a producer's next batch, or a marker. The index is also its offset.
fn write(states: &mut ProducerStates, producer_id: i64, epoch: i16, kind: Kind) -> Index {
    let (index, next) = (states.last_index.next(), states.next_of(producer_id));
    let info = BatchInfo { kind, ..info(producer_id, epoch, next, 1) };
    states.appended(&info, index.0 as i64, index, 0);
    index
}

/// Producer id, first offset, and offset of the marker.
fn aborted(states: &ProducerStates) -> Vec<(i64, i64, i64)> {
    let all = states.aborted_between(0, i64::MAX);
    all.iter().map(|it| (it.producer_id, it.first_offset, it.marker_offset)).collect()
}

#[test]
fn only_the_older_half_of_the_producers_gives_way_and_only_after_their_markers() {
    for (second, finished) in [(COMMIT, 3), (Kind::Plain, 1), (Kind::Transactional, 1)] {
        let mut states = states();
        let mut last = Vec::new();
        for (id, kind) in (1..).zip([ABORT, second, COMMIT, COMMIT, COMMIT, COMMIT]) {
            if kind != Kind::Plain {
                write(&mut states, id, 0, Kind::Transactional);
            }
            last.push(write(&mut states, id, 0, kind));
        }
        states.committed(states.last_index);
        assert_eq!(states.finished_up_to(-1), None, "they have ended too recently");
        let up_to = states.finished_up_to(0).unwrap();
        assert_eq!(up_to, last[finished - 1]);
        states.expired(states.last_index.next(), Expiry { leader_ms: 0, up_to });
        assert_eq!((states.len(), aborted(&states).len()), (6 - finished, 1));
    }
}

#[test]
fn a_transaction_whose_marker_is_truncated_is_open_again() {
    for (lost, kept, expected) in [(ABORT, COMMIT, vec![]), (COMMIT, ABORT, vec![(1, 6, 7)])] {
        let mut states = states();
        let first = write(&mut states, 1, 0, Kind::Transactional);
        states.committed(first);
        let before = states.clone();
        let marker = write(&mut states, 1, 1, lost);
        assert_eq!(states.status(1).unwrap().open_since, None);
        write(&mut states, 1, 1, Kind::Transactional);
        assert_eq!(states.status(1).unwrap().open_since, Some(8));
        assert_eq!(states.first_open_offset(), Some(6), "the marker is not committed");
        states.truncated(marker);
        assert_eq!(states, before);
        assert_eq!(states.check(&info(1, 0, 1, 1)), Verdict::Append, "its epoch is not fenced");
        let marker = write(&mut states, 1, 1, kept);
        states.committed(marker);
        assert_eq!((states.first_open_offset(), aborted(&states)), (None, expected));
    }
}

#[test]
fn a_transaction_whose_first_batch_is_truncated_has_never_begun() {
    let mut states = states();
    write(&mut states, 1, 0, Kind::Transactional);
    let marker = write(&mut states, 1, 0, COMMIT);
    let before = states.clone();
    for producer_id in [1, 2, 1] {
        write(&mut states, producer_id, 0, Kind::Transactional);
    }
    states.truncated(marker.next());
    assert_eq!(states, before);
    assert_eq!((states.status(1).unwrap().open_since, states.status(2)), (None, None));
    // Other batches take those offsets, and a marker that stands alone aborts none of them.
    write(&mut states, 3, 0, Kind::Plain);
    write(&mut states, 2, 0, ABORT);
    write(&mut states, 1, 0, Kind::Transactional);
    states.committed(states.last_index);
    assert_eq!((states.first_open_offset(), aborted(&states)), (Some(10), vec![]));
}

/// A snapshot is written in chunks while the log grows. A transaction may begin in one chunk and end in
/// a later one.
#[test]
fn chunks_keep_open_and_aborted_transactions() {
    let mut states = states();
    let (mut chunks, mut after) = (Vec::new(), Index(0));
    for round in 0..9 {
        for producer_id in 0..30 {
            let kinds = [Kind::Transactional, ABORT, Kind::Transactional, COMMIT];
            write(&mut states, producer_id, 0, kinds[(producer_id + round) as usize % 4]);
        }
        // A snapshot leaves out the last entries, which are not committed.
        states.committed(Index(states.last_index.0 - 4));
        if round == 5 {
            states.forget_aborted(80);
        }
        loop {
            let chunk = states.changes(after, CHUNK_MIN_BYTES);
            assert!(chunk.bytes.len() <= CHUNK_MIN_BYTES && chunk.up_to > after);
            after = chunk.up_to;
            chunks.push(chunk.bytes);
            if chunk.complete || round < 8 {
                break;
            }
        }
    }
    states.truncated(states.committed_index.next());
    assert!(chunks.len() > 12 && states.open.len() > 10 && aborted(&states).len() > 30);
    let mut restored = ProducerStates::restore(&chunks).unwrap();
    assert_eq!(restored, states);
    assert_eq!(restore(&snapshot(&states)).as_ref(), Ok(&states));
    let open = states.active().find(|producer| producer.txn_start_offset >= 0).unwrap();
    let marker = write(&mut restored, open.producer_id, 0, ABORT);
    restored.committed(marker);
    let ended = (open.producer_id, open.txn_start_offset, marker.0 as i64);
    assert!(aborted(&restored).contains(&ended));
}
