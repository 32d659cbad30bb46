//! Apache Kafka's VerifiableProducer: the Java client writes unique values beside librdkafka, and prints what became
//! of each. `tests/broker/cluster/run.sh` fetches it and names its libraries in `CHRONIK_TEST_KAFKA`.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::thread::{self, JoinHandle};

use rustix::process::{kill_process, Pid, Signal};
use serde_json::Value;

use super::nodes::Cluster;
use super::tell;
use crate::clients::read_all;
use crate::support::eventually;

/// Goes on for as long as a test may take, as applications do.
const SETTINGS: &str = "enable.idempotence=true\nretries=2147483647\ndelivery.timeout.ms=300000\n\
                        retry.backoff.ms=20\nretry.backoff.max.ms=100\n";

/// Killed when it is dropped.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct VerifiableProducer {
    process: Process,
    printed: JoinHandle<Vec<Value>>,
    address: String,
    topic: &'static str,
}

impl VerifiableProducer {
    /// Begins to write to a new topic.
    pub fn start(cluster: &Cluster, topic: &'static str) -> VerifiableProducer {
        let libraries = std::env::var("CHRONIK_TEST_KAFKA");
        let libraries =
            libraries.expect("CHRONIK_TEST_KAFKA is not set: run tests/broker/cluster/run.sh");
        cluster.create_topic(topic, 3);
        let settings = cluster.directory().join("producer.properties");
        std::fs::write(&settings, SETTINGS).unwrap();
        let mut command = Command::new("java");
        command.args(["-Xmx256M", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp"]);
        command.arg(format!("{libraries}/*")).arg("org.apache.kafka.tools.VerifiableProducer");
        command.args(["--bootstrap-server", &cluster.addresses(), "--topic", topic]);
        command.args(["--value-prefix", "7", "--throughput", "300", "--acks", "-1"]);
        command.arg("--producer.config").arg(settings).stderr(Stdio::null());
        let mut child = command.stdout(Stdio::piped()).spawn().expect("java");
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let lines = lines.map_while(Result::ok);
        let read = || lines.filter_map(|line| serde_json::from_str(&line).ok()).collect();
        let printed = thread::spawn(read);
        VerifiableProducer { process: Process(child), printed, address: cluster.addresses(), topic }
    }

    /// Ends it in order, with a response for each value.
    fn finish(&mut self) {
        kill_process(Pid::from_child(&self.process.0), Signal::TERM).unwrap();
        let process = &mut self.process.0;
        eventually("the Java client has all answers", || process.try_wait().unwrap().is_some());
    }

    /// Every value that it was told to be written is there, once; and nothing has failed.
    pub fn assert_sound(mut self) {
        self.finish();
        let printed = self.printed.join().unwrap();
        let of = |name: &'static str| printed.iter().filter(move |line| line["name"] == name);
        let mut failed: Vec<&Value> = of("producer_send_error").collect();
        // The tool's shutdown hook can close the producer just as its last send begins.
        let closed = [
            "Producer closed while send in progress",
            "Cannot perform operation after producer has been closed",
        ];
        failed.pop_if(|last| closed.iter().any(|it| last["message"] == *it));
        assert!(failed.is_empty(), "{} records failed: {}", failed.len(), failed[0]);
        let read = read_all(&self.address, self.topic);
        for (partition, records) in &read {
            let number = |value: &str| value.split_once('.').unwrap().1.parse::<u64>().unwrap();
            let is_rising = records.is_sorted_by_key(|(_, _, value)| number(value));
            assert!(is_rising, "values of partition {partition} are in another order");
        }
        let values: Vec<&String> = read.values().flatten().map(|(_, _, value)| value).collect();
        let unique: BTreeSet<&String> = values.iter().copied().collect();
        assert_eq!(unique.len(), values.len(), "values are there twice");
        let mut acknowledged = 0;
        for sent in of("producer_send_success") {
            let partition = sent["partition"].as_i64().unwrap() as i32;
            let offset = sent["offset"].as_i64().unwrap();
            let found = read[&partition].get(offset as usize);
            let is_there =
                found.is_some_and(|(at, _, value)| *at == offset && sent["value"] == **value);
            assert!(is_there, "{sent} is acknowledged, and {found:?} is there");
            acknowledged += 1;
        }
        assert!(acknowledged > 0, "it has written nothing");
        tell(&format!("Java client: {acknowledged} records acknowledged, {} read", values.len()));
    }
}
