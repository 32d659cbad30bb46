//! `leader.racks`: who leads, when leaders return, and which values are refused.

use rt::sim::{CrashKind, Link};

use super::load::{Load, Rate};
use super::{seconds, Plan, ALL_BROKERS, TOPIC, TRIANGLE_MS};
use crate::cluster::operators::OFFSETS;

const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;
const KEY: &str = "leader.racks";

#[test]
fn the_default_holds_for_all_groups_unless_a_topic_has_a_list() {
    let cluster = Plan::new(TRIANGLE_MS).with_topic("lon", 3);
    assert_eq!((cluster.leaders(1), cluster.controller(1)), (vec![3; 3], 3));
    cluster.ask(async |client| {
        client.coordinator(1, "readers").await;
        assert_eq!(client.leaders(1, OFFSETS).await, [3; 3], "new partitions begin there");
        client.set(1, TOPIC, KEY, "nowhere, ams").await;
        client.shows(1, "/cluster/status", "names the rack nowhere, which no node has").await;
    });
    cluster.sim.run_for(seconds(7));
    assert_eq!((cluster.leaders(1), cluster.controller(1)), (vec![2; 3], 3));
    cluster.ask(async |client| {
        client.set(1, TOPIC, KEY, "").await;
        client.shard.sleep(seconds(7)).await;
        assert_eq!(client.leaders(1, TOPIC).await, [1, 2, 3]);
        assert_eq!(client.leaders(1, OFFSETS).await, [3; 3]);
    });
}

#[test]
fn a_site_gets_its_leaders_back_after_thirty_seconds_and_later_after_flapping() {
    let cluster = Plan::new(TRIANGLE_MS).with_topic("fra,lon", 3);
    for probation in [30, 60] {
        cluster.stop(1);
        assert_eq!(
            (cluster.leaders(2), cluster.controller(2)),
            (vec![3; 3], 3),
            "it has handed over"
        );
        cluster.sim.run_for(seconds(1));
        cluster.revive(1);
        cluster.sim.run_for(seconds(probation - 2));
        assert_eq!((cluster.leaders(2), cluster.controller(2)), (vec![3; 3], 3));
        cluster.sim.run_for(seconds(6));
        assert_eq!((cluster.leaders(2), cluster.controller(2)), (vec![1; 3], 1));
    }
}

#[test]
fn a_stopping_node_passes_over_a_preferred_site_that_lags() {
    let plan = Plan::new(TRIANGLE_MS);
    let cluster = plan.with_topic("fra,ams", 1);
    let slow = Link { bytes_per_second: Some(200_000), ..plan.link(1, 2).unwrap() };
    cluster.sim.set_link(cluster.node(1), cluster.node(2), slow);
    let load = Load::start(&cluster, Rate { batch_bytes: 80_000, ..Rate::trickle(1) });
    cluster.sim.run_for(seconds(3));
    let since = cluster.sim.now();
    cluster.stop(1);
    cluster.sim.run_for(seconds(2));
    assert!(load.pause(since, cluster.sim.now()) < seconds(1));
}

#[test]
fn a_node_names_the_leaders_at_the_other_end_of_a_blocked_link() {
    let cluster = Plan::new(TRIANGLE_MS).with_topic("lon,ams", 3);
    cluster.block(1, 3);
    cluster.block(3, 1);
    cluster.sim.run_for(seconds(15));
    cluster.ask(async |client| {
        assert_eq!(client.create(2, "meanwhile", 3, 3).await, 0);
        for topic in [TOPIC, "meanwhile"] {
            assert_eq!(client.leaders(1, topic).await, [3; 3]);
        }
        assert_eq!(client.metadata(1).await.brokers.len(), 3);
    });
    cluster.crash(3, CrashKind::PowerCut);
    cluster.sim.run_for(seconds(6));
    assert_eq!(cluster.ask(async |client| client.metadata(1).await.brokers.len()), 2);
}

#[test]
fn an_operator_moves_leaders_by_the_same_order_and_at_once() {
    let cluster = Plan::new(TRIANGLE_MS).with_topic("fra,lon", 3);
    cluster.ask(async |client| {
        assert!(client.post(1, "/admin/transfer-leader").await.contains(" 200 "));
        client.shard.sleep(seconds(20)).await;
        assert_eq!(client.leaders(1, TOPIC).await, [3; 3]);
        assert_eq!(client.elect(2, 0).await, [0; 3]);
        assert_eq!(client.leaders(2, TOPIC).await, [1; 3]);
    });
    assert_eq!(cluster.controller(1), 3, "it stays where the operator has put it");
    cluster.crash(1, CrashKind::Kill);
    cluster.sim.run_for(seconds(2));
    cluster.revive(1);
    cluster.ask(async |client| {
        client.in_sync(2, TOPIC, &[1, 2, 3]).await;
        assert!(client.post(2, "/admin/rebalance").await.contains(" 200 "));
        assert_eq!(client.leaders(2, TOPIC).await, [1; 3]);
    });
}

#[test]
fn a_list_on_which_nodes_could_disagree_is_refused() {
    Plan::new([0; 3]).with_topic("", 1).ask(async |client| {
        assert_eq!(client.alter(1, (4, "1"), KEY, "fra").await, INVALID_REQUEST);
        for list in ["fra,,ams", "fra,ams,fra", "a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q"] {
            assert_eq!(client.alter(1, (2, TOPIC), KEY, list).await, INVALID_CONFIG, "{list}");
            assert_eq!(client.alter(1, ALL_BROKERS, KEY, list).await, INVALID_REQUEST, "{list}");
        }
    });
}
