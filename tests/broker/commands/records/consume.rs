//! `consume` without a group: where it starts and ends, and how it prints.

use std::time::UNIX_EPOCH;

use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::ClientConfig;
use rustix::process::Signal;

use super::{read, run, sorted, words, write, Running};
use crate::cluster::growing::command;
use crate::cluster::Cluster;
use crate::commands::{on_both, Subject};
use crate::support::{eventually, TIMEOUT};

/// The settings with which librdkafka reaches the broker.
pub fn client_config(subject: &Subject) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", subject.broker.address()).set("broker.address.family", "v4");
    config
}

#[test]
fn reading_starts_and_ends_at_counts_and_times_in_several_topics() {
    on_both(|subject| {
        run(subject, "topic create a -p 2 --config retention.ms=-1");
        let line = |day| {
            format!("{{\"value\":\"{day}\",\"partition\":{},\"timestamp\":\"2026-03-0{day}T00:00:00Z\"}}\n", day % 2)
        };
        write(subject, "a --input json", (1..=6).map(line).collect::<String>());
        write(subject, "b -k : -H h=1", "k:x\nl:y\n");
        let values =
            |arguments: &str| sorted(&run(subject, &format!("consume {arguments}"))).concat();
        assert_eq!(values("a --last 2 -e"), "3456");
        assert_eq!(values("a b -o -1 -e"), "56y");
        assert_eq!(values("a,b --last 100 -e"), "123456xy");
        assert_eq!(values("a --from 2026-03-02 --until 2026-03-05"), "234");
        assert_eq!(values("a --until 2026-03-03"), "12");
        assert_eq!(values("a --from 2026-03-07 -e"), "");
        assert_eq!(values("b --from 1h --until now --read-committed"), "xy");
        assert_eq!(
            values(&format!("b --until {}", UNIX_EPOCH.elapsed().unwrap().as_millis() + 1000)),
            "xy"
        );
        assert_eq!(read(subject, r"b -n 1 -f %t|%p|%o|%k|%s|%h\t%%\n"), "b|0|0|k|x|h=1\t%\n");
        assert_eq!(read(subject, "a -p 1 -n 1 -f %T%k --null-marker -"), "1772323200000-");
        assert!(read(subject, "a b -p 0 --position").contains("a\t0\t0\t1772409600000\t2\n"));
        let (code, said) = subject.refused(&words("consume a nowhere"));
        assert!(code == 1 && said.contains("topic `nowhere`"), "{said}");

        let follower = Running::start(subject, "consume b --last 1").collecting();
        eventually("the last record is printed", || follower.lines() == ["y"]);
        write(subject, "b", "z\n");
        eventually("a new record follows", || follower.lines() == ["y", "z"]);
    });
}

#[test]
fn the_last_records_are_counted_past_markers_and_aborted_transactions() {
    let subject = &Subject::open(&[]);
    run(subject, "topic create t");
    let producer: BaseProducer =
        client_config(subject).set("transactional.id", "x").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    for (values, is_committed) in [("abcde", true), ("f", true), ("XYZ", false)] {
        producer.begin_transaction().unwrap();
        for value in values.as_bytes().chunks(1) {
            producer.send(BaseRecord::<(), _>::to("t").payload(value)).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
        match is_committed {
            true => producer.commit_transaction(TIMEOUT).unwrap(),
            false => producer.abort_transaction(TIMEOUT).unwrap(),
        }
    }
    assert_eq!(run(subject, "consume t --last 4 -e -f %s"), "fXYZ");
    for (last, expected) in [(0, ""), (1, "f"), (3, "def"), (7, "abcdef")] {
        assert_eq!(
            run(subject, &format!("consume t --last {last} -e -f %s --read-committed")),
            expected
        );
    }
}

#[test]
fn reading_starts_while_leaders_move() {
    let cluster = Cluster::start();
    cluster.create_topic("t", 12);
    cluster.wait_until_in_sync("t");
    let port = cluster.port(1);
    let transfer = |to| command(port, &format!("cluster transfer-leader --topic t --to {to}")).0;
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| (0..30).filter(|round| transfer(round % 3 + 1)).count());
        while !mover.is_finished() {
            let (is_done, said) = command(port, "consume t --from-beginning --until-end");
            assert!(is_done, "{said}");
        }
        assert!(mover.join().unwrap() > 0);
    });
}

#[test]
fn commands_follow_the_successor_of_a_hung_leader() {
    let mut cluster = Cluster::start();
    cluster.create_topic("t", 3);
    cluster.wait_until_in_sync("t");
    let hung = cluster.busiest(1, "t");
    let port = cluster.port(hung % 3 + 1);
    cluster.node(hung).signal(Signal::STOP);
    let lines = ["consume t --key k -e", "group dead-letters list g --dead-letter-topic t"];
    let outcomes = std::thread::scope(|scope| {
        lines.map(|line| scope.spawn(move || command(port, line))).map(|it| it.join().unwrap())
    });
    cluster.node(hung).signal(Signal::CONT);
    for (is_done, said) in outcomes {
        assert!(is_done, "{said}");
    }
}

#[test]
fn a_command_passes_over_a_bootstrap_broker_that_hangs() {
    let broker = crate::support::Broker::start();
    let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let both = format!("{},{}", hung.local_addr().unwrap(), broker.address());
    let listed = crate::support::run(&["topic", "list", "-b", &both]);
    assert!(listed.status.success(), "{listed:?}");
}
