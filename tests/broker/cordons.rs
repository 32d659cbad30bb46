//! `cordoned.log.dirs` on a node with two data directories.

use crate::budgets::{produce_to, start};
use crate::cluster::growing::{command, succeeds};

#[test]
fn a_cordoned_directory_gets_no_replica_and_a_cordoned_node_no_topic() {
    let disk = tempfile::tempdir().unwrap();
    let path = disk.path().to_str().unwrap();
    let (mut broker, mut wire) = start(&["--more-data-dirs", path, "--cordoned-log-dirs", path], 6);
    produce_to(&mut wire, 6, 20_000);
    let port = broker.port();
    let (is_set, said) = command(port, "broker config set cordoned.log.dirs=/misspelt --node 1");
    assert!(!is_set && said.contains(path), "{said}");
    assert!(broker.terminate().success());
    let topics = |data: &std::path::Path| std::fs::read_dir(data.join("topics")).unwrap().count();
    assert_eq!([topics(&broker.data_dir()), topics(disk.path())], [1, 0]);
    broker.restart();
    let port = broker.port();
    succeeds(port, "broker config set cordoned.log.dirs=* --node 1");
    let (is_created, said) = command(port, "topic create refused");
    assert!(!is_created && said.contains("cordoned"), "{said}");
    assert!(succeeds(port, "cluster status").contains("node 1 is cordoned"));
}
