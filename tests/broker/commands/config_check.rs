//! `config check` rejects what a start rejects, beside a running node and without a trace. On another
//! machine, it rejects only what is wrong on every machine.

use std::fs;

use super::{printed, refusal};
use crate::support::{chronik, output, Broker};

const MISTAKES: [(&str, &str); 11] = [
    ("new --cordoned-log-dirs /misspelt", "cordoned.log.dirs"),
    ("new --more-data-dirs unmounted", "there is no directory"),
    ("new --more-data-dirs disk", "does not belong"),
    ("new --cluster-id MkU3OEVBNTcwNTJENDM2Qg", "no cluster to join"),
    ("new --force-bootstrap", "force_bootstrap"),
    ("data/node", "data/node"),
    ("disk", "one of the further"),
    ("data", "is missing"),
    ("data --more-data-dirs disk --node-id 7", "belongs to node"),
    ("data --more-data-dirs disk --cluster-id MkU3OEVBNTcwNTJENDM2Qg", "belongs to cluster"),
    ("data --more-data-dirs disk --join 127.0.0.1:1 --advertised-addr 127.0.0.1", "stands alone"),
];

#[test]
fn the_check_and_the_start_agree() {
    let directory = tempfile::tempdir().unwrap();
    let (root, disk) = (directory.path().to_owned(), directory.path().join("disk"));
    fs::create_dir(&disk).unwrap();
    let disk = disk.to_str().unwrap();
    let flags = ["--more-data-dirs", disk, "--cordoned-log-dirs", disk];
    let mut broker = Broker::begin_at(Box::new(|_| {}), directory, &flags);
    broker.wait_until_ready();
    let port = crate::cluster::growing::reserve_pair();
    let run = |command: &str, rest: &str| {
        let sizes = "--wal-budget-bytes 64MiB --disk-reserve-bytes 0";
        let line = format!("{command} {sizes} --kafka-port {port} --data-dir {rest}");
        output(chronik().args(line.split(' ')).current_dir(&root))
    };
    let offline = [&flags[..], &["--offline-data-dirs", disk]].concat();
    printed(run(
        "config check",
        &format!("data {} --admin-port {}", flags.join(" "), broker.port()),
    ));
    printed(run("config check", &format!("data {}", offline.join(" "))));
    let checked = MISTAKES.map(|(rest, _)| refusal(run("config check --this-host", rest)));
    assert!(!root.join("new").exists() && !root.join("data/offline").exists());

    assert!(broker.terminate().success());
    for ((rest, reason), check) in MISTAKES.into_iter().zip(checked) {
        let start = refusal(run("standalone", rest));
        let agree = check.0 == start.0 && check.1.contains(reason) && start.1.contains(reason);
        assert!(agree, "{rest}: {check:?}, {start:?}");
    }
    broker.restart_with(&offline);
    printed(run("config check", &format!("data {}", offline.join(" "))));
    assert_eq!(refusal(run("config check", "data")).0, 4);
}

#[test]
fn findings_about_a_host_without_the_data_directories_are_warnings() {
    let directory = tempfile::tempdir().unwrap();
    let check = |rest: &str| {
        let line = format!("config check --data-dir first {rest}");
        let ended = output(chronik().args(line.split(' ')).current_dir(&directory));
        (ended.status.code().unwrap(), String::from_utf8(ended.stderr).unwrap())
    };
    let findings = [
        ("--more-data-dirs second", 4, "there is no directory"),
        ("--bind-addr 192.0.2.1", 3, "192.0.2.1"),
        ("--audit-log-file absent/audit", 2, "audit_log_file"),
        ("--cluster-id MkU3OEVBNTcwNTJENDM2Qg", 4, "no cluster to join"),
    ];
    let expect = |rest: &str, code: i32, reason: &str| {
        let found = check(rest);
        assert!(found.0 == code && found.1.contains(reason), "{rest}: {found:?}");
    };
    for (rest, code, reason) in findings {
        expect(rest, 0, reason);
        expect(&format!("{rest} --this-host"), code, reason);
        // A finding about the host hides no mistake in the settings.
        expect(&format!("{rest} --cordoned-log-dirs /misspelt"), 2, "cordoned.log.dirs");
        expect(&format!("{rest} --admin-token-file absent/token"), 2, "absent/token");
    }
    fs::create_dir(directory.path().join("third")).unwrap();
    for offline in ["", " --offline-data-dirs third"] {
        expect(&format!("--more-data-dirs second,third{offline}"), 4, "there is no directory");
    }
    fs::create_dir(directory.path().join("first")).unwrap();
    findings.into_iter().for_each(|(rest, code, reason)| expect(rest, code, reason));
}
