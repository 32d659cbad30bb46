//! `consume --group`: what it commits, and how it shares partitions.

use std::process::Stdio;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};

use super::consume::client_config;
use super::{read, run, words, write, Running};
use crate::commands::{on_both, refusal, Subject};
use crate::support::eventually;

/// The number of members of group `g` that have partitions of topic `t`.
fn owners(subject: &Subject) -> usize {
    let shown = crate::support::output(&mut subject.command(&words("group describe g"))).stdout;
    let shown = String::from_utf8(shown).unwrap();
    let rows = shown.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let owners =
        rows.filter(|row| row.len() > 5 && row[0] == "t" && row[5] != "-").map(|row| row[5]);
    owners.collect::<std::collections::BTreeSet<_>>().len()
}

fn write_to_each_partition(subject: &Subject, value: &str) {
    let line = |number| format!("{{\"value\":\"{value}{number}\",\"partition\":{number}}}\n");
    write(subject, "t --input json", (0..4).map(line).collect::<String>());
}

#[test]
fn a_group_commits_only_what_was_written_out() {
    on_both(|subject| {
        write(subject, "t", "1\n2\n3\n4\n");
        assert_eq!(read(subject, "t -g g -n 1"), "1\n");
        for line in [
            "consume t -g g",
            "consume t --from-beginning",
            "consume t --from-beginning --output json",
        ] {
            let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
            let ended = subject.command(&words(line)).stdout(full).stderr(Stdio::piped()).output();
            let (code, said) = refusal(ended.unwrap());
            assert!(code == 1 && said.contains("standard output: No space left"), "{said}");
        }
        let (reader, closed) = std::io::pipe().unwrap();
        drop(reader);
        let ended = subject.command(&words("consume t -g g")).stdout(closed).output().unwrap();
        assert!(ended.status.success() && ended.stderr.is_empty(), "{ended:?}");
        let redirected = |group: &str, redirection: &str| {
            let inner = subject.command(&["consume", "t", "--from-beginning", "-e", "-g", group]);
            let mut shell = crate::support::command_of("sh".as_ref());
            shell.envs(inner.get_envs().filter_map(|(name, value)| Some((name, value?))));
            shell.args(["-c", &format!("exec \"$@\" {redirection}"), "sh"]);
            crate::support::output(shell.arg(inner.get_program()).args(inner.get_args()))
        };
        for redirection in [">&-", "<&- >&-"] {
            let (code, said) = refusal(redirected("g", redirection));
            assert!(code == 1 && said.contains("standard output is closed"), "{said}");
        }
        assert_eq!(read(subject, "t -g g"), "2\n3\n4\n");
        // This is how Python and Node open `/dev/null`, and how Rust replaces a closed descriptor.
        assert!(redirected("discarding", "1<>/dev/null").status.success());
        assert_eq!(read(subject, "t -g discarding"), "");
        assert_eq!(read(subject, "t -g g"), "");
        // Only a group whose members have all left can be deleted.
        run(subject, "group delete g");

        assert_eq!(run(subject, "consume t -g new -e"), "");
        write(subject, "t", "5\n");
        assert_eq!(run(subject, "consume t -g new -e"), "5\n");
    });
}

#[test]
fn members_share_partitions_and_take_over_from_each_other() {
    on_both(|subject| {
        run(subject, "topic create t -p 4");
        write_to_each_partition(subject, "a");
        let member = || Running::start(subject, "consume t -g g --from-beginning").collecting();
        let mut first = member();
        eventually("the first member reads all", || first.lines().len() == 4);
        let second = member();
        eventually("both have partitions", || owners(subject) == 2);
        write_to_each_partition(subject, "b");
        eventually("each reads its half", || (first.lines().len(), second.lines().len()) == (6, 2));
        first.interrupt();
        assert_eq!(first.end(), (Some(0), String::new()));
        write_to_each_partition(subject, "c");
        eventually("the second member reads all", || second.lines().len() == 6);
        let mut lines = [first.lines(), second.lines()].concat();
        lines.sort();
        assert_eq!(lines.concat(), "a0a1a2a3b0b1b2b3c0c1c2c3");
    });
}

#[test]
fn a_member_leads_and_follows_librdkafka_and_outlives_a_restart() {
    let mut subject = Subject::open(&[]);
    run(&subject, "topic create t -p 4");
    let member = || Running::start(&subject, "consume t -g g --from-beginning").collecting();
    let mut leader = member();
    eventually("it has joined", || owners(&subject) == 1);
    let mut config = client_config(&subject);
    config
        .set("group.id", "g")
        .set("heartbeat.interval.ms", "200")
        .set("enable.auto.commit", "false");
    let other: BaseConsumer = config.create().unwrap();
    other.subscribe(&["t"]).unwrap();
    let wait_for_share = |partitions| {
        eventually("librdkafka gets its share", || {
            let _ = other.poll(Duration::from_millis(50));
            other.assignment().unwrap().count() == partitions
        });
    };
    wait_for_share(2);
    leader.interrupt();
    assert_eq!(leader.end().0, Some(0));
    wait_for_share(4);
    let mut follower = member();
    wait_for_share(2);
    write_to_each_partition(&subject, "a");
    eventually("it reads its half", || follower.lines().len() == 2);
    drop(other);
    eventually("it reads the other half", || follower.lines().len() == 4);
    subject.broker.kill();
    subject.broker.restart();
    write_to_each_partition(&subject, "b");
    eventually("it goes on", || {
        follower.lines().iter().filter(|it| it.starts_with('b')).count() == 4
    });
    follower.interrupt();
    assert_eq!(follower.end().0, Some(0));
    assert_eq!(read(&subject, "t -g g"), "");
}
