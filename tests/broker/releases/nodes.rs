//! Requests to whichever node of a cluster can respond to them.

use std::fmt::Debug;
use std::time::{Duration, Instant};

use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::protocol::Request;

use crate::cluster::Cluster;
use crate::support::wire::Wire;
use crate::support::{Broker, TIMEOUT};

/// The Kafka ports.
pub struct Nodes(pub Vec<u16>);

impl Nodes {
    pub fn of_broker(broker: &Broker) -> Nodes {
        Nodes(vec![broker.port()])
    }

    pub fn of_cluster(cluster: &Cluster) -> Nodes {
        Nodes((1..=3).map(|node| cluster.port(node)).collect())
    }

    /// Asks one node after the other, until `error` finds code 0 in a response.
    pub fn ask<R: Request<Response: Debug>>(
        &self,
        version: i16,
        request: &R,
        error: impl Fn(&R::Response) -> i16,
    ) -> R::Response {
        self.repeat(|wire| wire.request(version, request), error)
    }

    /// The port of the node that leads partition 0.
    pub fn leader_of(&self, topic: &str) -> u16 {
        let error = |it: &MetadataResponse| it.topics[0].partitions[0].error_code;
        let metadata = self.ask(12, &requests::metadata(&[topic]), error);
        self.0[metadata.topics[0].partitions[0].leader_id.0 as usize - 1]
    }

    /// The address of the first node.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.0[0])
    }

    fn repeat<R: Debug>(&self, send: impl Fn(&mut Wire) -> R, error: impl Fn(&R) -> i16) -> R {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            for port in &self.0 {
                let response = send(&mut Wire::connect(*port));
                if error(&response) == 0 {
                    return response;
                }
                assert!(Instant::now() < deadline, "{response:?}");
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// A message with these fields, and defaults in all others.
macro_rules! message {
    ($kind:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)*
        message
    }};
}
pub(super) use message;
