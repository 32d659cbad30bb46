//! HTTP on the Kafka port or the admin port: metrics, health, admin.
//!
//! Owns the limits: the body size, and the time for each complete request. The [`Service`] gets complete
//! requests, unless it has a [`site`] for the path. Runs in the task of its connection.

pub mod document;
mod gzip;
pub mod http_client;
mod http_stream;
pub mod router;
pub mod site;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::service::service_fn;

use crate::http::http_stream::HttpStream;
use crate::http::site::{Body, BodyError, Page, Site, Visit};
use crate::limits::{Charge, Network};
use crate::listener::Listener;
use crate::service::{HttpPort, HttpRequest, HttpResponse, LocalFuture, Proofs, Service};
use crate::stats::add;
use crate::tls::Transport;

/// Largest request head.
const HEAD_MAX_BYTES: usize = 16 * 1024;
/// How long a refused client has to read the response and close the connection.
const REFUSAL_LINGER: Duration = Duration::from_millis(500);
/// How often a late response looks at its budget.
const SHORTAGE_INTERVAL: Duration = Duration::from_millis(250);

/// Serves HTTP/1.1 until the client closes the connection or is idle for too long, then shuts the
/// stream down. `first` contains the bytes that were already read from it; it is empty on the admin
/// port.
pub(crate) async fn serve(
    shard: &rt::Shard,
    stream: &rt::Stream,
    first: Bytes,
    network: &Network,
    service: Rc<dyn Service>,
) {
    serve_over(shard, (stream.clone().into(), None), first, network, service).await;
}

/// The same on a port that is only for HTTP, with the TLS of its listener.
pub async fn serve_on_listener(
    listener: &Listener,
    shard: &rt::Shard,
    stream: rt::Stream,
    network: &Network,
    service: Rc<dyn Service>,
) {
    let context = listener.context(&stream, network);
    if let Some(transport) = listener.greet(shard, stream, network, &context).await {
        let certified = context.is_authenticated().then(|| context.user().to_owned());
        serve_over(shard, (transport, certified), Bytes::new(), network, service).await;
    }
}

async fn serve_over(
    shard: &rt::Shard,
    (transport, certified): (Transport, Option<String>),
    first: Bytes,
    network: &Network,
    service: Rc<dyn Service>,
) {
    let (activity, stream) = (Rc::new(Activity::default()), transport.socket());
    let is_admin_port = first.is_empty();
    let port = if is_admin_port { HttpPort::Admin } else { HttpPort::Kafka };
    let io = HttpStream::new(transport.clone(), first);
    let writing = io.writing();
    let peer = stream.peer_addr();
    let responding = service_fn(|request: hyper::Request<Incoming>| {
        let (service, network) = (Rc::clone(&service), network.clone());
        let activity = Rc::clone(&activity);
        let proofs = proofs(&request, certified.clone(), port);
        async move {
            add(&network.stats.http_requests, 1);
            if let Some(site) = service.site(request.uri().path()) {
                let (mut head, body) = request.map(Body).into_parts();
                head.extensions.insert(proofs);
                let asked = Visit { host: host(&head), head, peer, is_admin_port, body };
                return Ok(visit(site, asked, &activity).await);
            }
            let wants_gzip = gzip::is_wanted(&request);
            let reads = request.method().is_safe();
            let mut response =
                into_response(respond(request, (peer, proofs), service, &network, &activity).await);
            if reads && response.status() == hyper::StatusCode::UNAUTHORIZED {
                // Some clients send their password only after this challenge.
                let challenge = HeaderValue::from_static("Basic realm=\"chronik\"");
                response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
            }
            if wants_gzip && response.status().is_success() {
                gzip::compress(shard, &mut response).await;
            }
            Ok::<_, Infallible>(response.map(Full::new))
        }
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .max_buf_size(HEAD_MAX_BYTES)
        .serve_connection(io, responding);
    let too_slow = async {
        rt::either(
            watch(shard, network, &activity),
            evict_under_pressure(shard, network, &activity),
        )
        .await;
    };
    let in_time = rt::either(connection, too_slow).await;
    match &in_time {
        rt::Either::Left(Err(error)) => tracing::debug!(%peer, "HTTP connection ended: {error}"),
        rt::Either::Left(Ok(())) => {}
        rt::Either::Right(()) => {
            tracing::debug!(%peer, "HTTP connection idle or slow for too long")
        }
    }
    if activity.refused.get() || matches!(in_time, rt::Either::Left(Err(_))) {
        let writing = writing.borrow_mut().take();
        let _ = shard.timeout(REFUSAL_LINGER, deliver_refusal(stream, writing)).await;
    } else if matches!(in_time, rt::Either::Left(_)) {
        let _ = shard.timeout(REFUSAL_LINGER, transport.close()).await;
    }
    stream.shutdown();
}

/// Completes a write in progress, then reads until the client closes the connection. If the
/// connection were closed with unread bytes, it would be reset, and the client might not get the
/// reason.
async fn deliver_refusal(stream: &rt::Stream, writing: Option<LocalFuture<io::Result<()>>>) {
    if let Some(writing) = writing {
        let _ = writing.await;
    }
    let mut ignored = BytesMut::new();
    while stream.read_into(&mut ignored).await.is_ok_and(|bytes| bytes > 0) {
        ignored.clear();
    }
}

/// What [`watch`] needs to know of a connection.
#[derive(Default)]
struct Activity {
    completed: Cell<u64>,
    running: Cell<u64>,
    /// Whether a request was refused before all of it was read.
    refused: Cell<bool>,
    /// Of the last response.
    charge: RefCell<Option<Charge>>,
    charged: rt::Notify,
}

impl Activity {
    async fn during<T>(&self, responding: LocalFuture<T>) -> T {
        self.running.set(self.running.get() + 1);
        let response = responding.await;
        self.running.set(self.running.get() - 1);
        self.completed.set(self.completed.get() + 1);
        response
    }
}

/// Ends when no request was completed within the idle time and none is in progress.
async fn watch(shard: &rt::Shard, network: &Network, activity: &Activity) {
    loop {
        let before = activity.completed.get();
        shard.sleep(network.limits.http_idle).await;
        if activity.completed.get() == before && activity.running.get() == 0 {
            return;
        }
    }
}

/// Ends when a long response is late, and others lack its memory. Until then a slow client may go on.
async fn evict_under_pressure(shard: &rt::Shard, network: &Network, activity: &Activity) {
    activity.charged.notified().await;
    shard.sleep(network.limits.stall_when_short).await;
    while !activity.charge.borrow().as_ref().is_some_and(Charge::is_short) {
        shard.sleep(SHORTAGE_INTERVAL).await;
    }
}

async fn respond(
    request: hyper::Request<Incoming>,
    (peer, proofs): (std::net::SocketAddr, Proofs),
    service: Rc<dyn Service>,
    network: &Network,
    activity: &Activity,
) -> HttpResponse {
    let (head, body) = request.into_parts();
    let body = match Body(body).read(network.limits.http_body_max_bytes).await {
        Ok(body) => body,
        Err(BodyError::TooLarge) => {
            activity.refused.set(true);
            return HttpResponse::text(413, "the body is too large\n");
        }
        Err(BodyError::Broken) => return HttpResponse::text(400, "the body could not be read\n"),
    };
    let request = HttpRequest {
        method: head.method.as_str().to_owned(),
        path: head.uri.path().to_owned(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        body,
        peer,
        host: host(&head),
        has_origin: head.headers.contains_key(header::ORIGIN),
        token: token(&head),
    };
    activity.during(service.http(request, proofs)).await
}

async fn visit(site: Site, visit: Visit, activity: &Activity) -> hyper::Response<Full<Bytes>> {
    let has_body = visit.body.length() != Some(0);
    let Page { mut response, charge } = activity.during(site(visit)).await;
    activity.refused.set(has_body && !response.status().is_success());
    if charge.is_some() {
        activity.charge.replace(charge);
        activity.charged.notify_one();
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response.map(Full::new)
}

fn proofs(request: &hyper::Request<Incoming>, certified: Option<String>, port: HttpPort) -> Proofs {
    let header = request.headers().get(header::AUTHORIZATION).and_then(|it| it.to_str().ok());
    Proofs { authorization: header.map(security::Secret::new), certified, port }
}

fn token(head: &Parts) -> Option<security::Secret> {
    let (scheme, token) =
        head.headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| security::Secret::new(token.trim()))
}

/// The host in the request's target, otherwise the one in the `Host` header.
fn host(head: &Parts) -> Option<String> {
    let in_header = || head.headers.get(header::HOST).map(|host| host.to_str().unwrap_or_default());
    let named = head.uri.authority().map(Authority::as_str).or_else(in_header)?;
    let host = named.parse::<Authority>().ok();
    let host = host.as_ref().map_or("", Authority::host);
    Some(host.trim_matches(['[', ']']).to_owned())
}

fn into_response(reply: HttpResponse) -> hyper::Response<Bytes> {
    let HttpResponse { status, content_type, body } = reply;
    let mut response = hyper::Response::new(body);
    *response.status_mut() =
        hyper::StatusCode::from_u16(status).unwrap_or(hyper::StatusCode::INTERNAL_SERVER_ERROR);
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(hyper::header::CONTENT_TYPE, content_type);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_comes_from_the_target_or_the_header() {
        let host = |uri: &str, header: Option<&str>| {
            let mut request = hyper::Request::builder().uri(uri);
            if let Some(header) = header {
                request = request.header("Host", header);
            }
            host(&request.body(()).expect("a request").into_parts().0)
        };
        assert_eq!(host("/metrics", None), None);
        for (header, expected) in [
            ("kafka.example.com:9092", "kafka.example.com"),
            ("10.0.0.1", "10.0.0.1"),
            ("[::1]:9092", "::1"),
            ("", ""),
            ("not a host", ""),
        ] {
            assert_eq!(host("/metrics", Some(header)).as_deref(), Some(expected), "{header}");
        }
        let both = host("http://evil.example/metrics", Some("localhost"));
        assert_eq!(both.as_deref(), Some("evil.example"));
    }
}
