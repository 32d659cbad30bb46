//! The steps from plaintext to TLS: who talks to whom and how, and what the logs say of a mistake.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use chronik_replication::hello::Purpose;
use chronik_replication::{Config, PeerChange, Place};
use rt::sim::{SimOptions, Simulation};
use rt::ShardId;
use security::tls::NodeMode::{self, Allowed, Preferred, Required};
use security::tls::{name_of_node, Authorities, Authority, Keystore, NodeTls, NODE_NAME};
use security::Reloadable;
use wal::NodeId;

use crate::fakes::{hello, send};
use crate::support::{bind, changes, identity, join_with, Lines, Record, PORT};

const SECOND: Duration = Duration::from_secs(1);

fn authority() -> Authority {
    Authority::generate(std::time::UNIX_EPOCH.elapsed().unwrap()).unwrap()
}

/// The certificate is bound to `node`.
fn tls(issuer: &Authority, trusted: &Authority, node: i32, mode: NodeMode) -> NodeTls {
    let names = vec![NODE_NAME.to_owned(), name_of_node(node, NODE_NAME)];
    let own = Keystore::parse(issuer.issue_for_node(names, 1).unwrap().as_bytes()).unwrap();
    let trusted = Authorities::parse(trusted.certificate_pem().unwrap().as_bytes()).unwrap();
    NodeTls::new(own, trusted, &[NODE_NAME.into()], &Default::default()).unwrap().with_mode(mode)
}

fn config(node: i32, tls: &Option<NodeTls>) -> Config {
    Config { tls: tls.clone().map(Reloadable::new), ..Config::new(identity(node), bind()) }
}

/// What one of two nodes finds out about the other.
#[derive(Default)]
struct Found {
    /// How its request has arrived; none if it has not.
    transport: Option<Bytes>,
    /// Why its test of TLS has failed.
    failure: Option<String>,
}

/// Also returns the warnings of both.
fn meet(both: [Option<NodeTls>; 2]) -> ([Found; 2], String) {
    let (found, have_tls) =
        (Rc::<RefCell<[Found; 2]>>::default(), both.iter().all(Option::is_some));
    let lines = Lines::collect(|| {
        let sim = Simulation::new(1, SimOptions::default());
        for (node, tls) in (1..).zip(both) {
            let found = found.clone();
            sim.add_node(&format!("node{node}"), 2, move |shard| {
                let network = join_with(&shard, config(node, &tls), &[1, 2], &Record::default());
                let (found, other) = (found.clone(), NodeId(3 - node));
                async move {
                    if shard.id() == ShardId(0) {
                        let rpc =
                            network.send_rpc(other, Place::Shard(ShardId(1)), 5, "".into(), SECOND);
                        let transport = rpc.await.ok();
                        let tested = if have_tls { network.test_tls(other).await } else { None };
                        let failure = tested.and_then(Result::err).map(|it| it.to_string());
                        found.borrow_mut()[node as usize - 1] = Found { transport, failure };
                    }
                    std::future::pending().await
                }
            });
        }
        sim.run_for(5 * SECOND);
    });
    (found.take(), lines.join("\n"))
}

#[test]
fn nodes_talk_if_they_are_at_most_one_step_apart_and_otherwise_say_why_not() {
    let (plain, secure, authority) = (Some("plaintext"), Some("tls"), authority());
    let lacks_tls =
        ["it refuses TLS, as a node without", "give this one raft.ssl_keystore_location"];
    let requires_tls =
        ["it requires TLS, and this node", "it does not use TLS, which this node requires"];
    for (modes, transports, warnings) in [
        ([None, Some(Allowed)], [plain, plain], &[][..]),
        ([Some(Allowed), Some(Allowed)], [plain, plain], &[]),
        ([Some(Allowed), Some(Preferred)], [plain, secure], &[]),
        ([Some(Preferred), Some(Required)], [secure, secure], &[]),
        ([None, Some(Preferred)], [plain, None], &lacks_tls),
        ([Some(Allowed), Some(Required)], [None, secure], &requires_tls),
        ([None, Some(Required)], [None, None], &[lacks_tls, requires_tls].concat()),
    ] {
        let own = |node: i32| Some(tls(&authority, &authority, node, modes[node as usize - 1]?));
        let (found, log) = meet([own(1), own(2)]);
        let transports = transports.map(|it| it.map(Bytes::from));
        assert_eq!(found.each_ref().map(|it| it.transport.clone()), transports, "{modes:?}");
        assert!(found.iter().all(|it| it.failure.is_none()), "{modes:?}");
        assert_eq!(log.is_empty(), warnings.is_empty(), "{modes:?}: {log}");
        assert!(warnings.iter().all(|it| log.contains(it)), "{modes:?}: {log}");
    }
}

#[test]
fn a_wrong_certificate_shows_before_it_is_used_and_never_leads_to_plaintext() {
    let (ours, other) = (authority(), authority());
    for (issuer, bound, said) in [(&other, 2, "unknown authority"), (&ours, 1, "bound to node 1")] {
        for (mode, transport) in [(Allowed, Some("plaintext".into())), (Preferred, None)] {
            let both = [tls(&ours, &ours, 1, mode), tls(issuer, &ours, bound, mode)];
            let ([first, second], log) = meet(both.map(Some));
            assert_eq!([&first.transport, &second.transport], [&transport; 2], "{mode:?}");
            assert!(first.failure.is_some_and(|it| it.contains(said)) && second.failure.is_some());
            assert!(log.contains(said), "{log}");
        }
    }
}

#[test]
fn a_plaintext_connection_does_not_displace_one_with_tls() {
    let (authority, record) = (authority(), Record::default());
    let responses = Rc::new(RefCell::new(Vec::new()));
    let lines = Lines::collect(|| {
        let sim = Simulation::new(1, SimOptions::default());
        for node in [1, 2] {
            let (own, record) =
                (Some(tls(&authority, &authority, node, Preferred)), record.clone());
            sim.add_node(&format!("node{node}"), 1, move |shard| {
                join_with(&shard, config(node, &own), &[1, 2], &record);
                std::future::pending()
            });
        }
        let responses = responses.clone();
        sim.add_node("impostor", 1, move |shard| {
            let responses = responses.clone();
            async move {
                shard.sleep(SECOND).await;
                let address = shard.resolve("node1", PORT).await.unwrap()[0];
                for purpose in [Purpose::Heartbeat, Purpose::Raft, Purpose::Rpc] {
                    let stream = shard.connect(address).await.unwrap();
                    send(&stream, vec![hello(purpose).encode()]).await;
                    let read = stream.read_into(&mut BytesMut::new()).await;
                    responses.borrow_mut().push(read.unwrap_or(0));
                }
                std::future::pending().await
            }
        });
        sim.run_for(3 * SECOND);
    });
    assert_eq!((responses.take(), changes(&record, 1, 2)), (vec![0; 3], vec![PeerChange::Up]));
    assert!(lines.iter().any(|it| it.contains("in the name of node 2")), "{lines:?}");
}
