//! What a node reports before it serves clients: that it lives, and what it waits for. On shard 0.
//!
//! A member of a cluster waits for a majority of the nodes, however long that takes. Meanwhile its Kafka port,
//! admin port and metrics port serve HTTP requests, as far as they do so later. Kafka clients are
//! disconnected, so that they try another node.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use net::http::site::Site;
use net::{HttpRequest, HttpResponse, LocalFuture, Request, Response};
use rt::{Listener, Notify, Shard, Task};
use serde_json::json;

use super::http_port::HttpPort;
use super::listener::listen;
use super::metrics_port::MetricsOnly;
pub use super::reason::{Findings, Method, Reason, Sought};
use crate::config::Options;
use crate::http::login_rate::LoginRate;
use crate::http::operator_requests::{self, OperatorRequest};
use crate::http::{self, gate};
use crate::shard::nodes::operator_requests::OperatorRequestHandler;

/// Of each port. No request waits here, so few are enough.
const CONNECTIONS_MAX: usize = 64;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Finds the site of a path: see [`net::Service::site`].
pub type Sites = fn(&Options, &Reason, &str) -> Option<Site>;

/// The open ports.
pub struct WaitingRoom {
    accepting: Task<()>,
    closing: Notify,
    responder: Rc<Responder>,
}

impl WaitingRoom {
    /// None if there is no port for HTTP.
    pub fn open(
        shard: &Shard,
        options: &Options,
        reason: Reason,
        handler: Rc<dyn OperatorRequestHandler>,
    ) -> io::Result<Option<Self>> {
        let mut ports = Vec::new();
        if options.http_on_kafka_port && options.kafka_port > 0 {
            let addr = SocketAddr::new(options.bind_addr, options.kafka_port);
            ports.push((listen(shard, options, addr, true)?, None, false));
        }
        if let Some(port) = options.admin_port.filter(|port| *port > 0) {
            let (addr, demands) = options.admin_listener(port);
            ports.push((listen(shard, options, addr, false)?, Some(Rc::new(demands)), false));
        }
        if let Some(port) = options.metrics_port.filter(|port| *port > 0) {
            let (addr, demands) = options.metrics_listener(port);
            ports.push((listen(shard, options, addr, false)?, Some(Rc::new(demands)), true));
        }
        if ports.is_empty() {
            return Ok(None);
        }
        // Nobody has logged in here, and no Kafka request is served.
        let limits = net::Limits { frame_max_bytes: 1024, ..net::Limits::default() };
        let network = net::Network::new(limits, 1 << 20);
        let unnamed = Reason::default();
        // No user can sign in yet.
        unnamed.set("it starts, or waits for its cluster; its log says more");
        let reason = if options.security.profile.http_needs_user { unnamed } else { reason };
        let responder = Rc::new(Responder {
            shard: shard.clone(),
            network,
            options: options.clone(),
            reason,
            operator_handler: handler,
            sites: Cell::new(None),
        });
        let closing = Notify::new();
        let accept = |(listener, demands, is_metrics_port)| {
            let service: Rc<dyn net::Service> = match is_metrics_port {
                true => Rc::new(MetricsOnly(responder.clone())),
                false => responder.clone(),
            };
            accept(listener, demands, responder.clone(), service)
        };
        let accepting = rt::join_all(Vec::from_iter(ports.into_iter().map(accept)));
        let (closed, closing) = (closing.clone(), closing);
        let accepting = async move {
            let _ = rt::either(accepting, closed.notified()).await;
        };
        Ok(Some(WaitingRoom { accepting: shard.spawn(accepting), closing, responder }))
    }

    /// Adds the console's paths.
    pub fn serve(&self, sites: Sites) {
        self.responder.sites.set(Some(sites));
    }

    /// The ports are free when this returns, and all connections are closed.
    pub async fn close(self) {
        self.closing.notify_one();
        self.accepting.await;
    }
}

/// What an HTTP port demands of its clients. None on the Kafka port.
type Demands = Option<Rc<net::listener::Listener>>;

async fn accept(
    listener: Listener,
    demands: Demands,
    responder: Rc<Responder>,
    service: Rc<dyn net::Service>,
) {
    let shard = &responder.shard;
    let name = demands.as_ref().map_or("the Kafka port".into(), |it| it.name.clone());
    let mut port = HttpPort::new(shard, name, CONNECTIONS_MAX);
    loop {
        let Ok(accepted) = listener.accept().await else {
            shard.sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (peer, stream) = (accepted.peer_addr().ip(), shard.adopt(accepted));
        let serve = |service| -> LocalFuture<()> {
            Box::pin(serve(stream, demands.clone(), responder.clone(), service))
        };
        port.admit(peer, service.clone(), serve).await;
    }
}

async fn serve(
    stream: rt::Stream,
    demands: Demands,
    responder: Rc<Responder>,
    service: Rc<dyn net::Service>,
) {
    let Responder { shard, network, .. } = &*responder;
    match &demands {
        Some(demands) => {
            net::http::serve_on_listener(demands, shard, stream, network, service).await
        }
        None => net::serve_connection(shard.clone(), stream, network.clone(), service).await,
    }
}

struct Responder {
    shard: Shard,
    network: net::Network,
    options: Options,
    reason: Reason,
    operator_handler: Rc<dyn OperatorRequestHandler>,
    sites: Cell<Option<Sites>>,
}

impl Responder {
    fn respond(&self, request: &HttpRequest) -> HttpResponse {
        let node = self.options.settings.node().0;
        let reason = self.reason.text();
        match request.path.as_str() {
            "/health/live" => HttpResponse::text(200, "live\n"),
            "/health" | "/cluster/status" => {
                let body = json!({ "status": "waiting", "node_id": node, "problems": [reason] });
                http::json(503, &body)
            }
            _ => HttpResponse::text(503, format!("this node does not serve yet: {reason}\n")),
        }
    }
}

impl net::Service for Responder {
    fn call(&self, _: Request) -> LocalFuture<Response> {
        let reason = "this node waits for its cluster";
        Box::pin(std::future::ready(Response::Close { reason }))
    }

    fn site(&self, path: &str) -> Option<Site> {
        self.sites.get()?(&self.options, &self.reason, path)
    }

    fn http(&self, request: HttpRequest, _: net::service::Proofs) -> LocalFuture<HttpResponse> {
        let logins = || LoginRate::without_quota(&self.shard, request.peer.ip());
        let token = self.options.security.current_admin_token();
        let verdict = gate::by_token(&request, &self.options, token, logins);
        let entry = match gate::audited(&self.shard, &self.network, &request, verdict) {
            Ok(entry) => entry,
            Err(refusal) => return Box::pin(std::future::ready(refusal)),
        };
        let responding: LocalFuture<_> = match OperatorRequest::parse(&request) {
            None if request.method == "POST" && request.path == "/admin/report" => {
                let (shard, node) = (self.shard.clone(), self.options.settings.node().0);
                let why = format!("Node {node} knows only its own process: {}", self.reason.text());
                Box::pin(async move {
                    let own = crate::metrics::report::of_process(&shard, node).await;
                    http::json(200, &json!({ "nodes": [own], "missing": [why] }))
                })
            }
            None => Box::pin(std::future::ready(self.respond(&request))),
            Some(Err(mistake)) => Box::pin(std::future::ready(mistake)),
            Some(Ok(operator_request)) => {
                let handler = self.operator_handler.clone();
                Box::pin(async move {
                    operator_requests::respond(operator_request.carry_out(handler).await)
                })
            }
        };
        Box::pin(async move { gate::settled(entry, responding.await) })
    }
}
