//! Requests between nodes: one response each, in time, and never in doubt without saying so.

use std::cell::Cell;
use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use chronik_replication::{Network, Place, RpcTransportError, BULK_KINDS, RPC_MAX_BYTES};
use rt::sim::{CrashKind, NodeId as Machine, SimOptions, Simulation};
use rt::{join_all, Shard, ShardId};
use wal::{GroupId, NodeId};

use crate::support::cluster;

const TWO: NodeId = NodeId(2);
const SECOND: Duration = Duration::from_secs(1);

/// Runs `script` on shard 0 of node 1, beside node 2 with three shards; the flag says when it has
/// ended.
fn begin<F>(
    seed: u64,
    script: impl Fn(Shard, Network) -> F + Clone + 'static,
) -> (Simulation, Rc<Cell<bool>>)
where
    F: Future<Output = ()> + 'static,
{
    let (options, is_done) = (SimOptions::default(), Rc::new(Cell::new(false)));
    let done = Rc::clone(&is_done);
    let (sim, _) = cluster(seed, options, &[2, 3], move |node, shard, net| {
        let (script, done) = (script.clone(), Rc::clone(&done));
        async move {
            if node == 1 && shard.id() == ShardId(0) {
                script(shard, net).await;
                done.set(true);
            }
        }
    });
    (sim, is_done)
}

fn end((sim, is_done): (Simulation, Rc<Cell<bool>>)) {
    let done = sim.run_until(|_| is_done.get(), Duration::from_secs(120));
    assert!(done, "the script waits for ever (seed {})", sim.seed());
}

#[test]
fn requests_reach_the_shard_that_is_meant() {
    end(begin(1, |_, net| async move {
        // At once: it waits until the peer is found.
        let first = net.send_rpc(TWO, Place::Shard(ShardId(2)), 1, "a".into(), 5 * SECOND).await;
        assert_eq!(first.expect("an answer"), "2/2 to 1: a");
        for group in 0..9 {
            let place = Place::Group(GroupId(group));
            let response =
                net.send_rpc(TWO, place, 1, "b".into(), SECOND).await.expect("an answer");
            assert_eq!(response, format!("2/{} to 1: b", group % 3));
        }
        let bulk = net.send_rpc(TWO, Place::Shard(ShardId(0)), BULK_KINDS | 1, "c".into(), SECOND);
        assert_eq!(bulk.await.expect("an answer"), "2/0 to 1: c");
    }));
}

#[test]
fn all_shards_together_open_one_connection_for_rpcs_to_each_shard_of_a_peer() {
    let counts = Rc::new(Cell::new((0, 0)));
    let seen = counts.clone();
    let (sim, _) = cluster(1, SimOptions::default(), &[12, 11], move |node, shard, net| {
        let counts = counts.clone();
        async move {
            if node == 1 {
                shard.sleep(3 * SECOND).await;
                for group in 0..11 {
                    let response =
                        net.send_rpc(TWO, Place::Group(GroupId(group)), 1, "a".into(), SECOND);
                    assert_eq!(response.await.unwrap(), format!("2/{group} to 1: a"));
                }
                counts.update(|(shards, made)| (shards + 1, made + net.stats().connections_made));
            }
        }
    });
    sim.run_for(10 * SECOND);
    assert_eq!(seen.get(), (12, 11 + 1), "with the heartbeat connection");
}

#[test]
fn every_failure_says_whether_the_request_was_executed() {
    end(begin(2, |shard, net| async move {
        let to = Place::Shard(ShardId(0));
        net.send_rpc(TWO, to, 1, Bytes::new(), 5 * SECOND).await.expect("an answer");
        let send_rpc = |node, kind, body: &str, timeout| {
            net.send_rpc(NodeId(node), to, kind, Bytes::from(body.to_owned()), timeout)
        };
        assert_eq!(send_rpc(3, 1, "", SECOND).await, Err(RpcTransportError::NoPeer(NodeId(3))));
        assert_eq!(send_rpc(2, 9, "", SECOND).await, Err(RpcTransportError::Refused(TWO)));
        let long = (RPC_MAX_BYTES + 1).to_string();
        assert_eq!(send_rpc(2, 3, &long, SECOND).await, Err(RpcTransportError::LongResponse(TWO)));
        let begun = shard.now();
        let late = send_rpc(2, 2, "5000", SECOND).await;
        assert_eq!(
            late,
            Err(RpcTransportError::Timeout { node: TWO, timeout: SECOND, unsent: false })
        );
        assert!(shard.now() - begun < SECOND + Duration::from_millis(1));
        let long = Bytes::from(vec![0; RPC_MAX_BYTES + 1]);
        let refused = net.send_rpc(TWO, to, 1, long, SECOND).await;
        assert_eq!(refused, Err(RpcTransportError::Long(RPC_MAX_BYTES + 1, RPC_MAX_BYTES)));
    }));
}

/// More than run at once; each gets its own response.
#[test]
fn a_thousand_requests_at_once() {
    end(begin(3, |_, net| async move {
        let responses = join_all((0..1000).map(|nth| {
            let (net, kind) = (net.clone(), if nth % 5 == 0 { 0x8002 } else { 2 });
            async move {
                let text = (nth % 40).to_string();
                let place = Place::Shard(ShardId(nth % 3));
                let response =
                    net.send_rpc(TWO, place, kind, text.clone().into(), 20 * SECOND).await;
                assert_eq!(response.expect("an answer"), text);
            }
        }));
        responses.await;
    }));
}

/// The peer dies while it works, before it is asked, and comes back.
#[test]
fn a_peer_that_dies_fails_its_rpcs_at_once() {
    for seed in 0..10 {
        let (sim, is_done) = begin(seed, |shard, net| async move {
            let to = Place::Shard(ShardId(1));
            net.send_rpc(TWO, to, 1, Bytes::new(), 5 * SECOND).await.expect("an answer");
            let working = net.send_rpc(TWO, to, 2, "30000".into(), 60 * SECOND).await;
            assert_eq!(working, Err(RpcTransportError::Lost(TWO)));
            shard.sleep(Duration::from_millis(100)).await;
            let begun = shard.now();
            let dead = net.send_rpc(TWO, to, 1, Bytes::new(), 60 * SECOND).await;
            assert_eq!(dead, Err(RpcTransportError::Unreachable(TWO)));
            assert_eq!(shard.now(), begun);
            let back = async {
                while net.send_rpc(TWO, to, 1, Bytes::new(), SECOND).await.is_err() {
                    shard.sleep(Duration::from_millis(10)).await;
                }
            };
            shard.timeout(10 * SECOND, back).await.expect("it is back");
        });
        sim.run_for(2 * SECOND);
        sim.crash(Machine(1), CrashKind::Kill);
        sim.run_for(SECOND);
        sim.restart(Machine(1));
        end((sim, is_done));
    }
}

/// A node that comes back with another number of shards has its groups elsewhere.
#[test]
fn a_peer_may_change_its_number_of_shards() {
    let (sim, is_done) = begin(4, |shard, net| async move {
        // Group 5 is on shard 2 of 3, then on shard 1 of 4.
        for expected in ["2/2 to 1: x", "2/1 to 1: x"] {
            let send_rpc = || net.send_rpc(TWO, Place::Group(GroupId(5)), 1, "x".into(), SECOND);
            while send_rpc().await != Ok(expected.into()) {
                shard.sleep(Duration::from_millis(10)).await;
            }
        }
    });
    sim.run_for(SECOND);
    sim.crash(Machine(1), CrashKind::Kill);
    sim.set_shards(Machine(1), 4);
    sim.restart(Machine(1));
    end((sim, is_done));
}
