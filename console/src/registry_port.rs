//! The port of the schema registry: the console's checks, logins and limits in front of its REST API. On shard 0.
//!
//! It has budgets of its own, and works while the console is off.

use std::io;
use std::rc::Rc;

use hyper::header::{HOST, ORIGIN, WWW_AUTHENTICATE};
use net::http::site::{Page, Site, Visit};
use net::{HttpRequest, HttpResponse, LocalFuture, Request, Response};
use serde_json::json;
use shards::config::SchemaRegistryOptions;
use shards::connections::listener;
use shards::Broker;

use crate::access::Visitor;
use crate::error::{Error, Result};
use crate::http::{self, reply::Reply};
use crate::kafka::Client;
use crate::Console;

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// Binds the port, and returns its number.
pub fn open(broker: &Broker, options: &SchemaRegistryOptions) -> io::Result<u16> {
    let port = Rc::new(Port(Console { broker: broker.clone(), state: Rc::default() }));
    listener::open_of_feature(
        broker,
        ("the schema registry's port", options.address),
        options.connections_max,
        port,
    )
}

struct Port(Console);

impl net::Service for Port {
    fn call(&self, _: Request) -> LocalFuture<Response> {
        Box::pin(std::future::ready(Response::Close { reason: "this port serves only HTTP" }))
    }

    fn http(&self, _: HttpRequest, _: net::service::Proofs) -> LocalFuture<HttpResponse> {
        unreachable!("every path has a site")
    }

    fn site(&self, _: &str) -> Option<Site> {
        let console = self.0.clone();
        Some(Box::new(move |visit| Box::pin(respond(console, visit))))
    }
}

async fn respond(console: Console, visit: Visit) -> Page {
    let (origin, host) = (visit.header(ORIGIN.as_str()), visit.header(HOST.as_str()));
    let refusal = match shards::http::unknown_host(console.broker.options(), visit.host.as_deref())
    {
        Some(text) => Error::new(421, "UNKNOWN_HOST", text.trim_end()),
        None if http::is_foreign(origin, host, visit.header("sec-fetch-site")) => {
            Error::new(403, "FOREIGN_ORIGIN", "Web pages may not call the schema registry.")
        }
        None => return http::within_budgets(console, visit, call, failed).await,
    };
    http::note_refusal(&console, &visit);
    failed(refusal).page(None)
}

async fn call(console: Console, mut visit: Visit) -> Result<Reply> {
    let broker = &console.broker;
    visit.is_admin_port =
        broker.options().schema_registry.as_ref().is_some_and(|it| it.needs_admin_token);
    let identity = Visitor::of(broker, &visit).sender.identify(broker).await?;
    let (body, _charge) = http::read(&console, visit.body, http::BODY_MAX_BYTES).await?;
    let (client, uri) = (Client::new(console.clone(), identity, visit.peer), &visit.head.uri);
    let request = client.registry_request(
        visit.head.method.as_str(),
        uri.path(),
        uri.query().unwrap_or_default(),
        body,
    );
    let response =
        registry::Service::of(broker).expect("the port has a registry").respond(request).await;
    Ok(Reply::of(CONTENT_TYPE, response.body).with_status(response.status.into()))
}

fn failed(error: Error) -> Reply {
    let code = if error.status == 403 { 40301 } else { error.status };
    let body = json!({ "error_code": code, "message": error.message });
    let reply = Reply::of(CONTENT_TYPE, body.to_string().into()).failing(&error);
    match error.status {
        // Some clients send their password only after this challenge.
        401 => reply.with_header(WWW_AUTHENTICATE, "Basic realm=\"chronik\""),
        _ => reply,
    }
}
