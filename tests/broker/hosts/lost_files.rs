//! A data directory that has lost whole files or directories is never taken for a new one.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::{assert_records, succeeds, write_records};
use crate::support::Broker;

fn broker_with_records() -> Broker {
    let broker = Broker::start_with(&["--shards", "2"]);
    write_records(|_| {}, &broker);
    broker
}

/// The log files of the second shard, and its `reached`. The first shard has the metadata.
fn files_of_second_log(data: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(data.join("wal/1/1")).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.extension().is_none_or(|it| it == "wal")).collect()
}

#[test]
fn the_partitions_of_an_emptied_log_go_offline() {
    let mut broker = broker_with_records();
    broker.kill();
    for path in files_of_second_log(&broker.data_dir()) {
        File::create(path).unwrap();
    }
    // Without segments, only the log can tell that these partitions had records.
    for topic in fs::read_dir(broker.data_dir().join("topics")).unwrap() {
        fs::remove_dir_all(topic.unwrap().path()).unwrap();
    }
    for _ in 0..2 {
        broker.restart();
        broker.wait_for_line("the write-ahead log of shard 1 is damaged");
        let described = succeeds(|_| {}, &["topic", "describe", "kept", "-b", &broker.address()]);
        let health = crate::support::http::get(broker.port(), "/health").body;
        assert!(health.contains("offline"), "{health}\n{described}");
        broker.kill();
    }
}

#[test]
fn a_log_that_has_only_spare_files_left_stops_the_start() {
    let mut broker = broker_with_records();
    broker.kill();
    let data = broker.data_dir();
    files_of_second_log(&data).into_iter().for_each(|path| fs::remove_file(path).unwrap());
    File::create(data.join("wal/1/1/0123456789abcdef.spare")).unwrap();
    assert_eq!(broker.try_restart().and_then(|status| status.code()), Some(4));
    broker.wait_for_line("the log of shard 1 is missing");
}

#[test]
fn segments_without_their_node_are_kept() {
    let mut broker = broker_with_records();
    assert!(broker.terminate().success());
    let (data, aside) = (broker.data_dir(), broker.data_dir().with_extension("aside"));
    let lost = ["node", "layout", "wal"];
    fs::create_dir(&aside).unwrap();
    lost.iter().for_each(|name| fs::rename(data.join(name), aside.join(name)).unwrap());
    assert_eq!(broker.try_restart().and_then(|status| status.code()), Some(4));
    broker.wait_for_line("has logs but no file `node`");
    lost.iter().for_each(|name| fs::rename(aside.join(name), data.join(name)).unwrap());
    broker.restart();
    assert_records(|_| {}, &broker);
}
