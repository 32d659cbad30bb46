//! How soon a node learns that another one is gone, and how rarely it errs.

use std::time::Duration;

use chronik_replication::PeerChange;
use rt::sim::{CrashKind, NodeId as Machine, SimOptions, Simulation};
use wal::NodeId;

use crate::support::{changes, cluster, Event, Record};

const ONE: Machine = Machine(0);
const TWO: Machine = Machine(1);

fn pair(seed: u64) -> (Simulation, Record) {
    let (sim, record) =
        cluster(seed, SimOptions::default(), &[2, 2], |_, _, _| std::future::ready(()));
    sim.run_for(Duration::from_secs(2));
    assert_eq!(changes(&record, 1, 2).last(), Some(&PeerChange::Up));
    record.borrow_mut().clear();
    (sim, record)
}

/// When node 1 was told of a change of node 2, since `begun`.
fn told(record: &Record, begun: rt::Instant, wanted: PeerChange) -> Option<Duration> {
    let record = record.borrow();
    let is_it = |what: &Event| matches!(what, Event::Peer { node: 2, change } if *change == wanted);
    record.iter().find(|got| got.node == 1 && is_it(&got.event)).map(|got| got.at - begun)
}

#[test]
fn a_killed_process_is_dead_within_milliseconds() {
    for seed in 0..20 {
        let (sim, record) = pair(seed);
        let begun = sim.now();
        sim.crash(TWO, CrashKind::Kill);
        sim.run_for(Duration::from_secs(5));
        let seen = changes(&record, 1, 2);
        assert_eq!(seen.last(), Some(&PeerChange::Refused), "seed {seed}: {seen:?}");
        let took = told(&record, begun, PeerChange::Refused);
        assert!(took < Some(Duration::from_millis(40)), "{took:?} with seed {seed}");
        record.borrow_mut().clear();
        sim.restart(TWO);
        let begun = sim.now();
        sim.run_for(Duration::from_secs(2));
        assert_eq!(changes(&record, 1, 2), [PeerChange::Up]);
        let took = told(&record, begun, PeerChange::Up);
        assert!(took < Some(Duration::from_millis(100)), "{took:?} with seed {seed}");
    }
}

#[test]
fn a_silent_machine_is_dead_after_the_limit() {
    type Fault = fn(&Simulation);
    let faults: [(&str, Fault); 3] = [
        ("power cut", |sim| sim.crash(TWO, CrashKind::PowerCut)),
        ("SIGSTOP", |sim| sim.pause(TWO)),
        ("cut link", |sim| sim.block_link(TWO, ONE)),
    ];
    for (name, fault) in faults {
        let (sim, record) = pair(3);
        let begun = sim.now();
        fault(&sim);
        sim.run_for(Duration::from_secs(10));
        let took = told(&record, begun, PeerChange::Silent).expect(name);
        let limit = Duration::from_millis(1050)..Duration::from_millis(1400);
        assert!(limit.contains(&took), "{name}: {took:?}");
        record.borrow_mut().clear();
        sim.heal_all();
        sim.resume(TWO);
        if !sim.is_running(TWO) {
            sim.restart(TWO);
        }
        sim.run_for(Duration::from_secs(4));
        assert_eq!(changes(&record, 1, 2).last(), Some(&PeerChange::Up), "{name}");
        if name == "SIGSTOP" {
            let seen = changes(&record, 2, 1);
            assert!(!seen.contains(&PeerChange::Silent), "it was deaf itself: {seen:?}");
        }
    }
}

/// Node 2 hears nothing of node 1 and tells its own shards so; node 1 hears node 2 all the time.
#[test]
fn a_link_that_is_blocked_in_one_direction_silences_one_side() {
    let (sim, record) = pair(4);
    sim.block_link(ONE, TWO);
    sim.run_for(Duration::from_secs(5));
    assert_eq!(changes(&record, 2, 1).last(), Some(&PeerChange::Silent));
    sim.heal_all();
    sim.run_for(Duration::from_secs(4));
    assert_eq!(changes(&record, 2, 1).last(), Some(&PeerChange::Up));
    assert_eq!(changes(&record, 1, 2).last(), Some(&PeerChange::Up));
}

/// Connections that break and come back at once are no deaths.
#[test]
fn flapping_connections_kill_nobody() {
    for seed in 0..10 {
        let (sim, record) = pair(seed);
        for _ in 0..50 {
            sim.reset_connections(ONE, TWO);
            sim.run_for(Duration::from_millis(sim.random() % 200));
        }
        sim.run_for(Duration::from_secs(2));
        for (seen_by, of) in [(1, 2), (2, 1)] {
            let seen = changes(&record, seen_by, of);
            assert!(!seen.iter().any(|change| change.is_dead()), "seed {seed}: {seen:?}");
            assert_eq!(seen.last(), Some(&PeerChange::Up));
        }
    }
}

/// Each shard knows of each peer, and a peer that was removed is gone.
#[test]
fn peers_come_and_go_with_the_list() {
    let (sim, record) =
        cluster(1, SimOptions::default(), &[3, 1, 1], |node, shard, net| async move {
            shard.sleep(Duration::from_secs(1)).await;
            if node != 1 {
                return;
            }
            for other in [2, 3] {
                assert!(net.is_up(NodeId(other)));
                let heard = net.last_heard(NodeId(other)).expect("a time");
                assert!(shard.now() - heard < Duration::from_millis(200));
            }
            shard.sleep(Duration::from_millis(10)).await;
            if shard.id().0 == 0 {
                net.set_peers(vec![crate::support::peer(2)]);
            }
            shard.sleep(Duration::from_millis(500)).await;
            assert!(net.is_up(NodeId(2)) && !net.is_up(NodeId(3)));
            assert_eq!(net.last_heard(NodeId(3)), None);
        });
    sim.run_for(Duration::from_secs(5));
    // Node 3 still has node 1 in its list, is not let in, and hears nothing.
    assert_eq!(changes(&record, 3, 1).last(), Some(&PeerChange::Silent));
    assert_eq!(changes(&record, 2, 1).last(), Some(&PeerChange::Up));
}

/// One-way messages reach every shard of the peer, in order.
#[test]
fn one_way_messages_reach_every_shard() {
    let (sim, record) = cluster(2, SimOptions::default(), &[2, 3], |node, shard, net| async move {
        shard.sleep(Duration::from_secs(1)).await;
        if node == 1 && shard.id().0 == 0 {
            (0..100_u16).for_each(|kind| net.send_one_way(NodeId(2), kind, vec![7; 1000].into()));
        }
    });
    sim.run_for(Duration::from_secs(2));
    for shard in 0..3 {
        let kinds = crate::support::select(&record, |got| match &got.event {
            Event::OneWayMessage { from: 1, kind, body } if got.shard.0 == shard => {
                assert_eq!(body[..], [7; 1000]);
                Some(*kind)
            }
            _ => None,
        });
        assert!(kinds.into_iter().eq(0..100), "shard {shard}");
    }
}
