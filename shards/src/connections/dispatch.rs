//! Passes requests from connections to the handlers: Kafka's to `api`, HTTP to `http`.
//!
//! The connections of one shard call a [`Service`]. It has no state; the handlers use the shard
//! through the [`Broker`].

use std::time::Duration;

use net::{Answer, HttpAnswer, HttpRequest, LocalFuture, Request};

use crate::api;
use crate::connections::limits::ConnectionCounts;
use crate::shard::Broker;

/// A request waits this long for a new cluster's first look at its bucket, or for the end of a restore.
const OPENING_WAIT: Duration = Duration::from_secs(3);
const OPENING_CHECK: Duration = Duration::from_millis(20);

pub struct Service {
    broker: Broker,
}

impl Service {
    pub fn new(broker: Broker) -> Service {
        Service { broker }
    }
}

impl net::Service for Service {
    fn call(&self, request: Request) -> LocalFuture<Answer> {
        match is_closed(&self.broker) {
            false => api::answer(self.broker.clone(), request),
            true => Box::pin(when_open(self.broker.clone(), request)),
        }
    }

    fn http(&self, request: HttpRequest) -> LocalFuture<HttpAnswer> {
        Box::pin(crate::http::handle(self.broker.clone(), request))
    }

    fn allows_move(&self, to: rt::ShardId) -> bool {
        ConnectionCounts::of(&self.broker).allows_move(self.broker.shard().id(), to)
    }
}

fn is_closed(broker: &Broker) -> bool {
    broker.bucket().is_some_and(|bucket| bucket.keeps_clients_out(broker))
}

/// Clients connect again after a closed connection.
async fn when_open(broker: Broker, request: Request) -> Answer {
    let until = broker.shard().now() + OPENING_WAIT;
    while is_closed(&broker) {
        if broker.shard().now() >= until {
            return Answer::Close {
                reason: "the cluster waits for its restore: see `chronik-server backup status`",
            };
        }
        broker.shard().sleep(OPENING_CHECK).await;
    }
    api::answer(broker, request).await
}
