//! Messages between replicas: in order, at the right shard, and lost only as a lossy link loses.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use chronik_replication::{Config, Limits};
use raft::eraftpb::MessageType;
use raft::Outbound;
use rt::sim::{CrashKind, SimOptions, Simulation};
use rt::ShardId;
use wal::{shard_of, GroupId};

use crate::fakes::{self, Fake};
use crate::support::{
    append, bind, cluster, identity, indexes, join_with, length, payload, plain, select, Event,
    Record,
};

const APPENDS: i32 = MessageType::MsgAppend as i32;

/// Every shard of node 1 sends to its groups on node 2, which has another number of shards. Some
/// entries must be read back from the log, and the log is slow for some of them.
#[test]
fn groups_get_their_appends_in_order_on_their_shard() {
    rt::sim::for_seeds("-p chronik-replication their_appends_in_order", 20, |seed| {
        let (sim, record) =
            cluster(seed, SimOptions::default(), &[2, 3], |node, shard, net| async move {
                if node != 1 {
                    return;
                }
                shard.sleep(Duration::from_secs(1)).await;
                let own = u64::from(shard.id().0);
                for index in 1..=60 {
                    let messages = (0..6).map(|nth| {
                        let group = own + 2 * nth;
                        let read_back = (index + group) % 3 == 0;
                        let here = payload(group, index, length(group, index));
                        append(group, 1, 2, index, (!read_back).then_some(here))
                    });
                    net.send(messages.collect());
                    if shard.random() % 4 == 0 {
                        shard.sleep(Duration::from_micros(500)).await;
                    }
                }
            });
        sim.run_for(Duration::from_secs(3));
        let got = indexes(&record, 2);
        for group in 0..12 {
            assert!(got[&(group, APPENDS)].iter().copied().eq(1..=60), "group {group}");
        }
        for got in record.borrow().iter() {
            if let Event::Message { group, index, payload: got_payload, .. } = &got.event {
                assert_eq!(got.shard, shard_of(GroupId(*group), 3));
                assert_eq!(got_payload[0], payload(*group, *index, length(*group, *index)));
            }
        }
    });
}

/// While the log is asked for an entry of one group, those of others pass; one that is gone is
/// reported, and the group goes on.
#[test]
fn a_payload_that_is_gone_is_reported() {
    let (sim, record) = cluster(1, SimOptions::default(), &[1, 1], |node, shard, net| async move {
        shard.sleep(Duration::from_secs(1)).await;
        if node == 1 {
            let here = |group, index| append(group, 1, 2, index, Some(payload(group, index, 5)));
            net.send(vec![append(13, 1, 2, 1, None), here(13, 2), here(4, 1)]);
        }
    });
    sim.run_for(Duration::from_secs(2));
    let order = select(&record, |got| match got.event {
        Event::Message { group, index, .. } => Some((group, index)),
        _ => None,
    });
    assert_eq!(order, [(4, 1), (13, 2)]);
    let reported = select(&record, |got| match got.event {
        Event::Unreachable { group, node } => Some((got.node, group, node)),
        _ => None,
    });
    assert_eq!(reported, [(1, 13, 2)]);
}

/// A read takes 1.5 ms on average, so one after the other they would take more than a second.
#[test]
fn the_payloads_of_an_append_are_read_concurrently() {
    let (sim, record) = cluster(1, SimOptions::default(), &[1, 1], |node, shard, net| async move {
        shard.sleep(Duration::from_secs(1)).await;
        if node == 1 {
            let mut whole = append(4, 1, 2, 1, None);
            for next in (2..=800).map(|index| append(4, 1, 2, index, None)) {
                whole.message.entries.extend(next.message.entries);
                whole.payloads.extend(next.payloads);
            }
            net.send(vec![whole]);
        }
    });
    sim.run_for(Duration::from_millis(1400));
    let arrived = select(&record, |got| match &got.event {
        Event::Message { payload, .. } => Some(payload.clone()),
        _ => None,
    });
    assert!(arrived == [Vec::from_iter((1..=800).map(|at| payload(4, at, length(4, at))))]);
}

/// Responses return to the shard that sent the append.
#[test]
fn responses_return_on_the_connection_of_the_appends() {
    let (sim, record) = cluster(1, SimOptions::default(), &[2, 3], |node, shard, net| {
        async move {
            shard.sleep(Duration::from_secs(1)).await;
            let own = u64::from(shard.id().0);
            if node == 1 {
                let groups = (0..6).map(|nth| own + 2 * nth);
                net.send(groups.map(|group| append(group, 1, 2, 1, Some(Bytes::new()))).collect());
            } else {
                shard.sleep(Duration::from_millis(100)).await;
                let groups = (0..4).map(|nth| own + 3 * nth);
                let acknowledgement = |group| {
                    let mut outgoing = plain(group, 2, 1, MessageType::MsgAppendResponse, 5);
                    outgoing.message.index = 1;
                    outgoing
                };
                net.send(groups.map(acknowledgement).collect());
                let before = net.stats().traffic["raft"].frames_out;
                shard.sleep(Duration::from_millis(100)).await;
                // The four responses share one frame for each shard of the leader.
                assert_eq!(net.stats().traffic["raft"].frames_out - before, 2);
                // One shard has the connection for heartbeats.
                assert_eq!(net.stats().connections_made, u64::from(shard.id() == ShardId(1)));
            }
        }
    });
    sim.run_for(Duration::from_secs(2));
    let responses = select(&record, |got| match got.event {
        Event::Message { group, kind: MessageType::MsgAppendResponse, .. } => {
            assert_eq!((got.node, got.shard), (1, shard_of(GroupId(group), 2)));
            Some(group)
        }
        _ => None,
    });
    assert_eq!(responses.len(), 12);
}

#[test]
fn a_leader_that_has_sent_no_append_learns_of_a_higher_term() {
    let kind = MessageType::MsgAppendResponse;
    let (sim, record) =
        cluster(1, SimOptions::default(), &[2, 1], move |node, shard, net| async move {
            shard.sleep(Duration::from_secs(1)).await;
            net.send(Vec::from_iter((node == 2).then(|| plain(7, 2, 1, kind, 0))));
        });
    sim.run_for(Duration::from_secs(2));
    let receivers =
        select(&record, |got| matches!(got.event, Event::Message { .. }).then_some(got.node));
    assert_eq!(receivers, [1]);
}

/// Connections break all the time, links are blocked in one direction, the peer is killed: what arrives
/// arrives once and in order, what is lost is reported, and in the end messages get through.
#[test]
fn a_bad_network_loses_messages_and_never_reorders_them() {
    rt::sim::for_seeds("-p chronik-replication a_bad_network", 6, |seed| {
        let options = SimOptions { net_reset_per_million: 3_000, ..SimOptions::default() };
        let (sim, record) = cluster(seed, options, &[2, 2], |node, shard, net| async move {
            for index in 1.. {
                if node == 2 {
                    return;
                }
                shard.sleep(Duration::from_millis(10)).await;
                let groups = (0..4).map(|nth| u64::from(shard.id().0) + 2 * nth);
                let messages = groups.map(|group| {
                    let read_back = index % 7 == group % 7;
                    let here = payload(group, index, length(group, index));
                    append(group, 1, 2, index, (!read_back).then_some(here))
                });
                net.send(messages.collect());
            }
        });
        let (one, two) = (rt::sim::NodeId(0), rt::sim::NodeId(1));
        for _ in 0..8 {
            sim.run_for(Duration::from_millis(200 + sim.random() % 800));
            match sim.random() % 6 {
                0 => sim.block_link(one, two),
                1 => sim.block_link(two, one),
                2 => sim.reset_connections(one, two),
                3 => sim.crash(two, CrashKind::Kill),
                4 => sim.crash(two, CrashKind::PowerCut),
                _ => sim.pause(two),
            }
            sim.run_for(Duration::from_millis(sim.random() % 3000));
            sim.heal_all();
            sim.resume(two);
            if !sim.is_running(two) {
                sim.restart(two);
            }
        }
        sim.set_network((20_000, 200_000), 0);
        sim.run_for(Duration::from_secs(6));
        let before = record.borrow().len();
        sim.run_for(Duration::from_millis(100));
        let got = indexes(&record, 2);
        for group in 0..8 {
            let indexes = &got[&(group, APPENDS)];
            let ordered = indexes.windows(2).all(|pair| pair[0] < pair[1]);
            assert!(ordered, "group {group}: {indexes:?}");
        }
        let news = record.borrow()[before..].to_vec();
        let delivered =
            news.iter().filter(|got| matches!(got.event, Event::Message { .. })).count();
        assert!(delivered > 8 * 5, "{delivered} messages in 100 ms without faults");
        let reports = select(&record, |got| {
            matches!(got.event, Event::Unreachable { node: 2, .. }).then_some(())
        });
        assert!(!reports.is_empty(), "losses are reported");
    });
}

/// A peer that reads nothing on one connection: what waits for it is bounded, and heartbeats pass.
#[test]
fn a_slow_reader_costs_its_own_appends_only() {
    let (sim, record) = (Simulation::new(5, SimOptions::default()), Record::default());
    let (fake, sent) = (Rc::new(Fake::default()), Rc::new(RefCell::new(Vec::new())));
    let (kept, times) = (Rc::clone(&record), Rc::clone(&sent));
    sim.add_node("node1", 1, move |shard| {
        let (record, sent) = (Rc::clone(&kept), Rc::clone(&times));
        async move {
            let limits = Limits { queue_max_bytes: 1 << 20, ..Limits::default() };
            let config = Config { limits, ..Config::new(identity(1), bind()) };
            let net = join_with(&shard, config, &[1, 2], &record);
            shard.sleep(Duration::from_secs(1)).await;
            for index in 1..=1000 {
                let bulk = append(4, 1, 2, index, Some(payload(4, index, 10_000)));
                let beat = plain(4, 1, 2, MessageType::MsgHeartbeat, index);
                sent.borrow_mut().push(shard.now());
                net.send(vec![bulk, beat]);
                shard.sleep(Duration::from_millis(1)).await;
            }
            let dropped = net.stats().messages_dropped["queue_full"];
            // 10 MB, less the queue, what is being written, and the window of the connection.
            assert!((750..900).contains(&dropped), "{dropped} dropped");
            std::future::pending::<()>().await;
        }
    });
    let seen = Rc::clone(&fake);
    sim.add_node("node2", 1, move |shard| fakes::serve(shard, 2, Rc::clone(&seen)));
    sim.run_for(Duration::from_millis(2500));
    let (sent, beats) = (sent.borrow(), fake.beats.borrow());
    assert_eq!(beats.len(), 1000, "no heartbeat is lost");
    let late = beats.iter().map(|(commit, at)| *at - sent[*commit as usize - 1]).max();
    assert!(late < Some(Duration::from_millis(2)), "a heartbeat took {late:?}");
    let reports = select(&record, |got| {
        matches!(got.event, Event::Unreachable { group: 4, node: 2 }).then_some(())
    });
    assert!(reports.len() > 500, "{} reports", reports.len());
}
