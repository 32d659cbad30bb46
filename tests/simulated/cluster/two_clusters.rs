//! One process uses two clusters through the shared client, each with its own password.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use admin::offsets::{self, LATEST};
use admin::topics::{self, Shape};
use client::{with_retries, Cluster as _, Credentials, Error, Session};
use net::builder::BatchBuilder;
use rt::sim::CrashKind;
use security::sasl::Mechanism;
use security::Secret;
use shards::config::{ListenerOptions, Options};

use crate::cluster::client::produce_request;
use crate::cluster::ground::{options, Cluster, LIMIT, PORT};

/// Nodes 1 to 3 and nodes 4 to 6.
const PASSWORDS: [&str; 2] = ["east", "west"];

fn secured(node: usize, nodes: usize) -> Options {
    let (mut options, side) = (options(node, nodes), (node - 1) / 3);
    options.cluster.as_mut().unwrap().peers.retain(|it| (it.node.0 as usize - 1) / 3 == side);
    options.security.listeners =
        vec![ListenerOptions { has_sasl: true, ..options.listeners().remove(0) }];
    options.security.mechanisms = vec![Mechanism::Plain];
    options.security.initial_user = Some(("admin".into(), Secret::new(PASSWORDS[side])));
    options
}

async fn open(shard: &rt::Shard, node: usize, password: &str) -> Result<Session, Error> {
    let sasl = Some(client::Login::Password {
        mechanism: Mechanism::Plain,
        user: "admin".into(),
        password: Secret::new(password),
    });
    let credentials = Arc::new(Credentials { client_id: "test", tls: None, sasl });
    Session::open(shard.clone(), vec![(format!("broker{node}"), PORT)], credentials).await
}

/// Writes until `stop`, and returns the leaders that have acknowledged a record.
async fn write(session: &Session, stop: &Cell<bool>) -> BTreeSet<i32> {
    let shape = Shape { partitions: Some(1), replication_factor: Some(3), settings: Vec::new() };
    let create = async || topics::single(topics::create(session, &["t".into()], &shape).await?);
    create().await.unwrap();
    let mut leaders = BTreeSet::new();
    while !stop.get() {
        let attempt = async || {
            let leader = session.leaders("t").await?[&0];
            let batch = BatchBuilder::new().record(0, None, Some(b"v")).build().unwrap();
            let response =
                session.exchange(leader, &produce_request("t", 0, batch.bytes), 9).await?;
            let result = &response.responses[0].partition_responses[0];
            client::checked("the record", result.error_code, None)
                .map(|()| (leader, result.base_offset))
        };
        let (leader, offset) = with_retries(session, attempt).await.unwrap();
        leaders.extend(leader);
        assert!(offsets::of(session, "t", &[0], LATEST).await.unwrap()[&0] > offset);
        session.shard().sleep(Duration::from_millis(50)).await;
    }
    leaders
}

#[test]
fn each_session_keeps_its_credentials_and_follows_its_leaders() {
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 6], secured);
    cluster.await_starts(1);
    let (stop, pause) =
        (Rc::new(Cell::new(false)), || cluster.sim.run_until(|_| false, Duration::from_secs(3)));
    pause();
    let stopped = stop.clone();
    let done = cluster.begin_client(move |client| async move {
        let refused = open(&client.shard, 4, PASSWORDS[0]).await.err().unwrap();
        assert!(
            matches!(&refused, Error::Unreachable { attempts, .. } if attempts[0].is_login),
            "{refused}"
        );
        let side = async |side: usize| {
            let leaders =
                write(&open(&client.shard, 3 * side + 1, PASSWORDS[side]).await.unwrap(), &stopped)
                    .await;
            assert!(
                leaders.len() > 1 && leaders.iter().all(|it| (*it as usize - 1) / 3 == side),
                "{leaders:?}"
            );
        };
        rt::join_all([0, 1].map(side)).await;
    });
    for node in 1..=3 {
        pause();
        [node, node + 3].into_iter().for_each(|node| cluster.crash(node, CrashKind::Kill));
        pause();
        [node, node + 3].into_iter().for_each(|node| cluster.revive(node));
    }
    stop.set(true);
    assert!(cluster.sim.run_until(|_| done.get(), LIMIT));
}
