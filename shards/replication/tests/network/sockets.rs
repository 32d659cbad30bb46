//! The same over real sockets: two nodes of two shards each in this process, on the loopback
//! interface.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_replication::{Config, Network, Peer, PeerChange, Place, BULK_KINDS};
use raft::Outbound;
use rt::uring::{launch, Options, Running};
use rt::{Shard, ShardId};
use wal::NodeId;

use crate::support::{append, identity, join_with, payload, select, uuid, Event, Record};

const TIMEOUT: Duration = Duration::from_secs(90);

/// Two ports that are free now.
fn ports() -> [SocketAddr; 2] {
    let listeners = [0, 1].map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port"));
    listeners.map(|listener| listener.local_addr().expect("an address"))
}

fn start<F>(
    node: i32,
    ports: [SocketAddr; 2],
    script: impl Fn(Shard, Network, Record) -> F + Send + Clone + 'static,
) -> Running
where
    F: std::future::Future<Output = ()> + 'static,
{
    let options = Options { shards: Some(2), cpus: Some(Vec::new()) };
    let running = launch(options, move |shard| {
        let record = Record::default();
        let mut config = Config::new(identity(node), ports[node as usize - 1]);
        // A process that must wait for its turn is not silent.
        config.limits.silent_after = TIMEOUT;
        let network = join_with(&shard, config, &[], &record);
        if shard.id() == ShardId(0) {
            let peer = |node: i32| {
                let port = ports[node as usize - 1].port();
                let address = format!("localhost:{port}");
                Peer { node: NodeId(node), uuid: Some(uuid(node)), address }
            };
            network.set_peers(vec![peer(1), peer(2)]);
        }
        script(shard, network, record)
    });
    running.expect("shards")
}

#[test]
fn two_nodes_talk_over_loopback() {
    let (ports, ended) = (ports(), Arc::new(AtomicU32::new(0)));
    let stop = Arc::clone(&ended);
    let second = start(2, ports, move |shard, network, _| {
        let stop = Arc::clone(&stop);
        async move {
            while stop.load(Ordering::Relaxed) < 2 {
                shard.sleep(Duration::from_millis(5)).await;
            }
            network.stop();
        }
    });
    let first = start(1, ports, move |shard, net, record| {
        let ended = Arc::clone(&ended);
        async move {
            let (own, two) = (u64::from(shard.id().0), NodeId(2));
            let (place, timeout) = (Place::Group(wal::GroupId(own)), TIMEOUT);
            // The list of peers comes from shard 0.
            let up = async {
                while !net.is_up(two) {
                    shard.sleep(Duration::from_millis(5)).await;
                }
            };
            shard.timeout(timeout, up).await.expect("the peer is found");
            let large = Bytes::from(vec![b'x'; 3 << 20]);
            let response = net.send_rpc(two, place, BULK_KINDS | 1, large.clone(), timeout).await;
            let whole = [format!("2/{own} to 1: ").as_bytes(), &large].concat();
            assert!(response.expect("an answer") == whole, "another answer");
            for index in 1..=200 {
                let payload = payload(own, index, 20_000);
                net.send(vec![append(own, 1, 2, index, Some(payload))]);
                shard.sleep(Duration::from_micros(200)).await;
            }
            let all = async {
                while net.send_rpc(two, place, 4, Bytes::new(), timeout).await != Ok("200".into()) {
                    shard.sleep(Duration::from_millis(5)).await;
                }
            };
            shard.timeout(timeout, all).await.expect("all messages arrive");
            ended.fetch_add(1, Ordering::Relaxed);
            let is_gone = || {
                let changes = select(&record, |got| match got.event {
                    Event::Peer { node: 2, change } => Some(change),
                    _ => None,
                });
                changes.last() == Some(&PeerChange::Refused)
            };
            let gone = async {
                while !is_gone() {
                    shard.sleep(Duration::from_millis(5)).await;
                }
            };
            shard.timeout(timeout, gone).await.expect("the end of the peer is noticed");
        }
    });
    first.join().expect("node 1");
    second.join().expect("node 2");
}

/// What an operator sees who takes the Raft port for the Kafka port.
#[test]
fn http_gets_a_sentence() {
    let ports = ports();
    let node = start(1, ports, move |shard, _, _| async move {
        let address = ports[0];
        let asked = shard.blocking(move || {
            let mut stream = TcpStream::connect(address).expect("a connection");
            let request = [&b"GET /health HTTP/1.1\r\n"[..], &[b'x'; 5000]].concat();
            stream.write_all(&request).expect("a request");
            let mut response = String::new();
            stream.read_to_string(&mut response).expect("an answer, and no reset");
            response
        });
        let response = asked.await.expect("no panic");
        assert!(response.contains("HTTP is on the Kafka port"), "{response}");
    });
    node.join().expect("the node");
}
