//! A cluster is formed, grows and shrinks by the `cluster` commands alone.

use serde_json::{json, Value};

use super::terminal::Terminal;
use super::{assert_fields, document, Site};
use crate::commands::refusal;
use crate::support::{eventually, http, output};

const REBALANCE: &str = "moved failed replicas cancelled dry_run finished excluded_from_balancer";

#[test]
fn an_open_cluster_is_operated() {
    operate(false);
}

#[test]
fn a_secured_cluster_is_operated() {
    operate(true);
}

fn operate(is_secured: bool) {
    let mut site = Site::begin(is_secured, "--bootstrap manual");
    let (mut second, port) = site.another("--bootstrap manual --node-id 2");
    for node in [&site.subject.broker, &second] {
        node.wait_for_line("Waiting for `chronik-server cluster init`");
    }
    assert_fields(&site.json("cluster init", 0), "message");
    site.subject.broker.wait_until_ready();
    site.fill("orders", 4_000);
    // A rate limits only the records that are read from segments.
    site.subject.broker.terminate();
    site.subject.broker.begin_again();
    site.subject.broker.wait_until_ready();
    assert_fields(&site.json(&format!("cluster join 127.0.0.1:{}", port + 1), 0), "message");
    second.wait_until_ready();
    let ready = site.json(&format!("doctor --ready --flags-of {}", second.process()), 0);
    assert_eq!([&ready["ready"], &ready["over_http"]], [true, true]);

    status(&site);
    slow_reassignment(&site);
    let mut moved = Value::Null;
    eventually("the new replica leads", || {
        let ended = site.run("cluster transfer-leader --topic orders --to 2 --output json");
        moved = serde_json::from_slice(&ended.stdout).unwrap();
        ended.status.success()
    });
    let orders = json!({ "topic": "orders", "partition": 0, "from": 1, "to": 2 });
    assert_eq!(moved, json!({ "moved": [orders], "failed": [] }));
    let upgraded = site.json("cluster upgrade", 0);
    assert_fields(&upgraded, "from to enables dry_run");
    assert_eq!(upgraded["dry_run"], false);
    if is_secured {
        let mut without_token = site.command("cluster remove 2 --output json");
        let ended = output(
            without_token
                .env_remove("CHRONIK_ADMIN_TOKEN_FILE")
                .env_remove("CHRONIK_COMMAND_CONFIG"),
        );
        assert!(ended.stdout.is_empty() && refusal(ended).1.contains("CHRONIK_ADMIN_TOKEN_FILE"));
    }
    site.subject.run(&["topic", "delete", "orders"]);
    assert_eq!(
        site.json("cluster remove 2", 0),
        json!({ "node": 2, "leaving": false, "removed": true, "losses": [] })
    );
    assert!(second.wait_for_end().success());
}

fn status(site: &Site) {
    let mut status = Value::Null;
    eventually("both nodes say what they run", || {
        status = serde_json::from_slice(&site.run("cluster status --output json").stdout).unwrap();
        status["reachable"] == 2 && status["nodes"][1]["version"].is_string()
    });
    let of_route =
        "cluster_id node_id controller_id format_level size reachable has_quorum nodes racks \
         warnings partitions problems problem_details balancer";
    assert_fields(&status, &format!("{of_route} lacking moves"));
    let of_node =
        "id address raft_address joined reachable leads rack stands_by votes leaving version \
                   format_level_max round_trip_ms state replicas in_sync allowed_to_stop maintenance cordoned";
    assert_fields(&status["nodes"][0], of_node);
    assert_fields(&status["moves"], "partitions bytes bytes_left bytes_per_second_max moves");
    let port = site.kafka_port;
    if site.admin_port.is_none() {
        let route: Value = serde_json::from_str(&http::get(port, "/cluster/status").body).unwrap();
        assert_fields(&route, of_route);
        for name in ["cluster_id", "node_id", "format_level", "size", "has_quorum"] {
            assert_eq!(status[name], route[name], "{name}");
        }
        assert_eq!(status["partitions"]["count"], route["partitions"]["count"]);
        let mut node = route["nodes"][0].as_object().unwrap().keys();
        assert!(node.all(|name| status["nodes"][0].get(name).is_some()));
    } else {
        let without_http = site.json(&format!("cluster status -b localhost:{port}"), 0);
        assert_fields(&without_http["nodes"][0], of_node);
        assert!(without_http["format_level"].is_null() && without_http["size"] == 2);
    }
}

/// The rate holds a reassignment up until a terminal has shown its bar, while another command follows it in a pipe.
fn slow_reassignment(site: &Site) {
    let planned = site.json("cluster rebalance --replication-factor 2 --dry-run", 0);
    assert_fields(&planned, REBALANCE);
    assert_fields(&planned["replicas"][0], "topic partition from to bytes");
    let mut in_pipe =
        site.command("cluster rebalance --replication-factor 2 --rate 16Ki/s --output json");
    let in_pipe = std::thread::spawn(move || output(&mut in_pipe));
    eventually("the replica is being copied", || {
        let reassignments = &site.json("cluster status", 0)["moves"];
        reassignments["partitions"] == 1 && reassignments["moves"][0]["waits_for"].is_null()
    });
    let mut terminal = Terminal::run(&site.command("cluster rebalance --output json"));
    terminal.wait_for(" left, 1 part");
    assert!(terminal.screen().contains("..] "), "{:?}", terminal.screen());
    assert_eq!(site.json("cluster rebalance --rate 0 --no-wait", 0)["finished"], false);
    assert_eq!(terminal.result()["finished"], true);
    assert!(terminal.screen().ends_with("\x1b[2K"), "the bar stays: {:?}", terminal.screen());
    let in_pipe = in_pipe.join().unwrap();
    assert!(!in_pipe.stderr.contains(&b'['), "{in_pipe:?}");
    assert_eq!(document(in_pipe, 0)["finished"], true);
    assert_fields(&site.json("cluster rebalance --cancel", 0), REBALANCE);
}
