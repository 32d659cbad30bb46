//! The `backup` commands, with a directory as the bucket.

use serde_json::{json, Value};

use super::{assert_fields, Site};
use crate::commands::refusal;
use crate::support::eventually;

const BUCKET: &str = "--object-store-path bucket";
const POINT: &str = "number time_ms cluster_id consistent reason behind_partitions behind_bytes";

#[test]
fn a_backup_is_shown_restored_and_verified() {
    for is_secured in [false, true] {
        let flags = format!("{BUCKET} --object-store-interval-ms 1s");
        let mut site = Site::begin(is_secured, &flags);
        site.subject.broker.wait_until_ready();
        site.fill("orders", 100);
        let written_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
        eventually("a point has the records", || {
            let status = site.run("backup status --output json").stdout;
            let status: Value = serde_json::from_slice(&status).unwrap_or_default();
            status["consistent"]["time_ms"].as_u64() > Some(written_ms)
        });
        assert_fields(
            &site.json("backup status", 0),
            "url cluster_id owner problem serves_clients now_ms interval_ms history_ms newest consistent oldest \
             topics bytes deleted_topics restore is_owner",
        );
        let points = site.json("backup points --at now", 0);
        assert_fields(&points, "oldest points");
        assert_fields(&points["points"][0], POINT);
        assert_eq!(site.json("backup points --at 2020-03-01", 0)["points"], json!([]));
        restore(&site);
        verify(&mut site);
    }
}

fn restore(site: &Site) {
    let restore = "backup restore --topic orders --as copy";
    for (at, reason) in
        [("2020-03-01T12:00", "with its zone"), ("2999-03-01T12:00Z", "in the future")]
    {
        let (code, said) = refusal(site.run(&format!("{restore} --at {at}")));
        assert!(code == 2 && said.contains(reason), "{said}");
    }
    let planned = site.json(&format!("{restore} --dry-run"), 0);
    let done = site.json(&format!("{restore} --download"), 0);
    for (result, is_done) in [(planned, false), (done, true)] {
        assert_fields(
            &result,
            "id point topic topics users acls with_offsets was_running earlier_point dry_run cancelled restored \
             took_ms notes losses warnings",
        );
        assert_fields(
            &result["topics"][0],
            "name partitions replicas offsets local_bytes remote_bytes",
        );
        assert_eq!([&result["dry_run"], &result["restored"]], [!is_done, is_done]);
    }
    assert_eq!(
        site.subject.run(&["consume", "copy", "--from-beginning", "-e"]).lines().count(),
        100
    );
}

fn verify(site: &mut Site) {
    site.subject.broker.terminate();
    let verify = format!("backup verify --deep {BUCKET}");
    let whole = site.json(&verify, 0);
    assert_fields(
        &whole,
        "url cluster_id oldest_point newest_point point time_ms partitions bytes verified_bytes damage",
    );
    assert!(whole["verified_bytes"].as_u64() >= Some(100_000) && whole["damage"] == json!([]));
    let prefix = std::fs::read_dir(site.subject.directory.path().join("bucket")).unwrap().next();
    std::fs::remove_dir_all(prefix.unwrap().unwrap().path().join("packs")).unwrap();
    let corrupt = site.json(&verify, 1);
    let orders = corrupt["damage"].as_array().unwrap().iter().find(|it| it["topic"] == "orders");
    let orders = orders.unwrap_or_else(|| panic!("{corrupt}"));
    assert_fields(orders, "topic partition first_offset last_offset reason");
    assert_eq!([&orders["first_offset"], &orders["last_offset"]], [0, 99]);
}
