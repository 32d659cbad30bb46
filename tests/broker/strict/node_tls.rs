//! A cluster with users and ACLs enables TLS between its nodes, and disables it, node by node.

use std::process::Output;

use serde_json::{json, Value};

use super::nodes::certs;
use super::words;
use crate::cluster::growing::reserve_pair;
use crate::cluster::Cluster;
use crate::commands::{printed, refusal};
use crate::console::access::{secret_file, BASIC};
use crate::console::Api;
use crate::support::{chronik, eventually, output, ports, Broker};

struct Switching {
    cluster: Cluster,
    /// The Kafka port and the admin port of each node, and of one that joins.
    ports: [(u16, u16); 4],
    /// The initial password, and the admin token.
    secret: tempfile::NamedTempFile,
    changes: usize,
}

impl Switching {
    fn start() -> Switching {
        let cluster = Cluster::new();
        certs(cluster.directory(), "--node 1,2,3,4");
        let kafka = [cluster.port(1), cluster.port(2), cluster.port(3), reserve_pair()];
        let ports = kafka.map(|port| (port, ports::reserve()));
        let mut it = Switching { cluster, ports, secret: secret_file(), changes: 0 };
        for node in 1..=3 {
            let (flags, directory) = (it.flags(node, "off", node), tempfile::tempdir().unwrap());
            it.cluster.begin_at(node, Box::new(|_| {}), directory, &words(&flags));
        }
        it.cluster.wait_until_ready();
        it
    }

    /// The certificate is bound to the node `bound`.
    fn flags(&self, node: usize, mode: &str, bound: usize) -> String {
        let ((kafka, admin), secret) = (self.ports[node - 1], self.secret.path().display());
        let common = format!(
            "--listeners SASL_PLAINTEXT://127.0.0.1:{kafka} --admin-port {admin} \
             --super-users User:admin --initial-password-file {secret} --admin-token-file {secret}"
        );
        let certs = self.cluster.directory().join("certs");
        match (mode, certs.display()) {
            ("off", _) => format!("{common} --raft-trusted-network true"),
            (_, certs) => format!(
                "{common} --raft-ssl-mode {mode} --raft-ssl-keystore-location {certs}/node-{bound}.pem \
                 --raft-ssl-truststore-location {certs}/ca.pem"
            ),
        }
    }

    fn restart(&mut self, node: usize, mode: &str, bound: usize) {
        let file = self.cluster.directory().join(format!("{node}.toml"));
        let line = format!("--cluster-config {} {}", file.display(), self.flags(node, mode, bound));
        self.cluster.node(node).terminate();
        self.cluster.node(node).restart_with(&words(&line));
    }

    /// Each node must take a change of ACLs in each mixture of modes.
    fn take_step(&mut self, mode: &str) {
        for node in 1..=3 {
            self.restart(node, mode, node);
            eventually("all respond", || !printed(self.status("")).contains("unknown"));
            assert_eq!(self.status(&format!(" --expect {mode}")).status.success(), node == 3);
            (1..=3).for_each(|asked| drop(self.change_acls(asked)));
        }
    }

    /// Returns the controller, as the node sees it afterwards.
    fn change_acls(&mut self, node: usize) -> Value {
        self.changes += 1;
        let acl = json!({
            "principal": format!("User:{}", self.changes), "host": "*", "resource_type": "Topic",
            "resource_name": "t", "pattern": "Literal", "operation": "Read", "permission": "Allow",
        });
        let api = Api(self.ports[node - 1].1, BASIC.into());
        api.expect(204, "POST /acls", acl);
        api.get("/cluster")["controller_id"].clone()
    }

    fn status(&self, flags: &str) -> Output {
        let line = format!("security node-tls -b 127.0.0.1:{}{flags}", self.ports[0].1);
        output(chronik().args(words(&line)).env("CHRONIK_ADMIN_TOKEN_FILE", self.secret.path()))
    }

    fn join(&self, mode: &str) -> Broker {
        let (seed, own) = (self.cluster.raft_ports[0], self.flags(4, mode, 4));
        let line = format!(
            "--node-id 4 --shards 1 --advertised-addr 127.0.0.1 --join 127.0.0.1:{seed} {own}"
        );
        Broker::begin_in(self.cluster.directory(), &words(&line))
    }
}

#[test]
fn tls_between_nodes_is_enabled_and_disabled_node_by_node() {
    let mut it = Switching::start();
    for mode in ["allowed", "preferred", "required", "preferred", "allowed", "off"] {
        it.take_step(mode);
        // No node may forward the change in plaintext, so each becomes the controller for it.
        let controllers = [1, 2, 3].map(|node| it.change_acls(node));
        assert_eq!(controllers == [1, 2, 3], mode == "allowed", "{mode}");
    }
}

#[test]
fn a_port_that_accepts_both_trusts_only_the_connections_with_tls() {
    let mut it = Switching::start();
    for (node, bound) in [(1, 1), (2, 2), (3, 2)] {
        it.restart(node, "allowed", bound);
    }
    let said = "node 1 cannot connect to node 3 with TLS";
    eventually(said, || printed(it.status("")).contains(said));
    assert_eq!(refusal(it.status(" --expect allowed")).0, 1);
    it.restart(3, "allowed", 3);
    it.restart(1, "preferred", 1);
    it.cluster.node(1).wait_for_line("the Raft port still accepts plaintext");
    eventually("all respond", || !printed(it.status("")).contains("unknown"));
    assert_eq!([2, 1, 3].map(|node| it.change_acls(node)), [2, 2, 3]);
    let plain = it.join("allowed");
    it.cluster.node(1).wait_for_line("node 4 at \"127.0.0.1\" is not admitted");
    drop(plain);
    it.join("preferred").wait_until_ready();
}
