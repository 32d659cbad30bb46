//! Write caching on three real nodes.

use rustix::process::Signal;

use super::nodes::Cluster;
use crate::hostile::{batch, produce, produce_request};
use crate::support::wire::Wire;
use crate::support::{eventually, run};

#[test]
fn a_leader_whose_followers_are_paused_acknowledges_no_cached_write() {
    let mut cluster = Cluster::start();
    cluster.create_topic("cached", 1);
    let alter = ["topic", "alter", "cached", "--set", "write.caching=true", "-b"];
    assert!(run(&[&alter[..], &[cluster.addresses().as_str()]].concat()).status.success());
    cluster.wait_until_in_sync("cached");
    let mut leader = 0;
    eventually("a leader takes a record", || {
        leader = leader % 3 + 1;
        produce(&mut Wire::connect(cluster.port(leader)), "cached", batch(&[b"first"])).0 == 0
    });
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for node in followers {
        cluster.node(node).signal(Signal::STOP);
        let threads = format!("/proc/{}/task", cluster.node(node).process());
        eventually("its shards have stopped", || {
            let mut all = std::fs::read_dir(&threads).unwrap().flatten();
            all.all(|it| {
                let stat = std::fs::read_to_string(it.path().join("stat")).unwrap_or_default();
                !stat.contains("shard") || stat.contains(") T ")
            })
        });
    }
    let request = produce_request("cached", Some(batch(&[b"alone"])), -1).with_timeout_ms(300);
    let response = Wire::connect(cluster.port(leader)).request(9, &request);
    followers.into_iter().for_each(|node| cluster.node(node).signal(Signal::CONT));
    assert_ne!(requests::produced(&response).0, 0);
}
