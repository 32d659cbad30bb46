//! `config check` rejects what a start rejects, beside a running node and without a trace.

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
    let checked = MISTAKES.map(|(rest, _)| refusal(run("config check", rest)));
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
