//! The command lines of operators' guides, word for word. Each node has a loopback address of its own, so that it
//! can use the usual ports; what a guide leaves to the machine is set in the environment.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::thread;

use crate::support::{chronik, eventually, ports, run, Broker, Host, TIMEOUT};

/// Loopback addresses that no other test uses.
struct Hosts(u16);

impl Hosts {
    fn new() -> Hosts {
        Hosts(ports::reserve())
    }

    fn host(&self, number: u8) -> String {
        format!("127.{}.{}.{number}", self.0 >> 8, self.0 & 0xff)
    }

    /// Runs a command line on one of the hosts. In the line, `node2` stands for host 2.
    fn start(&self, number: u8, line: &str) -> Broker {
        let named = |line: String, other| line.replace(&format!("node{other}"), &self.host(other));
        let line = (1..=9).fold(line.to_owned(), named);
        Broker::begin(self.machine(number), &std::env::temp_dir(), &Vec::from_iter(line.split(' ')))
    }

    fn machine(&self, number: u8) -> Host {
        let host = self.host(number);
        Box::new(move |command| {
            *command = chronik();
            command.envs([("CHRONIK_BIND_ADDR", &host), ("CHRONIK_ADVERTISED_ADDR", &host)]);
            command.envs([("CHRONIK_SHARDS", "1"), ("CHRONIK_WAL_BUDGET_BYTES", "64MiB")]);
            command.env("CHRONIK_DISK_RESERVE_BYTES", "0").env_remove("KUBERNETES_SERVICE_HOST");
        })
    }
}

/// Waits until a node serves with this id, and gives the id of its cluster.
fn cluster_of(node: &Broker, id: u8) -> String {
    cluster_after(node, id, 0)
}

/// The same for a start that follows so many bytes of the node's log.
fn cluster_after(node: &Broker, id: u8, bytes: usize) -> String {
    let screen = format!(" {id}, cluster ");
    for text in ["Chronik server ready", &screen] {
        eventually(text, || node.log()[bytes..].contains(text));
    }
    node.log()[bytes..].split_once(&screen).unwrap().1[..22].to_owned()
}

#[test]
fn flags_stand_before_standalone_or_without_it() {
    let hosts = Hosts::new();
    for (number, line, id) in [
        (1, "--advertised-addr localhost standalone", 1),
        (2, "--advertised-addr localhost", 1),
        (
            3,
            "--advertised-addr localhost --bootstrap standalone --node-id 7 --bootstrap-timeout",
            7,
        ),
    ] {
        let node = hosts.start(number, line);
        cluster_of(&node, id);
        node.wait_for_line("(advertised: localhost:9092)");
    }
}

#[test]
fn other_command_lines_start_no_broker() {
    for (arguments, said) in [
        (&[][..], "Usage: chronik-server"),
        (&["standalon"], "'standalone'"),
        (&["--node-id", "1", "standalon"], "'standalone'"),
        (&["--node-id", "1", "--advertized-addr", "a"], "'--advertised-addr'"),
        (&["--node-id", "1", "standalone", "--node-id", "2"], "cannot be used multiple times"),
        (&["--node-id", "1", "topic", "list"], "`--node-id` stands before `topic`"),
    ] {
        let output = run(arguments);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(errors.contains(said), "{arguments:?}: {errors}");
    }
}

#[test]
fn nodes_without_ids_form_and_join_through_the_gossip_port() {
    let hosts = Hosts::new();
    let mut nodes = [
        hosts.start(1, "--bootstrap-expect 3 --join node2:7946,node3:7946"),
        hosts.start(2, "--bootstrap-expect 3 --join node1:7946 --join node3:7946"),
        hosts.start(3, "--bootstrap-expect 3 --retry-join node1:7946 --retry-join node2:7946"),
        hosts.start(4, "--join node1:7946"),
    ];
    let cluster = cluster_of(&nodes[0], 1);
    (1..).zip(&nodes).for_each(|(id, node)| assert_eq!(cluster_of(node, id), cluster));
    nodes[0].wait_for_line("Bootstrapped __meta partition with cluster [1, 2, 3]");
    // The data directory keeps the id of a node that moves.
    nodes[3].kill();
    let logged = nodes[3].log().len();
    nodes[3].move_to(hosts.machine(9));
    nodes[3].begin_again();
    assert_eq!(cluster_after(&nodes[3], 4, logged), cluster);
    assert!(!nodes[3].log().contains("[[peers]]"), "it has no list to be warned about");
}

#[test]
fn a_raft_port_7946_is_joined_without_gossip() {
    let hosts = Hosts::new();
    let early = hosts.start(2, "standalone --node-id 2 --join node1:7946");
    early.wait_for_line("neither gossip nor a Raft port responds at");
    let first = hosts.start(1, "standalone --node-id 1 --bootstrap --kafka-port 7945");
    assert_eq!(cluster_of(&early, 2), cluster_of(&first, 1));
    eventually("the gossip port is free", || UdpSocket::bind((hosts.host(2), 7946)).is_ok());
}

#[test]
fn other_protocols_at_an_address_are_named() {
    let (hosts, kafka) = (Hosts::new(), Broker::start());
    // Each server reads a request, and responds to it or closes the connection.
    let serve = |respond: fn(&[u8]) -> &'static [u8]| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let reply = move |mut stream: TcpStream| {
            let mut request = [0; 1024];
            stream.set_read_timeout(Some(TIMEOUT))?;
            let length = stream.read(&mut request)?;
            stream.write_all(respond(&request[..length]))
        };
        thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(reply(stream))));
        address
    };
    let servers = [
        (kafka.address(), "is the Kafka port"),
        (
            serve(|it| if it.starts_with(b"\0") { b"\0\0\0\x06PING\0\0" } else { b"" }),
            "is a Kafka port",
        ),
        (
            serve(|it| if it.starts_with(b"GET") { b"HTTP/1.1 404 \r\n\r\n" } else { b"" }),
            "speaks HTTP",
        ),
        (
            serve(|it| if it.starts_with(b"\x16") { b"\x15\x03\x03\0\x02\x02\x28" } else { b"" }),
            "speaks TLS",
        ),
        (serve(|_| b"SSH-2.0-Server\r\n"), "speaks SSH"),
        (serve(|_| b"-ERR unknown command\r\n"), "speaks another protocol"),
    ];
    let flags: Vec<_> = servers.iter().map(|(address, _)| format!("--join {address}")).collect();
    let node = hosts.start(1, &flags.join(" "));
    for (address, what) in servers {
        node.wait_for_line(&format!("{address}, found by `join`, {what}"));
    }
}

/// A DNS server that has service records `_raft._tcp` with a TTL of 1 s for these hosts, and nothing else.
fn dns_server(hosts: [String; 3]) -> String {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap().to_string();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut request = [0; 512];
    thread::spawn(move || {
        while let Ok((_, asker)) = socket.recv_from(&mut request) {
            let end = 12 + request[12..].iter().position(|byte| *byte == 0).unwrap() + 5;
            let named = if request[12..].starts_with(b"\x05_raft") { &hosts[..] } else { &[] };
            let mut response = request[..end].to_vec();
            response[2..12].copy_from_slice(&[0x85, 0x80, 0, 1, 0, named.len() as u8, 0, 0, 0, 0]);
            for host in named {
                // The name of the query, SRV, IN, the TTL, the length; priority, weight, port, target.
                response.extend([0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 1, 0, host.len() as u8 + 8]);
                response.extend([0, 0, 9093].map(u16::to_be_bytes).concat());
                for label in host.split('.').chain([""]) {
                    response.push(label.len() as u8);
                    response.extend(label.bytes());
                }
            }
            socket.send_to(&response, asker).unwrap();
        }
    });
    address
}

#[test]
fn service_records_alone_form_a_cluster() {
    let hosts = Hosts::new();
    let server = dns_server([1, 2, 3].map(|number| hosts.host(number)));
    let line = format!("standalone --discovery-srv chronik.local --dns-server {server}");
    let nodes = [1, 2, 3].map(|number| hosts.start(number, &line));
    let cluster = cluster_of(&nodes[0], 1);
    for (id, node) in (1..).zip(&nodes) {
        assert_eq!(cluster_of(node, id), cluster);
        node.wait_for_line("the service records must stay the same for");
        node.wait_for_line("DNS alone; set --bootstrap-expect");
    }
}
