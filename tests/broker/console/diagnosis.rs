//! `diagnose` and its route: each trouble of a real client on three nodes, and who may see what.

use std::process::Output;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use serde_json::{json, Value};

use super::access::{secured, BASIC, PASSWORD};
use super::{column, Api};
use crate::cluster::Cluster;
use crate::commands::{printed, refusal};
use crate::support::wire::Wire;
use crate::support::{chronik, command_of, eventually, output, Broker, TIMEOUT};

/// The shell must not interpret it.
const GROUP: &str = "-it's $(exit 1) `x`";

/// Three nodes with ACLs and the users `shop` and `oncall`, of whom the latter may describe the cluster.
struct Stage {
    cluster: Cluster,
    admin: [u16; 3],
}

impl Stage {
    fn start(flags: &str) -> Stage {
        let (cluster, admin) = secured(&format!(
            "--sasl-enabled-mechanisms PLAIN --offsets-topic-num-partitions 3 \
             --transaction-state-log-num-partitions 3 {flags}"
        ));
        Stage { cluster, admin }
    }

    fn add_users(&self) {
        for user in ["shop", "oncall"] {
            self.administer(&format!("user create {user} --password {PASSWORD}"));
        }
        self.administer("acl create --principal oncall --operation describe --cluster");
    }

    /// Runs a line of a shell, in which `chronik-server` has this user's credentials.
    fn shell(&self, user: &str, line: &str) -> Output {
        let file = tempfile::NamedTempFile::new().unwrap();
        let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN";
        std::fs::write(&file, format!("{login}\nsasl.username={user}\nsasl.password={PASSWORD}\n"))
            .unwrap();
        let line = line.replacen("chronik-server", "\"$0\"", 1);
        let mut command = command_of("sh".as_ref());
        command.args(["-c", &line]).arg(chronik().get_program());
        let brokers = match line.contains(" diagnose ") {
            true => format!("127.0.0.1:{}", self.admin[0]),
            false => self.cluster.addresses(),
        };
        output(
            command
                .env("CHRONIK_BOOTSTRAP_SERVER", brokers)
                .env("CHRONIK_COMMAND_CONFIG", file.path()),
        )
    }

    fn administer(&self, words: &str) -> String {
        printed(self.shell("admin", &format!("chronik-server {words}")))
    }

    fn diagnose(&self, user: &str, flags: &str) -> Value {
        let line = format!("chronik-server diagnose {flags} --output json");
        printed(self.shell(user, &line)).parse().unwrap()
    }

    /// Lets the consumer poll until the administrator's diagnosis is as wanted.
    #[track_caller]
    fn until(&self, consumer: &BaseConsumer, query: &str, holds: impl Fn(&Value) -> bool) -> Value {
        let (api, mut found) = (Api(self.admin[0], BASIC.into()), Value::Null);
        eventually(query, || {
            (0..2000)
                .take_while(|_| {
                    consumer.poll(Duration::from_millis(100)).is_some_and(|it| it.is_ok())
                })
                .count();
            found = api.get(&format!("/diagnosis?{query}"));
            holds(&found)
        });
        found
    }

    fn client(&self, user: &str, id: &str) -> ClientConfig {
        let mut config = ClientConfig::new();
        config.set("bootstrap.servers", self.cluster.addresses()).set("client.id", id);
        config.set("security.protocol", "SASL_PLAINTEXT").set("sasl.mechanism", "PLAIN");
        config.set("sasl.username", user).set("sasl.password", PASSWORD);
        config
    }

    fn consumer(&self, id: &str, group: &str) -> BaseConsumer {
        let mut config = self.client("shop", id);
        config.set("group.id", group).set("auto.offset.reset", "earliest");
        config.set("heartbeat.interval.ms", "500").set("enable.auto.commit", "false");
        let consumer: BaseConsumer = config.create().unwrap();
        consumer.subscribe(&["mine"]).unwrap();
        consumer
    }
}

fn denial<'a>(found: &'a Value, kind: &str) -> &'a Value {
    let mut all = found["denials"].as_array().unwrap().iter();
    all.find(|it| it["resource_type"] == kind).unwrap_or(&Value::Null)
}

#[test]
fn a_denied_group_is_found_and_the_printed_command_grants_what_it_lacks() {
    let mut stage = Stage::start("--raft-trusted-network true");
    stage.add_users();
    stage.administer("acl create --principal '*' --deny --operation all --topic mi --prefixed");
    let consumer = stage.consumer("till", GROUP);
    let query = "group=-it%27s%20%24(exit%201)%20%60x%60";
    let found = stage.until(&consumer, query, |it| !denial(it, "Group").is_null());
    let (lacking, whole) = (denial(&found, "Group"), (&found["group"], &found["is_complete"]));
    assert_eq!(whole, (&Value::Null, &json!(true)), "{found}");
    let fields = ["user", "client_id", "host", "resource_name", "cause"].map(|it| &lacking[it]);
    assert_eq!(fields, ["shop", "till", "127.0.0.1", GROUP, "missing_allow"]);

    let text = printed(stage.shell("admin", "chronik-server diagnose --user User:shop"));
    let (_, command) = text.lines().find_map(|it| it.split_once("to grant it: ")).expect(&text);
    printed(stage.shell("admin", command));
    let allowed = |it: &Value| column(&it["denials"], "/cause").contains(&json!("allowed_now"));
    stage.until(&consumer, query, allowed);

    stage.administer("acl create --principal shop --operation read --group open");
    let second = stage.consumer("second", "open");
    let found = stage.until(&second, "group=open", |it| !denial(it, "Topic").is_null());
    let denied = denial(&found, "Topic");
    assert_eq!((&denied["cause"], &denied["command"]), (&json!("matching_deny"), &Value::Null));
    assert!(denied["acls"][0].as_str().unwrap().contains("PREFIXED \"mi\""), "{denied}");

    let seen = stage.diagnose("oncall", "--user shop").to_string();
    assert!(seen.contains("matching_deny") && seen.contains("till"), "{seen}");
    for name in ["mine", "PREFIXED", "exit", "open", "127.0.0.1"] {
        assert!(!seen.contains(name), "{name} in {seen}");
    }
    let refused =
        |user, flags| refusal(stage.shell(user, &format!("chronik-server diagnose {flags}"))).1;
    assert!(refused("oncall", "--group open").contains("Describe on that group"));
    assert!(refused("shop", "--user shop").contains("Describe on the cluster"));
    let signed_in =
        |user| Api::signed_in(stage.admin[1], json!({ "user": user, "password": PASSWORD }));
    assert!(!signed_in("oncall").get("/diagnosis?user=shop").to_string().contains("mine"));
    assert_eq!(signed_in("oncall").status("GET /diagnosis?group=open"), 403);
    assert_eq!(signed_in("shop").status("GET /diagnosis?user=shop"), 403);
    assert_eq!(signed_in("oncall").status("GET /diagnosis"), 400);
    stage.administer("acl create --principal oncall --operation describe --group open");
    assert_eq!(
        column(&stage.diagnose("oncall", "--group open")["clients"], "/client_id"),
        ["second"]
    );

    printed(stage.shell("oncall", "chronik-server topic list"));
    assert_eq!(denial(&stage.diagnose("admin", "--user oncall"), "Topic"), &Value::Null);

    drop((consumer, second));
    stage.cluster.node(3).kill();
    let shown = stage.shell("admin", "chronik-server diagnose --user shop");
    assert!(String::from_utf8_lossy(&shown.stderr).contains("Node 3 has not responded"));
    assert!(printed(shown).contains("quotas: none found, but see the warnings"));
}

#[test]
fn a_group_leads_to_its_open_transaction_its_quota_and_its_last_fetch() {
    let stage = Stage::start("--raft-trusted-network true");
    stage.add_users();
    stage.administer("acl create --principal shop --consumer --topic mine --group g");
    let consumer = stage.consumer("till", "g");
    let has_fetched = |it: &Value| it["clients"][0]["last_fetch_ms"].is_i64();
    let found = stage.until(&consumer, "group=g", has_fetched);
    assert_eq!(found["group"], json!({ "state": "Stable", "members": 1 }));
    assert_eq!([&found["denials"], &found["throttles"], &found["transactions"]], [&json!([]); 3]);

    let producer: BaseProducer =
        stage.client("admin", "payer").set("transactional.id", "pay 1").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    let value = vec![0; 300_000];
    for partition in 0..3 {
        producer
            .send(BaseRecord::<(), _>::to("mine").partition(partition).payload(&value))
            .unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    for query in ["group=g", "client_id=till", "user=shop"] {
        let is_blocked = |it: &Value| column(&it["transactions"], "/effect") == ["blocks"; 3];
        let found = stage.until(&consumer, query, is_blocked);
        assert_eq!(column(&found["transactions"], "/transactional_id"), ["pay 1"; 3]);
        assert_eq!(found["transactions"][0]["command"], "chronik-server transaction abort 'pay 1'");
    }
    let seen = stage.diagnose("oncall", "--user shop").to_string();
    assert!(seen.contains("blocks") && !seen.contains("pay") && !seen.contains("mine"), "{seen}");
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("mine", 0, Offset::Offset(0)).unwrap();
    consumer.commit(&offsets, CommitMode::Sync).unwrap();
    let member = consumer.group_metadata().unwrap();
    producer.send_offsets_to_transaction(&offsets, &member, TIMEOUT).unwrap();
    stage.until(&consumer, "group=g", |it| it["transactions"][3]["effect"] == "holds_offsets");
    let described = stage.shell("admin", "chronik-server group describe g");
    assert!(described.status.success());
    assert!(!String::from_utf8_lossy(&described.stderr).contains("hint"));
    let typed = stage.shell("admin", "script -qec \"chronik-server group describe g\" /dev/null");
    assert!(String::from_utf8_lossy(&typed.stdout).contains("diagnose --group g"));

    stage.administer("quota create --default-user --consumer-byte-rate 1000");
    producer.commit_transaction(TIMEOUT).unwrap();
    let found = stage.until(&consumer, "group=g", |it| {
        it["throttles"][0]["nodes"] == json!([1, 2, 3]) && it["transactions"] == json!([])
    });
    let fields =
        ["quota", "entity", "limit", "is_current"].map(|it| found["throttles"][0][it].clone());
    assert_eq!(json!(fields), json!(["consumer_byte_rate", "--default-user", 1000.0, true]));
    assert!(found["throttles"][0]["delay_ms"].as_i64() > Some(100_000), "{found}");
    assert_eq!(stage.diagnose("oncall", "--user shop")["throttles"][0]["limit"], Value::Null);
    let text = printed(stage.shell("admin", "chronik-server diagnose --group g"));
    assert!(text.contains("consumer_byte_rate=1000 of --default-user throttles it now"), "{text}");

    consumer.unsubscribe();
    let found = stage.until(&consumer, "group=g&user=shop", |it| {
        it["clients"][0]["groups"][0]["left_ms"].is_i64()
    });
    assert!(has_fetched(&found) && found["clients"][0]["groups"][0]["last_commit_ms"].is_i64());
}

#[test]
fn a_plaintext_raft_port_tells_nothing_about_clients() {
    let directory = tempfile::tempdir().unwrap();
    printed(output(chronik().args(["certs", "init"]).current_dir(&directory)));
    let stage = Stage::start(&format!(
        "--raft-ssl-mode allowed --raft-ssl-name localhost \
         --raft-ssl-keystore-location {0}/certs/server.pem \
         --raft-ssl-truststore-location {0}/certs/ca.pem",
        directory.path().display()
    ));
    let found = stage.diagnose("admin", "--user admin");
    assert_eq!((&found["silent_nodes"], &found["is_complete"]), (&json!([2, 3]), &json!(false)));
    assert!(found["notes"][0].as_str().unwrap().contains("only over TLS"), "{found}");
}

#[test]
fn a_fetch_session_keeps_its_partitions_and_a_rejected_address_is_named() {
    let broker = Broker::start_with(&["--shards", "2"]);
    let api = Api::at(broker.port());
    api.create("t", 2);
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.address()).set("transactional.id", "open");
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send(BaseRecord::<(), _>::to("t").partition(1).payload("held")).unwrap();
    producer.flush(TIMEOUT).unwrap();

    // As Java's consumer does, it names the partition only once, within a second of its last sample.
    let mut wire = Wire::connect_from([127, 0, 0, 2].into(), broker.port());
    let fetch = |partition| requests::fetch("t", partition, 0, 1000).with_isolation_level(1);
    let session = wire.request(12, &fetch(0).with_session_epoch(0)).session_id;
    let (mut next, mut epoch) = (fetch(1).with_session_id(session), 0);
    eventually("the transaction is found", || {
        epoch += 1;
        assert_eq!(wire.request(12, &next.clone().with_session_epoch(epoch)).error_code, 0);
        next.topics.clear();
        column(&api.get("/diagnosis?user=ANONYMOUS")["transactions"], "/partition") == [1]
    });

    let quota =
        format!("quota create --ip 127.0.0.2 --connection-creation-rate 1 -b {}", broker.address());
    printed(output(chronik().args(quota.split(' '))));
    eventually("a connection is rejected", || {
        (0..3).for_each(|_| drop(Wire::connect_from([127, 0, 0, 2].into(), broker.port())));
        api.get("/diagnosis?user=ANONYMOUS")["throttles"][0]["entity"] == "--ip 127.0.0.2"
    });
    assert_eq!(api.get("/diagnosis?client_id=nobody")["is_complete"], false);
}
