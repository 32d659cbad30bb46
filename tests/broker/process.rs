//! What belongs to the process: signals, the port, the data directory, the start screen.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rdkafka::producer::{BaseRecord, Producer};
use rustix::process::Signal;

use crate::clients::{producer, read_all};
use crate::support::{chronik, output, run, Broker, TIMEOUT};

fn send(broker: &Broker, topic: &str, count: usize) {
    let producer = producer(&broker.address(), &[]);
    for i in 0..count {
        let value = i.to_string();
        let record = BaseRecord::<(), str>::to(topic).payload(&value);
        producer.send(record).map_err(|(error, _)| error).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
}

/// What [`send`] has written, sorted.
fn read(broker: &Broker, topic: &str) -> Vec<usize> {
    let read = read_all(&broker.address(), topic);
    let values = read.values().flatten().map(|(_, _, value)| value.parse().unwrap());
    let mut values: Vec<usize> = values.collect();
    values.sort_unstable();
    values
}

#[test]
fn the_start_screen_says_what_the_operator_needs() {
    let broker = Broker::start_with(&["--shards", "2", "--advertised-addr", "localhost"]);
    // Standard output and standard error arrive by different ways.
    broker.wait_for_line("metrics ");
    let log = broker.log();
    let port = broker.port();
    let data = broker.data_dir().display().to_string();
    for text in [
        concat!("chronik-server ", env!("CARGO_PKG_VERSION")).to_string(),
        "shards      2".into(),
        format!("data        {data}"),
        "durability  always".into(),
        format!("kafka       127.0.0.1:{port}"),
        format!("Chronik server ready on 127.0.0.1:{port} (advertised: localhost:{port})"),
    ] {
        assert!(log.contains(&text), "no `{text}` in\n{log}");
    }
    assert!(!log.contains('\u{1b}'), "colours without a terminal:\n{log}");
}

#[test]
fn a_stop_is_clean_and_loses_nothing() {
    let mut broker = Broker::start();
    send(&broker, "stopped", 200);
    // timeout(1) and shells tell the process and its group.
    broker.signal(Signal::TERM);
    assert_eq!(broker.terminate().code(), Some(0), "{}", broker.log());
    broker.restart();
    assert!(read(&broker, "stopped").into_iter().eq(0..200));
}

#[test]
fn an_interrupt_stops_too_and_a_hangup_reloads_the_log_filter() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("chronik.toml");
    std::fs::write(&file, "log_filter = \"info\"\n").unwrap();
    let mut broker = Broker::start_with(&["--config", file.to_str().unwrap()]);
    std::fs::write(&file, "log_filter = \"debug\"\n").unwrap();
    broker.signal(Signal::HUP);
    broker.wait_for_line("log filter is now debug");
    std::fs::write(&file, "log_filter = \"loud=very\"\n").unwrap();
    broker.signal(Signal::HUP);
    broker.wait_for_line("log filter is unchanged");
    broker.assert_alive();
    broker.signal(Signal::INT);
    broker.wait_for_line("stopping");
}

#[test]
fn another_number_of_shards_keeps_everything() {
    let mut broker = Broker::start_with(&["--shards", "1", "--num-partitions", "5"]);
    send(&broker, "moved", 500);
    for shards in ["3", "2"] {
        broker.terminate();
        broker.restart_with(&["--shards", shards]);
        assert!(read(&broker, "moved").into_iter().eq(0..500), "{shards} shards");
    }
    broker.kill();
    broker.restart_with(&["--shards", "4"]);
    send(&broker, "moved", 100);
    let twice = (0..100).flat_map(|number| [number; 2]);
    assert!(read(&broker, "moved").into_iter().eq(twice.chain(100..500)));
}

#[test]
fn a_data_directory_serves_one_process() {
    let mut broker = Broker::start();
    let data = broker.data_dir().display().to_string();
    let second = run(&["standalone", "--data-dir", &data, "--kafka-port", "0"]);
    let said = String::from_utf8_lossy(&second.stderr);
    assert_eq!(second.status.code(), Some(4), "{said}");
    let owner = format!("in use by process {}", broker.process());
    assert!(said.contains(&owner), "{said}");
    broker.assert_alive();
    send(&broker, "undisturbed", 10);
}

#[test]
fn a_port_in_use_is_refused_and_not_shared() {
    let mut broker = Broker::start();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data").display().to_string();
    let port = broker.port().to_string();
    let second = run(&["standalone", "--data-dir", &data, "--kafka-port", &port]);
    let said = String::from_utf8_lossy(&second.stderr);
    assert_eq!(second.status.code(), Some(3), "{said}");
    assert!(said.contains("--kafka-port"), "{said}");
    broker.assert_alive();
    send(&broker, "undisturbed", 10);
}

#[test]
fn a_directory_of_another_node_or_of_a_newer_format_is_refused() {
    let mut broker = Broker::start();
    broker.terminate();
    let data = broker.data_dir();
    let start = |node: &str| {
        let mut command = chronik();
        command.args(["standalone", "--kafka-port", "0", "--node-id", node, "--data-dir"]);
        let ended = output(command.arg(&data));
        (ended.status.code(), String::from_utf8_lossy(&ended.stderr).to_string())
    };
    let (code, said) = start("7");
    assert_eq!(code, Some(4), "{said}");
    assert!(said.contains("--node-id 1"), "{said}");
    let identity = data.join("node");
    let text = std::fs::read_to_string(&identity).unwrap();
    std::fs::write(&identity, text.replacen("chronik-node 2", "chronik-node 9", 1)).unwrap();
    let (code, said) = start("1");
    assert_eq!(code, Some(4), "{said}");
    assert!(said.contains("newer"), "{said}");
    std::fs::write(&identity, text).unwrap();
    broker.restart();
}

#[test]
fn nobody_else_can_read_the_data_directory() {
    fn check(path: &Path, seen: &mut usize) {
        let metadata = path.metadata().unwrap();
        let mode = metadata.permissions().mode() & 0o777;
        let own = if metadata.is_dir() { 0o700 } else { 0o600 };
        assert_eq!(mode, own, "{}: {mode:o}", path.display());
        *seen += 1;
        if metadata.is_dir() {
            path.read_dir().unwrap().for_each(|entry| check(&entry.unwrap().path(), seen));
        }
    }
    let mut broker = Broker::start();
    send(&broker, "private", 10);
    // Segments are written at a stop at the latest.
    broker.terminate();
    let mut seen = 0;
    check(&broker.data_dir(), &mut seen);
    assert!(seen > 10, "{seen} files and folders");
}
