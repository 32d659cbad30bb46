//! The files in the binary: the built pages, and the description of the interface.
//!
//! Everybody may load them, because they say nothing about the cluster. Every address of a view
//! gets the same page, which reads the address itself.

use bytes::Bytes;
use hyper::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use net::http::site::Visit;

use super::reply::Reply;
use crate::error::Error;

const OPENAPI: &str = "/api/v1/openapi.yaml";

pub fn serves(path: &str) -> bool {
    matches!(path, "/" | "/console" | OPENAPI) || path.starts_with("/console/")
}

pub fn answer(visit: &Visit) -> Reply {
    if !visit.head.method.is_safe() {
        return Error::new(405, "WRONG_METHOD", "Use GET here.").into();
    }
    let (kind, content): (&str, &'static str) = match visit.head.uri.path() {
        OPENAPI => ("application/yaml", include_str!("../../openapi.yaml")),
        "/console/assets/app.js" => ("text/javascript", include_str!("../../web/dist/app.js")),
        "/console/assets/app.css" => ("text/css", include_str!("../../web/dist/app.css")),
        "/console/assets/icon.svg" => ("image/svg+xml", include_str!("../../web/dist/icon.svg")),
        _ => ("text/html", include_str!("../../web/dist/index.html")),
    };
    let tag = format!("\"{:x}-{:x}\"", content.len(), crc32c::crc32c(content.as_bytes()));
    let reply = match visit.header(IF_NONE_MATCH.as_str()).is_some_and(|it| it.contains(&tag)) {
        true => Reply::done().with_status(304),
        false => Reply::of(&format!("{kind}; charset=utf-8"), Bytes::from(content)),
    };
    // Browsers ask each time, so an upgrade brings the new files at once.
    reply.with_header(ETAG, &tag).with_header(CACHE_CONTROL, "no-cache")
}
