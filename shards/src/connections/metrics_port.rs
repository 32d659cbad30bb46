//! Restricts a service to what the metrics port offers: reading metrics and health checks.
//!
//! Nothing else reaches the service, so the port has no console, takes no change and checks no admin token.

use std::rc::Rc;

use net::service::{HttpPort, Proofs};
use net::{HttpRequest, HttpResponse, LocalFuture, Request, Response, Service};

use crate::http::{is_monitored, monitored};

/// The connections of the metrics port, without the reserve that each HTTP port has.
pub(super) const CONNECTIONS_MAX: usize = 64;

pub(super) struct MetricsOnly(pub(super) Rc<dyn Service>);

impl Service for MetricsOnly {
    fn call(&self, _: Request) -> LocalFuture<Response> {
        Box::pin(std::future::ready(Response::Close { reason: "this port serves only HTTP" }))
    }

    fn http(&self, request: HttpRequest, proofs: Proofs) -> LocalFuture<HttpResponse> {
        let status = match is_monitored(&request.path) {
            true if ["GET", "HEAD"].contains(&request.method.as_str()) => {
                let proofs = Proofs { port: HttpPort::Metrics, ..proofs };
                return self.0.http(HttpRequest { token: None, ..request }, proofs);
            }
            true => 405,
            false => 404,
        };
        let text = format!(
            "the metrics port serves only GET {}\n",
            Vec::from_iter(monitored()).join(", ")
        );
        Box::pin(std::future::ready(HttpResponse::text(status, text)))
    }
}
