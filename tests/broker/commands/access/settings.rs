//! `broker config`: changes take effect at once, and those that cannot are explained.

use serde_json::json;

use super::{rows, words};
use crate::commands::{on_both, printed, refusal, Subject};

#[test]
fn settings_change_while_the_broker_runs() {
    on_both(|subject| {
        mistakes_change_nothing(subject);
        a_node_wins_over_the_cluster(subject);
        shorter_retention_is_confirmed(subject);
    });
}

fn mistakes_change_nothing(subject: &Subject) {
    for (line, code, said) in [
        (
            "set message.max.bytes=2MB num_partitions=3",
            2,
            "set `num_partitions` in the configuration",
        ),
        ("set replication_factor=3", 2, "restart"),
        ("set wal_budget_bytes=1GiB", 2, "CHRONIK_WAL_BUDGET_BYTES"),
        ("set listeners=PLAINTEXT://:1", 2, "while the broker runs"),
        ("set log_filter=debug", 2, "SIGHUP"),
        ("set log.retention.hours=1", 2, "`log.retention.ms` can"),
        ("set log.retention.ms=6M", 2, "ambiguous"),
        ("set log.retension.ms=1d", 2, "did you mean `log.retention.ms`"),
        ("set retention.ms=1d", 2, "topic alter"),
        ("set message.max.bytes", 2, "NAME=VALUE"),
        ("set log.roll.ms=1d log_roll_ms=2d", 2, "twice"),
        ("set message.max.bytes=2MB compression.type=rar", 1, "must be one of"),
        ("set max.connections=0", 1, "new connections are refused"),
        ("set message.max.bytes=2MB --node 7", 1, "these nodes do: 1"),
        ("unset num.partitions", 2, "restart"),
        ("unset log.retension.ms", 2, "did you mean"),
        ("list shards", 2, "config check"),
    ] {
        subject.refuses(&format!("broker config {line}"), code, said);
    }
    assert!(!subject.text_of("broker config list").contains("message.max.bytes"));
    let all = rows(&subject.text_of("broker config list --all"));
    for row in [
        "log.retention.ms default 1 run-time 604800000",
        "num.io.threads default 1 no-effect 8",
        "num.partitions default 1 restart 1",
    ] {
        assert!(all.contains(&row.to_owned()), "{row}: {all:?}");
    }
}

fn a_node_wins_over_the_cluster(subject: &Subject) {
    subject.text_of("topic create t");
    let produce = || subject.feed(&["produce", "t"], &[b'x'; 2000]);
    assert_eq!(
        subject.json_of("broker config set message_max_bytes=1KiB"),
        json!({"node": null, "settings": [
            {"name": "message.max.bytes", "value": "1024", "previous": null},
        ]})
    );
    assert!(refusal(produce()).1.contains("MESSAGE_TOO_LARGE"));
    let text = subject.text_of("broker config set message.max.bytes 1MB --node 1");
    assert_eq!(text, "node 1: message.max.bytes = 1000000\n");
    printed(produce());
    assert_eq!(
        subject.json_of("broker config list message-max-bytes --node 1"),
        json!({"settings": [{
            "name": "message.max.bytes", "value": "1000000", "source": "node", "nodes": [1],
            "needs_restart": false, "has_effect": true,
        }]})
    );

    let ended =
        subject.feed(&words("broker config set message.max.bytes=2k num.io.threads=4"), b"");
    let warnings = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(
        warnings.contains("node 1 keeps its own") && warnings.contains("no effect"),
        "{warnings}"
    );
    assert!(printed(ended).starts_with("the cluster: message.max.bytes = 2048 (was 1024)\n"));
    let text = subject.text_of("broker config unset message.max.bytes --node 1");
    assert_eq!(text, "node 1: message.max.bytes unset (was 1000000)\n");
    let listed = rows(&subject.text_of("broker config list"));
    assert!(listed.contains(&"message.max.bytes cluster 1 run-time 2048".into()), "{listed:?}");
}

fn shorter_retention_is_confirmed(subject: &Subject) {
    assert!(subject.text_of("broker config unset log.retention.ms").contains("was not set"));
    subject.refuses("broker config set log.retention.ms=1h", 1, "from 604800000 to 3600000");
    subject.text_of("broker config set log.retention.ms=30d");
    subject.text_of("broker config set log.retention.ms -1");
    subject.refuses("broker config unset log.retention.ms", 1, "from -1 to 604800000");
    subject.text_of("broker config set log.retention.ms=1h --yes");
    subject.text_of("broker config unset log.retention.ms");
}
