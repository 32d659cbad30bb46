//! Has a cluster that is being recorded store what format level 2 has added.
//!
//! It re-replicates a corrupt replica, replaces a node, recovers the partitions that needed that
//! node, and limits the rate of reassignments. All of that has ended before the nodes are archived.

use std::os::unix::fs::FileExt;
use std::path::Path;

use kafka_protocol::messages::MetadataRequest;

use super::levels::{admin_command, cluster_command};
use super::nodes::{message, Nodes};
use super::setup::Setup;
use super::{files_below, has_holes, workload};
use crate::cluster::Cluster;
use crate::support::http::get;
use crate::support::{eventually, running};

pub fn break_and_recover(cluster: &mut Cluster, setup: &Setup, program: &Path) {
    corrupt_a_replica(cluster);
    let (nodes, first) = (Nodes::of_cluster(cluster), cluster.address(1));
    let succeeds = |line: &str| {
        let (is_done, said) = admin_command(&first, &line.split(' ').collect::<Vec<_>>());
        eprintln!("{line}: {said}");
        is_done
    };
    // With a spare, no partition would need the recovery.
    let no_spare = if has_holes(&setup.release) { " --config=spare.replica=false" } else { "" };
    let create = format!("topic create recovered --partitions=3 --replication-factor=2{no_spare}");
    assert!(succeeds(&create));
    let produce = |number| _ = workload::send(&nodes, "recovered", number, workload::plain(1, 100));
    (0..3).for_each(produce);
    wait_until_recovered(cluster);
    cluster.node(3).kill();
    eventually("it is replaced", || succeeds("cluster remove 3 --replace --accept-loss"));
    cluster.begin_at(3, running(program), tempfile::tempdir().unwrap(), &setup.member_flags(3));
    cluster.wait_for(&[3]);
    wait_until_recovered(cluster);
    (0..3).for_each(produce);
    eventually("it is balanced", || succeeds("cluster rebalance --replicas --rate=50MiB"));
    wait_until_recovered(cluster);
}

fn corrupt_a_replica(cluster: &mut Cluster) {
    let nodes = Nodes::of_cluster(cluster);
    workload::create(&nodes, "renewed", 1, &[workload::SMALL_SEGMENTS]);
    workload::roll_segments(&nodes, "renewed");
    cluster.wait_until_in_sync("renewed");
    let topics = nodes.ask(12, &message!(MetadataRequest { topics: None }), |_| 0).topics;
    let topic = topics.iter().find(|it| it.name.as_ref().unwrap().as_str() == "renewed").unwrap();
    let node = cluster.node(2);
    assert!(node.terminate().success());
    let files = files_below(&node.data_dir().join(format!("topics/{}", topic.topic_id)));
    let segment = files.iter().find(|it| it.ends_with("00000000000000000000.log")).unwrap();
    let segment = std::fs::File::options().write(true).open(segment).unwrap();
    segment.write_all_at(b"corrupt", 1000).unwrap();
    node.restart();
    node.wait_for_line("the damaged replica is filled again");
    wait_until_recovered(cluster);
}

fn wait_until_recovered(cluster: &Cluster) {
    let is_recovered = |node| {
        get(cluster.port(node), "/cluster/moves").body.contains("\"moves\":[]")
            && cluster_command(&cluster.address(node), &["status"]).1.contains("are in sync")
    };
    eventually("the cluster has healed", || (1..=3).all(is_recovered));
}
