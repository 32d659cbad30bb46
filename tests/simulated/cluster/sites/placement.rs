//! Nine nodes in three sites: where replicas are, and what the status says of the loss of each site.

use std::collections::BTreeSet;

use rt::sim::CrashKind;

use super::{seconds, site, Plan, RACKS, TRIANGLE_MS};
use crate::cluster::ground::Cluster;

const TOO_FEW_RACKS: &str = "chronik_partitions_in_too_few_racks";

/// Every partition is in three sites, and every node has about `each` replicas.
fn assert_balanced(cluster: &Cluster, each: usize) {
    let topics = cluster.ask(async |client| client.metadata(1).await.topics);
    let mut replicas = [0; 9];
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        let nodes: Vec<usize> =
            partition.replica_nodes.iter().map(|node| node.0 as usize).collect();
        let sites: BTreeSet<usize> = nodes.iter().map(|node| site(*node)).collect();
        assert_eq!((nodes.len(), sites.len()), (3, 3), "{nodes:?}");
        nodes.iter().for_each(|node| replicas[node - 1] += 1);
    }
    assert!(replicas.iter().all(|count: &usize| count.abs_diff(each) <= 1), "{replicas:?}");
}

/// For each site: whether the metadata would survive its loss, and how many partitions would not.
fn assert_risks(cluster: &Cluster, risks: [(bool, usize); 3]) {
    let status = cluster.get(1, "/cluster/status");
    for ((first, name), (metadata, partitions)) in (1..).zip(RACKS).zip(risks) {
        let (nodes, survives) =
            (format!("[{first},{},{}]", first + 3, first + 6), metadata && partitions == 0);
        let rack = format!(
            r#"{{"metadata_survives":{metadata},"name":"{name}","nodes":{nodes},"partitions_at_risk":{partitions},"survives_loss":{survives},"#
        );
        assert!(status.contains(&rack), "no {rack} in {status}");
    }
}

#[test]
#[ignore = "long: tests/simulate.sh --long runs it"]
fn replicas_end_up_in_three_sites_also_if_one_was_down() {
    let plan = Plan { nodes: 9, ..Plan::new(TRIANGLE_MS) };
    let cluster =
        plan.tuned(|options| options.replica_recovery.repair_racks = true).with_topic("fra", 9);
    assert_balanced(&cluster, 3);
    let mut leaders = cluster.leaders(1);
    leaders.sort_unstable();
    assert_eq!(leaders, [1, 1, 1, 4, 4, 4, 7, 7, 7]);
    assert_risks(&cluster, [(true, 0); 3]);

    let lost = [3, 6, 9];
    lost.iter().for_each(|node| cluster.crash(*node, CrashKind::Kill));
    cluster.sim.run_for(seconds(3));
    assert_risks(&cluster, [(false, 9), (false, 9), (true, 0)]);
    cluster.ask(async |client| assert_eq!(client.create(1, "meanwhile", 18, 3).await, 0));
    lost.iter().for_each(|node| cluster.revive(*node));
    cluster.sim.run_for(seconds(5));
    assert_eq!(cluster.metric(1, TOO_FEW_RACKS), 18.0);
    assert_risks(&cluster, [(true, 9), (true, 9), (true, 0)]);

    cluster.sim.run_for(seconds(320));
    assert_eq!(cluster.metric(1, TOO_FEW_RACKS), 0.0);
    assert_balanced(&cluster, 9);
    assert_risks(&cluster, [(true, 0); 3]);
}

#[test]
fn a_site_is_needed_while_the_others_do_not_reach_each_other_or_have_a_full_disk() {
    let cluster = Plan::new(TRIANGLE_MS).with_topic("fra", 1);
    let verdicts = || {
        let status = cluster.get(1, "/cluster/status");
        status
            .split(r#""survives_loss":"#)
            .skip(1)
            .map(|it| it.starts_with("true"))
            .collect::<Vec<_>>()
    };
    assert_eq!(verdicts(), [true; 3]);
    cluster.block(2, 3);
    cluster.sim.run_for(seconds(3));
    assert_eq!(verdicts(), [true, false, true], "ams, fra, lon");
    cluster.sim.heal_all();
    let space = cluster.disk(3).space();
    cluster.disk(3).set_capacity(space.total_bytes - space.available_bytes + (300 << 10));
    cluster.sim.run_for(seconds(5));
    assert_eq!(verdicts(), [false, false, true]);
}
