//! HTTP on the Kafka port and the admin port: metrics, health, and what an operator may change.
//!
//! Web pages must not use these ports through the browser of somebody in the broker's network. With
//! DNS rebinding, the page's own host name resolves to the broker's address, and the browser lets
//! the page read the answers: so the request must name an IP address or a known host name. Monitors
//! use the names of services, so metrics and health are exempt unless the operator lists names. A browser
//! also sends a POST to any other host before it checks whether the page may: so a request that
//! would change something is refused if it has an `Origin` header.
//!
//! ACLs do not apply here. Changes need the admin token if there is one, if ACLs are enabled, if
//! a listener authenticates its clients, or if the console is read-only.

mod cluster_status;
pub mod documents;
mod exporter;
mod hardware_test;
mod health;
mod leader_requests;
mod leaving;
pub mod login_rate;
mod member_requests;
mod moves;
pub mod orders;
pub mod parameters;
mod rebalance;
mod recovery;
mod stops;
mod upgrade;

use std::net::IpAddr;

use net::http::router;
use net::{HttpAnswer, HttpRequest};
use security::Secret;

use crate::api::audit;
use crate::cluster::balancer;
use crate::config::{Options, SecurityOptions};
use crate::metrics::scrape::{self, Detail};
use crate::metrics::{clients, usage};
use crate::shard::feature::Route;
use crate::shard::{Broker, META_SHARD};
pub use cluster_status::{address, controller, warnings};
#[doc(hidden)]
pub use health::why_not_ready;
use login_rate::LoginRate;
use orders::Order;

const METRICS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
const JSON: &str = "application/json";
const TOKEN_MISSING: &str =
    "changes need the admin token: send `Authorization: Bearer TOKEN`, or set \
                             CHRONIK_ADMIN_TOKEN_FILE for chronik-server's commands\n";
/// The paths that monitors read.
pub const MONITORED: [&str; 5] =
    ["/metrics", "/health", "/health/live", "/health/ready", "/health/synced"];

/// More such paths. The length of [`MONITORED`] is part of its public type.
pub(crate) const ALSO_MONITORED: [&str; 3] =
    ["/health/stoppable", "/metrics/topics", "/metrics/kafka-exporter"];

/// Whether monitors and probes read this path.
pub(crate) fn is_monitored(path: &str) -> bool {
    MONITORED.contains(&path) || ALSO_MONITORED.contains(&path)
}

pub async fn handle(broker: Broker, request: HttpRequest) -> HttpAnswer {
    let options = broker.options();
    let refusal = refusal(&request, options, || LoginRate::of(&broker, request.peer.ip()));
    let entry =
        audited(broker.shard(), broker.network(), &options.security, &request, refusal.as_ref());
    match refusal {
        Some(refusal) => refusal,
        None => settled(entry, route(broker, request).await),
    }
}

/// Logs a refused change, within a rate, or begins the entry of an allowed one.
pub(super) fn audited(
    shard: &rt::Shard,
    network: &net::Network,
    security: &SecurityOptions,
    request: &HttpRequest,
    refusal: Option<&HttpAnswer>,
) -> Option<audit::Entry> {
    let HttpRequest { method, path, query, peer, token, body, .. } = request;
    if ["GET", "HEAD"].contains(&method.as_str()) {
        return None;
    }
    let what =
        format!("HTTP {method:.20} {path:.200}?{query} {:.200}", String::from_utf8_lossy(body));
    let what = what.trim_end_matches([' ', '?']);
    let Some(refusal) = refusal else {
        let principal = if security.admin_token.is_some() { "admin token" } else { "anonymous" };
        return Some(audit::Entry::new(*peer, principal, format!("{what:?}")));
    };
    network.stats.denials.update(|count| count + 1);
    if network.refusal_lines.allows(shard.now()) {
        let reason = match refusal.status {
            401 if token.is_some() => "the admin token is wrong".into(),
            401 => "it has no admin token".into(),
            _ => String::from_utf8_lossy(&refusal.body),
        };
        tracing::warn!(target: "audit", %peer, "{what:?} is refused: {:.300}", reason.trim_end());
    }
    None
}

/// Ends the entry of a change. A request that was not understood has changed nothing.
pub(super) fn settled(entry: Option<audit::Entry>, answer: HttpAnswer) -> HttpAnswer {
    match entry {
        Some(entry) if [400, 404, 405].contains(&answer.status) => entry.discard(),
        Some(entry) if answer.status < 300 => entry.confirm(),
        unconfirmed => drop(unconfirmed),
    }
    answer
}

const ROUTES: &[Route] = crate::routes! { broker, request;
    GET "/metrics" => metrics_text(scrape::scrape(&broker).await);
    GET "/metrics/topics" => metrics_text(scrape::in_detail(&broker, Detail::Topics).await);
    GET "/metrics/kafka-exporter" => exporter::scrape(&broker, &request).await;
    GET "/health" => health::health(&broker).await;
    GET "/health/live" => HttpAnswer::text(200, "live\n");
    GET "/health/ready" => health::ready(&broker).await;
    GET "/health/synced" => health::synced(&broker, &request);
    GET "/health/stoppable" => health::stoppable(&broker);
    GET "/cluster/moves" => moves::moves(&broker, &request).await;
    GET "/cluster/status" => json(200, &cluster_status::status(&broker, request.host.as_deref()).await);
    GET "/cluster/clients" => document(clients::of_cluster(&broker).await);
    GET "/cluster/usage" => document(usage::of_cluster(&broker).await);
    GET "/cluster/balancer" => document(balancer::status(broker).await);
    POST "/cluster/balancer/dry-run" => document(balancer::dry_run(&broker).await);
    GET "/cluster/allow-stop" => stops::allow(&broker, &request).await;
    POST "/cluster/allow-stop" => stops::allow(&broker, &request).await;
    POST "/cluster/resume" => stops::resume(&broker, &request).await;
    POST "/cluster/init" => carry_out(&broker, &request).await;
    POST "/cluster/join" => carry_out(&broker, &request).await;
    POST "/cluster/remove" => member_requests::remove(&broker, &request).await;
    POST "/cluster/upgrade" => upgrade::upgrade(&broker, &request).await;
    POST "/admin/transfer-leader" => leader_requests::transfer(&broker, &request).await;
    POST "/admin/rebalance" => rebalance::rebalance(&broker, &request).await;
    POST "/admin/hardware-test" => hardware_test::run(&broker, &request).await;
    POST "/admin/recover-partition" => recovery::recover(&broker, &request).await;
};

async fn route(broker: Broker, request: HttpRequest) -> HttpAnswer {
    let of_features = broker.features().all().into_iter().flat_map(|feature| feature.routes());
    match router::find(ROUTES.iter().chain(of_features), &request.method, &request.path) {
        Ok((route, _)) => (route.handler)(broker, request).await,
        Err(methods) if methods.contains(&"POST") => HttpAnswer::text(405, "this is a change: use POST\n"),
        Err(_) if !["GET", "HEAD"].contains(&request.method.as_str()) => {
            HttpAnswer::text(405, "only GET is supported here\n")
        }
        Err(_) => HttpAnswer::text(
            404,
            "try /metrics, /health, /health/live, /health/ready, /health/synced or /cluster/status\n",
        ),
    }
}

/// Shard 0 takes the orders.
async fn carry_out(broker: &Broker, request: &HttpRequest) -> HttpAnswer {
    let order = match Order::parse(request).expect("the route is that of an order") {
        Ok(order) => order,
        Err(mistake) => return mistake,
    };
    let outcome = broker.call(META_SHARD, move |broker| async move {
        match broker.nodes().membership().and_then(|membership| membership.orders.clone()) {
            Some(orders) => order.carry_out(orders).await,
            None => Err(
                "this node stands alone: start it with `bootstrap` or [[peers]], so that others can join it"
                    .to_owned(),
            ),
        }
    });
    orders::answer(outcome.await)
}

/// Why requests must not use this host name, if that is so.
pub fn unknown_host(options: &Options, host: Option<&str>) -> Option<String> {
    let host = host.filter(|host| !is_known(host, &options.http_hosts))?;
    Some(format!(
        "this broker does not know the host name `{host}`: use its IP address, or add the name to \
         http_hosts\n"
    ))
}

/// Counts a wrong admin token as a failed login.
pub(super) fn refusal(
    request: &HttpRequest,
    options: &Options,
    login_rate: impl FnOnce() -> LoginRate,
) -> Option<HttpAnswer> {
    let is_checked = options.http_hosts_apply_to_all || !is_monitored(&request.path);
    if let Some(text) = unknown_host(options, request.host.as_deref()).filter(|_| is_checked) {
        return Some(HttpAnswer::text(421, text));
    }
    let reads = ["GET", "HEAD"].contains(&request.method.as_str());
    let (status, text) = match (&options.security.admin_token, &request.token) {
        _ if reads => return None,
        _ if request.has_origin => (403, "requests with an Origin header can only read\n"),
        (Some(token), Some(sent)) => return check_token(token, sent, login_rate()),
        (Some(_), None) => (401, TOKEN_MISSING),
        (None, _) if options.security.is_restricted() || options.console_read_only => {
            (403, "changes need an admin token: set admin_token_file\n")
        }
        (None, _) => return None,
    };
    Some(HttpAnswer::text(status, text))
}

fn check_token(token: &Secret, sent: &Secret, rate: LoginRate) -> Option<HttpAnswer> {
    let rate = rate.for_credential(sent.reveal());
    if let Some(seconds) = rate.delay_seconds() {
        let text = format!("too many failed logins from this address: try again in {seconds} s\n");
        return Some(HttpAnswer::text(429, text));
    }
    (token != sent).then(|| {
        rate.note_failure();
        HttpAnswer::text(401, TOKEN_MISSING)
    })
}

/// An IP address is safe: a page with that host was loaded from that address.
fn is_known(host: &str, names: &[String]) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    host.parse::<IpAddr>().is_ok() || names.iter().any(|name| name.eq_ignore_ascii_case(host))
}

fn metrics_text(text: String) -> HttpAnswer {
    HttpAnswer { status: 200, content_type: METRICS_TEXT, body: text.into() }
}

fn document(body: impl serde::Serialize) -> HttpAnswer {
    json(200, &serde_json::json!(body))
}

pub(super) fn json(status: u16, body: &serde_json::Value) -> HttpAnswer {
    HttpAnswer { status, content_type: JSON, body: format!("{body}\n").into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_hosts_are_refused_and_pages_can_only_read() {
        let options = Options {
            http_hosts: vec!["localhost".to_owned(), "kafka.example.com".to_owned()],
            http_hosts_apply_to_all: true,
            ..Options::new(metadata::NodeId(1), Default::default())
        };
        let status = |method: &str, host: Option<&str>, has_origin| {
            let request = HttpRequest {
                method: method.into(),
                path: "/metrics".into(),
                query: String::new(),
                body: Default::default(),
                peer: ([127, 0, 0, 1], 1).into(),
                host: host.map(str::to_owned),
                has_origin,
                token: None,
            };
            refusal(&request, &options, || unreachable!("there is no token"))
                .map(|answer| answer.status)
        };
        for host in ["127.0.0.1", "::1", "localhost", "LocalHost", "Kafka.example.com."] {
            assert_eq!(status("GET", Some(host), true), None, "{host}");
        }
        // Browsers always send the header.
        assert_eq!(status("GET", None, false), None);
        for host in ["", "evil.example", "example.com", "localhost.evil.example", "127.0.0.1.evil"]
        {
            assert_eq!(status("GET", Some(host), false), Some(421), "{host}");
        }
        assert_eq!(status("POST", Some("localhost"), true), Some(403));
        assert_eq!(status("POST", Some("evil.example"), false), Some(421));
        assert_eq!(status("POST", Some("localhost"), false), None);
    }
}
