//! A cluster without a list, as an operator builds it up and mends it with the commands.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use crate::support::wire::Wire;
use crate::support::{eventually, http, ports, run, Broker};

/// A node on loopback, whose Raft port follows its Kafka port. It may not serve yet.
pub fn node(port: u16, flags: &[&str]) -> Broker {
    Broker::begin_in(&std::env::temp_dir(), &[&own_flags(&port.to_string())[..], flags].concat())
}

/// A Kafka port with the next one, which is the Raft port of a node without a list.
pub fn reserve_pair() -> u16 {
    std::iter::repeat_with(ports::reserve).find(|port| ports::reserve() == port + 1).unwrap()
}

fn own_flags(port: &str) -> [&str; 6] {
    ["--kafka-port", port, "--advertised-addr", "127.0.0.1", "--shards", "1"]
}

pub fn raft_address(port: u16) -> String {
    format!("127.0.0.1:{}", port + 1)
}

/// Whether a command has succeeded at a broker, and all that it has printed.
pub fn command(port: u16, line: &str) -> (bool, String) {
    let address = format!("127.0.0.1:{port}");
    let done = run(&line.split(' ').chain(["-b", &address]).collect::<Vec<_>>());
    (
        done.status.success(),
        String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned(),
    )
}

pub fn succeeds(port: u16, line: &str) -> String {
    let (is_done, said) = command(port, line);
    assert!(is_done, "{line}: {said}");
    said
}

pub fn json(port: u16, path: &str) -> Value {
    serde_json::from_str(&http::get(port, path).body).unwrap_or_default()
}

/// Flips a bit in the first batch of each segment below a directory, and counts them.
pub fn corrupt_segments(directory: &Path) -> usize {
    let corrupt = |path: std::path::PathBuf| {
        if path.is_dir() {
            return corrupt_segments(&path);
        }
        let is_segment = path.extension().is_some_and(|it| it == "log");
        let mut bytes = if is_segment { std::fs::read(&path).unwrap() } else { Vec::new() };
        let Some(byte) = bytes.get_mut(65) else { return 0 };
        *byte ^= 4;
        std::fs::write(&path, bytes).unwrap();
        1
    };
    std::fs::read_dir(directory).unwrap().map(|entry| corrupt(entry.unwrap().path())).sum()
}

fn produce(port: u16, topic: &str) {
    produce_lines(port, topic, "a\nb\nc\n");
}

fn produce_lines(port: u16, topic: &str, lines: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), lines).unwrap();
    let mut command = crate::support::chronik();
    command
        .args(["produce", topic, "-b", &format!("127.0.0.1:{port}")])
        .stdin(file.reopen().unwrap());
    assert!(crate::support::output(&mut command).status.success());
}

fn records(port: u16, topic: &str) -> usize {
    let said = succeeds(port, &format!("consume {topic} --from-beginning -e"));
    said.lines().filter(|line| line.len() == 1).count()
}

#[test]
fn one_broker_becomes_four_and_survives_a_lost_disk() {
    let ports = [(); 4].map(|()| reserve_pair());
    let ([first, second, third, fourth], join) = (ports, raft_address(ports[0]));
    // The id that the second node tries first.
    let id = (second.wrapping_sub(9092) as u8).wrapping_add(1).to_string();
    let mut one = node(first, &["--node-id", &id]);
    one.wait_until_ready();
    succeeds(first, "topic create orders --partitions 4");
    produce(first, "orders");
    one.terminate();
    one.restart_with(
        &[&own_flags(&first.to_string())[..], &["--node-id", &id, "--bootstrap"]].concat(),
    );
    assert!(succeeds(first, "topic create early").contains("1 replica"));
    one.wait_for_line("topic early has 1 replica(s) for now, and gets 3");

    let mut others = [second, third].map(|port| node(port, &["--join", &join]));
    others.iter_mut().for_each(Broker::wait_until_ready);
    others[0].wait_for_line(&format!("another node has the id {id}"));
    let said = succeeds(second, "cluster rebalance --replication-factor 3 --rate 10MiB");
    assert!(
        said.contains("the replicas of 5 partitions change")
            && said.contains("no replica moves any more"),
        "{said}"
    );
    let mut new = node(fourth, &["--join", &join, "--rack", "b"]);
    new.wait_until_ready();
    assert!(succeeds(fourth, "cluster rebalance --dry-run")
        .contains("the replicas of 3 partitions change"));
    eventually("the new node gets its share", || command(fourth, "cluster rebalance").0);
    assert!(succeeds(first, "cluster rebalance --dry-run").contains("no replica needs to move"));

    succeeds(
        first,
        "topic create pairs --partitions 4 --replication-factor 2 --config spare.replica=false",
    );
    succeeds(first, "topic create singles --partitions 4 --replication-factor 1");
    produce(first, "pairs");
    one.kill();
    std::fs::remove_dir_all(one.data_dir()).unwrap();
    let recover =
        |flag: &str| command(fourth, format!("partition recover pairs {flag}").trim_end());
    let (is_done, said) = recover("");
    assert!(
        !is_done && said.contains("has every acknowledged record") && said.contains("--yes"),
        "{said}"
    );
    assert!(recover("--yes").0);
    let (is_done, said) = command(fourth, &format!("cluster remove {id} --replace"));
    assert!(!is_done && said.contains("of topic singles begins empty"), "{said}");
    succeeds(fourth, &format!("cluster remove {id} --replace --accept-loss"));
    one.restart_with(
        &[&own_flags(&first.to_string())[..], &["--node-id", &id, "--join", &raft_address(fourth)]]
            .concat(),
    );
    eventually("all are refilled", || json(fourth, "/cluster/moves")["partitions"] == 0);
    assert_eq!([records(first, "orders"), records(first, "pairs")], [3, 3]);
    produce(first, "singles");
}

#[test]
fn a_topic_that_a_seed_creates_on_first_use_gets_its_replicas_when_nodes_join() {
    let [first, second, third] = [(); 3].map(|()| reserve_pair());
    let mut seed = node(first, &["--node-id", "1", "--bootstrap"]);
    seed.wait_until_ready();
    let in_sync = || {
        let mut shown = Wire::connect(first).request(12, &requests::metadata(&["early"]));
        shown.topics.remove(0).partitions.iter().map(|it| it.isr_nodes.len()).min()
    };
    eventually("the topic is created", || in_sync() == Some(1));
    produce(first, "early");
    let join = raft_address(first);
    let mut others = [("2", second), ("3", third)]
        .map(|(id, port)| node(port, &["--node-id", id, "--join", &join]));
    others.iter_mut().for_each(Broker::wait_until_ready);
    // The balancer first waits for half a minute without a fault.
    std::thread::sleep(Duration::from_secs(30));
    eventually("the topic has three replicas", || in_sync() == Some(3));
    eventually("its moves have ended", || json(first, "/cluster/moves")["partitions"] == 0);
    seed.kill();
    assert_eq!(records(second, "early"), 3);
}

#[test]
fn a_topic_that_is_created_while_a_listed_node_is_missing_gets_its_third_replica() {
    let mut cluster = super::Cluster::new();
    cluster.begin(&[1, 2]);
    cluster.wait_for(&[1, 2]);
    eventually("both respond", || command(cluster.port(1), "cluster upgrade --dry-run").0);
    assert!(succeeds(cluster.port(1), "topic create early").contains("2 replicas"));
    cluster.begin(&[3]);
    cluster.wait_for(&[3]);
    // The balancer first waits for half a minute without a fault.
    std::thread::sleep(Duration::from_secs(30));
    cluster.wait_for_partitions(1, "early", |partition| partition.in_sync.len() == 3);
}

#[test]
fn a_rebalance_moves_replicas_from_a_full_node_to_a_new_one() {
    let [first, second, third] = [(); 3].map(|()| reserve_pair());
    let join = raft_address(first);
    let mut one = node(first, &["--node-id", "1", "--bootstrap"]);
    one.wait_until_ready();
    let joining = ["--node-id", "2", "--join", &join];
    let mut two = node(second, &joining);
    two.wait_until_ready();
    succeeds(first, "topic create orders --partitions 6 --replication-factor 1");
    (0..6).for_each(|_| produce(first, "orders"));
    two.terminate();
    // No disk has this reserve.
    let reserve = ["--disk-reserve-bytes", "1000TiB"];
    two.restart_with(&[&own_flags(&second.to_string())[..], &joining, &reserve].concat());
    let mut three = node(third, &["--node-id", "3", "--join", &join]);
    three.wait_until_ready();
    eventually("node 2 is full", || http::get(first, "/health").body.contains("disk_full"));
    let replicas = |id| {
        let mut shown = Wire::connect(first).request(12, &requests::metadata(&["orders"]));
        shown.topics.remove(0).partitions.iter().filter(|it| it.replica_nodes[0].0 == id).count()
    };
    assert_eq!(replicas(2), 3);
    eventually("the new node gets its share", || command(first, "cluster rebalance").0);
    eventually("the full node has given some", || replicas(2) < 3 && replicas(3) >= 2);
    assert_eq!(records(first, "orders"), 18);
}

/// The lost batch has three records, and its placeholder one.
#[test]
fn a_copy_waits_for_the_repair_of_its_only_source() {
    let [first, second] = [(); 2].map(|()| reserve_pair());
    let mut one = node(first, &["--bootstrap"]);
    one.wait_until_ready();
    succeeds(first, "topic create orders --partitions 1");
    produce(first, "orders");
    produce_lines(first, "orders", &".".repeat(10_000));
    produce(first, "orders");
    one.terminate();
    assert_eq!(corrupt_segments(&one.data_dir().join("topics")), 1);
    one.restart();
    let mut two = node(second, &["--node-id", "2", "--join", &raft_address(first)]);
    two.wait_until_ready();
    succeeds(first, "cluster rebalance --replication-factor 2 --no-wait");
    eventually("the move says why it waits", || {
        json(first, "/cluster/moves").to_string().contains("chronik-server repair")
    });
    one.terminate();
    assert!(run(&["repair", "--yes", "--data-dir", one.data_dir().to_str().unwrap()])
        .status
        .success());
    one.restart();
    eventually("it is copied", || json(second, "/cluster/moves")["partitions"] == 0);

    // Two replicas stop now, and that must show.
    two.kill();
    eventually("the dead one is not in sync", || {
        json(first, "/cluster/status")["partitions"]["under_replicated"] == 1
    });
    two.restart();
    eventually("the copy leads", || {
        command(first, "cluster transfer-leader --topic orders --to 2").0
    });
    let read = records(second, "orders");
    assert!((3..6).contains(&read), "{read}");
}
