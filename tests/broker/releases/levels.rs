//! The format level on real processes: how it is raised, and what it keeps out.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsRequest, FindCoordinatorRequest, UpdateFeaturesRequest};
use requests::text;

use super::nodes::{message, Nodes};
use super::setup::{admin_token_file, Setup};
use super::{assert_intact, open_cluster, open_node, workload, BEFORE_LEVELS, FIRST};
use crate::cluster::Cluster;
use crate::support::http::get;
use crate::support::wire::Wire;
use crate::support::{chronik, eventually, output, Broker, TIMEOUT};

/// Runs a `cluster` command; returns whether it has succeeded, and what it has said.
pub fn cluster_command(address: &str, arguments: &[&str]) -> (bool, String) {
    admin_command(address, &[&["cluster"], arguments].concat())
}

/// The same for any command.
pub fn admin_command(address: &str, arguments: &[&str]) -> (bool, String) {
    let mut command = chronik();
    command.args(arguments).args(["-b", address]);
    let ended = output(command.env("CHRONIK_ADMIN_TOKEN_FILE", admin_token_file()));
    (ended.status.success(), String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap())
}

/// Runs a command that must succeed.
pub fn succeed(address: &str, arguments: &[&str]) {
    let (is_done, said) = admin_command(address, arguments);
    assert!(is_done, "{arguments:?}: {said}");
}

pub fn is_at(broker: &Broker, level: u16) -> bool {
    let node = std::fs::read_to_string(broker.data_dir().join("node")).unwrap();
    let metric = format!("\nchronik_format_level {level}\n");
    let is_recorded = node.starts_with("chronik-node 1\n") == (level == 0);
    get(broker.port(), "/metrics").body.contains(&metric) && is_recorded
}

/// Waits until a new cluster has the highest level of its release, and returns that level.
pub fn wait_for_highest_level(cluster: &mut Cluster) -> u16 {
    let metrics = get(cluster.port(1), "/metrics").body;
    let highest = metrics.lines().find_map(|line| line.strip_prefix("chronik_format_level_max "));
    // The release of level 0 lacks the metric.
    let Some(level) = highest.map(|level| level.parse().unwrap()) else { return 0 };
    eventually("all have the level", || (1..=3).all(|node| is_at(cluster.node(node), level)));
    level
}

#[test]
fn what_this_build_forms_has_its_highest_level() {
    assert!(is_at(&Broker::start(), 13));
    let mut cluster = Cluster::new();
    cluster.begin(&[1, 2]);
    cluster.wait_for(&[1, 2]);
    // Each node could raise the level now, and a raise that it has proposed precedes its change.
    for node in [2, 1] {
        let address = cluster.address(node);
        eventually("both respond", || cluster_command(&address, &["upgrade", "--dry-run"]).0);
        let value = format!("500{node}");
        workload::alter(&Nodes(vec![cluster.port(node)]), 4, "", "max.connections", &value);
    }
    assert!(is_at(cluster.node(1), 0), "the third listed node may run an older release");
    cluster.begin(&[3]);
    cluster.wait_for(&[3]);
    eventually("all have the level", || (1..=3).all(|node| is_at(cluster.node(node), 13)));
}

#[test]
fn the_level_is_raised_when_all_members_respond_and_keeps_old_releases_out() {
    let setup = Setup::of(BEFORE_LEVELS);
    let mut cluster = open_cluster(&setup, "cluster-stopped");
    let address = cluster.address(1);
    let shows = |part: &str| cluster_command(&address, &["status"]).1.contains(part);
    eventually("all are shown", || shows("format level 0; all nodes support level 13"));
    assert!(shows(concat!(env!("CARGO_PKG_VERSION"), "    0-13\n")));
    let refuses = |arguments: &[&str], reason: &str| {
        let (is_done, said) = cluster_command(&address, &[&["upgrade"], arguments].concat());
        assert!(!is_done && said.contains(reason), "{said}");
    };
    refuses(&["--level=14"], "supports format levels up to 13, not 14");
    let (is_done, said) = cluster_command(&address, &["upgrade", "--dry-run"]);
    assert!(is_done && said.contains("level 1: ") && said.contains("is final"), "{said}");
    cluster.node(3).terminate();
    refuses(&[], "node 3 does not respond");
    assert!(Mock::connect(&mut cluster, 1, 13).is_ok(), "an old release is welcome at level 0");
    cluster.node(3).restart();
    assert!((1..=3).all(|node| is_at(cluster.node(node), 0)));

    eventually("it is raised", || {
        cluster_command(&address, &["upgrade"]).1.contains("level 13 now")
    });
    eventually("all have the level", || (1..=3).all(|node| is_at(cluster.node(node), 13)));
    assert_eq!(
        cluster_command(&address, &["upgrade"]).1,
        "the cluster is at format level 13 already\n"
    );
    refuses(&["--level=0"], "never lowered");
    (1..=3).for_each(|node| cluster.node(node).kill());
    // Alone it has no metadata yet, and knows the level all the same.
    cluster.begin(&[1]);
    eventually("an old release is refused", || {
        Mock::connect(&mut cluster, 1, 1).err() == Some(Some(1))
    });
    cluster.node(1).wait_for_line("node 3 runs a release that is too old for this cluster");
    cluster.begin(&[2, 3]);
    cluster.wait_until_ready();
    assert_intact(&setup, &Nodes::of_cluster(&cluster), "cluster-stopped");
}

#[test]
fn kafkas_tools_see_and_raise_the_level() {
    let broker = open_node(&Setup::of(FIRST), "node-stopped");
    let nodes = Nodes::of_broker(&broker);
    let finalized = || {
        let request = message!(ApiVersionsRequest {
            client_software_name: text("a"),
            client_software_version: text("1")
        });
        let features = nodes.ask(4, &request, |it| it.error_code).finalized_features;
        features
            .iter()
            .find(|it| it.name.as_str() == "chronik.version")
            .map(|it| it.max_version_level)
    };
    let update = |features: &[(&str, i16)], validate_only: bool| {
        let key = |(name, level): &(&str, i16)| {
            message!(FeatureUpdateKey { feature: text(name), max_version_level: *level })
        };
        let updates = features.iter().map(key).collect();
        let request = message!(UpdateFeaturesRequest {
            feature_updates: updates,
            validate_only: validate_only
        });
        (nodes.ask(2, &request, |_| 0).error_code, finalized())
    };
    assert_eq!(update(&[("chronik.version", 1)], true), (0, None));
    assert_eq!(update(&[("chronik.version", 14)], false), (95, None));
    assert_eq!(update(&[("chronik.version", 1), ("group.version", 9)], false), (95, None));
    assert_eq!(update(&[("chronik.version", 1)], false), (0, Some(1)));
    assert_eq!(update(&[("chronik.version", 0)], false), (95, Some(1)));
}

#[test]
fn share_and_streams_groups_are_refused_until_the_level_is_raised() {
    let broker = open_node(&Setup::of(FIRST), "node-stopped");
    let mut wire = Wire::connect(broker.port());
    let find = message!(FindCoordinatorRequest { key: text("g") });
    eventually("there is a coordinator", || wire.request(2, &find).error_code == 0);
    let mut join = || {
        let shared = wire.request(1, &requests::share::heartbeat("workers", "a", 0, "t"));
        let streamed =
            crate::queues::streams_heartbeat(&mut wire, &requests::streams::join("app", "a", "t"));
        let message = shared.error_message.map(|it| it.to_string());
        [
            (shared.error_code, message),
            (streamed.error_code, streamed.error_message.map(|it| it.to_string())),
        ]
    };
    assert!(join()
        .iter()
        .all(|(code, said)| *code == 35 && said.as_ref().unwrap().contains("cluster upgrade")));
    assert!(cluster_command(&broker.address(), &["upgrade"]).0);
    eventually("both can join", || join() == [(0, None), (0, None)]);
}

#[test]
fn a_leader_refuses_a_command_that_a_member_could_not_apply() {
    let mut cluster = open_cluster(&Setup::of(BEFORE_LEVELS), "cluster-stopped");
    cluster.node(3).terminate();
    let commands: [(u8, &[u8], &str); 6] = [
        (22, &[0; 8], "needs format level 2"),
        (200, &[], "unknown kind 200"),
        (24, &[4; 9], "needs format level 4"),
        (17, &[14, 0], "format level 14"),
        (17, &[1, 0], "node 3 does not respond"),
        (9, &[99, 0], "feature level 99"),
    ];
    for node in [1, 2] {
        for (kind, body, reason) in commands {
            let response = Mock::connect(&mut cluster, node, 12).unwrap().propose(kind, body);
            assert!(response.contains(reason), "{response}");
        }
    }
    cluster.node(3).restart();
    cluster.create_topic("afterwards", 1);
}

#[test]
fn a_peer_before_the_last_two_releases_is_refused_at_any_level() {
    let mut cluster = open_cluster(&Setup::of(BEFORE_LEVELS), "cluster-stopped");
    cluster.node(3).terminate();
    assert_eq!(Mock::connect(&mut cluster, 1, 11).err(), Some(Some(1)));
    cluster
        .node(1)
        .wait_for_line("upgrade all nodes to 0.7.0 first, one at a time, or stop all nodes");
    cluster.node(3).restart();
    cluster.create_topic("afterwards", 1);
}

/// A member looks for a replaced node only with requests, which are refused unread.
#[test]
fn a_refused_member_keeps_an_empty_node_from_bootstrapping() {
    let port = crate::cluster::growing::reserve_pair();
    let flags = [
        "--kafka-port",
        &port.to_string(),
        "--advertised-addr=127.0.0.1",
        "--node-id=1",
        "--bootstrap",
    ];
    let mut node = Broker::begin_in(&std::env::temp_dir(), &flags);
    eventually("it is refused", || {
        Mock::greet((1, port + 1), REQUESTS, 11, [[3; 16], [7; 16]]).err() == Some(Some(1))
    });
    node.wait_for_line("or stop all nodes");
    node.wait_for_line("node 3 belongs to a cluster that knows this node");
    assert!(!node.wait_for_end().success());
}

/// The purposes of a connection.
const REQUESTS: u16 = 1;
const RPC: u16 = 4;

/// Node 3 with another release, which opens a connection for RPCs.
struct Mock(TcpStream);

impl Mock {
    /// Offers the protocol versions up to `highest`. An error has the code of the refusal, if the node listens.
    fn connect(cluster: &mut Cluster, node: usize, highest: u16) -> Result<Mock, Option<u16>> {
        let identity = std::fs::read_to_string(cluster.node(3).data_dir().join("node")).unwrap();
        let uuid = |name: &str| {
            let value = identity.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            uuid::Uuid::parse_str(value).unwrap().into_bytes()
        };
        let uuids = [uuid("node_uuid = "), uuid("cluster_id = ")];
        Mock::greet((node, cluster.raft_ports[node - 1]), RPC, highest, uuids)
    }

    fn greet(
        (node, port): (usize, u16),
        purpose: u16,
        highest: u16,
        uuids: [[u8; 16]; 2],
    ) -> Result<Mock, Option<u16>> {
        let shards =
            [1_u16, highest, 0x0100 | purpose, 1, 0, 0, 2, 0].map(u16::to_le_bytes).concat();
        let nodes = [3, node as i32].map(i32::to_le_bytes).concat();
        let hello = [&shards, &nodes, uuids.as_flattened(), b"\x07chronik"].concat();
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port));
        let mut mock = Mock(stream.map_err(|_| None)?);
        mock.0.set_read_timeout(Some(TIMEOUT)).unwrap();
        let head = [&b"CHRONODE"[..], &(hello.len() as u32).to_le_bytes()].concat();
        // A node that has just started may reset the connection.
        match mock.exchange(&head, &hello, 8).map_err(|_| None)?[2..4] {
            [0, 0] => Ok(mock),
            [low, high] => Err(Some(u16::from_le_bytes([low, high]))),
            _ => unreachable!(),
        }
    }

    fn propose(&mut self, kind: u8, body: &[u8]) -> String {
        let request = [
            &1_u64.to_le_bytes()[..],
            &60_000_u32.to_le_bytes(),
            &[1, 0, 0, 0, 1, kind],
            &[0; 8],
            body,
        ]
        .concat();
        let head = [(request.len() as u32).to_le_bytes(), [5, 0, 0, 0]].concat();
        String::from_utf8_lossy(&self.exchange(&head, &request, 0).unwrap()).into_owned()
    }

    /// Sends a message, and returns the body of the response, whose head has its length at `length_at`.
    fn exchange(&mut self, head: &[u8], body: &[u8], length_at: usize) -> std::io::Result<Vec<u8>> {
        let crc = crc32c::crc32c(&[head, body].concat()).to_le_bytes();
        self.0.write_all(&[head, &crc, body].concat())?;
        let mut head = vec![0; head.len() + 4];
        self.0.read_exact(&mut head)?;
        let mut body =
            vec![0; u32::from_le_bytes(*head[length_at..].first_chunk().unwrap()) as usize];
        self.0.read_exact(&mut body)?;
        Ok(body)
    }
}
