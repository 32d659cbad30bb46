//! Many waiting consumers, and the connection limit of the admin port.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{column, Api};
use crate::cluster::Cluster;
use crate::support::http::get;
use crate::support::{command_of, eventually, ports, Broker, TIMEOUT};

/// The connections of the admin port with 1,024 open files.
const MAX: usize = 128;
const BEYOND_GRACE: Duration = Duration::from_millis(1100);
/// The time that a node lets a read wait for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);
const CONSUME: &str = "GET /api/v1/topics/t/records?cursor=0:0&wait_ms=10000 HTTP/1.1\r\n\r\n";

/// A connection that is kept alive, and when it was opened.
struct Client(BufReader<TcpStream>, Instant);

impl Client {
    fn connect(port: u16) -> Client {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        Client(BufReader::new(stream), Instant::now())
    }

    fn send(mut self, text: &str) -> Client {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
        self
    }

    /// The head and the body of the next response. Empty if the connection was closed.
    fn response(&mut self) -> String {
        let mut text = String::new();
        while !text.ends_with("\r\n\r\n") && self.0.read_line(&mut text).unwrap_or(0) > 0 {}
        let length = text.lines().find_map(|line| line.strip_prefix("content-length: "));
        let length = length.map_or(0, |length| length.parse().unwrap());
        self.0.by_ref().take(length).read_to_string(&mut text).unwrap();
        text
    }

    /// On a slow machine, the wait may have ended before the record was written or read.
    fn expect_record(mut self, request: &str) {
        let mut response = self.response();
        let has_timed_out = response.contains("BUSY") && self.1.elapsed() >= TURN_TIMEOUT;
        if has_timed_out || response.contains(r#""records":[]"#) {
            response = self.send(request).response();
        }
        assert!(response.starts_with("HTTP/1.1 200") && response.contains("news"), "{response:?}");
    }
}

#[test]
fn a_thousand_consumers_wait_on_either_port_for_a_leader_on_another_node() {
    rt::raise_open_files().unwrap();
    let (mut cluster, admin) = (Cluster::new(), ports::reserve());
    let flags = ["--admin-port", &admin.to_string()];
    cluster.begin_at(1, Box::new(|_| {}), tempfile::tempdir().unwrap(), &flags);
    cluster.begin(&[2, 3]);
    cluster.wait_until_ready();
    let api = Api::at(cluster.port(1));
    eventually("all are up", || column(&api.peek("/cluster")["nodes"], "/state") == ["up"; 3]);
    api.expect(201, "POST /topics", json!({"name": "t", "partitions": 3, "replication_factor": 1}));
    let partitions = |field| column(&api.peek("/topics/t/partitions")["items"], field);
    eventually("all lead", || partitions("/end_offset") == [0; 3]);
    for (port, leader) in [(admin, 2), (cluster.port(1), 3)] {
        let partition = partitions("/leader").iter().position(|it| it == leader).unwrap();
        let request = CONSUME.replace("cursor=0", &format!("cursor={partition}"));
        let consumers = Vec::from_iter((0..1000).map(|_| Client::connect(port).send(&request)));
        assert_eq!(get(port, "/health/live").status, 200);
        Api::at(port).write("t", json!([{ "partition": partition, "value": "news" }]));
        for consumer in consumers {
            consumer.expect_record(&request);
        }
    }
}

/// A broker with topic `t`, whose admin port takes [`MAX`] connections.
fn broker_with_few_files() -> (Broker, u16) {
    let admin = ports::reserve();
    let host = |command: &mut Command| {
        let program = command.get_program().to_owned();
        *command = command_of("prlimit".as_ref());
        command.arg("--nofile=1024").arg(program).arg("standalone");
    };
    let broker = Broker::start_on(host, &["--admin-port", &admin.to_string()]);
    broker
        .wait_for_line(&format!("at most 384 (limit of open files), and {MAX} on the admin port"));
    Api::at(broker.port()).create("t", 1);
    (broker, admin)
}

#[test]
fn at_the_limit_idle_connections_are_closed_and_then_new_ones_get_503() {
    let (broker, admin) = broker_with_few_files();
    let mut consumers = Vec::from_iter((1..MAX).map(|_| Client::connect(admin).send(CONSUME)));
    let mut idle = Client::connect(admin).send("GET /health/live HTTP/1.1\r\n\r\n");
    assert!(idle.response().starts_with("HTTP/1.1 200"));
    std::thread::sleep(BEYOND_GRACE);
    consumers.push(Client::connect(admin).send(CONSUME));
    assert_eq!(idle.response(), "", "the idle connection goes, although it is not the oldest");

    // More than the reserve holds.
    for mut late in Vec::from_iter((0..200).map(|_| Client::connect(admin).send(CONSUME))) {
        let response = late.response();
        assert!(response.starts_with("HTTP/1.1 503") && response.contains("BUSY"), "{response:?}");
    }
    broker.wait_for_line("the admin port already has 128 connections and none is idle");
    assert_eq!(["/health/live", "/metrics"].map(|path| get(admin, path).status), [200; 2]);
    Api::at(broker.port()).write("t", json!([{ "value": "news" }]));
    consumers.into_iter().for_each(|consumer| consumer.expect_record(CONSUME));
    eventually("there is room again", || Api::at(admin).status("GET /topics") == 200);
}

#[test]
fn silent_and_slow_connections_do_not_keep_a_probe_out() {
    let (_broker, admin) = broker_with_few_files();
    let slow_body = "POST /api/v1/session HTTP/1.1\r\nContent-Length: 9\r\n\r\n{";
    let mut open = Vec::new();
    for text in [slow_body, "GET /health/live HTT", ""] {
        open.extend((0..MAX).map(|_| Client::connect(admin).send(text)));
        assert_eq!(get(admin, "/health/live").status, 200, "after {text:?}");
    }
}
