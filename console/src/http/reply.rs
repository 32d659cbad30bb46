//! A response of the console, and the headers that all its responses have.
//!
//! A reply may pass from shard to shard.

use bytes::Bytes;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};
use net::http::site::Page;
use net::limits::Charge;
use serde::Serialize;
use serde_json::json;

use crate::error::Error;

/// Pages run only our files, load nothing from elsewhere, and cannot turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'";
const ALWAYS: [(&str, &str); 6] = [
    ("content-security-policy", POLICY),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

#[derive(Clone)]
pub(crate) struct Reply(Response<Bytes>);

impl Reply {
    pub(crate) fn of(content_type: &str, body: Bytes) -> Reply {
        Reply(Response::new(body)).with_header(header::CONTENT_TYPE, content_type)
    }

    pub(crate) fn json(value: &impl Serialize) -> Reply {
        let mut body = serde_json::to_vec(value).expect("all keys are strings");
        body.push(b'\n');
        Reply::of("application/json", body.into())
    }

    pub(crate) fn done() -> Reply {
        Reply(Response::default()).with_status(204)
    }

    pub(crate) fn with_status(mut self, status: u32) -> Reply {
        let status = u16::try_from(status).ok().and_then(|it| StatusCode::from_u16(it).ok());
        *self.0.status_mut() = status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        self
    }

    /// The value never comes from a client.
    pub(crate) fn with_header(mut self, name: HeaderName, value: &str) -> Reply {
        self.0.headers_mut().insert(name, HeaderValue::from_str(value).expect("printable ASCII"));
        self
    }

    /// Adds the status and the headers of an error.
    pub(crate) fn failing(self, error: &Error) -> Reply {
        let reply = self.with_status(error.status);
        match (error.status, error.retry_after_seconds) {
            // With Basic, browsers would show a dialog of their own.
            (401, _) => reply.with_header(header::WWW_AUTHENTICATE, "Bearer realm=\"chronik\""),
            (_, Some(seconds)) => reply.with_header(header::RETRY_AFTER, &seconds.to_string()),
            _ => reply,
        }
    }

    pub(super) fn is_refusal(&self) -> bool {
        matches!(self.0.status(), StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST)
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.0.body().len()
    }

    pub(crate) fn page(mut self, charge: Option<Charge>) -> Page {
        for (name, value) in ALWAYS {
            self.0.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        Page { response: self.0, charge }
    }
}

impl From<Error> for Reply {
    fn from(error: Error) -> Reply {
        Reply::json(&json!({ "error": error.name, "message": error.message })).failing(&error)
    }
}
