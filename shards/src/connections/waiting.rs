//! What a node answers before it serves clients: that it lives, and what it waits for. On shard 0.
//!
//! A member of a cluster waits for a majority of the nodes, however long that takes. Meanwhile its Kafka port
//! (or the admin port, if that is the only one for HTTP) answers HTTP requests. Kafka clients are
//! disconnected, so that they try another node.

use std::cell::Cell;
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use net::http::site::Site;
use net::{Answer, HttpAnswer, HttpRequest, LocalFuture, Request};
use rt::{ListenOptions, Listener, Notify, Shard, Task};
use serde_json::json;

pub use super::reason::{Findings, Method, Reason, Sought};
use crate::config::Options;
use crate::http;
use crate::http::orders::{self, Order};
use crate::shard::nodes::orders::Orders;

/// One more closes the oldest.
const CONNECTIONS_MAX: usize = 64;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Finds the site of a path: see [`net::Service::site`].
pub type Sites = fn(&Options, &Reason, &str) -> Option<Site>;

/// The open port.
pub struct WaitingRoom {
    accepting: Task<()>,
    closing: Notify,
    answers: Rc<Answers>,
}

impl WaitingRoom {
    /// None if there is no port for HTTP.
    pub fn open(
        shard: &Shard,
        options: &Options,
        reason: Reason,
        orders: Rc<dyn Orders>,
    ) -> io::Result<Option<Self>> {
        let kafka = options.http_on_kafka_port.then_some(options.kafka_port);
        let Some(port) = kafka.or(options.admin_port).filter(|port| *port > 0) else {
            return Ok(None);
        };
        let (addr, admin) = match (kafka, options.admin_listener(port)) {
            (Some(_), _) => (SocketAddr::new(options.bind_addr, port), None),
            (None, (addr, demands)) => (addr, Some(demands)),
        };
        let reuse_port = kafka.is_some();
        let listener = shard.listen(ListenOptions { reuse_port, ..ListenOptions::new(addr) })?;
        // Nobody has logged in here, and no Kafka request is served.
        let limits = net::Limits { frame_max_bytes: 1024, ..net::Limits::default() };
        let network = net::Network::new(limits, 1 << 20);
        let answers = Rc::new(Answers {
            shard: shard.clone(),
            network,
            admin,
            options: options.clone(),
            reason,
            orders,
            sites: Cell::new(None),
        });
        let closing = Notify::new();
        let accepting = accept(shard.clone(), listener, answers.clone());
        let (closed, closing) = (closing.clone(), closing);
        let accepting = async move {
            let _ = rt::either(accepting, closed.notified()).await;
        };
        Ok(Some(WaitingRoom { accepting: shard.spawn(accepting), closing, answers }))
    }

    /// Adds the console's paths.
    pub fn serve(&self, sites: Sites) {
        self.answers.sites.set(Some(sites));
    }

    /// The port is free when this returns, and all connections are closed.
    pub async fn close(self) {
        self.closing.notify_one();
        self.accepting.await;
    }
}

async fn accept(shard: Shard, listener: Listener, answers: Rc<Answers>) {
    let mut served: VecDeque<Task<()>> = VecDeque::new();
    loop {
        let Ok(accepted) = listener.accept().await else {
            shard.sleep(ACCEPT_PAUSE).await;
            continue;
        };
        served.retain(|task| !task.is_finished());
        if served.len() >= CONNECTIONS_MAX {
            served.pop_front();
        }
        served.push_back(shard.spawn(serve(shard.adopt(accepted), answers.clone())));
    }
}

async fn serve(stream: rt::Stream, answers: Rc<Answers>) {
    let Answers { shard, network, admin, .. } = &*answers;
    match admin {
        Some(admin) => {
            net::http::serve_on_listener(admin, shard, stream, network, answers.clone()).await
        }
        None => {
            net::serve_connection(shard.clone(), stream, network.clone(), answers.clone()).await
        }
    }
}

struct Answers {
    shard: Shard,
    network: net::Network,
    /// None on the Kafka port.
    admin: Option<net::listener::Listener>,
    options: Options,
    reason: Reason,
    orders: Rc<dyn Orders>,
    sites: Cell<Option<Sites>>,
}

impl Answers {
    fn answer(&self, request: &HttpRequest) -> HttpAnswer {
        let (hosts, node) = (http::Hosts::of(&self.options), self.options.settings.node().0);
        if let Some(refusal) = http::refusal(request, hosts, &self.options.security) {
            return refusal;
        }
        let reason = self.reason.text();
        match request.path.as_str() {
            "/health/live" => HttpAnswer::text(200, "live\n"),
            "/health" | "/cluster/status" => {
                let body = json!({ "status": "waiting", "node_id": node, "problems": [reason] });
                http::json(503, &body)
            }
            _ => HttpAnswer::text(503, format!("this node does not serve yet: {reason}\n")),
        }
    }
}

impl net::Service for Answers {
    fn call(&self, _: Request) -> LocalFuture<Answer> {
        let reason = "this node waits for its cluster";
        Box::pin(std::future::ready(Answer::Close { reason }))
    }

    fn site(&self, path: &str) -> Option<Site> {
        self.sites.get()?(&self.options, &self.reason, path)
    }

    fn http(&self, request: HttpRequest) -> LocalFuture<HttpAnswer> {
        let refusal =
            http::refusal(&request, http::Hosts::of(&self.options), &self.options.security);
        let entry = http::audited(
            &self.shard,
            &self.network,
            &self.options.security,
            &request,
            refusal.as_ref(),
        );
        let answering: LocalFuture<_> = match Order::parse(&request).filter(|_| refusal.is_none()) {
            None => Box::pin(std::future::ready(self.answer(&request))),
            Some(Err(mistake)) => Box::pin(std::future::ready(mistake)),
            Some(Ok(order)) => {
                let orders = self.orders.clone();
                Box::pin(async move { orders::answer(order.carry_out(orders).await) })
            }
        };
        Box::pin(async move { http::settled(entry, answering.await) })
    }
}
