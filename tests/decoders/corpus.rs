//! What the encoders of this tree write, as seeds for mutations and fuzzers.
//!
//! The same on every machine: no clock, nothing random. The seeds of `wal` were taken from a running
//! broker once.

use backup::format::{
    Block, Changes, Deleted, Entry, Kind, Manifest, PackHead, PartitionState, Quality, Reference,
    Run, SegmentHead, Summary, TopicChanges,
};
use bytes::Bytes;
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::registry;
use net::schema::sample::{sample, Palette};
use raft::eraftpb::{Message, MessageType};
use rt::Shard;
use shards::coordinators::consumer_groups::records::{
    GroupValue, MemberValue, OffsetKey, OffsetValue, Record,
};
use shards::log::{
    encode_block, ActiveCheckpoint, BareEntry, ClosedFacts, EpochList, IndexEntry, LastBatch,
    LogCheckpoint, Offset, PartitionIdentity, Position, SegmentMap, StateChunks, StateFile,
};
use shards::metadata::{Command, Endpoint, Member, NewTopic, NodeId, ReplicaId, State, TopicId};
use shards::partition::control::Control;
use shards::partition::producers::{BatchInfo, Expiry, ProducerStates};
use uuid::Uuid;
use wal::{GroupId, Index, Term, Wal};

use crate::entries::simulated::{self, FILES, REACHED_BYTES, WAL_OPTIONS};

/// (decoder, name, bytes)
pub fn seeds() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let mut seeds = [requests(), responses()].concat();
    seeds.push(("batch", "plain", plain_batch()));
    seeds.push(("checkpoint", "active", checkpoint().encode(&IDENTITY)));
    let closed = LogCheckpoint { active: None, state_file: None, ..checkpoint() };
    seeds.push(("checkpoint", "closed", closed.encode(&IDENTITY)));
    seeds.push(("state", "one-chunk", state()));
    seeds.push(("map", "open", map(None).encode(&IDENTITY)));
    seeds.push(("map", "closed", map(Some(FACTS)).encode(&IDENTITY)));
    seeds.push(("raft_checkpoint", "one-voter", raft_checkpoint()));
    seeds.push(("raft_message", "heartbeat", raft_message()));
    let mut state = State::new();
    for (name, command) in commands() {
        seeds.push(("command", name, command.encode(1_700_000_000_000).to_vec()));
        let _ = state.apply(command, 1_700_000_000_000);
    }
    seeds.push(("snapshot", "small", state.snapshot().to_vec()));
    for (name, record) in offsets() {
        let (key, value) = record.encode();
        let bytes = [&[key.len() as u8][..], &key, &value.unwrap_or_default()].concat();
        seeds.push(("offsets", name, bytes));
    }
    seeds.push(("index", "two-blocks", index()));
    seeds.push(("producers", "two", producers()));
    seeds.push(("control", "log-start", Control::LogStart(42).encode()));
    let expiry = Expiry { leader_ms: 1_700_000_000_000, up_to: Index(7) };
    seeds.push(("control", "expiry", Control::Expiry(expiry).encode()));
    seeds.push(("subscription", "two-topics", subscription()));
    let metrics = [("a.total", &[("user", "x\"\n")][..], 2.0), ("b", &[], 0.5)];
    seeds.push(("telemetry", "two-sums", requests::telemetry::metrics(&metrics)));
    seeds.extend(directory());
    seeds.push(("segment", "closed", segment()));
    seeds.push(("replay", "a-leader-of-one", replay()));
    seeds.extend(connections());
    seeds.extend(logins());
    seeds.extend(access());
    seeds.extend(tiered_storage_and_restore());
    seeds.extend(objects());
    seeds.extend(restore_points());
    seeds
}

fn responses() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let palette = Palette { strings: &["orders", ""], blobs: &[b"\x01\x02\x03"] };
    let seed = |(name, key, version): (&'static str, u8, u8)| {
        let api = registry::find(key.into()).expect("a known API");
        let body = net::schema::sample::response(api, version.into(), &[1, 2, 1], &palette);
        ("response", name, [&[key, version][..], &body.expect("a shape")].concat())
    };
    [("fetch", 1, 12), ("metadata", 3, 12), ("offsets", 9, 5), ("versions", 18, 3)].map(seed).into()
}

/// Seeds that another version of a library would write otherwise: stored, and not compared.
pub fn compressed() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let batch = |codec: Codec| {
        let mut builder = BatchBuilder::new().codec(codec).producer(9, 3, 20);
        for nth in 0..20 {
            builder.push(1_700_000_000_000 + nth, Some(b"key"), Some(&[b'v'; 40]), &[]);
        }
        ("batch", codec.name(), builder.build().expect("a batch").bytes.to_vec())
    };
    [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd].map(batch).into()
}

const IDENTITY: PartitionIdentity = PartitionIdentity {
    topic: [7; 16],
    partition: 3,
    owner: wal::Owner { group: GroupId(0), replica: wal::ReplicaId(0) },
    generation: 0,
};

/// The newest version of every request, two of everything.
fn requests() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let blob = plain_batch();
    let palette = Palette { strings: &["topic", "group"], blobs: &[&blob] };
    let request = |api: &'static registry::Api| {
        let mut bytes = Vec::new();
        bytes.extend_from_slice(&(api.key as i16).to_be_bytes());
        bytes.extend_from_slice(&api.max.to_be_bytes());
        bytes.extend_from_slice(&[0, 0, 0, 1, 0, 2, b'i', b'd']);
        if api.is_flexible(api.max) {
            bytes.push(0);
        }
        bytes.extend_from_slice(&sample(api, api.max, &[2, 1], &palette).expect("a shape"));
        ("request", REQUESTS[(api.key as usize) % REQUESTS.len()], bytes)
    };
    registry::advertised().filter(|api| (api.key as usize) < REQUESTS.len()).map(request).collect()
}

/// Names by API key.
const REQUESTS: [&str; 24] = [
    "produce",
    "fetch",
    "list_offsets",
    "metadata",
    "4",
    "5",
    "6",
    "7",
    "offset_commit",
    "offset_fetch",
    "find_coordinator",
    "join_group",
    "heartbeat",
    "leave_group",
    "sync_group",
    "describe_groups",
    "list_groups",
    "sasl_handshake",
    "api_versions",
    "create_topics",
    "delete_topics",
    "delete_records",
    "init_producer_id",
    "offset_for_leader_epoch",
];

fn plain_batch() -> Vec<u8> {
    let builder = BatchBuilder::new().producer(9, 3, 20);
    let builder = builder.record(1_700_000_000_000, Some(b"key"), Some(b"value"));
    let headers: [(&str, Option<&[u8]>); 2] = [("name", Some(b"header")), ("none", None)];
    let builder = builder.record_with_headers(1_700_000_000_005, None, None, &headers);
    builder.build().expect("a batch").bytes.to_vec()
}

fn checkpoint() -> LogCheckpoint {
    let mut epochs = EpochList::new();
    epochs.assign(6, Offset(3));
    epochs.assign(9, Offset(40));
    LogCheckpoint {
        remote_start: None,
        generation: 1,
        flushed_index: Index(77),
        flushed_term: Term(9),
        next_offset: Offset(50),
        log_start: Offset(3),
        entries_start: Index(9),
        active: Some(ActiveCheckpoint {
            base_offset: Offset(30),
            first_index: Index(60),
            first_term: Term(6),
            sealed: Position(8000),
            written: Position(8192),
            batches: 17,
            first_timestamp: 5,
            max_timestamp: 99,
            max_timestamp_offset: Offset(44),
            last: Some(LastBatch { position: Position(7900), crc: 0x0102_0304 }),
        }),
        state_file: Some(StateFile {
            number: 2,
            length: 8192,
            crc: 0x0506_0708,
            producers_up_to: Index(70),
            last_epoch: 5,
        }),
        epochs,
        producers: Bytes::from_static(b"producers"),
    }
}

/// Without the zeros that fill its block.
fn state() -> Vec<u8> {
    let epochs = checkpoint().epochs.entries().to_vec();
    let chunks = StateChunks { epochs, producers: vec![Bytes::from_static(b"producers")] };
    let mut bytes = chunks.encode(&IDENTITY);
    bytes.truncate(4 + u32::from_le_bytes(bytes[..4].try_into().expect("4 bytes")) as usize);
    bytes
}

const FACTS: ClosedFacts = ClosedFacts {
    length: 12345,
    next_offset: Offset(130),
    last_index: Index(55),
    last_term: Term(7),
    batches: 4,
    max_timestamp: -1,
    max_timestamp_offset: Offset(0),
    closed_ms: 99,
    last: LastBatch { position: Position(12000), crc: 0x0506_0708 },
};

fn map(closed: Option<ClosedFacts>) -> SegmentMap {
    let bare = |index, body: &'static [u8]| BareEntry {
        index: Index(index),
        term: Term(6),
        offset: Offset(100),
        body: Bytes::from_static(body),
    };
    SegmentMap {
        base_offset: Offset(100),
        first_index: Index(50),
        first_term: Term(6),
        first_crc: 0x0102_0304,
        closed,
        bare: vec![bare(50, b""), bare(53, b"a log start")],
    }
}

/// Format 2: a membership of one voter behind 48 bytes, then one term.
fn raft_checkpoint() -> Vec<u8> {
    let voters = [0x0a, 1, 5];
    let mut bytes = vec![2, 0, 0, 0, voters.len() as u8, 0, 0, 0];
    for number in [9u64, 5, 77, 1, 1] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    bytes.extend_from_slice(&voters);
    for number in [9u64, 6] {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    bytes.extend_from_slice(b"the machine's bytes");
    bytes
}

fn raft_message() -> Vec<u8> {
    let mut message = Message { from: 1, to: 2, term: 3, commit: 4, ..Message::default() };
    message.set_msg_type(MessageType::MsgHeartbeat);
    raft::transport::encode(GroupId(7), &message, &[]).concat()
}

fn commands() -> Vec<(&'static str, Command)> {
    let endpoint =
        |name: &str| Endpoint { name: name.into(), host: "localhost".into(), port: 9092 };
    let topic = TopicId(Uuid::from_u128(0x77));
    vec![
        (
            "found",
            Command::FormCluster {
                cluster_id: Uuid::from_u128(0x1234),
                feature_level: 1,
                members: vec![Member {
                    node: NodeId(1),
                    uuid: Uuid::from_u128(0x99),
                    replica: ReplicaId(2),
                }],
            },
        ),
        ("admit", Command::AdmitNode { node: NodeId(3), node_uuid: Uuid::from_u128(0x98) }),
        (
            "register",
            Command::RegisterBroker {
                node: NodeId(1),
                node_uuid: Uuid::from_u128(0x99),
                endpoints: vec![endpoint("PLAINTEXT"), endpoint("OTHER")],
                rack: Some("rack".into()),
            },
        ),
        (
            "create",
            Command::CreateTopics {
                topics: vec![NewTopic {
                    id: topic,
                    name: "topic".into(),
                    partitions: vec![vec![NodeId(1)], vec![NodeId(1)]],
                    configs: vec![("retention.ms".into(), "7".into())],
                }],
            },
        ),
        ("move", Command::ReassignPartitions { partitions: vec![(GroupId(1), vec![NodeId(3)])] }),
        ("moved", Command::FinishReassignment { group: GroupId(1), began: 9 }),
        ("allocate", Command::AllocateProducerIds { node: NodeId(1) }),
        ("epochs", Command::ReserveEpochs { term: Term(20) }),
        ("delete", Command::DeleteTopics { topics: vec![TopicId(Uuid::from_u128(0x78))] }),
    ]
}

fn offsets() -> Vec<(&'static str, Record)> {
    let key = OffsetKey { group: "group".into(), topic: "topic".into(), partition: 3 };
    let value = OffsetValue {
        offset: 42,
        leader_epoch: 6,
        metadata: "metadata".into(),
        commit_timestamp: 1_700_000_000_000,
        expire_timestamp: -1,
        topic_id: Uuid::from_u128(7),
    };
    let member = MemberValue {
        member_id: "member".into(),
        instance_id: Some("instance".into()),
        client_id: "client".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout_ms: 60_000,
        session_timeout_ms: 45_000,
        subscription: Bytes::from_static(b"subscription"),
        assignment: Bytes::from_static(b"assignment"),
    };
    let group = GroupValue {
        protocol_type: "consumer".into(),
        generation: 5,
        protocol: Some("range".into()),
        leader: Some("member".into()),
        state_timestamp: 1_700_000_000_000,
        members: vec![member],
    };
    vec![
        ("offset", Record::Offset(key, Some(value))),
        ("group", Record::Group("group".into(), Some(group))),
    ]
}

fn index() -> Vec<u8> {
    let entry = |at: i64| IndexEntry {
        offset: Offset(at * 10),
        position: Position(at as u64 * 5000),
        max_timestamp_before: at * 100 - 1,
        ordinal: at as u32 * 2,
    };
    let entries = [entry(1), entry(2), entry(3)];
    let blocks = [encode_block(Offset(0), 0, &entries), encode_block(Offset(0), 1, &[entry(4)])];
    blocks.concat()
}

fn producers() -> Vec<u8> {
    let mut states = ProducerStates::new(Index(5));
    for (nth, producer) in [7, 9, 7].into_iter().enumerate() {
        let info = BatchInfo::new(producer, 3, nth as i32 * 10, 9);
        let index = Index(6 + nth as u64);
        states.appended(&info, nth as i64 * 10, index, 1_700_000_000_000);
        states.committed(index);
    }
    states.expired(Index(9), Expiry { leader_ms: 1_700_000_000_000, up_to: Index(2) });
    states.changes(Index(0), usize::MAX).bytes
}

/// Version 0: two topics, no user data.
fn subscription() -> Vec<u8> {
    b"\0\0\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff".to_vec()
}

/// What a first start writes, in the simulator.
fn directory() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    async fn write(shard: Shard) -> Vec<(&'static str, &'static str, Vec<u8>)> {
        let data = shard.create_dir("/data").await.expect("a folder");
        let layout = wal::layout::Layout::open(&shard, &(&data).into(), 1).await.expect("a layout");
        let node = Uuid::from_bytes(layout.node);
        bootstrap::Identity::load_or_create(&shard, &data, 1, node).await.expect("an identity");
        wal::probe::probe(&shard, &data).await.expect("a result");
        let mut seeds = Vec::new();
        let opened = Wal::open(&shard, data.clone(), WAL_OPTIONS, simulated::IDENTITY).await;
        opened.expect("a log").0.stop().await;
        for (which, name) in FILES.into_iter().enumerate() {
            let content = data.read(name).await.expect("a file");
            let content = if name == "reached" { content.slice(..REACHED_BYTES) } else { content };
            seeds.push(("directory", name, [&[which as u8][..], &content].concat()));
        }
        seeds
    }
    rt::sim::run(1, write)
}

fn segment() -> Vec<u8> {
    let mut log = plain_batch();
    let mut second = log.clone();
    // The base offset lies outside of the checksum.
    second[..8].copy_from_slice(&2i64.to_be_bytes());
    log.extend_from_slice(&second);
    let length = log.len() as u64;
    // The checksum of a batch stands at 17, as both batches have it.
    let crc = u32::from_be_bytes([log[17], log[18], log[19], log[20]]);
    let last = LastBatch { position: Position(length / 2), crc };
    let facts = ClosedFacts { length, next_offset: Offset(4), batches: 2, last, ..FACTS };
    let map = SegmentMap { base_offset: Offset(0), bare: Vec::new(), ..map(Some(facts)) };
    let map = map.encode(&IDENTITY);
    let lengths = [(log.len() as u16).to_le_bytes(), (map.len() as u16).to_le_bytes()];
    [&lengths.concat()[..], &log, &map, &index()].concat()
}

/// A replica of one voter with a checkpoint, a vote and two entries; then another frame.
fn replay() -> Vec<u8> {
    const OWNER: u8 = 1 << 4 | 5;
    let record = |kind: u8, index: u8, term: u8, body: &[u8]| {
        [&[kind, 0, OWNER, index, term, body.len() as u8][..], body].concat()
    };
    let mut descriptor = [0; 32];
    descriptor[0] = 1; // data
    descriptor[4] = 1; // records
    descriptor[24] = 4; // length
    let entry = [&descriptor[..], b"data"].concat();
    let vote = 5u64.to_le_bytes();
    [
        record(5, 76, 9, &raft_checkpoint()),
        record(1, 77, 9, &entry),
        record(3, 77, 9, &vote),
        vec![255],
        record(1, 78, 9, &entry),
    ]
    .concat()
}

fn connections() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    let mut frames = vec![100];
    for (_, _, request) in requests().iter().take(3) {
        frames.extend_from_slice(&(request.len() as i32).to_be_bytes());
        frames.extend_from_slice(request);
    }
    let http = b"\x20GET /metrics?x=1 HTTP/1.1\r\nhost: a\r\n\r\nPOST / HTTP/1.1\r\nhost: a\r\n\
        content-length: 2\r\n\r\nokPOST / HTTP/1.1\r\nhost: a\r\n\
        transfer-encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n";
    vec![
        ("connection", "frames", frames),
        ("connection", "http", http.to_vec()),
        ("connection", "tls", b"\x80\x16\x03\x01\x02\0\x01\0\x01\xfc\x03\x03".to_vec()),
    ]
}

/// An exchange of each mechanism, followed by a request that must not be served.
fn logins() -> Vec<(&'static str, &'static str, Vec<u8>)> {
    use kafka_protocol::messages::{
        MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
    };
    use net::client::encode_frame;
    let exchange = |mechanism: &'static str, tokens: &[&'static str]| {
        let (id, handshake) =
            (Default::default(), SaslHandshakeRequest::default().with_mechanism(mechanism.into()));
        let mut bytes = vec![100];
        bytes.extend(encode_frame(&id, 1, &handshake, 1).unwrap());
        for token in tokens {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from(*token));
            bytes.extend(encode_frame(&id, 2, &request, 2).unwrap());
        }
        bytes.extend(encode_frame(&id, 3, &MetadataRequest::default(), 9).unwrap());
        ("login", mechanism, bytes)
    };
    let bearer = "n,,\x01auth=Bearer eyJhbGciOiJSUzI1NiIsImtpZCI6ImsifQ.e30.AAAA\x01\x01";
    vec![
        exchange("PLAIN", &["al\0al\0secret"]),
        exchange("SCRAM-SHA-256", &["n,a=a=2C,n=a=2C,r=1,tokenauth=true", "c=biws,r=1,p=AAAA"]),
        exchange("OAUTHBEARER", &[bearer, "\x01"]),
        ("key_set", "rsa", crate::entries::logins::KEY_SET.to_vec()),
    ]
}

/// A user, an ACL, a quota and a delegation token.
fn access() -> [(&'static str, &'static str, Vec<u8>); 2] {
    use security::sasl::{Credential, Hash};
    use shards::metadata::access::*;
    let credentials = vec![Credential::of_salted(Hash::Sha256, b"salted", b"salt", 4096)];
    let grant = Grant {
        principal: "User:al".into(),
        host: Host::parse("10.0.0.0/8").unwrap(),
        operation: Operation::Read,
        allows: true,
    };
    let token = Token {
        owner: "al".into(),
        requester: "al".into(),
        renewers: vec!["bo".into()],
        issued_ms: 1,
        expires_ms: 2,
        max_ms: 3,
        fingerprint: "00".into(),
        credentials: Vec::new(),
    };
    let entity = QuotaEntity { user: QuotaName::Exact("al".into()), ..Default::default() };
    let changes = vec![
        Change::AddFirstUser("al".into(), credentials),
        Change::AddAcl(Acl { resource: Resource::Topic, is_prefix: true, name: "t".into(), grant }),
        Change::SetQuota(entity, Rate::Fetch, Limit::new(1e6)),
        Change::AddToken("id".into(), token.into()),
    ];
    let (command, mut state) = (Command::ChangeAccess { changes }, State::new());
    state.apply(command.clone(), 1).unwrap();
    [
        ("command", "access", command.encode(1).to_vec()),
        ("snapshot", "access", state.snapshot().to_vec()),
    ]
}

/// What format level 4 adds to the disks.
fn tiered_storage_and_restore() -> [(&'static str, &'static str, Vec<u8>); 5] {
    use shards::metadata::{Restore, RestoreStep, RestoredTopic, BUCKET_LEVEL};
    let tiered = LogCheckpoint { remote_start: Some(Offset(1)), ..checkpoint() };
    let (source, id) = (TopicId(Uuid::from_u128(0x77)), TopicId(Uuid::from_u128(0x78)));
    let topic = Some(RestoredTopic { source, id, name: "topic".into() });
    let restore = Restore { id: 7, point: 8, newest: 9, topic, ..Restore::default() };
    let step = RestoreStep::Begin { restore, epochs_max: Term(20), next_producer_id: 1000 };
    let (begin, mut state) = (Command::Restore { step }, State::new());
    state.apply(Command::SetFormatLevel { level: BUCKET_LEVEL }, 1).unwrap();
    state.apply(begin.clone(), 1).unwrap();
    let finish = Command::Restore { step: RestoreStep::Finish(7) };
    [
        ("checkpoint", "tiered", tiered.encode(&IDENTITY)),
        ("control", "local-start", Control::LocalLogStart(42).encode()),
        ("command", "restore", begin.encode(1).to_vec()),
        ("command", "restored", finish.encode(1).to_vec()),
        ("snapshot", "restore", state.snapshot().to_vec()),
    ]
}

fn reference(kind: Kind) -> Reference {
    Reference { born: 7, id: [9; 16], kind, head_bytes: 40, body_bytes: 100, crc: 0x0102_0304 }
}

fn objects() -> [(&'static str, &'static str, Vec<u8>); 6] {
    let body = plain_batch();
    let (bytes, crc) = (body.len() as u32, crc32c::crc32c(&body));
    let block = Block { base: 0, end: 2, max_timestamp: 99, position: 0, bytes, crc };
    let aborted =
        shards::log::AbortedTransaction { producer_id: 9, first_offset: 0, marker_offset: 2 };
    let segment = SegmentHead { blocks: vec![block], aborted: vec![aborted] }.encode();
    let run = Run { partition: (TopicId(Uuid::from_u128(0x77)), 3), block };
    let pack = PackHead { runs: vec![run] }.encode();
    let entry = |base, kind| Entry {
        base,
        end: base + 10,
        bytes: 100,
        max_timestamp: 99,
        newest_ms: 99,
        object: reference(kind),
    };
    let (pages, segments) = (vec![entry(0, Kind::Manifest)], vec![entry(10, Kind::Segment)]);
    let object = |name, kind: Kind, head: &[u8], body: &[u8]| {
        ("object", name, [&kind.seal(head).0[..], body].concat())
    };
    [
        object("segment", Kind::Segment, &segment, &body),
        object("segment-head", Kind::Segment, &segment, &[]),
        object("pack", Kind::Pack, &pack, &body),
        object("pack-head", Kind::Pack, &pack, &[]),
        object("manifest", Kind::Manifest, &Manifest { pages, segments }.encode(), &[]),
        object("metadata", Kind::Metadata, &State::new().snapshot(), &[]),
    ]
}

fn restore_points() -> [(&'static str, &'static str, Vec<u8>); 2] {
    let (id, manifest) = (TopicId(Uuid::from_u128(0x77)), Some(reference(Kind::Manifest)));
    let state = PartitionState { segments_end: 20, end: 25, manifest, ..PartitionState::empty(3) };
    let partitions = vec![(0, state), (1, PartitionState::empty(0))];
    let changes = Changes {
        metadata: Some(reference(Kind::Metadata)),
        packs: vec![reference(Kind::Pack)],
        topics: vec![TopicChanges { id, name: "topic".into(), partitions }],
        removed: vec![TopicId(Uuid::from_u128(0x78))],
        deleted: vec![Deleted { name: "gone".into(), point: 5, time_ms: 99 }],
        adoptions: vec![2],
    };
    let behind = Summary {
        number: 8,
        cluster: "cluster".into(),
        reason: "a partition has no leader".into(),
        full: 7,
        oldest: 1,
        ..Summary::default()
    };
    let full = Summary {
        quality: Quality::Consistent,
        reason: String::new(),
        full: 8,
        consistent: 8,
        ..behind.clone()
    };
    [
        ("restore_point", "full", full.encode(&changes).0.concat()),
        ("restore_point", "behind", behind.encode(&Changes::default()).0.concat()),
    ]
}
