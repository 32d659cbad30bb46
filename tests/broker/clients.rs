//! librdkafka against the binary: what is produced is consumed, in order, with every codec.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rdkafka::config::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::{Header, Headers, Message, OwnedHeaders};
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Offset, TopicPartitionList};
use std::sync::{Arc, Mutex};

use crate::support::{Broker, TIMEOUT};

/// What the broker said of each record: its value, and where it is, or why not.
pub type Reports = Arc<Mutex<Vec<(String, Result<(i32, i64), String>)>>>;

#[derive(Clone, Default)]
pub struct Reporter(pub Reports);

impl ClientContext for Reporter {}

impl ProducerContext for Reporter {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, _: ()) {
        let (message, place) = match result {
            Ok(message) => (message, Ok((message.partition(), message.offset()))),
            Err((error, message)) => (message, Err(error.to_string())),
        };
        let value = message.payload_view::<str>().unwrap().unwrap().to_string();
        self.0.lock().unwrap().push((value, place));
    }
}

pub fn producer(address: &str, settings: &[(&str, &str)]) -> ThreadedProducer<Reporter> {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address).set("broker.address.family", "v4");
    config.set("message.timeout.ms", "60000").set("linger.ms", "2");
    for (name, value) in settings {
        config.set(*name, *value);
    }
    config.create_with_context(Reporter::default()).unwrap()
}

pub fn consumer(address: &str, group: &str) -> BaseConsumer {
    consumer_with(address, group, &[])
}

fn consumer_with(address: &str, group: &str, settings: &[(&str, &str)]) -> BaseConsumer {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address).set("broker.address.family", "v4");
    config.set("group.id", group).set("auto.offset.reset", "earliest");
    config.set("enable.auto.commit", "false").set("receive.message.max.bytes", "200000000");
    for (name, value) in settings {
        config.set(*name, *value);
    }
    config.create().unwrap()
}

/// The offsets of a partition's first and next record. In a cluster its leader may just be changing.
fn watermarks(consumer: &BaseConsumer, topic: &str, partition: i32) -> (i64, i64) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match consumer.fetch_watermarks(topic, partition, TIMEOUT) {
            Ok(found) => return found,
            Err(error) => assert!(Instant::now() < deadline, "{topic}/{partition}: {error}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Every record of a topic from the beginning, by partition, without a group.
pub fn read_all(address: &str, topic: &str) -> BTreeMap<i32, Vec<(i64, String, String)>> {
    let consumer = consumer(address, "not-a-group");
    let metadata = consumer.fetch_metadata(Some(topic), TIMEOUT).unwrap();
    let mut wanted = TopicPartitionList::new();
    let mut ends = BTreeMap::new();
    for partition in metadata.topics()[0].partitions() {
        let (low, high) = watermarks(&consumer, topic, partition.id());
        wanted.add_partition_offset(topic, partition.id(), Offset::Offset(low)).unwrap();
        ends.insert(partition.id(), high - low);
    }
    consumer.assign(&wanted).unwrap();
    let mut read: BTreeMap<i32, Vec<(i64, String, String)>> =
        ends.keys().map(|id| (*id, Vec::new())).collect();
    // However many there are: only silence is a failure.
    let mut deadline = Instant::now() + TIMEOUT;
    while read.iter().any(|(id, records)| (records.len() as i64) < ends[id]) {
        // The last offsets tell a consumer that is stuck from one that has skipped records.
        let last = || Vec::from_iter(read.values().map(|it| it.last().map(|record| record.0)));
        let is_in_time = Instant::now() < deadline;
        assert!(is_in_time, "read {:?} of {ends:?}, up to {:?}", counts(&read), last());
        if let Some(message) = consumer.poll(Duration::from_millis(200)) {
            let message = message.unwrap();
            let text = |bytes: Option<&[u8]>| {
                String::from_utf8(bytes.unwrap_or_default().to_vec()).unwrap()
            };
            let record = (message.offset(), text(message.key()), text(message.payload()));
            read.get_mut(&message.partition()).unwrap().push(record);
            deadline = Instant::now() + TIMEOUT;
        }
    }
    read
}

fn counts<T>(read: &BTreeMap<i32, Vec<T>>) -> BTreeMap<i32, usize> {
    read.iter().map(|(id, records)| (*id, records.len())).collect()
}

#[test]
fn what_is_produced_is_consumed_with_every_codec() {
    let broker = Broker::start();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let topic = format!("codec-{codec}");
        let producer = producer(&broker.address(), &[("compression.codec", codec)]);
        let count = 500;
        for i in 0..count {
            let (key, value) = (format!("k{}", i % 7), format!("{i}"));
            let header = Header { key: "n", value: Some(&value) };
            let record = BaseRecord::to(&topic).key(&key).payload(&value);
            let record = record.headers(OwnedHeaders::new().insert(header));
            producer.send(record).map_err(|(error, _)| error).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
        let reports = producer.context().0.lock().unwrap().clone();
        assert_eq!(reports.len(), count);
        for (value, place) in &reports {
            assert_eq!(*place, Ok((0, value.parse().unwrap())), "{codec}");
        }
        let read = &read_all(&broker.address(), &topic)[&0];
        let expected: Vec<_> =
            (0..count).map(|i| (i as i64, format!("k{}", i % 7), i.to_string())).collect();
        assert_eq!(*read, expected, "{codec}");
    }
}

#[test]
fn a_group_reads_everything_once_and_goes_on_where_it_stopped() {
    let broker = Broker::start_with(&["--num-partitions", "4"]);
    let producer = producer(&broker.address(), &[]);
    let send = |from: usize, to: usize| {
        for i in from..to {
            let (key, value) = (format!("k{i}"), i.to_string());
            let record = BaseRecord::to("grouped").key(&key).payload(&value);
            producer.send(record).map_err(|(error, _)| error).unwrap();
        }
        producer.flush(TIMEOUT).unwrap();
    };
    let take = |count: usize| {
        let consumer = consumer(&broker.address(), "readers");
        consumer.subscribe(&["grouped"]).unwrap();
        let mut values = Vec::new();
        let deadline = Instant::now() + TIMEOUT;
        while values.len() < count {
            assert!(Instant::now() < deadline, "{} of {count} values", values.len());
            if let Some(message) = consumer.poll(Duration::from_millis(100)) {
                let message = message.unwrap();
                assert!(message.headers().is_none_or(|headers| headers.count() == 0));
                let value = message.payload_view::<str>().unwrap().unwrap();
                values.push(value.parse::<usize>().unwrap());
            }
        }
        consumer.commit_consumer_state(CommitMode::Sync).unwrap();
        values.sort_unstable();
        values
    };
    send(0, 600);
    assert_eq!(take(600), (0..600).collect::<Vec<_>>());
    send(600, 900);
    assert_eq!(take(300), (600..900).collect::<Vec<_>>());
}

#[test]
fn a_consumer_that_waits_gets_a_response_when_a_record_arrives() {
    let broker = Broker::start();
    let producer = producer(&broker.address(), &[("linger.ms", "0")]);
    let send = |value: &str| {
        let record = BaseRecord::<(), str>::to("waited").payload(value);
        producer.send(record).map_err(|(error, _)| error).unwrap();
    };
    send("first");
    producer.flush(TIMEOUT).unwrap();
    // Whoever gets a response only at the end of this time has given up before.
    let settings = [("fetch.wait.max.ms", "290000"), ("socket.timeout.ms", "300000")];
    let consumer = consumer_with(&broker.address(), "waiting", &settings);
    let mut wanted = TopicPartitionList::new();
    wanted.add_partition_offset("waited", 0, Offset::Beginning).unwrap();
    consumer.assign(&wanted).unwrap();
    let next = || consumer.poll(TIMEOUT).expect("a record").unwrap().offset();
    assert_eq!(next(), 0);
    for offset in 1..6 {
        // The next fetch waits at the broker now.
        std::thread::sleep(Duration::from_millis(50));
        send("next");
        assert_eq!(next(), offset);
    }
}

#[test]
fn a_consumer_of_the_new_group_protocol_gets_its_partitions() {
    let broker = Broker::start();
    crate::disks::Topic::create(&broker, "any", &[]);
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", broker.address())
        .set("broker.address.family", "v4")
        .set("group.id", "new")
        .set("group.protocol", "consumer")
        .create()
        .unwrap();
    consumer.subscribe(&["any"]).unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while consumer.assignment().unwrap().count() == 0 {
        assert!(Instant::now() < deadline, "it gets no assignment");
        consumer.poll(Duration::from_millis(100));
    }
}
