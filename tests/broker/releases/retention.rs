//! The defaults for retention on real processes: in a new cluster, after a restore, and on the data
//! of a release that could not store them.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::DescribeConfigsRequest;
use requests::text;

use super::contents::offset_at;
use super::levels::{is_at, succeed};
use super::nodes::{message, Nodes};
use super::setup::Setup;
use super::workload::{alter, create, plain, send};
use super::{assert_intact, open_cluster, open_node, WITH_WINDOW_CHANGES};
use crate::cluster::growing::{json, node, raft_address, reserve_pair};
use crate::support::{chronik, eventually, output, Broker};

const FOR_EVER: &str = "--log-retention-ms=-1";
const QUICK: &str = "--log-retention-check-interval-ms=50";
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

fn retention_at(port: u16, topic: &str) -> String {
    let resource = message!(DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: text(topic),
        configuration_keys: Some(vec![text("retention.ms")]),
    });
    let request = message!(DescribeConfigsRequest { resources: vec![resource] });
    let response = Nodes(vec![port]).ask(4, &request, |it| it.results[0].error_code);
    response.results[0].configs[0].value.as_deref().unwrap().to_owned()
}

/// The topic `ledger` gets a record that is older than the built-in retention.
fn write_old_record(nodes: &Nodes) {
    create(nodes, "ledger", 1, &[]);
    send(nodes, "ledger", 0, plain(0, 1));
}

/// Waits until retention has run, which a topic with its own value shows.
fn assert_kept(nodes: &Nodes, witness: &str) {
    create(nodes, witness, 1, &[("retention.ms", "1")]);
    for end in [1, 2] {
        send(nodes, witness, 0, plain(0, 1));
        eventually("retention runs", || offset_at(nodes, witness, 0, -2) == end);
    }
    assert_eq!(offset_at(nodes, "ledger", 0, -2), 0);
}

#[test]
fn a_single_node_keeps_its_records_without_the_setting_until_it_is_told_otherwise() {
    let mut broker = Broker::start_with(&[FOR_EVER, QUICK]);
    write_old_record(&Nodes::of_broker(&broker));
    broker.kill();
    broker.restart_with(&[QUICK]);
    let nodes = Nodes::of_broker(&broker);
    assert_kept(&nodes, "witness");
    assert_eq!(json(broker.port(), "/health")["status"], "ready");

    alter(&nodes, BROKER, "", "log.retention.ms", "99999999999999");
    assert_eq!(retention_at(broker.port(), "ledger"), "99999999999999");
    succeed(&broker.address(), &["broker", "config", "unset", "log.retention.ms", "--yes"]);
    assert_eq!(retention_at(broker.port(), "ledger"), "-1");

    broker.terminate();
    broker.restart_with(&[QUICK, "--log-retention-ms=1d"]);
    let nodes = Nodes::of_broker(&broker);
    eventually("the record is deleted", || offset_at(&nodes, "ledger", 0, -2) == 1);
}

#[test]
fn nodes_with_other_settings_apply_the_clusters_value_and_health_names_them() {
    let ports = [(); 3].map(|()| reserve_pair());
    let join = raft_address(ports[0]);
    let mut first = node(ports[0], &["--node-id=1", "--bootstrap", FOR_EVER]);
    first.wait_until_ready();
    create(&Nodes(vec![ports[0]]), "ledger", 1, &[]);
    let mut others = [
        node(ports[1], &["--node-id=2", "--join", &join]),
        node(ports[2], &["--node-id=3", "--join", &join, "--log-retention-ms=1"]),
    ];
    others.iter_mut().for_each(Broker::wait_until_ready);
    assert_eq!(ports.map(|port| retention_at(port, "ledger")), ["-1"; 3]);
    let said = "the cluster applies log_retention_ms = -1, but another value is set on node 3, and it is not set on node 2";
    eventually("health names them", || json(ports[0], "/health").to_string().contains(said));
}

#[test]
fn a_restore_onto_a_node_without_the_setting_keeps_the_records() {
    let bucket = tempfile::tempdir().unwrap();
    let path = format!("--object-store-path={}", bucket.path().display());
    let flags = [&path, "--object-store-interval-ms=100", QUICK];
    let mut old =
        Broker::start_with(&[&flags[..], &[FOR_EVER, "--object-store-history-ms=30d"]].concat());
    write_old_record(&Nodes::of_broker(&old));
    eventually("the backup has begun", || {
        json(old.port(), "/backup/status")["consistent"].is_object()
    });
    old.terminate();
    let new = Broker::start_with(&flags);
    succeed(&new.address(), &["backup", "restore", "--take-over"]);
    assert_kept(&Nodes::of_broker(&new), "witness");
    assert_eq!(json(new.port(), "/backup/status")["history_ms"], 30 * 86_400_000_u64);
}

#[test]
fn an_upgraded_node_remembers_its_settings_before_and_after_its_level_is_raised() {
    let setup = Setup::of(WITH_WINDOW_CHANGES);
    let mut broker = open_node(&setup, "node-killed");
    let mut flags = setup.flags(1);
    flags.retain(|flag| !flag.contains("retention-m"));
    broker.kill();
    broker.restart_with(&flags);
    assert!(is_at(&broker, 12));
    assert_eq!(retention_at(broker.port(), "orders"), "-1");
    succeed(&broker.address(), &["cluster", "upgrade"]);
    broker.wait_for_line("this node applies the cluster's log_retention_ms = -1");
    broker.terminate();
    std::fs::remove_file(broker.data_dir().join("retention")).unwrap();
    broker.restart();
    assert_eq!(retention_at(broker.port(), "orders"), "-1");
    assert_intact(&setup, &Nodes::of_broker(&broker), "node-killed");
}

#[test]
fn below_the_level_a_node_that_would_keep_less_waits_until_the_level_is_raised() {
    let cluster = open_cluster(&Setup::of(WITH_WINDOW_CHANGES), "cluster-killed");
    let (port, join) = (reserve_pair(), format!("127.0.0.1:{}", cluster.raft_ports[0]));
    let mut new = node(port, &["--node-id=4", "--join", &join]);
    new.wait_for_line("start it with log_retention_ms = -1");
    assert_eq!(cluster.brokers(1).len(), 3);
    succeed(&cluster.address(1), &["cluster", "upgrade"]);
    new.wait_until_ready();
    assert_eq!(retention_at(port, "orders"), "-1");
}

#[test]
fn a_misspelt_variable_for_retention_stops_only_a_new_node() {
    let mut broker = Broker::start();
    broker.terminate();
    let new = tempfile::tempdir().unwrap();
    let mut start = chronik();
    start.args(["standalone", "--kafka-port=0", "--data-dir"]).arg(new.path());
    let ended = output(start.env("CHRONIK_LOG_RETENTION", "-1"));
    let said = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(2), "{said}");
    assert!(said.contains("did you mean CHRONIK_LOG_RETENTION_MS?"), "{said}");
    broker.move_to(Box::new(|command| _ = command.env("CHRONIK_LOG_RETENTION", "-1")));
    broker.restart();
    broker.wait_for_line("CHRONIK_LOG_RETENTION is not an option");
}
