//! Who is refused, what both sides read in their logs, and that invalid handshakes cost little.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_replication::frame::{Batch, Kind};
use chronik_replication::hello::{Hello, Message, Purpose, Response, VERSION_MAX, VERSION_MIN};
use chronik_replication::{ClusterId, Config, Identity, Limits, NodeUuid, PeerChange, Refusal};
use rt::sim::{CrashKind, SimOptions, Simulation};
use rt::{Shard, Stream};
use wal::NodeId;

use crate::fakes::{hello, message, next_frame, send};
use crate::support::{
    bind, changes, identity, join, join_with, select, uuid, Event, Lines, Record, PORT,
};

/// Runs node 1 and a node with the identity `second`. Returns their logs, and whether node 1
/// considers the other one to be up.
fn meet(second: Identity) -> (Vec<String>, bool) {
    let record = Record::default();
    let lines = Lines::collect(|| {
        let sim = Simulation::new(1, SimOptions::default());
        for (name, identity) in [("node1", identity(1)), ("node2", second)] {
            let record = record.clone();
            sim.add_node(name, 2, move |shard| {
                join_with(&shard, Config::new(identity.clone(), bind()), &[1, 2], &record);
                std::future::pending()
            });
        }
        sim.run_for(Duration::from_secs(8));
    });
    (lines, changes(&record, 1, 2).contains(&PeerChange::Up))
}

/// Each mismatch is refused, and both logs show the reason.
#[test]
fn both_logs_say_why_a_node_is_refused() {
    type Change = fn(&mut Identity);
    let cases: [(Change, [&str; 2]); 5] = [
        (
            |other| other.cluster = Some(ClusterId([9; 16])),
            ["node 2 belongs to cluster CQkJ", "node 1 belongs to cluster BwcH"],
        ),
        (
            |other| other.cluster_name = "another".to_owned(),
            [
                "named \"another\", this node to \"test\"",
                "named \"test\", this node to \"another\"",
            ],
        ),
        (
            |other| other.uuid = NodeUuid([99; 16]),
            ["node id 2 belongs to another node", "was the data directory of this node deleted?"],
        ),
        (
            |other| other.node = NodeId(1),
            ["both nodes have the node id 1", "both nodes have the node id 1"],
        ),
        (
            |other| other.uuid = uuid(1),
            ["data directory of node 2 is a copy", "data directory of node 1 is a copy"],
        ),
    ];
    for (change, wanted) in cases {
        let mut second = identity(2);
        change(&mut second);
        let (lines, is_up) = meet(second);
        assert!(!is_up, "{wanted:?}");
        for text in wanted {
            let count = lines.iter().filter(|line| line.contains(text)).count();
            assert!((1..=4).contains(&count), "{text:?}: {count} of {lines:#?}");
        }
    }
}

/// Two machines run copies of one data directory: neither of them can know it, but their peers can.
#[test]
fn twins_are_noticed_by_their_peers() {
    let lines = Lines::collect(|| {
        let sim = Simulation::new(1, SimOptions::default());
        for (name, node) in [("node1", 1), ("node2", 2), ("copy", 2)] {
            sim.add_node(name, 1, move |shard| {
                join(&shard, node, &[1, 2], &Record::default());
                std::future::pending()
            });
        }
        sim.run_for(Duration::from_secs(5));
    });
    let told =
        lines.iter().filter(|line| line.contains("another process is already running as node 2"));
    assert_eq!(told.count(), 2, "node 1 and the copy log it: {lines:#?}");
}

/// An address that leads to the wrong node is not followed, and is looked up again.
#[test]
fn a_name_that_moves_is_followed_and_the_wrong_node_is_not() {
    let record = Record::default();
    let lines = Lines::collect(|| {
        let sim = Simulation::new(1, SimOptions::default());
        let mut machines = Vec::new();
        for node in 1..=3 {
            let kept = record.clone();
            let machine = sim.add_node(&format!("machine{node}"), 1, move |shard| {
                join(&shard, node, &[1, 2, 3], &kept);
                std::future::pending()
            });
            machines.push(machine);
        }
        let set = |name: &str, machine: usize| sim.set_name(name, Some(machines[machine]));
        set("node1", 0);
        set("node2", 2);
        set("node3", 2);
        sim.run_for(Duration::from_secs(5));
        let heard = |of| changes(&record, 1, of).last().copied();
        assert_eq!(heard(3), Some(PeerChange::Up));
        set("node2", 1);
        sim.run_for(Duration::from_secs(1));
        assert_eq!(heard(2), Some(PeerChange::Up));
    });
    let wrong = "cannot connect to node 2 at node2:9093: the address is that of node 3; correct it";
    assert!(lines.iter().any(|line| line == wrong), "{lines:#?}");
}

/// Node 2 returns on another machine, while DNS still names the old one, which is off. It finds node 1, and
/// node 1 finds it where it connects from.
#[test]
fn a_node_that_has_moved_is_reached_before_dns_knows() {
    let record = Record::default();
    let sim = Simulation::new(1, SimOptions::default());
    let moves = Rc::new(Cell::new(false));
    let add = |name: &str, node: i32, is_late: bool| {
        let (record, moves) = (record.clone(), moves.clone());
        sim.add_node(name, 1, move |shard| {
            let (record, moves) = (record.clone(), moves.clone());
            async move {
                while is_late && !moves.get() {
                    shard.sleep(Duration::from_millis(10)).await;
                }
                let network = join(&shard, node, &[1, 2], &record);
                loop {
                    network.send_one_way(NodeId(2), 1, Bytes::new());
                    shard.sleep(Duration::from_millis(100)).await;
                }
            }
        })
    };
    add("node1", 1, false);
    let former = add("node2", 2, false);
    add("elsewhere", 2, true);
    let messages =
        || select(&record, |got| matches!(got.event, Event::OneWayMessage { .. }).then_some(()));
    sim.run_for(Duration::from_secs(3));
    assert!(messages().len() > 20);
    sim.crash(former, CrashKind::PowerCut);
    sim.run_for(Duration::from_secs(10));
    let before = messages().len();
    moves.set(true);
    sim.run_for(Duration::from_secs(1));
    assert!(messages().len() > before + 5, "node 1 still looks for it where it was");
}

/// Starts node 1 with one shard, runs a client against it, and returns the client's value.
fn against<T: 'static, F>(limits: Limits, client: impl Fn(Shard) -> F + 'static) -> (T, Vec<String>)
where
    F: Future<Output = T>,
{
    let output = Rc::new(RefCell::new(None));
    let lines = Lines::collect(|| {
        let sim = Simulation::new(1, SimOptions::default());
        sim.add_node("node1", 1, move |shard| {
            let config = Config { limits: limits.clone(), ..Config::new(identity(1), bind()) };
            join_with(&shard, config, &[1, 2], &Record::default());
            std::future::pending()
        });
        let (slot, client) = (output.clone(), Rc::new(client));
        let node = sim.add_node("client", 1, move |shard| {
            let (slot, client) = (slot.clone(), client.clone());
            async move {
                shard.sleep(Duration::from_millis(100)).await;
                let value = client(shard).await;
                *slot.borrow_mut() = Some(value);
            }
        });
        let done = sim.run_until(|sim| !sim.is_running(node), Duration::from_secs(60));
        assert!(done, "the client waits for ever");
    });
    let value = output.borrow_mut().take().expect("a value");
    (value, lines)
}

async fn connect(shard: &Shard) -> Stream {
    let address = shard.resolve("node1", PORT).await.expect("a name")[0];
    shard.connect(address).await.expect("a connection")
}

async fn rest(stream: &Stream) -> Vec<u8> {
    let mut buffer = BytesMut::new();
    while matches!(stream.read_into(&mut buffer).await, Ok(1..)) {}
    buffer.to_vec()
}

#[test]
fn invalid_handshakes_are_named_and_rejected() {
    let http = b"GET /metrics HTTP/1.1\r\nhost: node1:9093\r\n\r\n".to_vec();
    let mut tls = vec![0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3];
    tls.extend([7; 500]);
    let kafka = b"\0\0\0\x1a\0\x12\0\x03\0\0\0\x01\0\x07rdkafka\0\x01a\x01b\0".to_vec();
    let mut corrupt = hello(Purpose::Raft).encode().to_vec();
    corrupt[40] ^= 1;
    let mut endless = hello(Purpose::Raft).encode().to_vec();
    endless[8..12].copy_from_slice(&u32::MAX.to_le_bytes());
    let cases: [(Vec<u8>, &str, &str); 7] = [
        (http, "HTTP/1.1 400 Bad Request", "speaks HTTP, which is on the Kafka port"),
        (tls, "\u{15}\u{3}\u{1}", "speaks TLS, which is not enabled between nodes"),
        (kafka, "", "is a Kafka client"),
        (b"SSH-2.0-OpenSSH_9.2\r\n".to_vec(), "", "does not speak the protocol"),
        (corrupt, "", "handshake is damaged"),
        (endless, "", "handshake is damaged"),
        (b"CHRON".to_vec(), "", "did not complete its handshake in time"),
    ];
    for (words, response, line) in cases {
        let (got, lines) = against(Limits::default(), move |shard| {
            let words = Bytes::from(words.clone());
            async move {
                let (stream, begun) = (connect(&shard).await, shard.now());
                send(&stream, vec![words]).await;
                let got = rest(&stream).await;
                assert!(shard.now() - begun < Duration::from_secs(6));
                got
            }
        });
        assert!(got.starts_with(response.as_bytes()), "{got:?}");
        assert_eq!(response.is_empty(), got.is_empty(), "{got:?}");
        if response.starts_with("HTTP") {
            let text = String::from_utf8(got).expect("text");
            let (head, body) = text.split_once("\r\n\r\n").expect("a body");
            assert!(head.contains(&format!("content-length: {}\r\n", body.len())), "{head}");
        }
        assert_eq!(lines.iter().filter(|told| told.contains(line)).count(), 1, "{line}: {lines:?}");
    }
}

/// Hundreds of silent connections neither keep a node out nor fill the log.
#[test]
fn many_silent_connections_do_not_keep_a_node_out() {
    let ((), lines) = against(Limits::default(), |shard| async move {
        let mut crowd = Vec::new();
        for _ in 0..300 {
            crowd.push(connect(&shard).await);
        }
        let stream = connect(&shard).await;
        send(&stream, vec![hello(Purpose::Raft).encode()]).await;
        let response =
            Response::decode(&message(&stream, Message::Response).await).expect("an answer");
        assert_eq!(response.verdict, Ok(VERSION_MAX));
        // The first ones had to go, the last ones have time.
        assert!(rest(&crowd[0]).await.is_empty());
        let last = shard.timeout(Duration::from_secs(1), rest(&crowd[299])).await;
        assert!(last.is_err());
    });
    let crowded = lines.iter().filter(|line| line.contains("closed for newer connections"));
    assert_eq!(crowded.count(), 1, "{lines:?}");
}

/// A valid hello opens a connection; a frame of a kind that it does not carry closes it.
#[test]
fn a_good_hello_opens_and_wrong_frames_close() {
    let response_to = |hello: Hello| {
        let result = against(Limits::default(), move |shard| {
            let hello = hello.clone();
            async move {
                let stream = connect(&shard).await;
                send(&stream, vec![hello.encode()]).await;
                let response = message(&stream, Message::Response).await;
                let mut buffer = BytesMut::new();
                if Response::decode(&response).expect("an answer").verdict.is_ok() {
                    // A frame that has no place on this connection.
                    let mut batch = Batch::default();
                    batch.push(Kind::Response, &[Bytes::new()]);
                    send(&stream, batch.take()).await;
                }
                assert!(next_frame(&stream, &mut buffer).await.is_none(), "it is closed");
                Response::decode(&response).expect("an answer")
            }
        });
        result.0.verdict
    };
    for purpose in Purpose::ALL {
        assert_eq!(response_to(hello(purpose)), Ok(VERSION_MAX), "{purpose:?}");
        let up_to =
            |version_max| response_to(Hello { version_min: 1, version_max, ..hello(purpose) });
        assert_eq!(up_to(VERSION_MIN), Ok(VERSION_MIN), "{purpose:?}");
        assert_eq!(up_to(VERSION_MIN - 1), Err(Refusal::Version), "{purpose:?}");
    }
    let wrong_shards = Hello { target_shards: 5, target: 4, ..hello(Purpose::Rpc) };
    assert_eq!(response_to(wrong_shards), Err(Refusal::Shards));
    let newer =
        Hello { version_min: VERSION_MAX + 1, version_max: u16::MAX, ..hello(Purpose::Rpc) };
    assert_eq!(response_to(newer), Err(Refusal::Version));
    let unknown =
        Identity { node: NodeId(5), uuid: NodeUuid([5; 16]), ..hello(Purpose::Raft).identity };
    let unknown = Hello { identity: unknown, ..hello(Purpose::Raft) };
    assert_eq!(response_to(unknown), Err(Refusal::NotMember));
}
