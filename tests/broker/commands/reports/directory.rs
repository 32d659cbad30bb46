//! `doctor`, `inspect` and `repair` on the directory of a broker, before and after a segment is corrupted.

use serde_json::{json, Value};

use super::terminal::Terminal;
use super::{assert_fields, Site};
use crate::cluster::growing::corrupt_segments;
use crate::commands::printed;

#[test]
fn a_data_directory_is_checked_inspected_and_repaired() {
    for is_secured in [false, true] {
        let mut site = Site::begin(is_secured, "");
        site.subject.broker.wait_until_ready();
        site.fill("orders", 10);
        printed(site.subject.feed(&["produce", "orders"], &[b'.'; 10_000]));
        let ready =
            site.json(&format!("doctor --ready --flags-of {}", site.subject.broker.process()), 0);
        assert_fields(&ready, "ready address over_http problems");
        assert_eq!([&ready["ready"], &ready["over_http"]], [true, !is_secured]);
        assert!(site.subject.broker.terminate().success());
        let stopped = site.json(&format!("doctor --ready --kafka-port {}", site.kafka_port), 1);
        assert!(stopped["ready"] == false && stopped["problems"][0].is_string());

        let data = site.subject.broker.data_dir();
        let directory = format!("--data-dir {}", data.display());
        doctor(&site, &directory);
        inspect(&site, &directory);
        assert_eq!(corrupt_segments(&data.join("topics")), 1);
        let corrupt = site.json(&format!("inspect segments {directory}"), 0);
        assert!(
            corrupt["wal"].is_null() && corrupt["segments"][0]["damage"][0].is_string(),
            "{corrupt}"
        );
        repair(&site, &directory);
    }
}

fn doctor(site: &Site, directory: &str) {
    let found = site.json(&format!("doctor {directory} --disk-reserve-bytes 0"), 0);
    assert_fields(&found, "checks failed warnings");
    assert_fields(&found["checks"][0], "check verdict found change");
    let full = site.json(&format!("doctor {directory} --disk-reserve-bytes {}", i64::MAX), 3);
    let failed = full["checks"].as_array().unwrap().iter().find(|it| it["verdict"] == "fail");
    assert!(full["failed"] == 1 && failed.unwrap()["check"] == "free space", "{full}");
}

fn inspect(site: &Site, directory: &str) {
    let found = site.json(&format!("inspect --batches --records {directory}"), 0);
    let (metadata, segment) = (&found["metadata"], &found["segments"][0]);
    for (object, fields) in [
        (&found, "node metadata wal segments state_files kept_wal omitted_details"),
        (&found["node"], "node_id node_uuid cluster_uuid founded format_level generation shards damage"),
        (metadata, "snapshot index commands damage version cluster_id feature_level brokers configured topics"),
        (&metadata["brokers"][0], "id uuid endpoints"),
        (&metadata["topics"][0], "name id configs partitions"),
        (&metadata["topics"][0]["partitions"][0], "partition group replicas"),
        (&found["wal"][0], "shard damaged lines"),
        (
            segment,
            "folder topic_id partition base_offset next_offset batches used_bytes file_bytes sealed_bytes \
             index_entries closed whole damage batch_list",
        ),
        (&segment["batch_list"][0], "position first_offset last_offset epoch index bytes crc damaged"),
    ] {
        assert_fields(object, fields);
    }
    let orders = metadata["topics"].as_array().unwrap().iter().find(|it| it["name"] == "orders");
    assert_eq!(segment["topic_id"], orders.unwrap()["id"]);
    assert!(segment["next_offset"].as_i64() >= Some(10) && segment["whole"] == true, "{segment}");
    assert_eq!(found["wal"][0]["damaged"], false);
}

fn repair(site: &Site, directory: &str) {
    let unconfirmed = site.json(&format!("repair {directory}"), 1);
    assert_fields(
        &unconfirmed,
        "metadata partitions repaired damaged_files_in aborted_transactions",
    );
    let partition = &unconfirmed["partitions"][0];
    assert_fields(partition, "topic partition damage repairable obstacle kept lost may_be_lost");
    assert!(
        unconfirmed["repaired"] == false && partition["lost"][0]["first_offset"] == 0,
        "{partition}"
    );

    // Standard output is a file, and the terminal still shows what is at stake.
    let mut terminal = Terminal::run(&site.command(&format!("repair {directory} --output json")));
    terminal.wait_for("Repair 1 partition now? [y/N] ");
    assert!(terminal.screen().contains("lost:   offset"), "{}", terminal.screen());
    terminal.type_line("y");
    let repaired = terminal.result();
    assert_eq!(repaired["partitions"], unconfirmed["partitions"]);
    assert!(repaired["repaired"] == true && repaired["damaged_files_in"][0].is_string());
    let nothing = json!({ "metadata": Value::Null, "partitions": [], "repaired": false, "damaged_files_in": [], "aborted_transactions": [] });
    assert_eq!(site.json(&format!("repair {directory}"), 0), nothing);
}
