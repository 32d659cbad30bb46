//! `setup` creates all that a strict cluster needs, adds nodes to it, and renews its certificates.

use std::path::Path;
use std::process::Output;

use serde_json::Value;

use super::words;
use crate::commands::{printed, refusal};
use crate::support::{chronik, eventually, output, ports, Broker};

/// The first of four.
fn reserve_ports() -> u16 {
    let is_run = |port: &u16| (1..4).all(|above| ports::reserve() == port + above);
    std::iter::repeat_with(ports::reserve).find(is_run).unwrap()
}

fn run(home: &Path, line: &str) -> Output {
    output(chronik().args(words(line)).current_dir(home).env("XDG_CONFIG_HOME", home))
}

/// It runs in another directory than that of its files.
fn begin(home: &Path, node: &str) -> Broker {
    let line = format!(
        "standalone --config {}/prod/nodes/{node}/chronik.toml --shards 1 --wal-budget-bytes 64MiB --disk-reserve-bytes 0",
        home.display()
    );
    Broker::begin(Box::new(|command| *command = chronik()), home, &words(&line))
}

#[test]
fn a_cluster_is_set_up_extended_and_renewed() {
    let (directory, [one, two, three]) =
        (tempfile::tempdir().unwrap(), [(); 3].map(|()| reserve_ports()));
    let home = directory.path();
    let read = |name: &str| std::fs::read_to_string(home.join("prod/nodes").join(name)).unwrap();
    printed(run(home, &format!("setup prod --hosts 127.0.0.1:{one},127.0.0.1:{two}")));
    let mut nodes = Vec::from(["127.0.0.1", "127.0.0.1-2"].map(|node| begin(home, node)));
    nodes.iter_mut().for_each(Broker::wait_until_ready);
    let profile = || {
        let shown = run(home, "security profile --profile prod --output json").stdout;
        serde_json::from_slice::<Value>(&shown).unwrap_or_default()
    };
    eventually("it is strict", || {
        profile()["cluster"] == "strict" && profile()["protection"] == "acls"
    });
    let doctor =
        String::from_utf8(run(home, "doctor --config prod/nodes/127.0.0.1/chronik.toml").stdout)
            .unwrap();
    let findings = Vec::from_iter(
        doctor.lines().filter(|it| it.starts_with("security") || it.starts_with("certificates")),
    );
    assert!(findings.len() == 2 && findings.iter().all(|it| it.contains("  ok  ")), "{doctor}");

    let before =
        ["127.0.0.1/chronik.toml", "127.0.0.1/certs/node.pem", "127.0.0.1/certs/admin.password"]
            .map(read);
    printed(run(home, &format!("setup prod --hosts 127.0.0.1:{three}")));
    assert_eq!(read("127.0.0.1/certs/node.pem"), before[1]);
    printed(run(home, "setup prod --renew"));
    assert_ne!(read("127.0.0.1/certs/node.pem"), before[1]);
    assert_eq!(
        [read("127.0.0.1/chronik.toml"), read("127.0.0.1-3/certs/admin.password")],
        [&*before[0], &before[2]]
    );
    nodes.push(begin(home, "127.0.0.1-3"));
    nodes[2].wait_until_ready();
    eventually("it has three nodes", || {
        run(home, "topic create wages --replication-factor 3 --profile prod").status.success()
    });
}

#[test]
fn a_mistake_changes_no_file() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path();
    let said =
        printed(run(home, "setup prod --hosts a.example,7@b.example --discovery-srv example"));
    assert!(said.contains("_chronik-raft._tcp.example. 30 IN SRV 0 0 9093 b.example."), "{said}");
    printed(run(home, "config check --config prod/nodes/b.example/chronik.toml"));
    let plan = || std::fs::read(home.join("prod/nodes.toml")).unwrap();
    let before = plan();
    for (line, expected) in [
        ("setup prod --hosts 7@c", "node 7 is at b.example already"),
        ("setup prod --hosts c,a.example:9094", "choose another host or port"),
        ("setup prod --hosts ..", "write HOST"),
        ("setup prod --discovery-srv other", "another way"),
        ("setup other/prod --hosts c", "belongs to another cluster"),
        ("setup new", "needs its hosts"),
        ("setup new --renew", "nothing to renew"),
    ] {
        let (_, said) = refusal(run(home, line));
        assert!(said.contains(expected), "{line}: {said}");
    }
    assert!(plan() == before && !home.join("new").exists() && !home.join("other").exists());
}

#[test]
fn a_later_node_gets_the_ports_of_the_first() {
    let directory = tempfile::tempdir().unwrap();
    printed(run(directory.path(), "setup prod --hosts a:9096,b --raft-port 9093"));
    let said = run(directory.path(), "setup prod --hosts a,c").stderr;
    assert!(String::from_utf8(said).unwrap().contains("b stays node 2"));
    let checked = printed(run(directory.path(), "config check --config prod/nodes/c/chronik.toml"));
    assert!(checked.contains("a:9093,b:9093") && checked.contains("SASL_SSL://:9096"), "{checked}");
    printed(run(directory.path(), "config check --config prod/nodes/b/chronik.toml"));
}

#[test]
fn certs_init_does_not_leave_a_host_out() {
    let directory = tempfile::tempdir().unwrap();
    for hosts in ["node1,*.a.example", "*.a.example"] {
        printed(run(directory.path(), &format!("certs init --host {hosts}")));
    }
    let (_, said) = refusal(run(directory.path(), "certs init --host node1,node4"));
    assert!(said.contains("not valid for node4"), "{said}");
}

#[test]
fn certs_init_replaces_no_file_that_appears_after_its_check() {
    let directory = tempfile::tempdir().unwrap();
    let node = directory.path().join("certs/node.pem");
    printed(run(directory.path(), "certs init"));
    // A dangling link does not exist for the check, but has taken the name.
    std::fs::remove_file(&node).unwrap();
    std::os::unix::fs::symlink("elsewhere", &node).unwrap();
    refusal(run(directory.path(), "certs init"));
    assert!(node.is_symlink());
}

#[test]
fn setup_copies_no_empty_secret_over_a_good_one() {
    let directory = tempfile::tempdir().unwrap();
    printed(run(directory.path(), "setup prod --hosts node1,node2,node3"));
    std::fs::write(directory.path().join("prod/certs/admin-token"), "").unwrap();
    let (_, said) = refusal(run(directory.path(), "setup prod"));
    let copy = std::fs::read(directory.path().join("prod/nodes/node1/certs/admin-token")).unwrap();
    assert!(said.contains("admin-token is empty") && !copy.is_empty(), "{said}");
}
