//! The setting `cluster_id`, from the start screen to a node whose disk is not mounted.

use super::growing::{node, reserve_pair};
use crate::support::{eventually, http, run, Broker};

#[test]
fn the_start_screen_offers_an_id_that_keeps_an_empty_node_from_bootstrapping() {
    let port = reserve_pair();
    let mut seed = node(port, &["--bootstrap"]);
    seed.wait_until_ready();
    seed.wait_for_line("set cluster_id = ");
    let log = seed.log();
    let id = &log.split_once("set cluster_id = \"").unwrap().1[..22];
    seed.terminate();
    let pinned = ["--bootstrap", "--cluster-id", id];
    let address = ["--advertised-addr", "127.0.0.1", "--kafka-port", &port.to_string()];
    seed.restart_with(&[&pinned[..], &address, &["--shards", "1"]].concat());
    seed.terminate();

    let port = reserve_pair();
    let empty = node(port, &pinned);
    eventually("it says why it waits", || {
        http::try_get(port, "/health")
            .is_ok_and(|health| health.body.contains("only joins that cluster"))
    });
    assert!(!empty.log().contains("Bootstrapped"), "{}", empty.log());

    let mut single = Broker::begin_in(&std::env::temp_dir(), &pinned[1..]);
    assert_eq!(single.wait_for_end().code(), Some(4));
    single.wait_for_line("check that its disk is mounted");

    let wrong = run(&["config", "check", "--cluster-id", "prod"]);
    assert!(String::from_utf8_lossy(&wrong.stderr).contains("not a cluster id"), "{wrong:?}");
}
