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
        answer(&self.broker, request)
    }

    fn http(&self, request: HttpRequest) -> LocalFuture<HttpAnswer> {
        answer_http(&self.broker, request)
    }

    fn site(&self, path: &str) -> Option<net::http::site::Site> {
        self.broker.console()?.site(&self.broker, path)
    }

    fn allows_move(&self, to: rt::ShardId) -> bool {
        ConnectionCounts::of(&self.broker).allows_move(self.broker.shard().id(), to)
    }
}

/// Starts to handle a Kafka request of a connection, or of the console.
pub fn answer(broker: &Broker, request: Request) -> LocalFuture<Answer> {
    match is_closed(broker) {
        false => api::answer(broker.clone(), request),
        true => Box::pin(when_open(broker.clone(), request)),
    }
}

/// The same for the broker's own HTTP paths.
pub fn answer_http(broker: &Broker, request: HttpRequest) -> LocalFuture<HttpAnswer> {
    Box::pin(crate::http::handle(broker.clone(), request))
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
