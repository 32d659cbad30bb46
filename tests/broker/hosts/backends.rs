//! `io_backend`, hosts that refuse io_uring or locked memory, and the CPUs of shards.

use std::process::Command;

use rt::preflight::io_uring_obstacle;

use super::{assert_records, cpus, line, run_on, screen, succeeds, write_records};
use crate::support::confined::{
    allow_cpus, kill_at_io_uring, limit_locked_memory, refuse_io_uring,
};
use crate::support::http::get;
use crate::support::Broker;

/// The start screen, the metric and the open files of the process all show this backend.
fn assert_backend(broker: &Broker, backend: &str, reason: &str) {
    let shown = line(&screen(broker), "I/O");
    assert!(shown.starts_with(&format!("I/O {backend}, because ")), "{shown}");
    let sample = format!("\nchronik_io_backend{{backend=\"{backend}\",reason=\"{reason}\"}} 1\n");
    let metrics = get(broker.port(), "/metrics").body;
    assert!(metrics.contains(&sample), "no {sample} in\n{metrics}");
    let files = std::fs::read_dir(format!("/proc/{}/fd", broker.process())).unwrap();
    let mut files = files.filter_map(|file| file.ok()?.path().read_link().ok());
    assert_eq!(files.any(|file| file.ends_with("anon_inode:[io_uring]")), backend == "io_uring");
}

fn assert_refused(host: fn(&mut Command)) {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    for command in ["standalone", "doctor"] {
        let host = |command: &mut Command| host(command.env("CHRONIK_IO_BACKEND", "io_uring"));
        let flags = [command, "--kafka-port", "0", "--data-dir", data.to_str().unwrap()];
        let (code, said) = run_on(host, &flags);
        assert_eq!(code, Some(3), "{said}");
        assert!(said.contains("io_backend is io_uring, but "), "{said}");
        assert!(said.contains("io_backend = auto"), "{said}");
    }
    assert!(!data.exists());
}

#[test]
fn io_uring_runs_where_the_host_allows_it() {
    if io_uring_obstacle().is_some() {
        assert_backend(&Broker::start(), "epoll", "io_uring_unavailable");
        return assert_refused(|_| {});
    }
    assert_backend(
        &Broker::start_with(&["--io-backend", "auto"]),
        "io_uring",
        "io_uring_available",
    );
    assert_backend(&Broker::start_with(&["--io-backend", "io_uring"]), "io_uring", "configured");
}

#[test]
fn a_broker_that_demands_io_uring_does_not_start_without_it() {
    assert_refused(refuse_io_uring);
}

#[test]
fn without_io_uring_the_broker_runs_on_epoll_and_says_how_to_get_it() {
    let mut broker = Broker::start_on(refuse_io_uring, &["--io-backend", "auto"]);
    assert_backend(&broker, "epoll", "io_uring_unavailable");
    let way = line(&screen(&broker), "io_uring");
    assert!(way.contains("seccomp") || way.contains("sysctl"), "{way}");
    write_records(refuse_io_uring, &broker);
    broker.kill();

    let data = broker.data_dir().display().to_string();
    let doctor = ["doctor", "--disk-reserve-bytes", "0", "--data-dir", &data];
    let said = succeeds(refuse_io_uring, &doctor);
    assert!(line(&said, "io_uring").starts_with("io_uring warn epoll, because "), "{said}");
    assert!(line(&said, "partitions").starts_with("partitions ok all can be opened"), "{said}");
    assert!(succeeds(refuse_io_uring, &["inspect", "--data-dir", &data]).contains("kept"));
    succeeds(refuse_io_uring, &["repair", "--yes", "--data-dir", &data]);
    broker.restart();
    assert_records(refuse_io_uring, &broker);
}

#[test]
fn commands_and_a_broker_on_epoll_never_call_io_uring_and_lock_no_memory() {
    let host = |command: &mut Command| {
        kill_at_io_uring(command);
        limit_locked_memory(command, 0);
    };
    let mut broker = Broker::start_on(host, &["--io-backend", "epoll"]);
    assert_backend(&broker, "epoll", "configured");
    write_records(host, &broker);
    assert_records(host, &broker);
    for command in [["topic", "list"], ["group", "list"], ["cluster", "status"]] {
        succeeds(host, &[&command[..], &["-b", &broker.address()]].concat());
    }
    assert!(broker.terminate().success());
    let data = broker.data_dir().display().to_string();
    succeeds(
        host,
        &["doctor", "--io-backend=epoll", "--disk-reserve-bytes=0", "--data-dir", &data],
    );
}

#[test]
fn little_locked_memory_neither_prevents_the_start_nor_fills_the_log() {
    for (bytes, shards) in [(64 << 10, "1"), (64 << 10, "8"), (8 << 20, "8")] {
        let host = move |command: &mut Command| limit_locked_memory(command, bytes);
        let broker = Broker::start_on(host, &["--shards", shards]);
        write_records(host, &broker);
        assert_records(host, &broker);
        let log = screen(&broker);
        for dump in ["OutOfMemory", "glommio", "ERROR"] {
            assert!(!log.contains(dump), "{bytes} bytes, {shards} shards:\n{log}");
        }
    }
}

#[test]
fn shards_are_pinned_only_if_they_get_all_cpus() {
    let all = cpus();
    for shards in 1..=all.len() + 1 {
        let host = |command: &mut Command| allow_cpus(command, &cpus());
        let broker = Broker::start_on(host, &["--shards", &shards.to_string()]);
        let is_pinned = shards == all.len();
        let shown = line(&screen(&broker), "shards");
        assert_eq!(shown.contains("on CPU "), is_pinned, "{shown}");
        for shard in 0..shards {
            let expected = if is_pinned { &all[shard..=shard] } else { &all[..] };
            assert_eq!(cpus_of_shard(&broker, shard), expected, "shard {shard} of {shards}");
        }
    }
}

/// The affinity of the first thread with the shard's name; threads that it starts inherit the name.
fn cpus_of_shard(broker: &Broker, shard: usize) -> Vec<usize> {
    let threads = std::fs::read_dir(format!("/proc/{}/task", broker.process())).unwrap();
    let mut statuses =
        threads.filter_map(|it| std::fs::read_to_string(it.ok()?.path().join("status")).ok());
    let status = statuses.find(|it| it.starts_with(&format!("Name:\tshard-{shard}\n"))).unwrap();
    let list = status.lines().find_map(|it| it.strip_prefix("Cpus_allowed_list:\t")).unwrap();
    let ranges = list.split(',').map(|range| range.split_once('-').unwrap_or((range, range)));
    ranges
        .flat_map(|(first, last)| first.parse::<usize>().unwrap()..=last.parse().unwrap())
        .collect()
}
