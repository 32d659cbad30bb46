//! HTTP on the Kafka port and the admin port: metrics, health, and what an operator may change.
//!
//! Web pages must not use these ports through the browser of somebody in the broker's network. With
//! DNS rebinding, the page's own host name resolves to the broker's address, and the browser lets
//! the page read the responses: so the request must name an IP address or a known host name. Monitors
//! use the names of services, so metrics and health are exempt unless the operator lists names. A browser
//! also sends a POST to any other host before it checks whether the page may: so a request that
//! would change something is refused if it has an `Origin` header.
//!
//! `gate.rs` decides who may use a route.

mod cluster_status;
mod decommissioning;
mod diagnosis;
pub mod documents;
mod exporter;
pub(crate) mod gate;
mod hardware_test;
mod health;
mod leader_requests;
pub(crate) mod login_rate;
mod member_requests;
pub mod operator_requests;
pub mod parameters;
mod reassignments;
mod rebalance;
mod recovery;
pub mod security;
pub mod sign_in;
mod stops;
mod upgrade;

use std::convert::identity;
use std::net::IpAddr;

use net::http::router;
use net::service::Proofs;
use net::{HttpRequest, HttpResponse, LocalFuture};

use crate::cluster::balancer;
use crate::config::Options;
use crate::metrics::scrape::{self, Detail};
use crate::metrics::{clients, holdings, report, telemetry, usage};
use crate::shard::feature::{Access, Endpoint};
use crate::shard::{Broker, META_SHARD};
pub use cluster_status::{address, controller, warnings};
pub use health::why_not_ready;
use operator_requests::OperatorRequest;

const METRICS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
const JSON: &str = "application/json";

/// The paths that monitors and probes read.
pub(crate) fn monitored() -> impl Iterator<Item = &'static str> {
    let all = ROUTES.iter().filter(|it| matches!(it.handler.0, Access::Probe | Access::Monitor));
    all.map(|it| it.path)
}

pub fn is_monitored(path: &str) -> bool {
    monitored().any(|it| it == path)
}

pub(crate) async fn handle(broker: Broker, request: HttpRequest, proofs: Proofs) -> HttpResponse {
    let (access, handler) = find(&broker, &request);
    let (user, verdict) = match gate::admit(&broker, access, &request, proofs).await {
        Ok(admitted) => (admitted.user, Ok(admitted.principal)),
        Err(refusal) => (None, Err(refusal)),
    };
    let respond = async |broker: Broker, request: HttpRequest| match handler {
        Ok(_) if request.path == diagnosis::PATH => {
            diagnosis::respond(&broker, &request, user).await
        }
        Ok(handler) => handler(broker, request).await,
        Err(missing) => missing,
    };
    let is_unauthenticated = verdict.as_ref().is_err_and(gate::Refusal::is_about_credentials);
    match access {
        Access::Probe if is_unauthenticated => {
            health::for_unauthenticated(respond(broker, request).await)
        }
        Access::Greeting if is_unauthenticated => gate::Refusal::UserMissing.response(),
        _ => match gate::audited(broker.shard(), broker.network(), &request, verdict) {
            Ok(entry) => gate::settled(entry, respond(broker, request).await),
            Err(refusal) => refusal,
        },
    }
}

const ROUTES: &[Endpoint] = crate::endpoints! { broker, request;
    GET "/metrics" Monitor => metrics_text(scrape::scrape(&broker).await);
    GET "/metrics/topics" Monitor => metrics_text(scrape::in_detail(&broker, Detail::Topics).await);
    GET "/metrics/kafka-exporter" Monitor => exporter::scrape(&broker, &request).await;
    GET "/metrics/clients" Monitor => metrics_text(telemetry::scrape(&broker).await);
    GET "/health" Probe => health::health(&broker).await;
    GET "/health/live" Probe => HttpResponse::text(200, "live\n");
    GET "/health/ready" Probe => health::ready(&broker).await;
    GET "/health/synced" Probe => health::synced(&broker, &request);
    GET "/health/stoppable" Probe => health::stoppable(&broker);
    GET "/health/port" Greeting => not_found();
    GET "/cluster/moves" Read => reassignments::reassignments(&broker, &request).await;
    GET "/cluster/status" Read => json(200, &cluster_status::status(&broker, request.host.as_deref()).await);
    GET "/cluster/clients" Read => document(clients::of_cluster(&broker).await);
    GET "/cluster/usage" Read => document(usage::of_cluster(&broker).await);
    GET "/cluster/balancer" Read => document(balancer::status(broker).await);
    POST "/cluster/balancer/dry-run" Change => document(balancer::dry_run(&broker).await);
    GET "/cluster/allow-stop" Read => stops::allow(&broker, &request).await;
    POST "/cluster/allow-stop" Change => stops::allow(&broker, &request).await;
    POST "/cluster/resume" Change => stops::resume(&broker, &request).await;
    POST "/cluster/init" Change => carry_out(&broker, &request).await;
    POST "/cluster/join" Change => carry_out(&broker, &request).await;
    POST "/cluster/remove" Change => member_requests::remove(&broker, &request).await;
    POST "/cluster/upgrade" Change => upgrade::upgrade(&broker, &request).await;
    POST "/admin/transfer-leader" Change => leader_requests::transfer(&broker, &request).await;
    POST "/admin/rebalance" Change => rebalance::rebalance(&broker, &request).await;
    POST "/admin/hardware-test" Change => hardware_test::run(&broker, &request).await;
    POST "/admin/report" Change => bug_report(&broker, &request).await;
    POST "/admin/recover-partition" Change => recovery::recover(&broker, &request).await;
    GET "/security/profile" ReadSecurity => security::profile(&broker).await;
    POST "/security/profile" ChangeSecurity => security::set_profile(&broker, &request).await.unwrap_or_else(identity);
    GET "/security/groups" ReadSecurity => security::groups(&broker);
    POST "/security/groups" ChangeSecurity => security::change_groups(&broker, &request).await.unwrap_or_else(identity);
    POST "/security/group-acls" ChangeSecurity => security::switch(&broker, &request).await.unwrap_or_else(identity);
    GET "/security/explain" ReadSecurity => security::explain(&broker, &request).unwrap_or_else(identity);
    // Its response depends on the user, so `handle` calls its handler.
    GET "/security/diagnosis" ReadSecurity => not_found();
    GET "/security/holdings" ReadSecurity => document(holdings::of_cluster(&broker).await);
    GET "/security/node-tls" ReadSecurity => document(crate::cluster::node_tls::of_members(&broker).await);
};

type Handler = fn(Broker, HttpRequest) -> LocalFuture<HttpResponse>;

/// What a request needs, and who responds. Only a sender with that access learns that a route is missing.
fn find(broker: &Broker, request: &HttpRequest) -> (Access, Result<Handler, HttpResponse>) {
    let (features, HttpRequest { method, path, .. }) = (broker.features().all(), request);
    let declared = ROUTES.iter().chain(features.iter().flat_map(|it| it.endpoints()));
    let mut methods = match router::find(declared.clone(), method, path) {
        Ok((Endpoint { handler: (access, handler), .. }, _)) => return (*access, Ok(*handler)),
        Err(methods) => methods,
    };
    let is_security =
        declared.clone().any(|it| it.path == path && it.handler.0.is_about_security());
    let access = match (gate::reads(request), is_security) {
        (true, false) => Access::Read,
        (false, false) => Access::Change,
        (true, true) => Access::ReadSecurity,
        (false, true) => Access::ChangeSecurity,
    };
    match router::find(features.iter().flat_map(|it| it.routes()), method, path) {
        Ok((route, _)) => return (access, Ok(route.handler)),
        Err(more) => methods.extend(more),
    }
    let missing = match () {
        _ if methods.contains(&"POST") => HttpResponse::text(405, "this is a change: use POST\n"),
        _ if gate::reads(request) => not_found(),
        _ => HttpResponse::text(405, "only GET is supported here\n"),
    };
    (access, Err(missing))
}

fn not_found() -> HttpResponse {
    let text =
        "try /metrics, /health, /health/live, /health/ready, /health/synced or /cluster/status\n";
    HttpResponse::text(404, text)
}

async fn bug_report(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let (nodes, mut missing) = report::of_cluster(broker).await;
    let status = cluster_status::status(broker, request.host.as_deref());
    let status = broker.shard().timeout(std::time::Duration::from_secs(10), status).await.ok();
    missing.extend(status.is_none().then(|| "The status of the cluster.".to_owned()));
    json(200, &serde_json::json!({ "status": status, "nodes": nodes, "missing": missing }))
}

/// Shard 0 handles these requests.
async fn carry_out(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let operator_request =
        match OperatorRequest::parse(request).expect("the route is that of an order") {
            Ok(operator_request) => operator_request,
            Err(mistake) => return mistake,
        };
    let outcome = broker.call(META_SHARD, move |broker| async move {
        match broker.nodes().membership().and_then(|membership| membership.operator_handler.clone()) {
            Some(handler) => operator_request.carry_out(handler).await,
            None => Err(
                "this node stands alone: start it with `bootstrap` or [[peers]], so that others can join it"
                    .to_owned(),
            ),
        }
    });
    operator_requests::respond(outcome.await)
}

/// Why requests must not use this host name, if that is so.
pub fn unknown_host(options: &Options, host: Option<&str>) -> Option<String> {
    let host = host.filter(|host| !is_known(host, &options.http_hosts))?;
    Some(format!(
        "this broker does not know the host name `{host}`: use its IP address, or add the name to \
         http_hosts\n"
    ))
}

/// An IP address is safe: a page with that host was loaded from that address.
fn is_known(host: &str, names: &[String]) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    host.parse::<IpAddr>().is_ok() || names.iter().any(|name| name.eq_ignore_ascii_case(host))
}

fn metrics_text(text: String) -> HttpResponse {
    HttpResponse { status: 200, content_type: METRICS_TEXT, body: text.into() }
}

fn document(body: impl serde::Serialize) -> HttpResponse {
    json(200, &serde_json::json!(body))
}

pub(super) fn json(status: u16, body: &serde_json::Value) -> HttpResponse {
    HttpResponse { status, content_type: JSON, body: format!("{body}\n").into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_route_that_changes_takes_a_post() {
        for Endpoint { method, path, handler: (access, _) } in ROUTES {
            assert_eq!(access.changes(), *method == "POST", "{path}");
        }
    }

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
            gate::by_token(&request, &options, None, || unreachable!("there is no token"))
                .err()
                .map(|refusal| refusal.response().status)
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
