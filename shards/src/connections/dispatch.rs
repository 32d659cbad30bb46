//! Passes requests from connections to the handlers: Kafka's to `api`, HTTP to `http`.
//!
//! The connections of one shard call a [`Service`]. It has no state; the handlers use the shard
//! through the [`Broker`].

use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::ProduceRequest;
use metadata::access::Rate;
use net::produce::{ProduceQueue, Reply, Start};
use net::service::Proofs;
use net::{ConnectionContext, HttpRequest, HttpResponse, LocalFuture, Request, Response};

use crate::api;
use crate::api::quotas::Quotas;
use crate::api::records::produce::Queue;
use crate::api::topics::listings;
use crate::connections::limits::ConnectionCounts;
use crate::shard::Broker;

/// A request waits this long for a new cluster's first look at its bucket, or for the end of a restore.
const OPENING_WAIT: Duration = Duration::from_secs(3);
const OPENING_CHECK: Duration = Duration::from_millis(20);

pub(crate) struct Service {
    broker: Broker,
}

impl Service {
    pub(crate) fn new(broker: Broker) -> Service {
        Service { broker }
    }
}

impl net::Service for Service {
    fn call(&self, request: Request) -> LocalFuture<Response> {
        match listings::serves(&self.broker, &request) && !self.broker.keeps_clients_out() {
            true => listings::respond(self.broker.clone(), request),
            false => respond(&self.broker, request),
        }
    }

    fn produce_queue(&self, context: &Rc<ConnectionContext>) -> Option<Box<dyn ProduceQueue>> {
        let queue = Queue::new(&self.broker, context);
        Some(Box::new(Produces { broker: self.broker.clone(), queue }))
    }

    fn read_again(
        &self,
        source: u64,
        offset: i64,
        bytes: usize,
    ) -> LocalFuture<Option<Vec<Bytes>>> {
        let group = wal::GroupId(source);
        Box::pin(self.broker.call(self.broker.shard_of(group), move |broker| async move {
            crate::fetch::read_again(&broker.partition(group)?, offset, bytes).await
        }))
    }

    fn http(&self, request: HttpRequest, proofs: Proofs) -> LocalFuture<HttpResponse> {
        Box::pin(crate::http::handle(self.broker.clone(), request, proofs))
    }

    fn site(&self, path: &str) -> Option<net::http::site::Site> {
        self.broker.features().all().iter().find_map(|feature| feature.site(&self.broker, path))
    }

    fn allows_move(&self, to: rt::ShardId) -> bool {
        ConnectionCounts::of(&self.broker).allows_move(self.broker.shard().id(), to)
    }
}

/// Takes the Produce requests for which the layers around their handler have nothing to do.
struct Produces {
    broker: Broker,
    queue: Queue,
}

impl ProduceQueue for Produces {
    fn start(&self, request: &Request, body: &ProduceRequest, now: rt::Instant) -> Start {
        if self.broker.keeps_clients_out()
            || Quotas::of(&self.broker).find(request, Rate::RequestTime).is_some()
        {
            return Start::Declined;
        }
        self.queue.start(request, body, now).map_or(Start::Queued, Start::After)
    }

    fn poll_oldest(&self, context: &mut Context<'_>, response: &mut BytesMut) -> Poll<Reply> {
        self.queue.poll_oldest(context, response)
    }
}

/// Starts to handle a Kafka request of a connection, or of the console.
pub fn respond(broker: &Broker, request: Request) -> LocalFuture<Response> {
    match broker.keeps_clients_out() {
        false => api::respond(broker.clone(), request),
        true => Box::pin(when_open(broker.clone(), request)),
    }
}

/// Clients connect again after a closed connection.
async fn when_open(broker: Broker, request: Request) -> Response {
    let until = broker.shard().now() + OPENING_WAIT;
    // A later Produce request must not find the cluster open before this one does.
    request.context.delays_next_request.set(true);
    while broker.keeps_clients_out() && broker.shard().now() < until {
        broker.shard().sleep(OPENING_CHECK).await;
    }
    request.context.delays_next_request.set(false);
    if broker.keeps_clients_out() {
        return Response::Close {
            reason: "the cluster waits for its restore: see `chronik-server backup status`",
        };
    }
    api::respond(broker, request).await
}
