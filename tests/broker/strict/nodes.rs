//! Which nodes a cluster admits: by the names in their certificates, and by their profile.

use std::path::Path;

use serde_json::Value;

use super::{basic, words};
use crate::cluster::growing::reserve_pair;
use crate::cluster::Cluster;
use crate::commands::printed;
use crate::console::access::{secret_file, PASSWORD};
use crate::support::http::{request_with, try_get};
use crate::support::{chronik, eventually, output, ports, Broker};

pub(super) fn certs(directory: &Path, flags: &str) {
    printed(output(chronik().args(words(&format!("certs init {flags}"))).current_dir(directory)));
}

/// A second directory of certificates from the same authority.
fn copy_authority(directory: &Path, to: &str) {
    std::fs::create_dir(directory.join(to)).unwrap();
    for name in ["ca.pem", "ca.key"] {
        std::fs::copy(directory.join("certs").join(name), directory.join(to).join(name)).unwrap();
    }
}

#[test]
fn only_a_new_cluster_gets_a_new_name() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let name = |of: &str| std::fs::read_to_string(at(of).join("node.name")).unwrap();
    certs(directory.path(), "--dir certs");
    let first = name("certs");
    for lost in ["certs/node.pem", "certs/node.name"] {
        std::fs::remove_file(at(lost)).unwrap();
        certs(directory.path(), "--dir certs");
        assert_eq!(name("certs"), first);
    }
    ["new", "old"].iter().for_each(|to| copy_authority(directory.path(), to));
    // The key of an earlier release, whose node.pem was deleted for a renewal.
    let key = std::fs::read_to_string(at("old/ca.key")).unwrap();
    std::fs::write(at("old/ca.key"), &key[..key.rfind('-').unwrap() + 2]).unwrap();
    ["--dir new", "--dir old"].iter().for_each(|flags| certs(directory.path(), flags));
    assert!(name("new") != first && name("old") == "node.chronik.internal\n");
}

#[test]
fn a_cluster_becomes_strict_node_by_node_and_admits_only_its_own() {
    let (mut cluster, password) = (Cluster::new(), secret_file());
    let (directory, admin) = (cluster.directory().to_owned(), [(); 4].map(|()| ports::reserve()));
    certs(&directory, "--node 1,2,3");
    copy_authority(&directory, "staging");
    certs(&directory, "--dir staging");
    let kafka = [cluster.port(1), cluster.port(2), cluster.port(3), reserve_pair()];
    let flags = |node: usize, certificate: &str, profile: &str| {
        format!(
            "--listeners SASL_SSL://127.0.0.1:{} --admin-port {} --super-users User:admin \
             --initial-password-file {} --ssl-keystore-location {at}/certs/server.pem --security-profile {profile} \
             --raft-ssl-keystore-location {at}/{certificate}.pem --raft-ssl-truststore-location {at}/certs/ca.pem",
            kafka[node - 1], admin[node - 1], password.path().display(), at = directory.display()
        )
    };
    let of_member = |node, profile| flags(node, &format!("certs/node-{node}"), profile);
    for node in 1..=3 {
        cluster.begin_at(
            node,
            Box::new(|_| {}),
            tempfile::tempdir().unwrap(),
            &words(&of_member(node, "default")),
        );
    }
    cluster.wait_until_ready();
    let profile = |method, query: &str| {
        let body = request_with(
            admin[0],
            method,
            &format!("/security/profile{query}"),
            &basic("admin", PASSWORD),
        )
        .body;
        serde_json::from_str::<Value>(&body).unwrap_or_default()["cluster"].clone()
    };
    let switch = |cluster: &mut Cluster, node: usize, profile| {
        let file = directory.join(format!("{node}.toml"));
        cluster.node(node).terminate();
        cluster.node(node).set_arguments(&words(&format!(
            "--cluster-config {} {}",
            file.display(),
            of_member(node, profile)
        )));
        cluster.node(node).try_restart()
    };
    for node in 1..=3 {
        assert_eq!(
            (profile("GET", ""), switch(&mut cluster, node, "strict")),
            ("off".into(), None)
        );
    }
    eventually("it is strict", || profile("GET", "") == "strict");
    // A renewal with the certificate of another cluster, node or authority would isolate the node.
    std::fs::create_dir(directory.join("namesake")).unwrap();
    std::fs::copy(directory.join("certs/node.name"), directory.join("namesake/node.name")).unwrap();
    certs(&directory, "--dir namesake");
    let own = directory.join("certs/node-2.pem");
    let before = std::fs::read(&own).unwrap();
    for (file, said) in [
        ("staging/node.pem", "it lacks the cluster's name"),
        ("certs/node-1.pem", "it is bound to node 1"),
        ("namesake/node.pem", "is from an unknown authority"),
    ] {
        std::fs::copy(directory.join(file), &own).unwrap();
        cluster.node(2).signal(rustix::process::Signal::HUP);
        cluster.node(2).wait_for_line(said);
    }
    // The refused certificate holds back no other file.
    let trusted = std::fs::read_to_string(directory.join("certs/ca.pem")).unwrap();
    std::fs::write(directory.join("certs/ca.pem"), trusted + "# changed\n").unwrap();
    cluster.node(2).signal(rustix::process::Signal::HUP);
    cluster.node(2).wait_for_line(&format!("reloaded {}/certs/ca.pem", directory.display()));
    std::fs::write(own, before).unwrap();
    let seed = cluster.raft_ports[0];
    let join = |certificate, profile| {
        let own = flags(4, certificate, profile);
        let line = format!("--node-id 4 --shards 1 --join 127.0.0.1:{seed} {own}");
        Broker::begin_in(&directory, &words(&line))
    };
    let refusals = [
        ("staging/node", "strict", "not that of a node"),
        ("certs/node", "default", "the cluster is strict"),
    ];
    for (certificate, profile, said) in refusals {
        join(certificate, profile).wait_for_line(said);
    }
    let impostor = join("certs/node-2", "strict");
    cluster.node(1).wait_for_line("its certificate is bound to node 2");
    assert_eq!(try_get(admin[3], "/health/ready").unwrap().status, 503);
    drop(impostor);
    let mut fourth = join("certs/node", "strict");
    fourth.wait_until_ready();
    // Each change is in the audit log of one node only, although every initial member proposes the first.
    for (action, origin) in [("BootstrapCluster", "start"), ("AdmitNode \"4\"", "join")] {
        let logs = String::from_iter((1..=3).map(|node| cluster.node(node).log() + "\n"));
        let end = format!("origin=\"{origin}\" confirmed=true");
        let lines = logs.lines().filter(|it| it.contains(action) && it.ends_with(&end));
        assert_eq!(lines.count(), 1, "{action} in {logs}");
    }
    assert_eq!(switch(&mut cluster, 3, "default").and_then(|it| it.code()), Some(2));
    eventually("it is relaxed", || profile("POST", "?strict=false") == "relaxed");
    cluster.node(3).restart();
    eventually("it records that it is not strict", || profile("GET", "") == "off");
    assert_eq!(switch(&mut cluster, 3, "strict"), None);
    eventually("it is strict again", || profile("GET", "") == "strict");
}
