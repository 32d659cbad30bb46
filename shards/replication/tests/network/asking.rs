//! Requests before there is a cluster.

use std::rc::Rc;
use std::time::Duration;

use chronik_replication::{
    AskError, ClusterId, Config, ConnectError, Identity, InvalidHandshake, Network, Refusal,
};
use rt::sim::{SimOptions, Simulation};
use rt::{ListenOptions, Shard};

use crate::support::{bind, identity, InitialMember, Lines};

const SECOND: Duration = Duration::from_secs(1);

fn start(shard: &Shard, identity: Identity) -> Network {
    let initial_member = Rc::new(InitialMember(identity.clone()));
    Network::start(shard, Config::new(identity, bind()), initial_member).expect("a port")
}

/// Nodes that know nothing but addresses find out who is there.
#[test]
fn nodes_without_a_cluster_respond_to_each_other() {
    Lines::collect(|| {
        let sim = Simulation::new(1, SimOptions::default());
        let others = [
            ("node2", identity(2)),
            ("member", Identity { cluster: Some(ClusterId([5; 16])), ..identity(3) }),
            ("stranger", Identity { cluster_name: "another".to_owned(), ..identity(4) }),
        ];
        for (name, identity) in others {
            sim.add_node(name, 3, move |shard| {
                start(&shard, identity.clone());
                std::future::pending()
            });
        }
        sim.add_node("kafka", 1, |shard| async move {
            let listener = shard.listen(ListenOptions::new(bind())).expect("a port");
            // As a broker does with a length of 1.1 GB.
            loop {
                drop(listener.accept().await);
            }
        });
        let asker = sim.add_node("node1", 2, |shard| async move {
            let net = start(&shard, identity(1));
            shard.sleep(SECOND).await;
            let ask = |host: &str, request: &'static str| {
                let (net, address) = (net.clone(), format!("{host}:9093"));
                async move { net.ask(&address, request.into(), SECOND).await }
            };
            let reply = ask("node2", "who?").await.expect("an answer");
            assert_eq!(reply.peer, identity(2));
            assert_eq!(reply.body, "2 to 1: b\"who?\"");
            let reply = ask("member", "who?").await.expect("an answer");
            assert_eq!(reply.peer.cluster, Some(ClusterId([5; 16])));
            assert!(matches!(ask("node1", "").await, Err(AskError::Myself)));
            assert!(matches!(ask("node2", "?").await, Err(AskError::Refused)));
            match ask("stranger", "").await {
                Err(AskError::Connect(ConnectError::Refused { refusal, peer, reason })) => {
                    assert_eq!((refusal, peer.node.0), (Refusal::ClusterName, 4));
                    assert!(reason.contains("\"another\""), "{reason}");
                }
                other => panic!("{other:?}"),
            }
            match ask("kafka", "").await {
                Err(AskError::Connect(error @ ConnectError::InvalidHandshake { cause, .. })) => {
                    assert_eq!(cause, InvalidHandshake::Silent);
                    let text = error.to_string();
                    assert!(text.contains("is not the Raft port of a Chronik node"), "{text}");
                }
                other => panic!("{other:?}"),
            }
            let nowhere = ask("nowhere", "").await;
            assert!(matches!(nowhere, Err(AskError::Connect(ConnectError::Resolve { .. }))));
            let invalid = net.ask("node2", "".into(), SECOND).await;
            assert!(matches!(invalid, Err(AskError::Connect(ConnectError::Address(_)))));
        });
        let done = sim.run_until(|sim| !sim.is_running(asker), Duration::from_secs(60));
        assert!(done);
    });
}
