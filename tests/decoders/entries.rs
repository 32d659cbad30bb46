//! Every decoder of bytes that somebody else wrote (a client, a peer, a disk that rots), as one
//! function each.
//!
//! `main.rs` beside it drives them with seeded mutations in `cargo test`; `fuzz/` hands them to
//! libFuzzer. A decoder may refuse; it must not panic, hang, or allocate by a number that it read.
//! What is read is written again where there is an encoder, and must be the same.

use backup::format::{
    self as objects, Changes, Kind, Manifest, MetadataHead, PackHead, SegmentHead, HEADER_BYTES,
};
use bytes::Bytes;
use net::batch::Batches;
use net::compress::Codec;
use net::record_scan::{recompress, scan, Target};
use net::record_summary::{summary, Summary};
use net::records::DecompressedRecords;
use net::{header, schema, RequestKind};
use shards::coordinators::consumer_groups::records::Record;
use shards::coordinators::consumer_groups::subscription;
use shards::log::{
    find_stored, BatchHead, IndexBlock, LogCheckpoint, Offset, PartitionIdentity, Seek, SegmentMap,
    StateChunks, INDEX_BLOCK_BYTES,
};
use shards::metadata::{Command, State};
use shards::partition::control::Control;
use shards::partition::producers::ProducerStates;
use wal::format::{FileHeader, Laxness, Pointer, BLOCK_BYTES};
use wal::{FrameNumber, Index, Scan, Step};

#[cfg(feature = "schema-registry")]
#[path = "formats.rs"]
pub mod formats;
#[path = "logins.rs"]
pub mod logins;
#[path = "simulated.rs"]
pub mod simulated;

pub type Decoder = fn(&[u8]);

pub const DECODERS: &[(&str, Decoder)] = &[
    ("request", request),
    ("response", response),
    ("batch", batch),
    ("wal", wal_file),
    ("checkpoint", checkpoint),
    ("state", state),
    ("map", map),
    ("raft_checkpoint", raft_checkpoint),
    ("raft_message", raft_message),
    ("command", command),
    ("snapshot", snapshot),
    ("offsets", offsets),
    ("index", index),
    ("producers", producers),
    ("control", control),
    ("subscription", subscription),
    ("telemetry", telemetry),
    ("object", object),
    ("restore_point", restore_point),
    ("directory", simulated::directory),
    ("segment", simulated::segment),
    ("replay", simulated::replay),
    ("connection", simulated::connection),
    ("login", logins::login),
    ("key_set", logins::key_set),
    ("kerberos_rules", logins::kerberos_rules),
    ("revocations", logins::revocations),
    #[cfg(feature = "schema-registry")]
    ("schema", formats::schema),
];

/// Bytes that a batch may decompress to here.
const UNFOLDED_BYTES: usize = 1 << 20;

/// A request frame without its length.
pub fn request(bytes: &[u8]) {
    let mut body = Bytes::copy_from_slice(bytes);
    let Ok(header) = header::decode_request_header(&mut body) else { return };
    if schema::check(header.api, header.version, &body).is_ok() {
        let _ = RequestKind::decode(header.api.key, &mut body, header.version);
    }
}

/// An API key and a version, each in one byte, and the body of a response.
pub fn response(bytes: &[u8]) {
    let [key, version, body @ ..] = bytes else { return };
    let Some(api) = net::registry::find(i16::from(*key)) else { return };
    let _ = schema::responses::decode(api, i16::from(*version), &mut Bytes::copy_from_slice(body));
}

/// Record batches as a Produce carries them.
pub fn batch(bytes: &[u8]) {
    if let Ok(head) = BatchHead::parse(bytes) {
        let whole = bytes.get(..head.length as usize).unwrap_or(bytes);
        assert!(head.next_offset() > head.base_offset);
        let _ = head.verify_crc(whole);
    }
    for batch in Batches::new(Bytes::copy_from_slice(bytes)).flatten() {
        let _ = (batch.check_crc(), batch.check_fields());
        let mut seen = 0;
        let mut all = Summary { earliest_ms: i64::MAX, latest_ms: i64::MIN, all_have_keys: true };
        let scanned = scan(&batch, UNFOLDED_BYTES, |record| {
            seen += 1;
            all.earliest_ms = all.earliest_ms.min(record.timestamp);
            all.latest_ms = all.latest_ms.max(record.timestamp);
            all.all_have_keys &= record.has_key;
            std::ops::ControlFlow::Continue(())
        });
        if let Some(summary) = summary(&batch) {
            assert_eq!(scanned.map(|()| all), Ok(summary));
        }
        if let Ok(decompressed) = DecompressedRecords::new(&batch, UNFOLDED_BYTES) {
            let read = decompressed.iter().map_while(Result::ok);
            let sound = read.take_while(|record| record.check_headers().is_ok()).count();
            assert_eq!(seen, sound, "{scanned:?}");
        }
        let target = Target { codec: Codec::Lz4, level: None, batch_max_bytes: 2 * UNFOLDED_BYTES };
        let _ = recompress(&batch, target, UNFOLDED_BYTES, |_| ());
    }
}

/// A file of the write-ahead log from its beginning on.
pub fn wal_file(bytes: &[u8]) {
    let _ = Pointer::decode(bytes);
    let block = bytes.get(..BLOCK_BYTES as usize).unwrap_or(bytes);
    let Ok(header) = FileHeader::decode(block) else { return };
    let mut scan = Scan::new(vec![header], Laxness::default());
    let mut last = FrameNumber(0);
    loop {
        match scan.step() {
            Step::Read { file, position, length } => {
                let from = usize::try_from(position).map_or(bytes.len(), |at| at.min(bytes.len()));
                let to = from.saturating_add(length as usize).min(bytes.len());
                scan.supply(file, position, Bytes::copy_from_slice(&bytes[from..to]));
            }
            Step::Frame(frame) => {
                assert!(frame.header.number > last, "frames rise");
                last = frame.header.number;
                let _ = frame.records().count();
            }
            Step::Lost(lost) => assert!(lost.last >= last, "frames rise"),
            Step::Finished(_) => return,
        }
    }
}

/// Calls `decode` with the bytes as they are, and with their checksum made right.
fn sealed(bytes: &[u8], decode: impl Fn(&Bytes)) {
    decode(&Bytes::copy_from_slice(bytes));
    let body = &bytes[..bytes.len().saturating_sub(4)];
    decode(&[body, &crc32c::crc32c(body).to_le_bytes()].concat().into());
}

/// The topic and the partition of a checkpoint or map, where `PREAMBLE` says.
fn identity(bytes: &[u8]) -> PartitionIdentity {
    let topic = bytes[8..24].try_into().expect("16 bytes");
    let partition = i32::from_le_bytes(bytes[24..28].try_into().expect("4 bytes"));
    PartitionIdentity::new(topic, partition, wal::Owner::default())
}

/// The log's part of a group checkpoint.
pub fn checkpoint(bytes: &[u8]) {
    sealed(bytes, |bytes| {
        if let Ok(checkpoint) = LogCheckpoint::decode(bytes, None) {
            let again = Bytes::from(checkpoint.encode(&identity(bytes)));
            assert_eq!(LogCheckpoint::decode(&again, None), Ok(checkpoint));
        }
    });
}

/// A state file of one chunk, as it is and with its checksum made right.
pub fn state(bytes: &[u8]) {
    let mut sealed = bytes.to_vec();
    let length = bytes.first_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize);
    if let Some(chunk) = sealed.get_mut(4..).and_then(|rest| rest.get_mut(..length))
        && let Some((body, crc)) = chunk.split_last_chunk_mut::<4>()
    {
        *crc = crc32c::crc32c(body).to_le_bytes();
    }
    for bytes in [Bytes::copy_from_slice(bytes), Bytes::from(sealed)] {
        if let Ok(chunks) = StateChunks::decode(&bytes, None) {
            let again = match bytes.get(4..) {
                Some(chunk) => Bytes::from(chunks.encode(&identity(chunk))),
                None => bytes,
            };
            assert_eq!(StateChunks::decode(&again, None), Ok(chunks));
        }
    }
}

/// A `.map` file.
pub fn map(bytes: &[u8]) {
    sealed(bytes, |bytes| {
        if let Ok(map) = SegmentMap::decode(bytes, None) {
            let again = map.encode(&identity(bytes));
            assert_eq!(SegmentMap::decode(&again, None), Ok(map));
        }
    });
}

/// The body of a checkpoint record: Raft's head, and a machine's bytes behind it.
pub fn raft_checkpoint(bytes: &[u8]) {
    let _ = raft::decode_checkpoint(&Bytes::copy_from_slice(bytes));
}

/// A frame between the replicas of a group.
pub fn raft_message(bytes: &[u8]) {
    let _ = raft::transport::decode(&Bytes::copy_from_slice(bytes));
}

/// A command of the metadata group.
pub fn command(bytes: &[u8]) {
    if let Ok((now_ms, command)) = Command::decode(bytes) {
        let again = command.encode(now_ms);
        assert_eq!(Command::decode(&again), Ok((now_ms, command)));
    }
}

/// A snapshot of the metadata group.
pub fn snapshot(bytes: &[u8]) {
    sealed(bytes, |bytes| {
        if let Ok(state) = State::restore(bytes) {
            let again = state.snapshot();
            assert_eq!(State::restore(&again).map(|state| state.snapshot()), Ok(again));
        }
    });
}

/// A record of `__consumer_offsets`: one byte says how long the key is, 255 that there is no value.
pub fn offsets(bytes: &[u8]) {
    let Some((length, rest)) = bytes.split_first() else { return };
    let (key, value) = match rest.split_at_checked(usize::from(*length)) {
        Some((key, value)) => (key, Some(value)),
        None => (rest, None),
    };
    if let Ok(record) = Record::decode(key, value) {
        let raw = record.encode();
        assert_eq!(Record::decode(&raw.0, raw.1.as_deref()), Ok(record));
    }
}

/// A stored index, whole, as it is and with the checksums of its blocks made right.
pub fn index(bytes: &[u8]) {
    let mut sealed = bytes.to_vec();
    for block in sealed.as_chunks_mut::<INDEX_BLOCK_BYTES>().0 {
        let crc = crc32c::crc32c(&block[8..]);
        block[4..8].copy_from_slice(&crc.to_le_bytes());
    }
    let Some(base) = bytes.get(16..24).and_then(|base| base.try_into().ok()) else { return };
    // Segments lie where offsets can be: below what 63 bits hold, by more than one segment.
    let base = Offset(i64::from_le_bytes(base).clamp(0, i64::MAX >> 1));
    for bytes in [bytes, &sealed] {
        for (number, block) in bytes.chunks(INDEX_BLOCK_BYTES).enumerate() {
            if let Ok(block) = IndexBlock::verify(block, base, number as u32) {
                assert_eq!(block.iter().count(), block.entry_count());
            }
        }
        for seek in [0, base.0, base.0 + 1000, i64::MAX] {
            let _ = find_stored(bytes, base, Seek::Offset(Offset(seek)));
            let _ = find_stored(bytes, base, Seek::Time(seek));
        }
    }
}

/// The states of a partition's producers, in one chunk.
pub fn producers(bytes: &[u8]) {
    if let Ok(states) = ProducerStates::restore(&[bytes]) {
        let again = states.changes(Index(0), usize::MAX).bytes;
        assert_eq!(ProducerStates::restore(&[again]), Ok(states));
    }
}

/// A control entry of a partition.
pub fn control(bytes: &[u8]) {
    if let Ok(control) = Control::decode(bytes) {
        assert_eq!(control.encode(), bytes);
    }
}

/// What a member of a group subscribes to.
pub fn subscription(bytes: &[u8]) {
    if let Ok(topics) = subscription::topics(bytes) {
        assert!(topics.iter().map(String::len).sum::<usize>() <= bytes.len());
    }
}

/// The metrics that a client pushes. Each series stays one line with the clients' prefix.
pub fn telemetry(bytes: &[u8]) {
    use shards::metrics::telemetry::otlp::{decode, PREFIX, SERIES_MAX};
    let series = decode(bytes, |_| true).unwrap_or_default().series;
    assert!(series.len() <= SERIES_MAX);
    for (name, labels, value) in series {
        assert!(
            name.starts_with(PREFIX)
                && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_')
        );
        assert!(value.is_finite() && !labels.contains('\n') && !labels.starts_with("user="));
    }
}

/// An object in a bucket other than a restore point. All behind its header is also taken as a head with a right checksum.
pub fn object(bytes: &[u8]) {
    let rest = bytes.get(HEADER_BYTES..).unwrap_or_default();
    for kind in [Kind::Segment, Kind::Pack, Kind::Manifest, Kind::Metadata] {
        if let Ok((head, _)) = kind.open(bytes) {
            assert!(rest.starts_with(head));
        }
    }
    if let Ok(head) = SegmentHead::decode(rest) {
        assert_eq!(head.encode(), rest);
    }
    if let Ok(head) = PackHead::decode(rest) {
        assert_eq!(head.encode(), rest);
    }
    if let Ok(head) = Manifest::decode(rest) {
        assert_eq!(head.encode(), rest);
    }
    sealed(rest, |head| drop(MetadataHead::decode(head)));

    // With a body: the batches of each block, as if its checksum were right.
    let Some((head, body)) = head_and_body(bytes) else { return };
    let blocks = SegmentHead::decode(head).map(|it| it.blocks).unwrap_or_default();
    let runs = PackHead::decode(head).map(|it| it.runs).unwrap_or_default();
    for block in blocks.into_iter().chain(runs.into_iter().map(|run| run.block)) {
        let from = body.get(block.position as usize..).unwrap_or_default();
        let bytes = from.get(..block.bytes as usize).unwrap_or(from);
        let _ = (block.matches(bytes), block.batches(Bytes::copy_from_slice(bytes)));
    }
}

/// The parts of an object, by the length in its header.
fn head_and_body(object: &[u8]) -> Option<(&[u8], &[u8])> {
    let (header, rest) = object.split_at_checked(HEADER_BYTES)?;
    rest.split_at_checked(u32::from_le_bytes(*header[8..].first_chunk()?) as usize)
}

/// A restore point in a bucket, as it is and with the length of its body and both checksums made right.
pub fn restore_point(bytes: &[u8]) {
    /// In the head, behind nine long numbers and three short ones.
    const BODY_FACTS: std::ops::Range<usize> = 84..92;
    let read = |bytes: &[u8]| {
        let start = objects::Summary::decode(bytes);
        let Ok((summary, changes, _)) = objects::Summary::decode_whole(bytes) else { return };
        assert!(start.is_ok_and(|(same, length)| same == summary && length <= bytes.len() as u64));
        // A writer has its own id, which is short, and cuts the reason.
        let summary = objects::Summary { cluster: String::new(), ..summary };
        let (again, same, _) =
            objects::Summary::decode_whole(&summary.encode(&changes).0.concat()).unwrap();
        assert!(summary.reason.starts_with(&again.reason));
        assert_eq!(
            (objects::Summary { reason: summary.reason.clone(), ..again }, same),
            (summary, changes)
        );
    };
    read(bytes);
    let Some((head, body)) = head_and_body(bytes) else { return };
    let _ = Changes::decode(body);
    let mut head = head.to_vec();
    if let Some(facts) = head.get_mut(BODY_FACTS) {
        let numbers = [body.len() as u32, crc32c::crc32c(body)];
        facts.copy_from_slice(&numbers.map(u32::to_le_bytes).concat());
    }
    read(&[&Kind::RestorePoint.seal(&head).0[..], body].concat());
}
