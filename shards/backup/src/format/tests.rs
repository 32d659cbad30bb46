//! The bytes of FORMAT.md, written out, and what readers refuse. Another program has computed the bytes from that page.

use log::AbortedTransaction;
use metadata::{State, TopicId};
use net::builder::BatchBuilder;
use uuid::Uuid;

use super::*;

#[rustfmt::skip]
const SEGMENT: &[&str] = &[
    "434b5253010000006000000094d6e74e", // magic, version, flags, head length, checksum
    "02000000", // two blocks
    "010000000000000005000000000000003100000000000000", // block: base offset, end offset, largest timestamp
    "3200000033000000", // length, checksum
    "050000000000000009000000000000003100000000000000", // block: base offset, end offset, largest timestamp
    "3200000033000000", // length, checksum
    "01000000", // one aborted transaction
    "210000000000000002000000000000000700000000000000", // producer id, first offset, offset of the marker
];

#[rustfmt::skip]
const PACK: &[&str] = &[
    "434b504b010000006c000000c8e8fd9a", // magic, version, flags, head length, checksum
    "02000000", // two runs
    "0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a03000000", // topic id, partition
    "010000000000000005000000000000003100000000000000", // block: base offset, end offset, largest timestamp
    "3200000033000000", // length, checksum
    "0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b00000000", // topic id, partition
    "070000000000000008000000000000003100000000000000", // block: base offset, end offset, largest timestamp
    "3200000033000000", // length, checksum
];

#[rustfmt::skip]
const MANIFEST: &[&str] = &[
    "434b4d4601000000a000000059b9a498", // magic, version, flags, head length, checksum
    "01000000", // one page
    "000000000000000005000000000000005100000000000000", // base offset, end offset, bytes
    "ffffffffffffffff5300000000000000", // largest timestamp, time for retention
    "010000000000000001010101010101010101010101010101", // object: born, id
    "410000004200000043000000", // head length, body length, checksum
    "01000000", // one remote segment
    "060000000000000009000000000000005100000000000000", // base offset, end offset, bytes
    "ffffffffffffffff5300000000000000", // largest timestamp, time for retention
    "020000000000000002020202020202020202020202020202", // object: born, id
    "410000004200000043000000", // head length, body length, checksum
];

#[rustfmt::skip]
const METADATA: &[&str] = &[
    "434b4d440100000008000000e9dc7a33", // magic, version, flags, head length, checksum
    "736e617073686f74", // head
];

#[rustfmt::skip]
const RESTORE_POINT: &[&str] = &[
    "434b5054010000006a0000006ebddcc3", // magic, version, flags, head length, checksum
    "09000000000000001100000000000000", // number, term
    "0800000000000000070000000000000005000000000000000200000000000000", // last full restore point, last consistent one, last claim, oldest restore point
    "120000000000000013000000000000001400000000000000", // bytes behind, time, time of the last consistent restore point
    "150000001600000017000000", // interval, partitions behind, checksum of the restore point before
    "4c01000045d04528", // body: length, checksum
    "0002000000696403000000776879", // quality, cluster id, reason
    "01", // there are metadata
    "030000000000000003030303030303030303030303030303", // metadata: born, id
    "410000004200000043000000", // head length, body length, checksum
    "01000000", // one pack
    "040000000000000004040404040404040404040404040404", // pack: born, id
    "410000004200000043000000", // head length, body length, checksum
    "01000000", // one topic
    "0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0a0100000074", // id, name
    "02000000", // two partitions
    "00000000", // partition
    "01000000000000000500000000000000090000000000000006000000", // start, end of the remote segments, end, last leader epoch
    "61000000000000006200000000000000", // bytes in remote segments and in packs
    "03000000000000000400000000000000", // first restore point whose packs count, restore point of the last remote rewrite
    "01", // there is a manifest
    "050000000000000005050505050505050505050505050505", // manifest: born, id
    "410000004200000043000000", // head length, body length, checksum
    "02000000", // partition
    "070000000000000007000000000000000700000000000000ffffffff", // it is empty
    "000000000000000000000000000000000000000000000000000000000000000000", // no bytes, restore points or manifest
    "010000000b0b0b0b0b0b0b0b0b0b0b0b0b0b0b0b", // one removed topic
    "0100000004000000676f6e6504000000000000007100000000000000", // one deleted topic: name, restore point, time
    "010000000500000000000000", // one adoption
];

fn unhex(lines: &[&str]) -> Vec<u8> {
    let text = lines.concat();
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

fn topic(byte: u8) -> TopicId {
    TopicId(Uuid::from_bytes([byte; 16]))
}

fn reference(kind: Kind, born: u8) -> Reference {
    Reference {
        born: born.into(),
        id: [born; 16],
        kind,
        head_bytes: 0x41,
        body_bytes: 0x42,
        crc: 0x43,
    }
}

fn block(base: i64, end: i64, position: u64) -> Block {
    Block { base, end, max_timestamp: 0x31, position, bytes: 0x32, crc: 0x33 }
}

fn entry(base: i64, end: i64, object: Reference) -> Entry {
    Entry { base, end, bytes: 0x51, max_timestamp: -1, newest_ms: 0x53, object }
}

fn segment() -> SegmentHead {
    let aborted = AbortedTransaction { producer_id: 0x21, first_offset: 2, marker_offset: 7 };
    SegmentHead { blocks: vec![block(1, 5, 0), block(5, 9, 0x32)], aborted: vec![aborted] }
}

fn pack() -> PackHead {
    let first = Run { partition: (topic(0x0a), 3), block: block(1, 5, 0) };
    PackHead { runs: vec![first, Run { partition: (topic(0x0b), 0), block: block(7, 8, 0x32) }] }
}

fn manifest() -> Manifest {
    Manifest {
        pages: vec![entry(0, 5, reference(Kind::Manifest, 1))],
        segments: vec![entry(6, 9, reference(Kind::Segment, 2))],
    }
}

fn summary() -> Summary {
    Summary {
        number: 9,
        cluster: "id".into(),
        term: 0x11,
        time_ms: 0x13,
        interval_ms: 0x15,
        quality: Quality::Inconsistent,
        reason: "why".into(),
        behind_partitions: 0x16,
        behind_bytes: 0x12,
        previous_crc: 0x17,
        full: 8,
        consistent: 7,
        consistent_ms: 0x14,
        claim: 5,
        oldest: 2,
    }
}

fn changes() -> Changes {
    let state = PartitionState {
        start: 1,
        segments_end: 5,
        end: 9,
        epoch: 6,
        manifest: Some(reference(Kind::Manifest, 5)),
        segments_bytes: 0x61,
        packed_bytes: 0x62,
        packed_since: 3,
        rewritten_at: 4,
        corrupt: None,
        validated_from: None,
    };
    let partitions = vec![(0, state), (2, PartitionState::empty(7))];
    Changes {
        metadata: Some(reference(Kind::Metadata, 3)),
        packs: vec![reference(Kind::Pack, 4)],
        topics: vec![TopicChanges { id: topic(0x0a), name: "t".into(), partitions }],
        removed: vec![topic(0x0b)],
        deleted: vec![Deleted { name: "gone".into(), point: 4, time_ms: 0x71 }],
        adoptions: vec![5],
    }
}

fn restore_point(summary: &Summary, changes: &Changes) -> Vec<u8> {
    summary.encode(changes).0.concat()
}

/// Makes the checksum in the header right.
fn reseal(object: &mut [u8]) {
    let length = u32::from_le_bytes(object[8..12].try_into().unwrap()) as usize;
    let crc = crc32c::crc32c(&[&object[..12], &object[HEADER_BYTES..][..length]].concat());
    object[12..16].copy_from_slice(&crc.to_le_bytes());
}

fn contradicts<T>(read: Result<T, FormatError>) -> bool {
    matches!(read, Err(FormatError::Contradiction(_)))
}

#[test]
fn heads_are_pinned_and_read_back() {
    let pinned = |kind: Kind, head: &[u8], lines| {
        let ((sealed, crc), golden) = (kind.seal(head), unhex(lines));
        assert_eq!(sealed, golden, "{kind:?}");
        assert_eq!(kind.open(&[&golden[..], b"a body"].concat()), Ok((head, crc)));
        golden[HEADER_BYTES..].to_vec()
    };
    let head = pinned(Kind::Segment, &segment().encode(), SEGMENT);
    assert_eq!(SegmentHead::decode(&head), Ok(segment()));
    let head = pinned(Kind::Pack, &pack().encode(), PACK);
    assert_eq!(PackHead::decode(&head), Ok(pack()));
    let head = pinned(Kind::Manifest, &manifest().encode(), MANIFEST);
    assert_eq!(Manifest::decode(&head), Ok(manifest()));
    assert!(contradicts(MetadataHead::decode(&pinned(Kind::Metadata, b"snapshot", METADATA))));
    assert_eq!(MetadataHead::decode(&State::new().snapshot()).map(|it| it.0), Ok(State::new()));
}

#[test]
fn a_restore_point_is_pinned_and_read_back() {
    let ((chunks, crc), golden) = (summary().encode(&changes()), unhex(RESTORE_POINT));
    assert_eq!(chunks.concat(), golden);
    assert_eq!(Summary::decode_whole(&golden), Ok((summary(), changes(), crc)));
    assert_eq!(Summary::decode(&chunks[0]), Ok((summary(), golden.len() as u64)));
    for (byte, quality) in [(1, Quality::Consistent), (2, Quality::Claim)] {
        let summary = Summary { quality, ..summary() };
        let bytes = restore_point(&summary, &Changes::default());
        assert_eq!(bytes[QUALITY_AT], byte);
        let (read, changes, _) = Summary::decode_whole(&bytes).unwrap();
        assert_eq!((read, changes), (summary, Changes::default()));
    }
}

const QUALITY_AT: usize = HEADER_BYTES + 9 * 8 + 5 * 4;

#[test]
fn a_long_reason_is_cut_between_characters() {
    let reason = format!("a{}", "é".repeat(1000));
    let bytes = restore_point(&Summary { reason: reason.clone(), ..summary() }, &changes());
    let (read, _) = Summary::decode(&bytes[..SUMMARY_MAX_BYTES as usize]).unwrap();
    assert_eq!(read.reason, reason[..599]);
}

#[test]
fn keys_are_pinned() {
    assert_eq!(Summary::key(9), "points/00000000000000000009");
    let id = std::array::from_fn(|at| at as u8);
    let name = "00000000000000000007-000102030405060708090a0b0c0d0e0f";
    let kinds = [Kind::Segment, Kind::Pack, Kind::Manifest, Kind::Metadata];
    for (kind, directory) in kinds.into_iter().zip(["segments", "packs", "manifests", "metadata"]) {
        assert_eq!(Reference { id, ..reference(kind, 7) }.key(), format!("{directory}/{name}"));
    }
    assert_eq!(Reference::parse_name(name), Some((7, id)));
    for other in ["", "7-00", &name[1..], &format!("{name}0"), &name.replace('f', "g")] {
        assert_eq!(Reference::parse_name(other), None, "{other}");
    }
}

#[test]
fn every_cut_and_every_flipped_bit_is_refused() {
    let heads = [
        (Kind::Segment, SEGMENT),
        (Kind::Pack, PACK),
        (Kind::Manifest, MANIFEST),
        (Kind::Metadata, METADATA),
    ];
    for (kind, lines) in heads.into_iter().chain([(Kind::RestorePoint, RESTORE_POINT)]) {
        let error = |bytes: &[u8]| match kind {
            Kind::RestorePoint => Summary::decode_whole(bytes).err(),
            _ => kind.open(bytes).err(),
        };
        let good = unhex(lines);
        for at in 0..good.len() {
            assert!(error(&good[..at]).is_some(), "{kind:?} cut at {at}");
            for bit in 0..8 {
                let mut bad = good.clone();
                bad[at] ^= 1 << bit;
                let is_corruption = !matches!(error(&bad), None | Some(FormatError::Version(_)));
                assert!(is_corruption, "{kind:?}: bit {bit} of byte {at}");
            }
        }
    }
}

#[test]
fn a_head_or_body_of_another_length_is_refused_without_a_checksum() {
    let exact = |good: &[u8], is_read: fn(&[u8]) -> bool| {
        assert!(is_read(good) && !is_read(&[good, &[0]].concat()));
        assert!((0..good.len()).all(|cut| !is_read(&good[..cut])));
    };
    exact(&segment().encode(), |it| SegmentHead::decode(it).is_ok());
    exact(&pack().encode(), |it| PackHead::decode(it).is_ok());
    exact(&manifest().encode(), |it| Manifest::decode(it).is_ok());
    exact(&summary().encode(&changes()).0[1], |it| Changes::decode(it).is_ok());
}

#[test]
fn another_kind_version_or_object_is_refused() {
    let mut bytes = unhex(PACK);
    assert_eq!(Kind::Segment.open(&bytes), Err(FormatError::Magic));
    let (other, (head, crc)) = (reference(Kind::Pack, 1), Kind::Pack.open(&bytes).unwrap());
    assert!(contradicts(other.open(&bytes)));
    assert_eq!(Reference { crc, ..other }.open(&bytes), Ok(head));
    assert_eq!(other.body(), 0x51..0x93);
    bytes[4] = 2;
    reseal(&mut bytes);
    assert_eq!(Kind::Pack.open(&bytes), Err(FormatError::Version(2)));
}

#[test]
fn only_a_restore_point_with_corrupt_offsets_has_version_2() {
    let mut changes = changes();
    let state = &mut changes.topics[0].partitions[1].1;
    state.corrupt = Span::new(2, 4);
    let mut encoded = Vec::new();
    state.write(&mut encoded);
    assert!(encoded.ends_with(&unhex(&["02", "02000000000000000400000000000000"])));
    let bytes = restore_point(&summary(), &changes);
    assert_eq!(bytes[4..6], [2, 0]);
    assert_eq!(Summary::decode_whole(&bytes).map(|it| it.1), Ok(changes));
}

#[test]
fn contradictions_are_refused() {
    let first = block(1, 5, 0);
    for second in
        [block(6, 9, 0), block(4, 9, 0), block(5, 5, 0), Block { bytes: 0, ..block(5, 9, 0) }]
    {
        let head = SegmentHead { blocks: vec![first, second], ..segment() };
        assert!(contradicts(SegmentHead::decode(&head.encode())), "{second:?}");
    }
    for (base, end) in [(4, 9), (6, 6)] {
        let segments = vec![entry(base, end, reference(Kind::Segment, 2))];
        assert!(contradicts(Manifest::decode(&Manifest { segments, ..manifest() }.encode())));
    }
    for summary in [
        Summary { full: 0, ..summary() },
        Summary { full: 10, ..summary() },
        Summary { consistent: 10, ..summary() },
        Summary { claim: 10, ..summary() },
        Summary { oldest: 10, ..summary() },
    ] {
        assert!(contradicts(Summary::decode(&restore_point(&summary, &changes()))), "{summary:?}");
    }
    for (start, sealed, end) in [(-1, 0, 0), (2, 1, 3), (1, 3, 2)] {
        let mut changes = changes();
        changes.topics[0].partitions[0].1 =
            PartitionState { start, segments_end: sealed, end, ..Default::default() };
        assert!(contradicts(Summary::decode_whole(&restore_point(&summary(), &changes))));
    }
    let mut bytes = unhex(RESTORE_POINT);
    bytes[QUALITY_AT] = 3;
    reseal(&mut bytes);
    assert!(contradicts(Summary::decode(&bytes)));
}

#[test]
fn a_block_vouches_for_its_bytes_and_offsets() {
    let batch = BatchBuilder::new().record(1, None, Some(b"a")).record(2, None, Some(b"b"));
    let bytes = batch.build().unwrap().bytes;
    let good = Block { bytes: bytes.len() as u32, crc: crc32c::crc32c(&bytes), ..block(0, 2, 0) };
    assert!(good.matches(&bytes));
    assert_eq!(good.batches(bytes.clone()).map(|it| it.len()), Ok(1));
    for at in 0..bytes.len() {
        let mut bad = bytes.to_vec();
        bad[at] ^= 1;
        assert!(!good.matches(&bad) && !good.matches(&bytes[..at]), "byte {at}");
        assert!(contradicts(good.batches(bytes.slice(..at))), "cut at {at}");
    }
    for (base, end) in [(1, 3), (0, 1), (0, 3)] {
        assert!(contradicts(Block { base, end, ..good }.batches(bytes.clone())));
    }
}
