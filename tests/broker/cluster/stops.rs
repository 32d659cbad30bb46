//! The commands, the console and a pod's hook ask whether a node may stop; systemd learns of a start.

use std::io::Write;
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::growing::{command, json, raft_address, reserve_pair, succeeds};
use super::nodes::Cluster;
use crate::support::{eventually, http, Broker};

fn hook(broker: &Broker) -> http::Response {
    broker.signal(Signal::USR1);
    http::get(broker.port(), "/health/stoppable")
}

#[test]
fn operators_and_hooks_take_turns() {
    let mut cluster = Cluster::start();
    let port = cluster.port(1);
    succeeds(port, "topic create t --partitions 3 --replication-factor 2");
    assert!(succeeds(port, "topic describe t").contains("SPARE-IN-SYNC"));
    succeeds(port, "topic alter t --config auto.balance=false");
    eventually("the balancer lists it", || {
        command(port, "cluster balancer").1.contains("  t has auto.balance=false")
    });
    eventually("node 3 is in maintenance", || {
        command(port, "cluster allow-stop 3 --maintenance").0
    });
    eventually("it leads nothing", || json(port, "/cluster/status")["nodes"][2]["leads"] == 0);
    eventually("the status says so", || {
        command(port, "cluster status").1.contains("`chronik-server cluster resume 3`")
    });
    let (is_allowed, said) = command(port, "cluster allow-stop 2");
    assert!(!is_allowed && said.contains("node 2 should not stop now"), "{said}");
    assert_eq!(json(port, "/api/v1/nodes/2/stop")["allowed"], false);
    assert_eq!(http::request(port, "PUT", "/api/v1/nodes/2/maintenance").status, 409);
    eventually("node 3 is resumed", || command(port, "cluster resume 3").0);
    succeeds(port, "cluster allow-stop 2 --dry-run --wait 50");

    cluster.node(3).kill();
    let waits = |broker: &Broker| hook(broker).body.contains("wait for node 3");
    eventually("the hook of node 2 waits", || waits(cluster.node(2)));
    cluster.node(1).signal(Signal::STOP);
    eventually("a stalled node is not down", || {
        let said = command(cluster.port(2), "cluster allow-stop 1 --dry-run").1;
        assert!(!said.contains("may stop"), "{said}");
        said.contains("node 1 cannot be reached")
    });
    assert!(succeeds(cluster.port(2), "cluster allow-stop 3").contains("node 3 is down"));
    eventually("a stall does not release it", || {
        hook(cluster.node(2)).body.contains("lost the quorum")
    });
    cluster.node(1).signal(Signal::CONT);
    eventually("there is a controller again", || waits(cluster.node(2)));
    eventually("an operator insists", || {
        command(port, "cluster allow-stop 2 --force").1.contains("10 minutes")
    });
    eventually("the override reaches it", || hook(cluster.node(2)).status == 200);
    succeeds(port, "cluster resume 2");
    eventually("it waits again", || waits(cluster.node(2)));
    eventually("all may stop together", || {
        [1, 2].map(|node| hook(cluster.node(node)).status) == [200; 2]
    });
}

#[test]
fn a_node_that_has_restarted_is_no_longer_shutting_down() {
    let mut cluster = Cluster::start();
    eventually("node 3 may stop", || hook(cluster.node(3)).status == 200);
    cluster.node(3).kill();
    cluster.begin(&[3]);
    cluster.wait_for(&[3]);
    eventually("one of the others may stop", || {
        let statuses = [1, 2].map(|node| hook(cluster.node(node)).status);
        statuses.contains(&200)
    });
    for _ in 0..10 {
        assert_ne!([1, 2].map(|node| hook(cluster.node(node)).status), [200; 2]);
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn systemd_learns_that_a_node_serves_or_waits_and_an_early_reload_ends_nothing() {
    let nobody = raft_address(reserve_pair());
    for (flags, status) in
        [(&[][..], "serving"), (&["--node-id", "2", "--join", &nobody], "waiting")]
    {
        let directory = tempfile::tempdir().unwrap();
        let [path, file] = ["notify", "chronik.toml"].map(|name| directory.path().join(name));
        let systemd = UnixDatagram::bind(&path).unwrap();
        systemd.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());
        let port = reserve_pair().to_string();
        let own = [
            "--config",
            file.to_str().unwrap(),
            "--kafka-port",
            &port,
            "--advertised-addr",
            "127.0.0.1",
        ];
        let host = Box::new(move |command: &mut Command| _ = command.env("NOTIFY_SOCKET", &path));
        let mut broker = Broker::begin(host, directory.path(), &[&own, flags].concat());
        // This returns when the broker has begun to read its configuration.
        let mut pipe = std::fs::File::create(&file).unwrap();
        broker.signal(Signal::HUP);
        std::fs::remove_file(&file).unwrap();
        std::fs::write(&file, "").unwrap();
        pipe.write_all(b"\n").unwrap();
        drop(pipe);
        let mut message = [0; 100];
        systemd.recv(&mut message).unwrap();
        assert!(message.starts_with(format!("READY=1\nSTATUS={status}").as_bytes()));
        broker.wait_for_line("the log filter is now");
        assert!(broker.terminate().success());
    }
}
