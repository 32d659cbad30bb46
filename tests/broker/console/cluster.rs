//! Any node responds for the whole cluster, and says what is wrong with it.

use serde_json::{json, Value};

use super::{column, Api};
use crate::cluster::Cluster;
use crate::support::http::request_with;
use crate::support::{eventually, ports, run, Broker};

#[test]
fn a_node_that_is_filled_again_lags() {
    let mut cluster = Cluster::new();
    let begin = |cluster: &mut Cluster, node| {
        let flags = ["--replication-catch-up-bytes-per-s", "200000"];
        cluster.begin_at(node, Box::new(|_| {}), tempfile::tempdir().unwrap(), &flags);
    };
    (1..=3).for_each(|node| begin(&mut cluster, node));
    cluster.wait_until_ready();
    let api = Api::at(cluster.port(1));
    cluster.create_topic("t", 1);
    cluster.wait_until_in_sync("t");
    let records = json!({ "records": [{ "value": "x".repeat(500_000) }] });
    for _ in 0..30 {
        eventually("it is written", || {
            api.raw("POST /topics/t/records", records.clone()).status == 200
        });
    }
    cluster.node(3).kill();
    let replace = ["cluster", "remove", "3", "--replace", "-b", &cluster.address(1)];
    eventually("it is given up", || run(&replace).status.success());
    begin(&mut cluster, 3);
    eventually("the refill is a problem", || {
        let shown = api.get("/cluster");
        [&shown["health"], &shown["nodes"][2]["state"], &shown["moves"]["items"][0]["kind"]]
            == ["warning", "lagging", "refill"]
    });
}

#[test]
fn a_node_responds_for_the_others_and_names_those_that_are_lost() {
    let mut cluster = Cluster::start();
    let [one, two] = [1, 2].map(|node| Api::at(cluster.port(node)));
    eventually("it knows all nodes", || cluster.brokers(1).len() == 3);
    one.expect(
        201,
        "POST /topics",
        json!({ "name": "single", "partitions": 3, "replication_factor": 1 }),
    );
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
    let offsets = (0..3).map(|it| json!({ "topic": "single", "partition": it, "offset": 0 }));
    let offsets = json!({ "offsets": Value::from_iter(offsets) });
    eventually("it commits", || two.raw("PUT /groups/g/offsets", offsets.clone()).status == 204);
    eventually("its lag is whole", || two.peek("/groups/g")["lag_is_partial"] == false);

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

    assert_eq!(two.status("GET /topics/single/records?from=end"), 503, "one end is unknown");
    let newest = two.get("/topics/single/records?wait_ms=10000");
    let onwards =
        format!("GET /topics/single/records?cursor={}", newest["cursor"].as_str().unwrap());
    assert_eq!(two.expect(409, &onwards, Value::Null)["error"], "INCOMPLETE_CURSOR");
    eventually("a part of the lag is missing", || two.peek("/groups/g")["lag_is_partial"] == true);

    cluster.node(1).kill();
    eventually("it is critical", || {
        two.get("/cluster")["summary"].to_string().contains("no majority")
    });
    let refused = two.expect(503, "POST /topics/t/records", json!({ "records": records }));
    assert!(!column(&refused["results"], "/outcome").contains(&json!("written")));
    eventually("partitions without a leader still count", || {
        let topic = two.get("/topics")["items"][1].clone();
        topic["without_leader"] != 0 && topic["records"] == written
    });
}

#[test]
fn a_waiting_node_responds_on_both_of_its_ports() {
    let (mut cluster, admin) = (Cluster::new(), ports::reserve());
    let flags = ["--admin-port", &admin.to_string()];
    cluster.begin_at(1, Box::new(|_| {}), tempfile::tempdir().unwrap(), &flags);
    cluster.node(1).wait_for_line("Waiting for quorum");
    let ports = [cluster.port(1), admin];
    for port in ports {
        eventually("both others are missing", || {
            column(&Api::at(port).get("/waiting")["peers"], "/answers") == [false; 2]
        });
    }
    cluster.begin(&[2, 3]);
    cluster.wait_until_ready();
    assert_eq!(ports.map(|port| Api::at(port).status("GET /topics")), [200; 2]);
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

#[test]
fn all_views_of_a_single_node_name_it_as_controller_with_an_address() {
    for (bound, by_name) in [("127.0.0.1", "127.0.0.1"), ("0.0.0.0", "localhost")] {
        let broker = Broker::start_with(&["--bind-addr", bound]);
        let read = |path, host| {
            let body = request_with(broker.port(), "GET", path, &format!("Host: {host}\r\n")).body;
            body.into_bytes()
        };
        let check = |view: &[u8], host: &str| {
            let view: Value = serde_json::from_slice(view).unwrap();
            assert_eq!(view["nodes"][0]["address"], format!("{host}:{}", broker.port()), "{view}");
            assert_eq!(view["controller_id"], view["nodes"][0]["id"], "{view}");
        };
        for path in ["/cluster/status", "/api/v1/cluster"] {
            check(&read(path, "127.0.0.1"), "127.0.0.1");
            check(&read(path, "localhost"), by_name);
        }
        let status = run(&["cluster", "status", "--output", "json", "-b", &broker.address()]);
        check(&status.stdout, "127.0.0.1");
    }
}
