//! What protects a cluster and those who run it: the Raft port, the audit log, and the text of clients.

use std::os::unix::fs::PermissionsExt;

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{CreateAclsRequest, DeleteRecordsRequest};
use rdkafka::producer::{BaseProducer, Producer};

use crate::cluster::growing::{raft_address, reserve_pair};
use crate::hostile::{create, name};
use crate::metrics::{commit_to, open_transaction, scrape, value};
use crate::support::http::{request, request_with};
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{eventually, run, Broker, TIMEOUT};

const RESTRICTED: [&str; 3] = ["--acls-enabled=true", "--super-users", "User:ANONYMOUS"];
const TRUSTED: &str = "--raft-trusted-network=true";

/// The flags of a member with this id and Kafka port.
fn member(id: &str, port: u16, more: &[&[&str]]) -> Vec<String> {
    let port = port.to_string();
    let own =
        ["--node-id", id, "--advertised-addr", "127.0.0.1", "--kafka-port", &port, "--shards", "1"];
    own.iter().chain(more.iter().copied().flatten()).map(|it| it.to_string()).collect()
}

fn words(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

/// The code and the message of the response.
fn create_acl(broker: &Broker, topic: &'static str) -> (i16, String) {
    let acl = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(topic.into())
        .with_principal("User:alice".into())
        .with_host("*".into())
        .with_operation(3)
        .with_permission_type(3);
    let request = CreateAclsRequest::default().with_creations(vec![acl]);
    let response = Wire::connect(broker.port()).request(2, &request);
    let result = &response.results[0];
    (result.error_code, result.error_message.as_deref().unwrap_or_default().to_owned())
}

/// The code of the response.
fn create_user(broker: &Broker) -> i16 {
    use kafka_protocol::messages::alter_user_scram_credentials_request::*;
    let user = ScramCredentialUpsertion::default()
        .with_name("admin".into())
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt(vec![1; 16].into())
        .with_salted_password(vec![2; 32].into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
    let response = Wire::connect(broker.port()).request(0, &request);
    response.results[0].error_code
}

#[test]
fn a_restricted_cluster_with_an_open_raft_port_trusts_no_unlisted_node() {
    let (first_port, second_port) = (reserve_pair(), reserve_pair());
    let initial_member =
        |more: &[&str]| member("1", first_port, &[&["--bootstrap"], &RESTRICTED, more]);
    let seed = raft_address(first_port);
    let joiner = |more: &[&str]| member("2", second_port, &[&["--join", &seed], more]);
    let mut first = Broker::start_with(&words(&initial_member(&[])));
    first.wait_for_line("so this node admits no new one");
    let mut second = Broker::begin_in(&std::env::temp_dir(), &words(&joiner(&[])));
    second.wait_for_line("the cluster does not admit this node");
    first.wait_for_line("node 2 at \"127.0.0.1\" is not admitted");
    assert_eq!(value(&scrape(&first), "cluster_size", &[]), Some(1.0));

    first.terminate();
    first.restart_with(&words(&initial_member(&[TRUSTED])));
    second.wait_until_ready();
    assert_eq!(create_user(&second), 0);
    // The second node votes only together with a third one.
    let third = member("3", reserve_pair(), &[&["--join", &seed], &RESTRICTED]);
    let third = Broker::start_with(&words(&third));

    // The member stays. It asks its own clients for nothing, so it may not speak for them.
    first.terminate();
    first.restart_with(&words(&initial_member(&[])));
    let leads = |broker: &Broker| value(&scrape(broker), "raft_leader", &["__meta"]) == Some(1.0);
    eventually("node 1 leads the metadata", || {
        request(second.port(), "POST", "/admin/transfer-leader?topic=__meta&to=1");
        leads(&first)
    });
    assert_ne!(create_user(&second), 0);

    // Clients of restricted nodes can use any of them.
    second.terminate();
    second.restart_with(&words(&joiner(&RESTRICTED)));
    for (broker, topic) in [(&first, "a"), (&second, "b"), (&third, "c"), (&first, "d")] {
        assert_eq!(create_acl(broker, topic), (0, String::new()));
    }
}

#[test]
fn a_listed_node_is_admitted_after_the_formation() {
    let ports = [reserve_pair(), reserve_pair(), reserve_pair()];
    let peers: Vec<_> =
        (1..).zip(ports).map(|(id, port)| format!("{id}@127.0.0.1:{port}")).collect();
    let begin = |id: usize| {
        let flags =
            member(&id.to_string(), ports[id - 1], &[&["--peers", &peers.join(",")], &RESTRICTED]);
        Broker::begin_in(&std::env::temp_dir(), &words(&flags))
    };
    let mut initial_members = [begin(1), begin(2)];
    initial_members.iter_mut().for_each(Broker::wait_until_ready);
    begin(3).wait_until_ready();
}

#[test]
fn a_change_that_the_log_of_one_node_cannot_hold_is_refused() {
    let port = reserve_pair();
    let first = member(
        "1",
        port,
        &[&["--bootstrap", "--wal-budget-bytes", "256MiB", "--log-filter", "debug"]],
    );
    let first = Broker::start_with(&words(&first));
    let second = member(
        "2",
        reserve_pair(),
        &[&["--join", &raft_address(port), "--wal-budget-bytes", "64MiB"]],
    );
    let second = Broker::start_with(&words(&second));
    let mut wire = Wire::connect(first.port());
    let throttled = vec!["10:1"; 6000].join(",");
    let configs = [("leader.replication.throttled.replicas", &*throttled)];
    let topics = (0..200).map(|it| requests::new_topic(&format!("long-{it}"), 1, 1, &configs));
    let request = requests::create_topics(topics, TIMEOUT_MS);
    first.wait_for_line("the WAL of node 2 limits metadata entries");
    let response = wire.request(4, &request);
    assert!(response.topics.iter().all(|it| it.error_code != 0));
    create(&mut wire, "short", &[]);
    eventually("node 2 follows", || value(&scrape(&second), "chronik_topics", &[]) == Some(1.0));
}

#[test]
fn the_audit_log_says_who_has_changed_what() {
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "confidential-token\n").unwrap();
    std::fs::set_permissions(&token, PermissionsExt::from_mode(0o600)).unwrap();
    let broker = Broker::start_with(&["--admin-token-file", token.path().to_str().unwrap()]);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "orders", &[("retention.ms", "7")]);
    commit_to(&mut wire, "other", "orders", 0);
    assert_ne!(crate::kept::commit(&mut wire, "shop", "absent", 1), 0);
    commit_to(&mut wire, "shop", "orders", 0);
    let partitions = [99, 0].map(|offset| DeleteRecordsPartition::default().with_offset(offset));
    let topic =
        DeleteRecordsTopic::default().with_name(name("orders")).with_partitions(partitions.into());
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    wire.request(2, &request);
    for command in [
        "topic alter orders --partitions 2",
        "topic alter orders --set retention.ms=8",
        "group delete shop",
        "topic delete absent --yes",
        "topic delete orders --yes",
    ] {
        run(&Vec::from_iter(command.split(' ').chain(["-b", &broker.address()])));
    }
    let post = |token: &str| {
        let headers = format!("Host: localhost\r\nAuthorization: Bearer {token}\r\n");
        request_with(broker.port(), "POST", "/admin/rebalance", &headers).status
    };
    post("confidential-token");
    assert_eq!(post("guessed"), 401);
    assert!((0..50).all(|_| [401, 429].contains(&post("guessed"))));
    broker.wait_for_line("principal=\"admin token\"");
    broker.wait_for_line("the admin token is wrong");

    let log = broker.log();
    for change in [
        r#"CreateTopics "orders" partitions 1, replicas 1, set "retention.ms"="7""#,
        r#"OffsetCommit of group "shop": "orders" 0=0"#,
        r#"DeleteRecords "orders" partition 0 before offset 99 before offset 0"#,
        r#"CreatePartitions "orders" to 2"#,
        r#"IncrementalAlterConfigs "orders" (topic) set "retention.ms"="8""#,
        r#"DeleteGroups "shop""#,
        r#"DeleteTopics "orders""#,
    ] {
        let is_it = |line: &&str| line.contains(&format!("audit: {change} peer=127.0.0.1:"));
        let line = log.lines().rev().find(is_it).unwrap_or_else(|| panic!("no {change} in {log}"));
        assert!(line.ends_with("principal=\"User:ANONYMOUS\" confirmed=true"), "{line}");
    }
    assert!(log.contains("\"HTTP POST /admin/rebalance\" is refused: the admin token is wrong"));
    assert!(["absent", "guessed", "confidential"].iter().all(|it| !log.contains(it)), "{log}");
}

#[test]
fn the_text_of_clients_forges_no_line_and_controls_no_terminal() {
    const HOSTILE: &str = "a\x1b[2J\u{9b}\rb\nforged";
    let broker = Broker::start_with(&["--log-filter", "debug"]);
    let mut wire = Wire::connect(broker.port());
    create(&mut wire, "orders", &[]);
    commit_to(&mut wire, HOSTILE, "orders", 0);
    let _producer = open_transaction(&broker, HOSTILE, "orders");
    let mut texts = vec![scrape(&broker)];
    for kind in ["group", "transaction"] {
        for command in [&["list"][..], &["describe", HOSTILE]] {
            let output = run(&[&[kind], command, &["-b", &broker.address()]].concat());
            texts.push(String::from_utf8(output.stdout).unwrap());
        }
    }
    texts.push(broker.log());
    for text in texts {
        assert!(text.contains("forged"), "{text}");
        assert!(!text.contains(['\x1b', '\u{9b}', '\r']) && !text.contains("\nforged"), "{text:?}");
    }
}

#[test]
fn an_open_transaction_has_an_age_also_after_a_restart() {
    let mut broker = Broker::start();
    create(&mut Wire::connect(broker.port()), "orders", &[]);
    let ages = |broker: &Broker| {
        let text = scrape(broker);
        let of_partition = value(&text, "chronik_partition_transaction_age_seconds", &["orders"]);
        (value(&text, "chronik_oldest_transaction_age_seconds", &[]).unwrap(), of_partition)
    };
    assert_eq!(ages(&broker), (0.0, None));
    let producer: BaseProducer = open_transaction(&broker, "slow", "orders");
    for _ in 0..2 {
        eventually("it ages", || matches!(ages(&broker), (1.0.., Some(1.0..))));
        broker.terminate();
        broker.restart();
    }
    producer.commit_transaction(TIMEOUT).unwrap();
    eventually("it has ended", || ages(&broker) == (0.0, None));
}
