//! Any node answers for the whole cluster, and says what is wrong with it.

use serde_json::{json, Value};

use super::{column, Api};
use crate::cluster::Cluster;
use crate::support::{eventually, Broker};

#[test]
fn a_node_answers_for_the_others_and_names_those_that_are_lost() {
    let mut cluster = Cluster::start();
    let [one, two] = [1, 2].map(|node| Api::at(cluster.port(node)));
    one.create("t", 6);
    cluster.wait_until_in_sync("t");
    let records =
        Value::from_iter((0..6).map(|number| json!({ "partition": number, "value": "v" })));
    eventually("it is written", || {
        one.raw("POST /topics/t/records", json!({ "records": records })).status == 200
    });
    eventually("all replicas count", || {
        let topic = two.peek("/topics/t");
        let size = topic["size_bytes"].as_u64().unwrap_or(0);
        topic["records"].as_u64() >= Some(6) && topic["disk_bytes"] == 3 * size
    });
    let written = two.get("/topics/t/records?from=oldest")["records"].as_array().unwrap().len();
    assert!(written >= 6);

    cluster.node(3).kill();
    eventually("node 3 is down", || {
        column(&two.get("/cluster")["nodes"], "/state") == ["up", "up", "down"]
    });
    assert!(column(&two.get("/cluster")["problems"], "/node_id").contains(&json!(3)));
    assert_eq!(
        two.get("/topics")["notes"][0],
        "Node 3 cannot be reached. Its figures are missing."
    );
    eventually("all is read", || {
        column(&two.peek("/topics/t/records")["records"], "").len() == written
    });

    cluster.node(1).kill();
    eventually("it is critical", || {
        two.get("/cluster")["summary"].to_string().contains("no majority")
    });
    let refused = two.expect(503, "POST /topics/t/records", json!({ "records": records }));
    assert!(!column(&refused["results"], "/outcome").contains(&json!("written")));
}

#[test]
fn a_full_disk_and_the_backup_are_shown() {
    let bucket = tempfile::tempdir().unwrap();
    let path = bucket.path().to_owned();
    let host = move |command: &mut std::process::Command| {
        command.env("OBJECT_STORE_BACKEND", "local").env("OBJECT_STORE_PATH", &path);
    };
    let broker = Broker::start_on(host, &["--disk-reserve-bytes", "1000TiB"]);
    let api = Api::at(broker.port());
    eventually("the disk is full", || {
        api.get("/cluster")["summary"].to_string().contains("is full")
    });
    let cluster = api.get("/cluster");
    assert_eq!(cluster["health"], "critical");
    assert!(
        cluster["backup"]["url"].to_string().contains(bucket.path().to_str().unwrap()),
        "{cluster}"
    );
}
