//! Links and their mirrors, which format level 8 has added.
//!
//! The archive `source` has the cluster that all other archives of a release follow. Their contents
//! are compared while it is down, because a link would copy again what a build has lost.

use serde_json::Value;

use super::levels::succeed;
use super::nodes::Nodes;
use super::setup::{Setup, FLAGS};
use super::workload::{self, create, plain, send};
use super::{contents, recording, unpack};
use crate::support::http::get;
use crate::support::{eventually, Broker, Host};

const LINKS: [&str; 2] = ["live", "paused"];
/// The group whose committed offset is copied.
pub const READERS: &str = "readers";
/// NOT_ENOUGH_REPLICAS.
const IS_MIRROR: i16 = 19;

pub struct Source {
    broker: Broker,
    nodes: Nodes,
}

impl Source {
    pub fn create(host: Host) -> Source {
        let source = Source::start(host, tempfile::tempdir().unwrap());
        let nodes = &source.nodes;
        for topic in ["mirrored", "promoted", "frozen", "adopted", "refused"] {
            create(nodes, topic, 1, &[("max.message.bytes", "800000")]);
            let id = workload::producer_id(nodes, None).0;
            (0..5).for_each(|it| _ = send(nodes, topic, 0, plain(1, 10).producer(id, 0, it)));
        }
        // This mirror begins with a gap.
        workload::trim(nodes, "mirrored", 2);
        commit(nodes, 3);
        source
    }

    pub fn open(host: Host, release: &str) -> Source {
        Source::start(host, unpack(release, "source"))
    }

    fn start(host: Host, parent: tempfile::TempDir) -> Source {
        let mut broker = Broker::begin_at(host, parent, &FLAGS);
        broker.wait_until_ready();
        Source { nodes: Nodes::of_broker(&broker), broker }
    }

    /// Lets the links of these nodes reach it.
    pub fn connect(&self, setup: &Setup) {
        let properties = format!("bootstrap.servers={}\n", self.broker.address());
        for name in LINKS {
            let file = setup.link_sources.path().join(format!("{name}.properties"));
            std::fs::write(file, &properties).unwrap();
        }
    }

    pub fn archive(mut self, release: &str) {
        recording::end(&mut self.broker, "stopped");
        recording::pack(release, "source", &self.broker);
    }
}

/// Leaves a mirror in each state that lasts, except those of `mirrors.rs`.
pub fn store(setup: &Setup, nodes: &Nodes, source: &Source) {
    source.connect(setup);
    create(&source.nodes, "vanished", 1, &[]);
    send(&source.nodes, "vanished", 0, plain(1, 10));
    // The first agrees with its source, and the second does not.
    create(nodes, "adopted", 1, &[]);
    let first = contents::read(&source.nodes, "adopted", 0, 0, 1).0.remove(0);
    workload::produce(nodes, "adopted", 0, first.bytes);
    create(nodes, "refused", 1, &[]);
    send(nodes, "refused", 0, plain(2, 10));
    let filters =
        "--topics=.* --exclude-topics=frozen|_schemas --groups=read.* --exclude-groups=reading";
    link(nodes, &format!("create live --adopt --rate=50MiB {filters}"));
    link(nodes, "create paused --topics=frozen --groups=none");
    wait_for_states(nodes, "following following following refused following following");
    for topic in ["mirrored", "promoted", "frozen", "adopted"] {
        wait_for_end(nodes, topic, 5);
    }
    wait_for_end(nodes, "vanished", 1);
    wait_for_commit(nodes, 3);
    workload::delete(&source.nodes, "vanished");
    link(nodes, "pause paused");
    link(nodes, "promote live --topic=promoted");
    send(nodes, "promoted", 0, plain(2, 10));
    wait_for_states(nodes, "following following promoted refused stopped paused");
}

pub fn contents(nodes: &Nodes) -> Vec<String> {
    let mut lines = Vec::new();
    for link in status(nodes) {
        let start = format!("link {}", link["name"]);
        let filters = ["topic_filter", "group_filter"]
            .map(|it| format!("{} {}", link[it]["include"], link[it]["exclude"]));
        let settings = ["source_cluster_id", "paused", "bytes_per_second"].map(|it| &link[it]);
        lines.push(format!(
            "{start} {} {}",
            Value::from_iter(settings.map(Value::clone)),
            filters.join(" ")
        ));
        let mirror = |it: &Value| format!("{start} {} {}", it["topic"], it["state"]);
        lines.extend(link["mirrors"].as_array().unwrap().iter().map(mirror));
    }
    lines
}

/// The links continue where they were, once their source is back.
pub fn go_on(setup: &Setup, nodes: &Nodes) {
    let request = requests::produce("mirrored", 0, plain(3, 10).build().unwrap().bytes, 60_000);
    nodes.ask(9, &request, |it| requests::produced(it).0 - IS_MIRROR);
    assert_eq!(send(nodes, "promoted", 0, plain(3, 10)), 6);
    let source = Source::open(Box::new(|_| {}), &setup.release);
    for topic in ["mirrored", "frozen"] {
        assert_eq!(send(&source.nodes, topic, 0, plain(3, 10)), 5);
    }
    // A link replaces only a committed offset that it knows to be its own copy.
    commit(&source.nodes, 4);
    source.connect(setup);
    wait_for_end(nodes, "mirrored", 6);
    assert_eq!(contents::offset_at(nodes, "frozen", 0, -1), 5);
    link(nodes, "resume paused");
    wait_for_end(nodes, "frozen", 6);
    wait_for_commit(nodes, 4);
    LINKS.iter().for_each(|name| link(nodes, &format!("pause {name}")));
}

/// Waits until the node reports the groups of the source, and the problems of the mirrors.
pub fn wait_for_reports(nodes: &Nodes) {
    eventually("it is a problem", || get(nodes.0[0], "/health").body.contains(r#""kind":"link""#));
    eventually("the link has a group", || status(nodes)[0]["groups"][0].is_object());
}

pub fn link(nodes: &Nodes, line: &str) {
    succeed(&nodes.address(), &Vec::from_iter(["link"].into_iter().chain(line.split(' '))));
}

pub fn status(nodes: &Nodes) -> Vec<Value> {
    let mut body = String::new();
    eventually("the controller describes the links", || {
        let response = get(nodes.0[0], "/links/status");
        body = response.body;
        response.status == 200
    });
    serde_json::from_value(body.parse::<Value>().unwrap()["links"].take()).unwrap()
}

/// The states are in the order of links and topics.
pub fn wait_for_states(nodes: &Nodes, states: &str) {
    eventually(states, || {
        let links = status(nodes);
        let mirrors = links.iter().flat_map(|link| link["mirrors"].as_array().unwrap());
        mirrors.map(|it| it["state"].as_str().unwrap()).eq(states.split(' '))
    });
}

pub fn wait_for_end(nodes: &Nodes, topic: &str, end: i64) {
    eventually(&format!("{topic} is copied"), || contents::offset_at(nodes, topic, 0, -1) == end);
}

fn commit(nodes: &Nodes, offset: i64) {
    workload::commit_with(nodes, &requests::commit(READERS, "mirrored", [(0, offset)], "copied"));
}

fn wait_for_commit(nodes: &Nodes, offset: i64) {
    let request = requests::offset_fetch(READERS, "mirrored", 0, 7);
    eventually("the committed offset is copied", || {
        requests::committed(&nodes.ask(7, &request, |it| it.error_code), 7).1 == offset
    });
}
