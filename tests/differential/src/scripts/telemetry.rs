//! KIP-714: what clients are asked to push, and which pushes are refused.
//!
//! Kafka serves both APIs without a plug-in, although it does not advertise them then.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};
use uuid::Uuid;

use super::configs::{changing, METRICS, SET};
use crate::message;
use crate::pair::Pair;

pub(super) fn script(pair: &mut Pair) {
    subscriptions(pair);
    pushes(pair);
}

/// It replaces the one that has this name.
fn subscribe(pair: &mut Pair, name: &str, [metrics, interval, selectors]: [&str; 3]) {
    let settings = [("metrics", metrics), ("interval.ms", interval), ("match", selectors)];
    let changes = settings.map(|(key, value)| (key, SET, Some(value)));
    pair.ask(&format!("subscribe {name}"), 1, |_| changing(METRICS, name, &changes));
    // Kafka applies it after its response, and throttles an instance that asks again.
    std::thread::sleep(Duration::from_millis(500));
}

fn subscriptions(pair: &mut Pair) {
    let cases = [
        ("a prefix", "one", ["org.apache", "900", ""]),
        ("the shorter interval", "two", ["org.apache", "800", "client_source_address=127.0.0.1"]),
        ("a part of the address", "two", ["*", "700", "client_source_address=127"]),
        ("one of two selectors", "two", ["*", "700", "client_source_port=.*,client_id=x"]),
        ("all metrics", "two", ["*", "700", r"client_source_port=\d+"]),
        ("no metrics", "two", ["", "600", ""]),
    ];
    for (what, name, settings) in cases {
        subscribe(pair, name, settings);
        pair.ask(what, 0, |_| message!(GetTelemetrySubscriptionsRequest {}));
    }
}

fn pushes(pair: &mut Pair) {
    subscribe(pair, "one", ["*", "60000", ""]);
    subscribe(pair, "two", ["*", "60000", ""]);
    let cases: [(&str, usize, fn(&mut PushTelemetryRequest)); 6] = [
        ("a push", 2, |_| ()),
        ("the last push", 1, |it| it.terminating = true),
        ("another subscription", 1, |it| it.subscription_id ^= 1),
        ("no instance", 1, |it| it.client_instance_id = Uuid::nil()),
        ("an unknown codec", 1, |it| it.compression_type = 9),
        ("too large", 1, |it| it.metrics = Bytes::from(vec![0; (1 << 20) + 1])),
    ];
    for (what, count, change) in cases {
        let given = pair.ask(what, 0, |_| message!(GetTelemetrySubscriptionsRequest {}));
        for number in 1..=count {
            pair.ask(&format!("{what}, number {number}"), 0, |side| {
                let given = given[side].as_ref().expect("a response");
                let mut request = message!(PushTelemetryRequest {
                    client_instance_id: given.client_instance_id,
                    subscription_id: given.subscription_id,
                });
                change(&mut request);
                request
            });
        }
    }
}
