//! Passes requests from connections to the handlers: Kafka's to `api`, HTTP to `http`.
//!
//! The connections of one shard call a [`Service`]. It has no state; the handlers use the shard
//! through the [`Broker`].

use net::{Answer, HttpAnswer, HttpRequest, LocalFuture, Request};

use crate::api;
use crate::connections::limits::ConnectionCounts;
use crate::shard::Broker;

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
        api::answer(self.broker.clone(), request)
    }

    fn http(&self, request: HttpRequest) -> LocalFuture<HttpAnswer> {
        Box::pin(crate::http::handle(self.broker.clone(), request))
    }

    fn allows_move(&self, to: rt::ShardId) -> bool {
        ConnectionCounts::of(&self.broker).allows_move(self.broker.shard().id(), to)
    }
}
