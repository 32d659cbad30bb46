//! No request costs more memory or disk than its size and the stated limits allow, whatever it repeats.
//!
//! The requests come from the definitions of all APIs. `CHRONIK_COSTS_SEED` chooses other ones, and
//! `CHRONIK_COSTS_ELEMENTS` longer ones.

use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Subtopology, TaskIds, TaskOffset,
};
use kafka_protocol::messages::{
    ApiKey, OffsetFetchRequest, RequestKind, StreamsGroupHeartbeatRequest,
};
use kafka_protocol::protocol::StrBytes;
use net::builder::BatchBuilder;
use net::compress::Codec;
use net::registry::{advertised, Api};
use net::schema::sample::{stretched, Palette, Shape};
use requests::{streams, text};

use crate::hostile::{create, produce};
use crate::kept::{batch_of, commit, create_topic, init, join, subscribe};
use crate::metrics::{commit_to, scrape, value};
use crate::queues::streams_heartbeat;
use crate::support::confined::limit_memory;
use crate::support::length::short_or_long;
use crate::support::memory::Memory;
use crate::support::wire::{encode, Wire, TIMEOUT_MS};
use crate::support::{eventually, Broker};

const PARTITIONS: usize = 100;
const REQUEST_MAX_BYTES: usize = 6 << 20;
/// What one such request may add, with the state below. The limit of copied names alone is 256 MiB.
const MEMORY_MAX_BYTES: u64 = 320 << 20;
const STORED_MAX_BYTES: f64 = (32 << 20) as f64;
/// These remove what the others ask for.
const LAST: [ApiKey; 5] = [
    ApiKey::LeaveGroup,
    ApiKey::DeleteAcls,
    ApiKey::OffsetDelete,
    ApiKey::DeleteGroups,
    ApiKey::DeleteTopics,
];

/// A short name, and the longest ones of a topic and of a group.
fn names() -> [String; 3] {
    [8, 249, 32_000].map(|length| "n".repeat(length))
}

/// Each name is that of a group and of a transactional id, and of a topic if it can be.
fn large_state() -> Broker {
    let flags = "--shards 2 --acls-enabled=true --super-users User:ANONYMOUS --partitions-max 2000 \
                 --offsets-topic-num-partitions 4 --wal-budget-bytes 256MiB --request-memory-bytes 64MiB";
    let broker = Broker::start_on(
        |command| limit_memory(command, 1536 << 20),
        &Vec::from_iter(flags.split_whitespace()),
    );
    let (mut wire, names) = (Wire::connect(broker.port()), names());
    for topic in &names[..2] {
        assert_eq!(create_topic(&mut wire, topic, PARTITIONS as i32), 0);
        (0..500).for_each(|producer| {
            assert_eq!(produce(&mut wire, topic, batch_of(1000 + producer, 0)).0, 0)
        });
    }
    commit_to(&mut wire, "first", &names[0], 0);
    for name in &names {
        names[..2]
            .iter()
            .for_each(|topic| assert_eq!(commit(&mut wire, name, topic, PARTITIONS as i32), 0));
        assert_eq!(init(&mut wire, name).error_code, 0);
    }
    assert_eq!(
        (join(&mut wire, &names[1], 900_000), subscribe(&mut wire, &names[2], &names[1])),
        (0, 0)
    );
    broker
}

fn variable(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |it| it.parse().unwrap())
}

fn stored_bytes(broker: &Broker) -> f64 {
    value(&scrape(broker), "chronik_wal_bytes_total", &[]).unwrap()
}

fn send(broker: &Broker, api: &Api, version: i16, body: &[u8]) -> Option<usize> {
    let mut body = body.to_vec();
    if api.key == ApiKey::Produce {
        // It gets a response only with acks, which follow the transactional id.
        let id = body.iter().position(|byte| *byte == b'n').unwrap();
        let acks = id + body[id..].iter().take_while(|byte| **byte == b'n').count();
        body[acks..acks + 6].copy_from_slice(&[0xff, 0xff, 0, 0, 0x75, 0x30]);
    }
    Wire::connect(broker.port()).call_with(api.key, version, &body).map(|response| response.len())
}

/// For each name and each array of a request: bodies in which that array is long, with equal and with numbered elements.
fn requests(
    broker: &Broker,
    api: &Api,
    mut random: impl FnMut() -> u8,
) -> Vec<(String, i16, Bytes)> {
    let (mut all, batch) = (Vec::new(), batch_of(-1, -1));
    let names = names();
    let variants = names.iter().flat_map(|name| [(name, false), (name, true)]);
    // The short test gives each API one of the six variants.
    let step = short_or_long(6, 1);
    for (name, is_numbered) in variants.skip(api.key as usize % step).step_by(step) {
        let span = (api.max - api.served_min + 1) as u8;
        // The newest versions have the most arrays.
        let version = api.max - i16::from((random() % span).min(random() % span));
        let palette = Palette { strings: &[name], blobs: &[&batch] };
        let body = |choices: &[u8], shapes: &[Shape]| {
            stretched((api, version), choices, &palette, shapes).unwrap()
        };
        // Most numbers are refused early. Those with the longest response have come furthest.
        let tries = if LAST.contains(&api.key) { 0 } else { 24 };
        let choices = (0..tries).map(|_| [(); 32].map(|()| random()));
        let choices = choices
            .max_by_key(|it| send(broker, api, version, &body(it, &[]).0))
            .unwrap_or([0; 32]);
        let (shortest, arrays) = body(&choices, &[]);
        for long in 0..arrays {
            let mut shapes = vec![Shape { count: 1, is_numbered: true }; arrays];
            let inner = if long + 1 < arrays && random() < 128 { PARTITIONS } else { 1 };
            shapes[arrays - 1].count = inner;
            shapes[long] = Shape { count: 2, is_numbered };
            let step = body(&choices, &shapes).0.len() - shortest.len();
            let elements =
                variable("CHRONIK_COSTS_ELEMENTS", 20_000).min((256 << 20) / name.len() / 5);
            shapes[long].count = (elements / inner).min(REQUEST_MAX_BYTES / step);
            let counts = Vec::from_iter(shapes.iter().map(|it| it.count));
            let what = format!(
                "{:?} v{version}, names of {}, {counts:?}, numbered {is_numbered}",
                api.key,
                name.len()
            );
            all.push((what, version, body(&choices, &shapes).0));
        }
    }
    all
}

/// `send` makes a request with this many bytes and elements, and returns the size of the response.
fn assert_cheap(
    broker: &mut Broker,
    what: &str,
    (size, elements): (usize, usize),
    send: impl FnOnce(&Broker) -> Option<usize>,
) -> Option<usize> {
    Memory::forget_peak(broker.process());
    let (before, stored) = (Memory::of(broker.process()).peak_resident_bytes, stored_bytes(broker));
    let began = std::time::Instant::now();
    let response = send(broker);
    broker.assert_alive();
    let grown = Memory::of(broker.process()).peak_resident_bytes.saturating_sub(before);
    let (stored, took) = (stored_bytes(broker) - stored, began.elapsed());
    println!(
        "{what}: {size} bytes, answer {response:?}, {} MiB, {stored} stored, {took:?}",
        grown >> 20
    );
    assert!(grown < MEMORY_MAX_BYTES && stored < STORED_MAX_BYTES, "{what}");
    // The state, what the request has named, and a message for each element.
    assert!(response.unwrap_or(0) < (3 << 20) + 3 * size + 520 * elements, "{what}");
    response
}

#[test]
fn no_request_of_any_api_exhausts_a_node_with_large_state() {
    let mut seed = variable("CHRONIK_COSTS_SEED", 1) as u64;
    let mut random = move || {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (seed >> 56) as u8
    };
    let (mut broker, mut apis) = (large_state(), Vec::from_iter(advertised()));
    apis.sort_by_key(|api| LAST.iter().position(|last| *last == api.key));
    let (mut responded, mut asked) = (0, 0);
    for api in apis {
        for (what, version, body) in requests(&broker, api, &mut random) {
            let elements = net::schema::check(api, version, &body).unwrap_or(0) as usize;
            let response = assert_cheap(&mut broker, &what, (body.len(), elements), |broker| {
                send(broker, api, version, &body)
            });
            (responded, asked) = (responded + usize::from(response.is_some()), asked + 1);
        }
    }
    assert!(
        asked > short_or_long(50, 300) && 10 * responded > 8 * asked,
        "{responded} of {asked} have reached their handlers"
    );
}

/// Adds an element with this name and number to one array of a heartbeat.
type Stretch = fn(&mut StreamsGroupHeartbeatRequest, String, i32);

fn first(request: &mut StreamsGroupHeartbeatRequest) -> &mut Subtopology {
    &mut request.topology.as_mut().unwrap().subtopologies[0]
}

fn offset(partition: i32) -> TaskOffset {
    TaskOffset::default().with_subtopology_id("0".into()).with_partition(partition).with_offset(1)
}

/// A generated topology would be invalid. The arrays of tasks are sent after the member has joined.
const STREAMS_ARRAYS: [(&str, Stretch); 11] = [
    ("subtopologies", |it, name, number| {
        let more = streams::subtopology(&number.to_string()).with_source_topics(vec![text(&name)]);
        it.topology.as_mut().unwrap().subtopologies.push(more);
    }),
    ("sources", |it, name, _| first(it).source_topics.push(text(&name))),
    ("changelogs", |it, name, _| {
        first(it).state_changelog_topics.push(streams::internal_topic(&name))
    }),
    ("sinks", |it, name, _| first(it).repartition_sink_topics.push(text(&name))),
    ("repartitions", |it, name, _| {
        first(it).repartition_source_topics.push(streams::internal_topic(&name))
    }),
    ("configs", |it, key, _| {
        first(it).state_changelog_topics[0].topic_configs.push(streams::pair(&key, ""))
    }),
    ("copartitions", |it, _, _| {
        let group = CopartitionGroup::default().with_source_topics(vec![0]);
        first(it).copartition_groups.push(group);
    }),
    ("tags", |it, key, _| it.client_tags.get_or_insert_default().push(streams::pair(&key, ""))),
    ("tasks", |it, _, number| {
        let tasks =
            TaskIds::default().with_subtopology_id("0".into()).with_partitions(vec![number]);
        it.active_tasks.get_or_insert_default().push(tasks);
        (it.standby_tasks, it.warmup_tasks) = (Some(Vec::new()), Some(Vec::new()));
    }),
    ("task offsets", |it, _, number| it.task_offsets.get_or_insert_default().push(offset(number))),
    ("task ends", |it, _, number| it.task_end_offsets.get_or_insert_default().push(offset(number))),
];

#[test]
fn no_request_of_a_streams_group_exhausts_a_node_with_large_state() {
    let (mut broker, names) = (large_state(), names());
    let mut wire = Wire::connect(broker.port());
    let mut assert_responds = |what: &str, key: ApiKey, request: RequestKind, elements| {
        let mut body = BytesMut::new();
        request.encode(&mut body, 1).unwrap();
        let reply = assert_cheap(&mut broker, what, (body.len(), elements), |broker| {
            Wire::connect(broker.port()).call_with(key, 1, &body).map(|response| response.len())
        });
        assert!(reply.is_some(), "{what}");
    };
    // The number of elements is just within the limits of a topology, or of a request.
    let variants = [(8, 990, true), (8, 9_990, true), (8, 50_000, false), (240, 3_900, true)];
    for (array, (name, stretch)) in STREAMS_ARRAYS.into_iter().enumerate() {
        let chosen =
            variants.into_iter().cycle().skip(array).take(short_or_long(1, variants.len()));
        for (length, count, is_numbered) in chosen {
            let group = format!("{}-{length}-{count}", name.replace(' ', "-"));
            let mut request = streams::join(&group, "a", &names[0]);
            if name.starts_with("task") {
                let joined = streams_heartbeat(&mut wire, &request);
                request = streams::stay(&group, "a", joined.member_epoch);
            }
            for number in (1..=count).map(|it| if is_numbered { it } else { 1 }) {
                stretch(&mut request, format!("{number:0length$}"), number);
            }
            assert_responds(&group, ApiKey::StreamsGroupHeartbeat, request.into(), count as usize);
            let describe = streams::describe(vec![group.clone(); 20_000]);
            assert_responds(
                "its description",
                ApiKey::StreamsGroupDescribe,
                describe.into(),
                20_000,
            );
        }
    }
    // Each group takes a round trip between shards, which is slow on a busy machine.
    let describe = streams::describe(Vec::from_iter((0..2_000).map(|it| it.to_string())));
    assert_responds("unknown groups", ApiKey::StreamsGroupDescribe, describe.into(), 2_000);
}

#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn clients_that_do_not_read_large_responses_take_turns() {
    let broker = large_state();
    let (mut wire, group) = (Wire::connect(broker.port()), &names()[0]);
    for topic in (0..20).map(|number| format!("more-{number}")) {
        assert_eq!(
            (create_topic(&mut wire, &topic, 80), commit(&mut wire, group, &topic, 80)),
            (0, 0)
        );
    }
    let all = OffsetFetchRequest::default()
        .with_group_id(StrBytes::from(group.clone()).into())
        .with_topics(None);
    let request = encode(ApiKey::OffsetFetch, 7, 0, &all);
    Memory::forget_peak(broker.process());
    let before = Memory::of(broker.process()).peak_resident_bytes;
    let ask = |_| {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, broker.port())).unwrap();
        stream.write_all(&[&(request.len() as u32).to_be_bytes(), &request[..]].concat()).unwrap();
        stream
    };
    let silent = Vec::from_iter((0..300).map(ask));
    eventually("one is closed", || {
        value(&scrape(&broker), "chronik_connections_stalled_closed_total", &[]).unwrap() > 0.0
    });
    commit_to(&mut wire, "first", group, 1);
    let grown = Memory::of(broker.process()).peak_resident_bytes - before;
    assert!(grown < MEMORY_MAX_BYTES, "{} MiB for {} answers of 7 MiB", grown >> 20, silent.len());
}

#[test]
fn a_request_with_many_batches_decompresses_only_so_much() {
    let broker = Broker::start();
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "keyed", &[("cleanup.policy", "compact")]);
    let batch =
        BatchBuilder::new().codec(Codec::Zstd).record(1, Some(b"key"), Some(&vec![0; 30 << 20]));
    let batches = vec![(0, batch.build().unwrap().bytes); 100];
    let request = requests::produce_each("keyed", batches, TIMEOUT_MS);
    let response = wire.request(9, &request);
    let codes =
        Vec::from_iter(response.responses[0].partition_responses.iter().map(|it| it.error_code));
    assert_eq!(codes, [&[0; 3][..], &[19; 97]].concat());
}
