//! A full disk on one of three nodes. `tests/broker/cluster/run.sh` and `tests/disks.sh` make a small file system for it.

use super::nodes::{Cluster, Partition};
use super::{judge, tell, TOPIC};
use crate::disks::{disk, Foreign};
use crate::load::Load;
use crate::support::run;

/// The others lead its partitions meanwhile. It still deletes, and leads again when there is space.
#[test]
#[ignore = "needs a small file system: run tests/broker/cluster/run.sh"]
fn a_node_with_a_full_disk_loses_its_leaderships_and_nothing_else() {
    let mut cluster = Cluster::new();
    cluster.place(1, disk());
    cluster.begin(&[1, 2, 3]);
    cluster.wait_until_ready();
    cluster.create_topic(TOPIC, 6);
    cluster.create_topic("gone", 1);
    let load = Load::start_slow(&cluster.addresses(), TOPIC);
    load.wait_for_group();
    cluster.wait_until_in_sync(TOPIC);
    let foreign = Foreign::fill();
    tell("the disk of node 1 is full");
    cluster.wait_for_partitions(2, TOPIC, |partition| partition.leader > 1);
    tell("others lead its partitions");
    load.wait_for_acknowledged(5_000);
    let deleted = run(&["topic", "delete", "gone", "-b", &cluster.address(1)]);
    assert!(deleted.status.success(), "{deleted:?}");
    drop(foreign);
    tell("the disk has space again");
    let is_healthy = |it: &Partition| it.leader == it.replicas[0] && it.in_sync.len() == 3;
    cluster.wait_for_partitions(2, TOPIC, is_healthy);
    judge(&cluster, load);
}
