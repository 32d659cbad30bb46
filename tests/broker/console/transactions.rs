//! Transactions that are open or hang, and aborting exactly the one that was meant.

use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::ClientConfig;
use serde_json::{json, Value};

use super::{column, Api};
use crate::cluster::Cluster;
use crate::support::{eventually, run, Broker, TIMEOUT};

fn producer(broker: &Broker, timeout_ms: u32) -> BaseProducer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.address()).set("transactional.id", "pay/1");
    config.set("transaction.timeout.ms", timeout_ms.to_string());
    let producer: BaseProducer = config.set("compression.type", "zstd").create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer
}

fn begin(producer: &BaseProducer, value: &str) {
    producer.begin_transaction().unwrap();
    for _ in 0..3 {
        producer.send(BaseRecord::<(), _>::to("t").payload(value)).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
}

/// The request that the page sends for the transaction that it shows now.
fn abort_of_first(api: &Api) -> String {
    let started_ms = &api.get("/transactions")["items"][0]["started_ms"];
    format!("DELETE /transactions/pay%2F1?confirm=pay%2F1&started_ms={started_ms}")
}

#[test]
fn open_and_aborted_transactions_are_hidden_and_one_can_be_aborted() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let producer = producer(&broker, 60_000);
    begin(&producer, "kept");
    producer.commit_transaction(TIMEOUT).unwrap();
    api.expect(
        204,
        "PUT /groups/g/offsets",
        json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": 3 }] }),
    );
    eventually("the marker is written", || api.get("/groups/g")["lag_records"] == 1);
    assert_eq!(api.get("/groups/g")["lag_seconds"], 0.0, "nobody waits for a marker");
    begin(&producer, "dropped");
    api.write("t", json!([{ "value": "plain" }]));
    assert_eq!(api.read_all("t", "from=newest", ""), ["kept"; 3]);
    assert_eq!(api.read_all("t", "from=newest", "isolation=read_uncommitted").len(), 7);
    assert_eq!(column(&api.get("/transactions")["items"], "/transactional_id"), ["pay/1"]);

    assert_eq!(api.status(&abort_of_first(&api)), 204);
    assert!(producer.commit_transaction(TIMEOUT).is_err());
    assert_eq!(api.read_all("t", "from=oldest", "limit=1"), ["kept", "kept", "kept", "plain"]);
    assert_eq!(api.read_all("t", "from=newest", "limit=2"), ["kept", "plain"]);
    assert_eq!(api.get("/transactions")["total"], 0);
}

#[test]
fn a_late_abort_spares_the_next_transaction() {
    let broker = Broker::start();
    let api = Api::at(broker.port());
    api.create("t", 1);
    let producer = producer(&broker, 60_000);
    begin(&producer, "first");
    let abort = abort_of_first(&api);
    producer.commit_transaction(TIMEOUT).unwrap();
    assert_eq!(api.status(&abort), 409);
    begin(&producer, "second");
    let error = api.expect(409, &abort, Value::Null);
    assert!(error["message"].to_string().contains("not open any more"), "{error}");
    producer.commit_transaction(TIMEOUT).unwrap();
    eventually("both are read", || api.read_all("t", "from=oldest", "").len() == 6);
}

#[test]
fn every_node_aborts_a_transaction() {
    let mut cluster = Cluster::start();
    eventually("it knows all nodes", || cluster.brokers(1).len() == 3);
    Api::at(cluster.port(1)).create("t", 1);
    for node in 1..=3 {
        let (api, producer) = (Api::at(cluster.port(node)), producer(cluster.node(1), 60_000));
        begin(&producer, "dropped");
        eventually("it is listed", || api.peek("/transactions")["total"] == 1);
        let abort = abort_of_first(&api);
        assert_eq!([api.status(&abort), api.status(&abort)], [204, 409]);
        assert!(producer.commit_transaction(TIMEOUT).is_err());
    }
}

#[test]
fn a_transaction_hangs_after_its_timeout_and_without_a_coordinator() {
    let broker = Broker::start_with(&[
        "--transaction-abort-timed-out-transaction-cleanup-interval-ms",
        "1h",
    ]);
    let api = Api::at(broker.port());
    api.create("t", 1);
    let producer = producer(&broker, 10_000);
    begin(&producer, "held");
    let shown = |field| column(&api.get("/transactions")["items"], field);
    let is_problem =
        || api.get("/cluster")["problems"].to_string().contains("1 hanging transaction");
    eventually("it is a problem", is_problem);
    assert_eq!([shown("/hangs"), shown("/transactional_id")], [[json!(true)], [json!("pay/1")]]);

    let deleted =
        run(&["topic", "delete", "__transaction_state", "--yes", "-b", &broker.address()]);
    assert!(deleted.status.success(), "{deleted:?}");
    eventually("no coordinator knows it", || shown("/state") == ["Unknown"]);
    let remedy = shown("/remedy")[0].to_string();
    assert!(remedy.contains("abort --topic t --partition 0 --start-offset 0"), "{remedy}");
    eventually("it is still a problem", is_problem);
}
