//! Options have the effect that the reference promises, seen from a client's side.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{ApiKey, MetadataRequest};

use crate::clients::read_all;
use crate::hostile::{batch, create, produce};
use crate::support::http::get;
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{eventually, Broker};

fn metadata(wire: &mut Wire, topic: &str) -> (i16, usize) {
    let response = wire.request(9, &requests::metadata(&[topic]));
    (response.topics[0].error_code, response.topics[0].partitions.len())
}

#[test]
fn topics_come_into_being_as_configured() {
    let broker = Broker::start_with(&["--num-partitions", "3"]);
    assert_eq!(metadata(&mut Wire::connect(broker.port()), "new"), (0, 3));
    let broker = Broker::start_with(&["--auto-create-topics-enable", "false"]);
    assert_eq!(metadata(&mut Wire::connect(broker.port()), "new"), (3, 0));
}

#[test]
fn topics_stay_when_deletion_is_off() {
    let broker = Broker::start_with(&["--delete-topic-enable", "false"]);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "kept", &[]);
    let response = wire.request(6, &requests::delete_topic("kept", TIMEOUT_MS, 6));
    assert_eq!(response.responses[0].error_code, 73);
    assert_eq!(metadata(&mut wire, "kept"), (0, 1));
}

#[test]
fn one_response_is_no_larger_than_the_broker_allows() {
    let broker = Broker::start_with(&["--fetch-max-bytes", "2000"]);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "read", &[]);
    let one = batch(&[&[b'x'; 600]]);
    for offset in 0..10 {
        assert_eq!(produce(&mut wire, "read", one.clone()), (0, offset));
    }
    let request =
        requests::fetch("read", 0, 0, 1 << 20).with_max_bytes(1 << 20).with_max_wait_ms(100);
    let response = wire.request(12, &request);
    let records = response.responses[0].partitions[0].records.clone().unwrap_or_default();
    assert_eq!(records.len(), 2000 / one.len() * one.len());
}

#[test]
fn connections_are_limited_in_number() {
    let broker = Broker::start_with(&["--max-connections", "2"]);
    let mut first = Wire::connect(broker.port());
    let mut second = Wire::connect(broker.port());
    assert_eq!(metadata(&mut first, "a").0, 0);
    assert_eq!(metadata(&mut second, "a").0, 0);
    Wire::connect(broker.port()).assert_closed("one connection too many");
    drop(second);
    let request = MetadataRequest::default();
    let responses = || Wire::connect(broker.port()).call(ApiKey::Metadata, 9, &request).is_some();
    eventually("there is room again", responses);
}

#[test]
fn an_idle_connection_is_closed() {
    const IDLE: Duration = Duration::from_secs(2);
    let broker = Broker::start_with(&["--connections-max-idle-ms", "2s"]);
    let mut wire = Wire::connect(broker.port());
    let since = Instant::now();
    wire.call(ApiKey::Metadata, 9, &MetadataRequest::default()).expect("an answer");
    wire.assert_closed("an idle connection");
    assert!(since.elapsed() > IDLE / 2, "closed after {:?}", since.elapsed());
}

#[test]
fn connections_are_limited_by_address_and_while_running() {
    let limits = ["--max-connections-per-ip", "2", "--max-connections-per-ip-overrides"];
    let broker = Broker::start_with(&[&limits[..], &["127.0.0.9:1"]].concat());
    let from = |last: u8| Wire::connect_from(Ipv4Addr::new(127, 0, 0, last), broker.port());
    let mut kept = [from(5), from(5), from(9)];
    for wire in &mut kept {
        // It has a response, so it is counted: the shards accept in no order.
        assert_eq!(metadata(wire, "a").0, 0);
    }
    from(5).assert_closed("the third of an address that may have two");
    from(9).assert_closed("the second of an address that may have one");
    broker.wait_for_line("connection refused: max.connections.per.ip = 2 is reached");
    let mut other = from(2);
    for wire in &mut kept {
        assert_eq!(metadata(wire, "a").0, 0, "who was there is served on");
    }
    let metrics = get(broker.port(), "/metrics").body;
    let refused = "chronik_connections_over_limit_total{limit=\"max_connections_per_ip\"} 2\n";
    assert!(metrics.contains(refused), "{metrics}");
    // Dynamic, as in Kafka: no restart, and the connections that are there stay.
    alter(&mut other, "max.connections.per.ip", "3");
    assert_eq!(metadata(&mut from(5), "a").0, 0);
    alter(&mut other, "max.connections", "1");
    from(3).assert_closed("more than the broker may have in all");
    assert_eq!(metadata(&mut other, "a").0, 0);
}

/// Sets a dynamic configuration of all brokers.
fn alter(wire: &mut Wire, name: &'static str, value: &'static str) {
    let response = wire.request(1, &requests::set_config(requests::ALL_BROKERS, name, value));
    assert_eq!(response.responses[0].error_code, 0, "{:?}", response.responses[0]);
}

#[test]
fn a_request_over_the_limit_closes_its_connection() {
    let arguments = ["--socket-request-max-bytes", "4000", "--message-max-bytes", "3000"];
    let broker = Broker::start_with(&arguments);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "small", &[]);
    assert_eq!(produce(&mut wire, "small", batch(&[&[b'x'; 2000]])), (0, 0));
    let mut wire = Wire::connect(broker.port());
    wire.send_frame(&[0; 4001]);
    wire.assert_closed("a frame over the limit");
}

#[test]
fn relaxed_is_acknowledged_and_says_its_name_everywhere() {
    let mut broker = Broker::start_with(&["--flush", "relaxed"]);
    broker.wait_for_line("durability  relaxed: writes are acknowledged BEFORE they are on disk");
    broker.wait_for_line("flush = relaxed: a crash can lose acknowledged records");
    let shown = |broker: &Broker, mode: &str| {
        let line = format!("chronik_flush_info{{flush=\"{mode}\"}} 1");
        let text = get(broker.port(), "/metrics").body;
        assert!(text.lines().any(|found| found == line), "no `{line}` in\n{text}");
    };
    shown(&broker, "relaxed");
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "soon", &[]);
    for offset in 0..20 {
        assert_eq!(produce(&mut wire, "soon", batch(&[b"x"])), (0, offset));
    }
    // A stop is no crash. And who does not ask for it, does not get it.
    assert_eq!(broker.terminate().code(), Some(0));
    broker.restart_with(&[]);
    broker.wait_for_line("durability  always: writes are acknowledged when they are on disk");
    shown(&broker, "always");
    let expected = (0..20).map(|offset| (offset, String::new(), "x".to_owned()));
    assert_eq!(read_all(&broker.address(), "soon")[&0], expected.collect::<Vec<_>>());
}

/// The smallest log that there is, of one shard.
const SMALL_LOG: [&str; 4] = ["--shards", "1", "--wal-budget-bytes", "64MiB"];

/// Whether this is the value of [`batch_of_bytes`], all of it.
fn is_value_of(bytes: usize, value: &str) -> bool {
    value.bytes().all(|byte| byte == b'x') && batch(&[value.as_bytes()]).len() == bytes
}

/// A batch of so many bytes.
fn batch_of_bytes(bytes: usize) -> Vec<u8> {
    let mut value = vec![b'x'; bytes];
    while batch(&[&value]).len() > bytes {
        value.truncate(value.len() - (batch(&[&value]).len() - bytes));
    }
    assert_eq!(batch(&[&value]).len(), bytes);
    batch(&[&value])
}

/// The log of each shard has files of 4 MiB. The first batch after a start finds no space in its segment.
#[test]
#[ignore = "long: .ci/run broker-long runs it"]
fn a_batch_may_be_as_long_as_a_request() {
    let options = [&SMALL_LOG[..], &["--message-max-bytes", "2147483647"]].concat();
    let mut broker = Broker::start_with(&options);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "large", &[("max.message.bytes", "104857600")]);
    let lengths = [(100 << 20) - 200, 4_190_000, 4_200_000, 9_000_000];
    for (offset, length) in (0..).zip(lengths) {
        assert_eq!(produce(&mut wire, "large", batch_of_bytes(length)), (0, offset));
        if offset % 2 == 0 {
            broker.kill();
            broker.restart();
            wire = Wire::connect(broker.port());
        }
    }
    assert_eq!(produce(&mut wire, "large", batch(&[b"small"])), (0, 4));
    let read = &read_all(&broker.address(), "large")[&0];
    assert!(lengths.iter().zip(read).all(|(length, (_, _, value))| is_value_of(*length, value)));
    assert_eq!(read[4..], [(4, String::new(), "small".to_owned())]);
}
