//! A topic that is deleted and created again, as a librdkafka consumer sees it that stays subscribed.
//!
//! Such a client knows topics by name. It ignores a leader epoch below one that it has seen under
//! that name, and under an equal epoch it keeps its position; so both depend on where the epochs of the
//! new topic begin.

use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseRecord, Producer};

use crate::clients::producer;
use crate::support::wire::{Wire, TIMEOUT_MS};
use crate::support::{Broker, TIMEOUT};

pub const TOPIC: &str = "again";

pub fn create(broker: &Broker) {
    let request = requests::create_topics([requests::new_topic(TOPIC, 1, 1, &[])], TIMEOUT_MS);
    let response = Wire::connect(broker.port()).request(5, &request);
    assert_eq!(response.topics[0].error_code, 0);
}

pub fn delete(broker: &Broker) {
    let request = requests::delete_topic(TOPIC, TIMEOUT_MS, 4);
    let response = Wire::connect(broker.port()).request(4, &request);
    assert_eq!(response.responses[0].error_code, 0);
}

/// Produces records with these values, through a producer of their own: one that stays would see to it
/// that the topic is created again by itself.
fn produce(broker: &Broker, incarnation: &str, count: usize) -> Vec<String> {
    let producer = producer(&broker.address(), &[]);
    let values: Vec<String> = (0..count).map(|number| format!("{incarnation} {number}")).collect();
    for value in &values {
        let record = BaseRecord::<(), str>::to(TOPIC).payload(value);
        producer.send(record).map_err(|(error, _)| error).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    values
}

/// With all settings at their defaults but for where it begins; so it commits by itself.
fn consumer(broker: &Broker) -> BaseConsumer {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", broker.address())
        .set("broker.address.family", "v4")
        .set("group.id", "stays")
        .set("auto.offset.reset", "earliest")
        .create()
        .unwrap();
    consumer.subscribe(&[TOPIC]).unwrap();
    consumer
}

fn read(consumer: &BaseConsumer, broker: &Broker, expected: &[String]) {
    let mut values: Vec<String> = Vec::new();
    let deadline = Instant::now() + TIMEOUT;
    while values.len() < expected.len() {
        assert!(Instant::now() < deadline, "got {values:?} of {expected:?}\n{}", broker.log());
        // Errors say that the broker or the topic is away for a moment.
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
            values.push(message.payload_view::<str>().unwrap().unwrap().to_owned());
        }
    }
    assert_eq!(values, expected);
}

#[test]
fn a_consumer_that_stays_reads_all_of_a_topic_created_again() {
    let broker = Broker::start();
    create(&broker);
    let consumer = consumer(&broker);
    read(&consumer, &broker, &produce(&broker, "first", 5));
    delete(&broker);
    create(&broker);
    read(&consumer, &broker, &produce(&broker, "second", 5));
}

#[test]
fn a_consumer_that_stays_reads_all_of_a_topic_created_again_after_a_restart() {
    let mut broker = Broker::start();
    create(&broker);
    let consumer = consumer(&broker);
    read(&consumer, &broker, &produce(&broker, "first", 20));
    assert!(broker.terminate().success());
    broker.restart();
    read(&consumer, &broker, &produce(&broker, "restarted", 1));
    delete(&broker);
    create(&broker);
    read(&consumer, &broker, &produce(&broker, "second", 5));
}
