//! The controller's decision whether a node may stop, maintenance mode, and nodes with new addresses.

use std::time::Duration;

use rt::sim::{CrashKind, DiskState};

use crate::cluster::ground::{options, Cluster};
use crate::cluster::write;
use crate::seeds::for_seeds;

const SECOND: Duration = Duration::from_secs(1);

/// Node n is in rack n % 3.
fn cluster(seed: u64, nodes: usize) -> Cluster {
    let cluster = Cluster::tuned(seed, &vec![Duration::ZERO; nodes], |options| {
        let rack = (options.settings.node().0 % 3).to_string();
        options.settings = options.settings.clone().with("broker.rack", &rack).unwrap();
    });
    cluster.await_starts(1);
    cluster.client(move |client| async move {
        client.acquainted(nodes).await;
        assert_eq!(client.create(1, "spread", 6, 3).await, 0);
        assert_eq!(client.create(1, "single", nodes, 1).await, 0);
        write(&client, 1, 0..1).await;
    });
    cluster.sim.run_for(5 * SECOND);
    cluster
}

#[track_caller]
fn expect(cluster: &Cluster, asked: usize, query: &str, status: u16, text: &str) {
    let path = format!("/cluster/{query}");
    let response = cluster.ask(async move |client| client.post(asked, &path).await);
    assert!(
        response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(text),
        "{response}"
    );
}

/// Waits for `seconds`, and counts the Raft groups of `spread` and `__meta` that the node leads.
fn led_by(cluster: &Cluster, node: usize, seconds: u32) -> usize {
    cluster.sim.run_for(seconds * SECOND);
    cluster.ask(async move |client| {
        let asked = node % 3 + 1;
        let controller = client.metadata(asked).await.controller_id.0 as usize;
        client
            .leaders(asked, "spread")
            .await
            .into_iter()
            .chain([controller])
            .filter(|leader| *leader == node)
            .count()
    })
}

#[test]
fn one_of_three_simultaneous_requests_is_granted_until_its_node_is_back() {
    for_seeds(2, |seed| {
        let cluster = cluster(seed, 3);
        let responses = cluster.ask(async |client| {
            rt::join_all((1..=3).map(|node| client.post(node, "/cluster/allow-stop"))).await
        });
        let granted = Vec::from_iter((1..=3).filter(|node| responses[node - 1].contains(" 200 ")));
        let [first] = granted[..] else { panic!("{responses:?}") };
        assert!(responses[first - 1].contains("of topic single"), "{responses:?}");
        let next = first % 3 + 1;
        cluster.stop(first);
        expect(&cluster, next, "allow-stop", 409, "has not restarted");
        cluster.revive(first);
        cluster.sim.run_for(8 * SECOND);
        expect(&cluster, next, "allow-stop", 200, "600000");
    });
}

#[test]
fn an_unused_grant_outlasts_the_controller_and_expires() {
    let cluster = cluster(1, 3);
    expect(&cluster, 1, "allow-stop?node=2", 200, "");
    cluster.ask(async |client| client.post(1, "/admin/transfer-leader?topic=__meta").await);
    cluster.sim.run_for(590 * SECOND);
    expect(&cluster, 1, "allow-stop?node=3", 409, "node 2");
    cluster.sim.run_for(15 * SECOND);
    expect(&cluster, 1, "allow-stop?node=3", 200, "");
}

#[test]
fn only_the_node_that_is_isolated_may_stop_unless_an_operator_insists() {
    let cluster = cluster(1, 3);
    cluster.isolate(3);
    // Nobody has noticed it yet.
    expect(&cluster, 1, "allow-stop?node=2", 409, "");
    cluster.sim.run_for(10 * SECOND);
    expect(&cluster, 1, "allow-stop?node=2", 409, "wait for node 3");
    expect(&cluster, 3, "allow-stop?node=2", 409, "no controller");
    expect(&cluster, 3, "allow-stop?node=1", 409, "no controller");
    cluster.sim.run_for(25 * SECOND);
    // A node without a quorum judges nobody by silence.
    expect(&cluster, 3, "allow-stop?node=2", 409, "no controller");
    expect(&cluster, 1, "allow-stop?node=3&maintenance=true", 200, r#""expires_in_ms":null"#);
    expect(&cluster, 1, "allow-stop?node=2&force=true", 200, "wait for node 3");
    for (node, query, status) in
        [(3, "", " 200 "), (3, "current=true", " 503 "), (2, "current=true", " 200 ")]
    {
        let response = cluster.ask(async move |client| {
            client.request(node, "GET", &format!("/health/synced?{query}")).await
        });
        assert!(response.contains(status), "{response}");
    }
}

/// Five nodes, and partition 0 of `spread` on nodes 1, 2 and 3. The other partitions are not on node 3.
fn with_one_partition_on_node_3() -> Cluster {
    let cluster = cluster(1, 5);
    cluster.ask(async |client| {
        for partition in 0..6 {
            let nodes = if partition == 0 { [1, 2, 3] } else { [1, 4, 5] };
            client.assign(1, "spread", partition, &nodes).await;
        }
        client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
    });
    cluster.sim.run_for(8 * SECOND);
    cluster
}

#[test]
fn a_stall_releases_no_stop_and_a_node_that_is_down_needs_no_quorum() {
    let cluster = with_one_partition_on_node_3();
    cluster.crash(3, CrashKind::Kill);
    for stalled in [2, 1] {
        cluster.sim.pause(cluster.node(stalled));
        cluster.sim.run_for(8 * SECOND);
        expect(&cluster, 4, "allow-stop?node=2", 409, "node 3, which is down");
        cluster.sim.resume(cluster.node(stalled));
        cluster.sim.run_for(8 * SECOND);
    }
    [1, 2].into_iter().for_each(|node| cluster.crash(node, CrashKind::Kill));
    cluster.sim.run_for(3 * SECOND);
    expect(&cluster, 4, "allow-stop?node=3", 200, "node 3 is down");
    expect(&cluster, 4, "allow-stop?node=5", 409, "no controller");
}

#[test]
fn a_leader_may_not_stop_while_its_followers_do_not_reach_each_other() {
    let cluster = with_one_partition_on_node_3();
    cluster.block(2, 3);
    cluster.block(3, 2);
    cluster.sim.run_for(15 * SECOND);
    expect(&cluster, 1, "allow-stop?node=1", 409, "nodes 2 and 3 to reach each other");
    expect(&cluster, 1, "allow-stop?node=2", 200, "600000");
}

#[test]
fn a_reassignment_keeps_the_voter_that_a_grant_makes_necessary() {
    let cluster = with_one_partition_on_node_3();
    cluster.crash(3, CrashKind::Kill);
    cluster.sim.run_for(8 * SECOND);
    expect(&cluster, 1, "allow-stop?node=4", 200, "600000");
    cluster.ask(async |client| client.assign(1, "spread", 0, &[1, 4, 3]).await);
    cluster.sim.run_for(10 * SECOND);
    cluster.stop(4);
    cluster.ask(async |client| assert_eq!(client.produce_bytes(1, 0, 10).await, 0));
    cluster.revive(4);
    cluster.ask(async |client| client.shows(1, "/cluster/moves", r#""partitions":0"#).await);
}

#[test]
fn a_reassignment_that_the_stop_does_not_concern_goes_on_under_its_leaders_grant() {
    let cluster = with_one_partition_on_node_3();
    expect(&cluster, 1, "allow-stop?node=1", 200, "600000");
    cluster.ask(async |client| {
        client.assign(1, "spread", 0, &[1, 2, 4]).await;
        client.shows(1, "/cluster/moves", r#""partitions":0"#).await;
    });
    expect(&cluster, 1, "allow-stop?node=2&force=true", 200, "would reject writes");
}

#[test]
fn a_disk_that_hangs_unnoticed_is_found_by_the_grant_which_is_then_withdrawn() {
    let cluster = cluster(1, 3);
    let controller = cluster.ask(async |client| client.metadata(1).await.controller_id.0 as usize);
    let hanging = controller % 3 + 1;
    cluster.disk(hanging).set_state(DiskState::WritesHang);
    let responses = cluster.ask(async move |client| {
        let ask = async |ms| {
            client.shard.sleep(Duration::from_millis(ms)).await;
            client.post(controller, "/cluster/allow-stop").await
        };
        rt::join_all([0, 300].map(ask)).await
    });
    let expected = format!("wait for node {hanging}");
    assert!(responses.iter().all(|response| response.contains(&expected)), "{responses:?}");
    cluster.sim.run_for(10 * SECOND);
    expect(&cluster, controller, "allow-stop", 409, "which has a disk that hangs");
    expect(&cluster, controller, &format!("allow-stop?node={hanging}"), 200, "600000");
}

#[test]
fn a_full_disk_holds_up_a_stop_only_while_the_others_take_writes() {
    let cluster = cluster(1, 3);
    let fill = |node| {
        let space = cluster.disk(node).space();
        cluster.disk(node).set_capacity(space.total_bytes - space.available_bytes + (300 << 10));
        cluster.sim.run_for(5 * SECOND);
    };
    fill(3);
    expect(&cluster, 1, "allow-stop", 409, "node 3, which has a full disk");
    [1, 2].into_iter().for_each(fill);
    expect(&cluster, 1, "allow-stop", 200, "600000");
}

#[test]
fn a_rack_may_stop_unless_it_has_the_majority_of_a_partition() {
    let cluster = cluster(1, 5);
    expect(&cluster, 3, "allow-stop?rack=1", 200, "[1,4]");
    expect(&cluster, 3, "allow-stop?node=4", 200, "already is a grant");
    expect(&cluster, 3, "allow-stop?rack=2", 409, "node 1");
    expect(&cluster, 3, "resume?rack=1", 200, "[1,4]");
    expect(&cluster, 3, "allow-stop?rack=7", 400, "no rack 7");
    cluster.ask(async |client| client.assign(3, "spread", 0, &[2, 5, 3]).await);
    cluster.sim.run_for(10 * SECOND);
    expect(&cluster, 3, "allow-stop?rack=2", 409, "one at a time");
}

#[test]
fn a_node_in_maintenance_leads_nothing_until_it_is_resumed() {
    let cluster = cluster(1, 3);
    let node = cluster.ask(async |client| client.metadata(1).await.controller_id.0 as usize);
    expect(&cluster, node, "allow-stop?maintenance=true", 200, "");
    assert_eq!(led_by(&cluster, node, 4), 0);
    (1..=3).for_each(|node| cluster.crash(node, CrashKind::PowerCut));
    (1..=3).for_each(|node| cluster.restart(node));
    assert_eq!(led_by(&cluster, node, 20), 0);
    cluster.client(|client| async move {
        write(&client, 1, 1..2).await;
        assert_eq!(client.leaders(1, "single").await.len(), 3);
    });
    expect(&cluster, node, "resume", 200, "");
    assert_eq!(led_by(&cluster, node, 8), 2);
}

#[test]
fn a_node_with_a_new_address_leads_when_cached_names_have_expired() {
    let cluster = cluster(1, 3);
    expect(&cluster, 3, "allow-stop", 200, "");
    cluster.stop(3);
    let moved = cluster.start_clone(3, options(3, 3), "/unused");
    cluster.sim.set_name("broker3", Some(moved));
    assert_eq!(led_by(&cluster, 3, 20), 0);
    expect(&cluster, 1, "allow-stop", 409, "node 3 has a new address");
    // This node has not seen the change itself.
    cluster.stop(2);
    cluster.revive(2);
    assert_eq!(led_by(&cluster, 3, 25), 0);
    assert_eq!(led_by(&cluster, 3, 35), 2);
    expect(&cluster, 1, "allow-stop", 200, "");
}

#[test]
fn an_idle_node_notices_a_hanging_disk() {
    let cluster = cluster(1, 3);
    cluster.sim.run_for(200 * SECOND);
    cluster.disk(2).set_state(DiskState::WritesHang);
    cluster.sim.run_for(21 * SECOND);
    let health = cluster.ask(async |client| client.request(2, "GET", "/health").await);
    assert!(health.contains("disk_slow"), "{health}");
}
