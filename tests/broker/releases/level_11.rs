//! What 0.6.0 is the first to store: a strict cluster, groups of users, rules for topics, a validated
//! topic, and an ordered queue with waiting records.
//!
//! The archives `level-11-*` have no certificates, because those expire. Each test issues its own.

use std::path::Path;

use net::builder::BatchBuilder;
use requests::share::{self, ACCEPT, RELEASE};
use serde_json::{json, Value};
use tempfile::TempDir;

use super::contents::{self, GROUP};
use super::levels::{admin_command, succeed};
use super::nodes::Nodes;
use super::queues::{start_offset, take, JOBS, WORKERS};
use super::setup::{as_strs, Setup};
use super::workload::{self, alter, create, plain, send, BEGIN_MS, TRANSACTIONAL_ID};
use super::{endings, has_policy, recorded, recording, releases, unpack};
use crate::cluster::Cluster;
use crate::commands::printed;
use crate::console::access::{secret_file, BASIC, PASSWORD};
use crate::console::Api;
use crate::queues::Worker;
use crate::strict::tunnel;
use crate::support::{chronik, eventually, http, output, ports, running, Host};

const VALIDATED: &str = "payments";
/// The schema with id 1.
const SCHEMA: &str =
    r#"{"type":"record","name":"Payment","fields":[{"name":"cents","type":"long"}]}"#;
/// The keys of the records in [`JOBS`].
const KEYS: [i64; 7] = [1, 2, 1, 3, 2, 1, 3];
const BACKOFF: &str = "share.retry.backoff.ms";
/// A share group that has only a configuration.
const DELAYED: &str = "reminders";
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const POLICY_VIOLATION: i16 = 44;
const INVALID_RECORD: i16 = 87;

#[test]
fn a_strict_cluster_with_groups_validation_and_an_ordered_queue_opens_intact_and_goes_on() {
    for release in releases().iter().filter(|release| has_policy(release)) {
        for name in endings().map(|ending| format!("level-11-{ending}")) {
            let mut strict = Strict::new(release);
            let this_build = || -> Host { Box::new(|_| {}) };
            let open = |strict: &mut Strict, node, host| {
                strict.begin(node, host, unpack(release, &format!("{name}-{node}")));
            };
            // Before all members have run, the cluster can be strict only from its stored state.
            [1, 2].into_iter().for_each(|node| open(&mut strict, node, with_profile(this_build())));
            strict.cluster.wait_for(&[1, 2]);
            assert_eq!(strict.ask("security profile")["cluster"], "strict");
            open(&mut strict, 3, this_build());
            assert_eq!(strict.cluster.node(3).wait_for_end().code(), Some(2));
            strict.cluster.node(3).move_to(with_profile(this_build()));
            strict.cluster.begin(&[3]);
            strict.cluster.wait_for(&[3]);
            let nodes = strict.nodes_as("admin");
            contents::assert_same(&recorded(release, &name), &strict.describe(&nodes), &name);
            assert_groups_decide(&strict);
            assert_rules_apply(&nodes);
            assert_records_are_validated(&nodes);
            finish_jobs_in_order(&strict, &nodes);
        }
    }
}

fn assert_groups_decide(strict: &Strict) {
    let code = |user| {
        let response = strict.nodes_as(user).ask(12, &requests::metadata(&[VALIDATED]), |_| 0);
        response.topics[0].error_code
    };
    assert_eq!(["alice", "bob"].map(code), [0, TOPIC_AUTHORIZATION_FAILED]);
    strict.ask("security groups --user bob --remove temps");
    eventually("only the ACL of his other group applies", || code("bob") == 0);
}

fn assert_rules_apply(nodes: &Nodes) {
    let deleted = nodes.ask(5, &requests::delete_topic(VALIDATED, 60_000, 5), |_| 0);
    assert_eq!(deleted.responses[0].error_code, POLICY_VIOLATION);
    for (partitions, replicas) in [(11, 3), (1, 1)] {
        let topic = requests::new_topic("refused", partitions, replicas, &[]);
        let created = nodes.ask(7, &requests::create_topics([topic], 60_000), |_| 0);
        assert_eq!(created.topics[0].error_code, POLICY_VIOLATION);
    }
}

/// One value lacks a schema id, and the other one the field of its schema.
fn assert_records_are_validated(nodes: &Nodes) {
    let end = contents::offset_at(nodes, VALIDATED, 0, -1);
    for invalid in [plain(7, 10), payment(&[])] {
        let request = requests::produce(VALIDATED, 0, invalid.build().unwrap().bytes, 60_000);
        let is_undecided = |code| code != 0 && code != INVALID_RECORD;
        let response = nodes.ask(9, &request, |it| is_undecided(requests::produced(it).0).into());
        assert_eq!(requests::produced(&response).0, INVALID_RECORD);
    }
    assert_eq!(send(nodes, VALIDATED, 0, payment(&[2])), end);
}

/// Record 0 still waits for its retry, and records 2 and 5 wait for that one.
fn finish_jobs_in_order(strict: &Strict, nodes: &Nodes) {
    strict.elect_preferred_leaders();
    let mut worker = Worker::at(nodes.leader_of(JOBS));
    assert_eq!(take(&mut worker, 1), [(6, 1)]);
    worker.acknowledge(&[(6, ACCEPT)]);
    strict.wait_for_three_waiting_records();
    alter(nodes, GROUP, WORKERS, BACKOFF, "0");
    for (offset, deliveries) in [(0, 2), (2, 1), (5, 1)] {
        assert_eq!(take(&mut worker, 1), [(offset, deliveries)]);
        worker.acknowledge(&[(offset, ACCEPT)]);
    }
    eventually("all records are finished", || start_offset(nodes) == KEYS.len() as i64);
}

pub fn record(release: &str, program: &Path, ending: &str) {
    let (mut strict, name) = (Strict::new(release), format!("level-11-{ending}"));
    for node in 1..=3 {
        strict.begin(node, with_profile(running(program)), tempfile::tempdir().unwrap());
    }
    strict.cluster.wait_until_ready();
    eventually("it is strict", || strict.ask("security profile")["cluster"] == "strict");
    let nodes = strict.nodes_as("admin");
    create(&nodes, "orders", 3, &[]);
    create(&nodes, "idle", 1, &[]);
    workload::commit(&nodes, "simple", None, 1);
    workload::producer_id(&nodes, Some(TRANSACTIONAL_ID));
    store_validated_topic(&strict, &nodes);
    store_users(&strict);
    store_queue(&strict, &nodes);
    alter(&nodes, 4, "", "topic.max.partitions", "10");
    alter(&nodes, 4, "", "topic.min.replication.factor", "3");
    // One cluster keeps these commands in its log, and the other their results in a snapshot.
    if ending == "stopped" {
        workload::snapshot_metadata(&nodes);
    }
    strict.wait_for_three_waiting_records();
    recording::store(release, &name, &strict.describe(&nodes));
    let cluster = &mut strict.cluster;
    (1..=3).for_each(|node| recording::end(cluster.node(node), ending));
    (1..=3)
        .for_each(|node| recording::pack(release, &format!("{name}-{node}"), cluster.node(node)));
}

fn store_validated_topic(strict: &Strict, nodes: &Nodes) {
    let (path, body) =
        (format!("/subjects/{VALIDATED}-value/versions"), json!({ "schema": SCHEMA }));
    let headers = format!("Host: localhost\r\nContent-Type: application/json\r\n{BASIC}");
    eventually("the schema is registered", || {
        let port = strict.setup.registry_port;
        http::send(port, "POST", &path, &headers, &body.to_string()).status == 200
    });
    let settings = [
        ("confluent.value.schema.validation", "true"),
        ("schema.validation.level", "contents"),
        ("delete.protection.enable", "true"),
    ];
    create(nodes, VALIDATED, 1, &settings);
    assert_records_are_validated(nodes);
}

/// Both users are in a group that may read [`VALIDATED`], and Bob also in one that may not.
fn store_users(strict: &Strict) {
    for user in ["alice", "bob"] {
        let console = Api(strict.admin_ports[0], BASIC.to_owned());
        console.expect(204, &format!("PUT /users/{user}"), json!({ "password": PASSWORD }));
    }
    store_groups(&strict.admin_address());
    let address = strict.nodes_as("admin").address();
    for acl in ["Group:finance --operation read", "Group:temps --operation all --deny"] {
        let line = format!("acl create --principal {acl} --topic pay --prefixed");
        succeed(&address, &Vec::from_iter(line.split(' ')));
    }
}

/// A backup has these too. `address` serves HTTP.
pub fn store_groups(address: &str) {
    for line in [
        "security groups --user alice --add finance --add auditors",
        "security groups --user bob --add finance --add temps",
        "security groups --user alice --remove auditors",
        "security group-acls on --yes",
    ] {
        ask(address, line);
    }
}

/// What [`store_groups`] has stored, as a line of the contents.
pub fn groups(address: &str) -> String {
    let found = ask(address, "security groups");
    format!("user groups {} {}", found["group_acls"], found["groups"])
}

fn store_queue(strict: &Strict, nodes: &Nodes) {
    create(nodes, JOBS, 1, &[]);
    alter(nodes, GROUP, WORKERS, "share.auto.offset.reset", "earliest");
    alter(nodes, GROUP, WORKERS, "share.key.ordering.enable", "true");
    alter(nodes, GROUP, WORKERS, "share.retry.backoff.max.ms", "3600000");
    alter(nodes, GROUP, WORKERS, BACKOFF, "3600000");
    alter(nodes, GROUP, DELAYED, "share.delivery.delay.ms", "5000");
    KEYS.into_iter().for_each(|key| _ = send(nodes, JOBS, 0, plain(key, 10)));
    nodes.ask(1, &share::heartbeat(WORKERS, "a", 0, JOBS), |it| it.error_code);
    strict.elect_preferred_leaders();
    let mut worker = Worker::at(nodes.leader_of(JOBS));
    assert_eq!(take(&mut worker, 3), [(0, 1), (1, 1), (3, 1)]);
    worker.acknowledge(&[(0, RELEASE), (1, ACCEPT)]);
    assert_eq!(take(&mut worker, 1), [(4, 1)]);
    worker.acknowledge(&[(3, ACCEPT), (4, ACCEPT)]);
}

fn with_profile(host: Host) -> Host {
    Box::new(move |command| {
        host(command);
        command.arg("--security-profile=strict");
    })
}

/// A value that names [`SCHEMA`].
fn payment(fields: &[u8]) -> BatchBuilder {
    BatchBuilder::new().record(BEGIN_MS, None, Some(&[&[0, 0, 0, 0, 1], fields].concat()))
}

/// Runs a command that must succeed, and returns its result.
fn ask(address: &str, line: &str) -> Value {
    let arguments = Vec::from_iter(line.split(' ').chain(["--output=json"]));
    let (is_done, said) = admin_command(address, &arguments);
    assert!(is_done, "{line}: {said}");
    // Warnings follow the result.
    serde_json::Deserializer::from_str(&said).into_iter().next().unwrap().unwrap()
}

/// Three nodes with TLS and passwords. Their HTTP ports need no TLS, because they are on loopback.
struct Strict {
    cluster: Cluster,
    setup: Setup,
    admin_ports: [u16; 3],
    password: tempfile::NamedTempFile,
}

impl Strict {
    fn new(release: &str) -> Strict {
        let (cluster, admin_ports) = (Cluster::new(), [(); 3].map(|()| ports::reserve()));
        printed(output(chronik().args(["certs", "init"]).current_dir(cluster.directory())));
        Strict { cluster, setup: Setup::of(release), admin_ports, password: secret_file() }
    }

    fn begin(&mut self, node: usize, host: Host, directory: TempDir) {
        let certs = self.cluster.directory().join("certs").display().to_string();
        let own = [
            "--listeners".to_owned(),
            format!("SASL_SSL://{}", self.cluster.address(node)),
            format!("--admin-port={}", self.admin_ports[node - 1]),
            format!("--initial-password-file={}", self.password.path().display()),
            format!("--ssl-keystore-location={certs}/server.pem"),
            format!("--raft-ssl-keystore-location={certs}/node.pem"),
            format!("--raft-ssl-truststore-location={certs}/ca.pem"),
        ];
        let mut flags = self.setup.flags(node);
        flags.retain(|flag| !flag.starts_with("--super-users"));
        flags.extend(["--super-users=User:admin", "--sasl-enabled-mechanisms=PLAIN,SCRAM-SHA-512"]);
        flags.extend(as_strs(&own));
        self.cluster.begin_at(node, host, directory, &flags);
    }

    /// Plaintext ports whose connections have this user's rights.
    fn nodes_as(&self, user: &'static str) -> Nodes {
        Nodes(Vec::from_iter((1..=3).map(|node| tunnel(self.cluster.address(node), user))))
    }

    fn admin_address(&self) -> String {
        format!("127.0.0.1:{}", self.admin_ports[0])
    }

    fn ask(&self, line: &str) -> Value {
        ask(&self.admin_address(), line)
    }

    fn describe(&self, nodes: &Nodes) -> String {
        let mut lines = [WORKERS, DELAYED].map(|it| contents::settings(nodes, GROUP, it)).concat();
        lines.push(format!("share {WORKERS} {}", start_offset(nodes)));
        lines.push(groups(&self.admin_address()));
        contents::of(nodes, true) + &lines.join("\n") + "\n"
    }

    /// Only the leader has the locks of records, so it must not change while a worker runs.
    fn elect_preferred_leaders(&self) {
        eventually("the preferred replicas lead", || {
            admin_command(&self.admin_address(), &["cluster", "rebalance"]).0
        });
    }

    fn wait_for_three_waiting_records(&self) {
        let console = Api(self.admin_ports[0], BASIC.to_owned());
        eventually("the records of one key wait", || {
            console.peek(&format!("/groups/{WORKERS}/offsets"))["items"][0]["waiting_records"] == 3
        });
    }
}
