//! The files in the binary: the built pages, and the description of the interface.
//!
//! Everybody may load them, because they say nothing about the cluster. Every address of a view
//! gets the same page, which reads the address itself.

use bytes::Bytes;
use hyper::header::{CACHE_CONTROL, ETAG, IF_NONE_MATCH};
use net::http::site::Visit;
use shards::config::Options;

use super::proxy;
use super::reply::Reply;
use crate::error::Error;

const OPENAPI: &str = "/api/v1/openapi.yaml";

pub(crate) fn serves(path: &str) -> bool {
    matches!(path, "/" | "/console" | OPENAPI) || path.starts_with("/console/")
}

pub(crate) fn respond(options: &Options, visit: &Visit) -> Reply {
    if !visit.head.method.is_safe() {
        return Error::new(405, "WRONG_METHOD", "Use GET here.").into();
    }
    let (kind, content): (&str, Bytes) = match super::path_of(options, visit) {
        OPENAPI => {
            let server = format!("{{url: {}}}", proxy::api_path(options, visit));
            let text = include_str!("../../openapi.yaml").replacen("{url: /api/v1}", &server, 1);
            ("application/yaml", text.into())
        }
        "/console/assets/app.js" => {
            ("text/javascript", include_str!("../../web/dist/app.js").into())
        }
        "/console/assets/app.css" => ("text/css", include_str!("../../web/dist/app.css").into()),
        "/console/assets/icon.svg" => {
            ("image/svg+xml", include_str!("../../web/dist/icon.svg").into())
        }
        _ => {
            // The script finds the prefix in its own address.
            let assets = format!("\"{}/console/", proxy::prefix(options));
            (
                "text/html",
                include_str!("../../web/dist/index.html").replace("\"/console/", &assets).into(),
            )
        }
    };
    let tag = format!("\"{:x}-{:x}\"", content.len(), crc32c::crc32c(&content));
    let reply = match visit.header(IF_NONE_MATCH.as_str()).is_some_and(|it| it.contains(&tag)) {
        true => Reply::done().with_status(304),
        false => Reply::of(&format!("{kind}; charset=utf-8"), content),
    };
    // Browsers ask each time, so an upgrade brings the new files at once.
    reply.with_header(ETAG, &tag).with_header(CACHE_CONTROL, "no-cache")
}
