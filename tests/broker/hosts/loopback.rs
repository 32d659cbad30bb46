//! Which addresses a node listens on when no setting names one.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};

use crate::support::{chronik, eventually, output, ports, run, Broker};

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// The loopback addresses of this machine that a node binds by default.
fn loopback() -> Vec<IpAddr> {
    let all: [IpAddr; 2] = [[127, 0, 0, 1].into(), Ipv6Addr::LOCALHOST.into()];
    all.into_iter().filter(|ip| TcpListener::bind((*ip, 0)).is_ok()).collect()
}

/// Of all addresses, only the wildcard also responds at 127.0.0.9.
fn responding_addresses(port: u16) -> BTreeSet<IpAddr> {
    let all = loopback().into_iter().chain([[127, 0, 0, 9].into()]);
    all.filter(|ip| TcpStream::connect((*ip, port)).is_ok()).collect()
}

/// A Kafka port whose next one is reserved too, for Raft.
fn two_ports() -> u16 {
    let mut pairs = std::iter::repeat_with(|| [ports::reserve(), ports::reserve()]);
    pairs.find(|[kafka, raft]| *raft == kafka + 1).unwrap()[0]
}

fn is_open(port: u16) -> bool {
    responding_addresses(port).len() > loopback().len()
}

#[test]
fn every_port_of_a_plain_node_is_on_loopback_for_both_versions_of_ip() {
    let [admin, metrics] = [(); 2].map(|()| ports::reserve());
    let flags = format!("--admin-port {admin} --metrics-port {metrics}");
    let broker = Broker::start_with(&words(&flags));
    for port in [broker.port(), admin, metrics] {
        assert_eq!(responding_addresses(port), BTreeSet::from_iter(loopback()), "{port}");
    }
    for (number, ip) in loopback().into_iter().enumerate() {
        let address = SocketAddr::new(ip, broker.port());
        assert!(run(&words(&format!("topic create t{number} -b {address}"))).status.success());
    }
    broker.wait_for_line("only this machine can connect; to serve others, set --advertised-addr");
    let checked = String::from_utf8(run(&["config", "check"]).stdout).unwrap();
    assert!(checked.contains("for this machine only; 0.0.0.0 serves others"), "{checked}");
}

#[test]
fn a_port_that_is_taken_on_any_loopback_address_prevents_the_start() {
    let (directory, port) = (tempfile::tempdir().unwrap(), ports::reserve());
    let taken = TcpListener::bind((loopback().pop().unwrap(), port)).unwrap();
    let line = format!("standalone --kafka-port {port}");
    let ended = output(chronik().args(words(&line)).current_dir(&directory));
    let said = String::from_utf8(ended.stderr).unwrap();
    assert!(said.contains(&format!("cannot listen on {}", taken.local_addr().unwrap())), "{said}");
}

#[test]
fn a_setting_or_the_installation_opens_the_ports() {
    let metrics = ports::reserve();
    let flags = format!("--metrics-port {metrics} --metrics-addr 0.0.0.0");
    let monitored = Broker::start_with(&words(&flags));
    assert!(is_open(metrics) && !is_open(monitored.port()));
    assert!(is_open(Broker::start_with(&words("--advertised-addr 192.0.2.1")).port()));
    for (flags, expected) in
        [("--advertised-addr localhost", true), ("--bind-addr 127.0.0.1", false)]
    {
        let in_image = |command: &mut std::process::Command| {
            command.env("CHRONIK_DEFAULT_BIND_ADDR", "0.0.0.0");
        };
        let broker = Broker::start_on(in_image, &words(flags));
        assert_eq!(is_open(broker.port()), expected, "{flags}");
    }
}

/// The second node first runs as earlier releases did: on all addresses, under the machine's name.
#[test]
fn a_cluster_on_one_host_closes_its_raft_ports_and_stays_healthy() {
    let seed =
        format!("--bootstrap --node-id 1 --advertised-addr localhost --kafka-port {}", two_ports());
    let seed = Broker::start_with(&words(&seed));
    let join =
        format!("--node-id 2 --join localhost:{} --kafka-port {}", seed.port() + 1, two_ports());
    let mut second = Broker::start_with(&words(&format!("{join} --bind-addr 0.0.0.0")));
    assert!(is_open(second.port() + 1));
    let ask = |line: &str| run(&words(&format!("{line} -b {}", seed.address())));
    assert!(ask("topic create before --replication-factor 2").status.success());
    second.terminate();
    second.restart_with(&words(&join));
    for port in [seed.port(), seed.port() + 1, second.port(), second.port() + 1] {
        assert_eq!(responding_addresses(port), BTreeSet::from_iter(loopback()), "{port}");
    }
    eventually("the node has its new address", || {
        let status = String::from_utf8(ask("cluster status").stdout).unwrap();
        status.contains(&format!("localhost:{}", second.port()))
    });
    assert!(ask("topic create after --replication-factor 2").status.success());
}
