//! The broker in a container: the limits of its control group, from copies of the group's files, and
//! the health check of the image.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{assert_records, cpus, line, run_on, screen, succeeds, write_records};
use crate::budgets::{fetch_from, metric, produce_to};
use crate::support::confined::allow_cpus;
use crate::support::http::get;
use crate::support::memory::Memory;
use crate::support::wire::Wire;
use crate::support::{eventually, Broker};

/// A container of version 2 on a machine with two CPUs.
struct Container(tempfile::TempDir);

impl Container {
    fn new() -> Container {
        let container = Container(tempfile::tempdir().unwrap());
        container.write("proc/self/cgroup", "0::/pod/broker\n");
        container.write("proc/self/mountinfo", "9 1 0:2 / /sys/fs/cgroup ro - cgroup2 none rw\n");
        container.write("sys/fs/cgroup/pod/broker/cpu.max", "max 100000\n");
        container
    }

    /// Half a CPU and 512 MiB, in the group above the broker's.
    fn limit(&self) {
        self.write("sys/fs/cgroup/pod/cpu.max", "50000 100000\n");
        self.write("sys/fs/cgroup/pod/memory.max", "536870912\n");
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn host(&self) -> impl Fn(&mut Command) + Send + Sync + 'static {
        let root = self.0.path().to_owned();
        move |command| allow_cpus(command.env("CHRONIK_CGROUP_ROOT", &root), &cpus())
    }
}

fn stored_shards(data: &Path) -> usize {
    let layout = fs::read_to_string(data.join("layout")).unwrap();
    layout.lines().find_map(|line| line.strip_prefix("shards ")).unwrap().parse().unwrap()
}

#[test]
fn shards_and_budgets_follow_the_limits_and_the_operator_is_told() {
    let container = Container::new();
    container.limit();
    let broker = Broker::start_on(container.host(), &[]);
    assert_eq!(stored_shards(&broker.data_dir()), 1);
    let metrics = get(broker.port(), "/metrics").body;
    let budget = format!("chronik_request_memory_limit_bytes{{shard=\"0\"}} {}\n", 128 << 20);
    assert!(metrics.contains(&budget), "{metrics}");

    let data = broker.data_dir().display().to_string();
    let doctor = ["doctor", "--disk-reserve-bytes", "0", "--data-dir", &data];
    let budgets = "128 MiB for requests, 64 MiB for the cache (up to 170 MiB while memory is \
                   free), 32 MiB for compaction (from the memory limit of 512 MiB)";
    for text in [screen(&broker), succeeds(container.host(), &doctor)] {
        assert!(line(&text, "memory").ends_with(budgets), "{text}");
        let has_more_cpus = cpus().len() > 1;
        assert_eq!(
            line(&text, "shards").contains("from the CPU quota of 0.5"),
            has_more_cpus,
            "{text}"
        );
    }
    let listed = succeeds(container.host(), &["config", "check"]);
    let cache = listed.lines().find(|it| it.starts_with("cache_memory_bytes = 178257920 "));
    assert!(cache.is_some_and(|it| it.ends_with("# from the memory limit of 512 MiB")), "{listed}");
}

#[test]
fn the_cache_uses_free_memory_and_gives_it_back_under_pressure() {
    let container = Container::new();
    container.limit();
    let broker = Broker::start_on(container.host(), &["--wal-keep-files", "never"]);
    let mut wire = Wire::connect(broker.port());
    assert_eq!(crate::kept::create_topic(&mut wire, "orders", 10), 0);
    (0..80).for_each(|_| produce_to(&mut wire, 10, 100_000));
    let mib = |name| metric(&broker, name) / f64::from(1 << 20);
    eventually("all is flushed", || mib("chronik_flush_bytes_total") > 76.0);
    let cached = fetch_from(&mut wire, 10, 1 << 20, 50 << 20);
    assert_eq!(mib("chronik_cache_loaded_bytes_total"), 0.0);

    let resident = || Memory::of(broker.process()).resident_bytes;
    let before = resident();
    container.write("sys/fs/cgroup/pod/memory.current", "536000000\n");
    eventually("the cache shrinks", || mib("chronik_cache_bytes") <= 80.0);
    eventually("the host has the memory", || resident() < before - (30 << 20));
    assert_eq!(fetch_from(&mut wire, 10, 1 << 20, 50 << 20), cached);
    assert!(mib("chronik_cache_loaded_bytes_total") > 9.0);
    container.write("sys/fs/cgroup/pod/memory.current", "1\n");
    eventually("it may grow again", || mib("chronik_cache_limit_bytes") == 170.0);
}

/// A shard opens a pipe for its first zero-copy send.
#[test]
fn zero_copy_sends_need_free_memory_and_deliver_the_same_bytes() {
    let container = Container::new();
    let set_free = |kib: u64| {
        container.write("proc/meminfo", &format!("MemTotal: 4000000 kB\nMemAvailable: {kib} kB\n"));
    };
    set_free(1_000_000);
    let flags = ["--shards", "1", "--cache-memory-bytes", "400MiB"];
    let mut broker = Broker::start_on(container.host(), &flags);
    let mut wire = Wire::connect(broker.port());
    assert_eq!(crate::kept::create_topic(&mut wire, "orders", 1), 0);
    // The first 128 MiB of the cache are in short slabs, which are always copied.
    (0..160).for_each(|_| produce_to(&mut wire, 1, 1_000_000));
    let pipes = || {
        let all = fs::read_dir(format!("/proc/{}/fd", broker.process())).unwrap();
        let targets = all.filter_map(|it| fs::read_link(it.ok()?.path()).ok());
        targets.filter(|it| it.to_string_lossy().starts_with("pipe:")).count()
    };
    let mut fetch = || {
        let response = wire.request(11, &requests::fetch("orders", 0, 155, 8 << 20));
        response.responses[0].partitions[0].records.clone().unwrap()
    };
    let before = pipes();
    let copied = fetch();
    assert_eq!((copied.len() / 1_000_000, pipes()), (5, before));
    set_free(2_000_000);
    eventually("the shard has a pipe", || {
        assert!(fetch() == copied);
        pipes() > before
    });
    broker.assert_alive();
}

#[test]
fn settings_win_over_the_limits_with_a_warning() {
    let container = Container::new();
    container.limit();
    let flags = ["--shards", "3", "--request-memory-bytes", "1GiB"];
    let broker = Broker::start_on(container.host(), &flags);
    assert_eq!(stored_shards(&broker.data_dir()), 3);
    assert!(line(&screen(&broker), "memory").contains("1024 MiB for requests (as set)"));
    broker.wait_for_line("shards is 3, but the CPU quota is 0.5");
    broker.wait_for_line("more than three quarters of the memory limit of 512 MiB");
}

/// A killed broker that has run with 16 shards under the quota, and has records in its logs.
fn killed_with_many_shards(container: &Container) -> Broker {
    container.limit();
    let mut broker = Broker::start_on(container.host(), &["--shards", "16"]);
    write_records(|_| {}, &broker);
    broker.kill();
    broker
}

#[test]
fn a_directory_of_more_shards_than_the_quota_opens_intact() {
    let container = Container::new();
    let mut broker = killed_with_many_shards(&container);
    broker.restart_with(&[]);
    assert_eq!(stored_shards(&broker.data_dir()), 1);
    assert_records(|_| {}, &broker);
}

#[test]
fn a_directory_whose_logs_cannot_be_moved_keeps_its_shards() {
    if cpus().len() == 1 {
        return eprintln!("NOT CHECKED: no quota lowers the number of shards on a single CPU");
    }
    let container = Container::new();
    let mut broker = killed_with_many_shards(&container);
    broker.restart();
    assert!(broker.terminate().success());
    // Every frame of a log that has a partition is lost.
    for file in broker.data_dir().join("wal/1/1").read_dir().unwrap() {
        let path = file.unwrap().path();
        if path.extension().is_some_and(|it| it == "wal") {
            let mut bytes = fs::read(&path).unwrap();
            bytes[4096..].fill(0);
            fs::write(&path, bytes).unwrap();
        }
    }
    broker.restart_with(&[]);
    broker.wait_for_line("the node keeps its 16 shards");
    assert_eq!(stored_shards(&broker.data_dir()), 16);
    succeeds(|_| {}, &["topic", "describe", "kept", "-b", &broker.address()]);
}

#[test]
fn the_health_check_finds_the_port_in_the_flags_of_the_broker() {
    let check = |broker: &Broker| {
        run_on(|_| {}, &["doctor", "--ready", "--flags-of", &broker.process().to_string()])
    };
    let mut broker = Broker::start();
    assert_eq!(check(&broker), (Some(0), "ready\n".to_owned()));
    broker.kill();
    let port = broker.port().to_string();
    assert_eq!(run_on(|_| {}, &["doctor", "--ready", "--kafka-port", &port]).0, Some(1));

    let mut broker = Broker::start_with(&["--http-on-kafka-port", "false"]);
    let (code, said) = check(&broker);
    assert!(code == Some(0) && said.contains("accepts connections"), "{said}");
    broker.kill();

    let [kafka, raft, absent] = [(); 3].map(|()| crate::support::ports::reserve());
    let peers = format!("1@127.0.0.1:{kafka}:{raft},2@127.0.0.2:{kafka}:{absent}");
    let flags = ["--node-id", "1", "--peers", &peers, "--kafka-port", &kafka.to_string()];
    let waiting = Broker::begin_in(&std::env::temp_dir(), &flags);
    waiting.wait_for_line("Waiting for quorum");
    let (code, said) = check(&waiting);
    assert!(code == Some(1) && said.contains("does not serve yet"), "{said}");
}
