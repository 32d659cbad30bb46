//! A reader of the broker's output that stops reading stalls neither the broker nor its exit.
//!
//! Both streams go to one Unix socket, as they do under systemd. It is full before the broker starts.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ExitStatus};

use kafka_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use kafka_protocol::protocol::StrBytes;
use rustix::process::{kill_process, Pid, Signal};
use tempfile::TempDir;

use crate::support::http::try_get;
use crate::support::wire::Wire;
use crate::support::{chronik, eventually, ports, run, TIMEOUT};

struct Unread {
    child: Child,
    port: u16,
    reader: UnixStream,
    directory: TempDir,
}

#[derive(Clone, Copy, PartialEq)]
enum Stream {
    Blocking,
    NonBlocking,
}

impl Unread {
    fn begin(port: u16, stream: Stream, arguments: &[&str]) -> Unread {
        let (reader, mut writer) = UnixStream::pair().unwrap();
        writer.set_nonblocking(true).unwrap();
        let full = std::iter::repeat_with(|| writer.write(b"\n")).find_map(Result::err);
        assert_eq!(full.unwrap().kind(), ErrorKind::WouldBlock);
        writer.set_nonblocking(stream == Stream::NonBlocking).unwrap();
        reader.set_read_timeout(Some(TIMEOUT)).unwrap();

        let directory = tempfile::tempdir().unwrap();
        let mut command = chronik();
        command.args(["standalone", "--bind-addr", "127.0.0.1", "--shards", "2"]);
        command.args(["--wal-budget-bytes", "64MiB", "--disk-reserve-bytes", "0"]);
        command.args(["--kafka-port", &port.to_string()]).args(arguments);
        command.arg("--data-dir").arg(directory.path().join("data"));
        command.stdout(OwnedFd::from(writer.try_clone().unwrap())).stderr(OwnedFd::from(writer));
        Unread { child: command.spawn().unwrap(), port, reader, directory }
    }

    fn start(stream: Stream, arguments: &[&str]) -> Unread {
        let broker = Unread::begin(ports::reserve(), stream, arguments);
        let is_ready = || try_get(broker.port, "/health/ready").is_ok_and(|it| it.status == 200);
        eventually("the broker is ready", is_ready);
        broker
    }

    fn create_topic(&self, name: &str) {
        let created = run(&["topic", "create", name, "-b", &format!("127.0.0.1:{}", self.port)]);
        assert!(created.status.success(), "{created:?}");
    }

    fn dropped_lines(&self, log: &str) -> u64 {
        let series = format!("chronik_log_lines_dropped_total{{log=\"{log}\"}} ");
        let metrics = try_get(self.port, "/metrics").unwrap().body;
        metrics.lines().find_map(|line| line.strip_prefix(&series)).unwrap().parse().unwrap()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    fn wait_for_exit(&mut self) -> ExitStatus {
        eventually("the broker exits", || self.child.try_wait().unwrap().is_some());
        self.child.wait().unwrap()
    }

    /// Reads until lines with all these texts have come.
    fn read_until(&self, texts: &[&str]) {
        let mut missing = texts.to_vec();
        let mut lines = BufReader::new(&self.reader).lines();
        while !missing.is_empty() {
            let line = lines.next().and_then(Result::ok);
            let line = line.unwrap_or_else(|| panic!("the log lacks {missing:?}"));
            missing.retain(|text| !line.contains(text));
        }
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_broker_starts_serves_and_stops_while_nobody_reads() {
    let mut broker = Unread::start(Stream::Blocking, &[]);
    broker.create_topic("orders");
    assert_eq!(broker.dropped_lines("main"), 0);
    broker.signal(Signal::TERM);
    assert_eq!(broker.wait_for_exit().code(), Some(0));
}

#[test]
fn a_start_that_fails_exits_while_nobody_reads() {
    let port = ports::reserve();
    let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
    let status = Unread::begin(port, Stream::Blocking, &[]).wait_for_exit();
    assert!(status.code().is_some_and(|code| code != 0), "{status}");
}

#[test]
fn a_broker_whose_disk_fails_aborts_while_nobody_reads() {
    let mut broker = Unread::start(Stream::Blocking, &[]);
    let parent = broker.directory.path();
    std::fs::rename(parent.join("data"), parent.join("away")).unwrap();
    assert_eq!(broker.wait_for_exit().signal(), Some(Signal::ABORT.as_raw()));
}

#[test]
fn a_broker_restarts_without_a_failed_directory_while_nobody_reads() {
    let disks = tempfile::tempdir().unwrap();
    let second = disks.path().join("second");
    std::fs::create_dir(&second).unwrap();
    let broker = Unread::start(Stream::Blocking, &["--more-data-dirs", second.to_str().unwrap()]);
    std::fs::rename(&second, disks.path().join("away")).unwrap();
    eventually("the broker serves without the directory", || {
        try_get(broker.port, "/health").is_ok_and(|it| it.body.contains("directory_offline"))
    });
}

#[test]
fn a_reader_that_returns_misses_nothing_even_on_a_non_blocking_stream() {
    let broker = Unread::start(Stream::NonBlocking, &[]);
    broker.create_topic("orders");
    broker.read_until(&["durability", "Chronik server ready on", "CreateTopics \"orders\""]);
    assert_eq!(broker.dropped_lines("main"), 0);
}

#[test]
fn a_full_buffer_drops_and_counts_lines_but_spares_the_audit_log() {
    // Each SIGHUP logs the filter.
    let filter = format!("info,chronik_wal::{}=debug", "a".repeat(100_000));
    let broker = Unread::start(Stream::Blocking, &["--log-filter", &filter]);
    eventually("lines are dropped", || {
        broker.signal(Signal::HUP);
        broker.dropped_lines("main") > 0
    });
    broker.create_topic("orders");
    assert_eq!(broker.dropped_lines("audit"), 0);
    broker.read_until(&["CreateTopics \"orders\"", "log lines and 0 audit lines"]);
}

#[test]
fn the_request_log_displaces_no_other_line() {
    let broker =
        Unread::start(Stream::Blocking, &["--log-filter", "info,chronik_net::requests=debug"]);
    let name = StrBytes::from_string("a".repeat(249));
    let topics = vec![MetadataRequestTopic::default().with_name(Some(name.into())); 8];
    let request = MetadataRequest::default().with_topics(Some(topics));
    let (request, mut wire) =
        (request.with_allow_auto_topic_creation(false), Wire::connect(broker.port));
    eventually("lines are dropped", || {
        (0..500).for_each(|_| drop(wire.request(9, &request)));
        broker.dropped_lines("main") > 0
    });
    broker.signal(Signal::TERM);
    broker.read_until(&["stopping; a second signal"]);
}
