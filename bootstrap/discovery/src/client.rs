//! HTTP requests with the certificate authorities that the server needs.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use net::http_client::{self, Response};
use net::tls::Trust;
use rt::Shard;

const RESPONSE_LIMIT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Client {
    /// Read when they are needed first.
    trust: RefCell<Option<Trust>>,
}

impl Client {
    /// Trusts these authorities instead of those of the machine.
    pub(crate) fn trust(&self, trust: Trust) {
        self.trust.replace(Some(trust));
    }

    pub(crate) async fn send(
        &self,
        shard: &Shard,
        request: Request<Bytes>,
    ) -> io::Result<Response> {
        let is_secure = request.uri().scheme_str() == Some("https");
        if is_secure && self.trust.borrow().is_none() {
            self.trust(Trust::of_machine(shard).await?);
        }
        let (trust, server) = (self.trust.borrow().clone(), request.uri().clone());
        let response = http_client::send(shard, request, trust.as_ref(), RESPONSE_LIMIT).await;
        let server = server.authority().map(ToString::to_string).unwrap_or_default();
        response.map_err(|error| io::Error::new(error.kind(), format!("{server}: {error}")))
    }
}

/// A request without a body.
pub(crate) fn request(
    method: &str,
    url: &str,
    headers: &[(&str, &str)],
) -> io::Result<Request<Bytes>> {
    let request = Request::builder().method(method).uri(url);
    let add = |request: hyper::http::request::Builder, (name, value): &(&str, &str)| {
        request.header(*name, *value)
    };
    headers.iter().fold(request, add).body(Bytes::new()).map_err(io::Error::other)
}
