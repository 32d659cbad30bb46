//! The bytes of FORMAT.md, written out: what must never change by accident.

use super::*;
use crate::segment::index::{encode_block, IndexEntry};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn golden_identity() -> PartitionIdentity {
    PartitionIdentity::new(*b"0123456789abcdef", 7, Owner::default())
}

#[test]
fn checkpoint() {
    let mut epochs = EpochList::new();
    epochs.assign(6, Offset(1));
    let checkpoint = LogCheckpoint {
        remote_start: None,
        generation: 0x09,
        flushed_index: Index(0x11),
        flushed_term: Term(0x12),
        next_offset: Offset(0x13),
        log_start: Offset(0x01),
        entries_start: Index(0x02),
        active: Some(ActiveCheckpoint {
            base_offset: Offset(0x21),
            first_index: Index(0x22),
            first_term: Term(0x23),
            sealed: Position(0x0ff0),
            written: Position(0x1000),
            batches: 0x26,
            first_timestamp: 0x27,
            max_timestamp: -1,
            max_timestamp_offset: Offset(0x29),
            last: Some(LastBatch { position: Position(0x2a), crc: 0x2b }),
        }),
        state_file: Some(StateFile {
            number: 0x31,
            length: 0x3000,
            crc: 0x33,
            producers_up_to: Index(0x34),
            last_epoch: 5,
        }),
        epochs,
        producers: Bytes::from_static(b"P"),
    };
    assert_eq!(hex(&checkpoint.encode(&golden_identity())), CHECKPOINT.concat());

    // Version 6 has the remote start behind the start of the entries.
    let tiered = LogCheckpoint { remote_start: Some(Offset(0)), ..checkpoint };
    let (fixed, rest) = (CHECKPOINT[1..6].concat(), CHECKPOINT[6..15].concat());
    let expected = ["434b4c4306000300", &fixed, "0000000000000000", &rest, "8ad6970a"];
    assert_eq!(hex(&tiered.encode(&golden_identity())), expected.concat());
}

#[rustfmt::skip]
const CHECKPOINT: [&str; 16] = [
    "434b4c4305000300", // magic, version, flags
    "30313233343536373839616263646566", // topic
    "0700000009000000", // partition, generation
    "11000000000000001200000000000000", // flushed index and term
    "13000000000000000100000000000000", // next offset, log start
    "0200000000000000", // start of the entries
    "210000000000000022000000000000002300000000000000", // active: base offset, first index and term
    "f00f0000000000000010000000000000", // sealed, written
    "260000002700000000000000", // batches, first timestamp
    "ffffffffffffffff2900000000000000", // largest timestamp, its batch
    "2a000000000000002b000000", // last batch: position, checksum
    "3100000000000000003000000000000033000000", // state file: number, length, checksum
    "340000000000000005000000", // what it has of producers and epochs
    "01000000060000000100000000000000", // one epoch: 6 from offset 1
    "0100000050", // producers
    "a5a64035", // CRC
];

#[test]
fn state_file() {
    let chunks = StateChunks {
        epochs: vec![EpochStart { epoch: 6, start: Offset(1) }],
        producers: vec![Bytes::from_static(b"P"), Bytes::from_static(b"R")],
    };
    let bytes = chunks.encode(&golden_identity());
    assert_eq!(bytes.len(), 8192);
    let ends = [4 + 53, 4096 + 4 + 41];
    assert_eq!(hex(&bytes[..ends[0]]), STATE_CHUNK.concat());
    assert!(bytes[ends[0]..4096].iter().chain(&bytes[ends[1]..]).all(|byte| *byte == 0));
    assert_eq!(StateChunks::decode(&bytes.into(), Some(&golden_identity())), Ok(chunks));
}

#[rustfmt::skip]
const STATE_CHUNK: [&str; 7] = [
    "35000000", // length of what follows
    "434b535401000000", // magic, version, flags
    "30313233343536373839616263646566", // topic
    "07000000", // partition
    "01000000060000000100000000000000", // one epoch: 6 from offset 1
    "0100000050", // producers
    "15882efc", // CRC
];

#[test]
fn map() {
    let map = SegmentMap {
        base_offset: Offset(0x21),
        first_index: Index(0x22),
        first_term: Term(0x23),
        first_crc: 0x34,
        closed: Some(ClosedFacts {
            length: 0x24,
            next_offset: Offset(0x25),
            last_index: Index(0x26),
            last_term: Term(0x27),
            batches: 0x28,
            max_timestamp: -1,
            max_timestamp_offset: Offset(0x2a),
            closed_ms: 0x1b,
            last: LastBatch { position: Position(0x1c), crc: 0x1d },
        }),
        bare: vec![BareEntry {
            index: Index(0x31),
            term: Term(0x32),
            offset: Offset(0x33),
            body: Bytes::from_static(b"B"),
        }],
    };
    assert_eq!(hex(&map.encode(&golden_identity())), MAP.concat());
}

#[rustfmt::skip]
const MAP: [&str; 13] = [
    "434b4d5004000100", // magic, version, flags
    "30313233343536373839616263646566", // topic
    "07000000", // partition
    "210000000000000022000000000000002300000000000000", // base offset, first index and term
    "34000000", // checksum of the first batch
    "24000000000000002500000000000000", // length, next offset
    "26000000000000002700000000000000", // last index and term
    "28000000ffffffffffffffff", // batches, largest timestamp
    "2a000000000000001b00000000000000", // its batch, closed
    "1c000000000000001d000000", // last batch: position, checksum
    "01000000310000000000000032000000000000003300000000000000", // one entry without records
    "010042", // length and body of it
    "3b80841d", // CRC
];

#[test]
fn index_block() {
    let entry = IndexEntry {
        offset: Offset(0x31),
        position: Position(0x2000),
        max_timestamp_before: -1,
        ordinal: 0x33,
    };
    let block = encode_block(Offset(0x21), 5, &[entry]);
    assert_eq!(block.len(), 4096);
    assert!(block[56..].iter().all(|byte| *byte == 0));
    assert_eq!(hex(&block[..56]), INDEX.concat());
}

#[rustfmt::skip]
const INDEX: [&str; 5] = [
    "434b49588541b7c4", // magic, CRC
    "0100010005000000", // version, entries, number
    "21000000000000000000000000000000", // base offset, reserved
    "1000000000200000", // offset and position
    "ffffffffffffffff3300000000000000", // largest timestamp before, ordinal, reserved
];
