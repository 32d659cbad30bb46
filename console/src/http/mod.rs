//! From a visit to its response: the checks against other web pages, the limits, and the headers.
//!
//! The host name must be known, as for all HTTP of the broker. A browser may call the interface
//! only from the console's own origin. A body is read only after its sender has been identified.
//! The budgets are the console's own, so that HTTP never makes Kafka's clients wait for memory.

mod files;
pub(crate) mod json;
pub(crate) mod proxy;
pub(crate) mod query;
pub(crate) mod reply;
pub(crate) mod waiting;

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{HOST, ORIGIN};
use net::http::site::{Body, BodyError, Page, Visit};
use net::limits::{Charge, MemoryBudget};
use rt::Semaphore;
use shards::config::Options;
use shards::META_SHARD;

use crate::access::{self, Visitor};
use crate::api::{self, routes};
use crate::error::{Error, Result};
use crate::Console;
use query::Query;
use reply::Reply;

const API: &str = "/api/v1";
pub(crate) const BODY_MAX_BYTES: usize = 4 << 20;
/// Shorter bodies and responses are not counted. Only such a body may come before the sign-in.
const SMALL_BYTES: usize = 64 << 10;
/// For all longer ones of a shard. They are apart, so that a client that reads nothing stops no write.
const BODIES_BYTES: usize = 16 << 20;
const RESPONSES_BYTES: usize = 48 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Requests of a shard's connections that are being handled.
const REQUESTS_MAX: usize = 2048;
/// A request with a longer body counts as several, which bounds the memory of bodies below `SMALL_BYTES`.
const LIGHT_BODY_BYTES: usize = 8 << 10;
const HEAVY_REQUEST: usize = SMALL_BYTES / LIGHT_BODY_BYTES;
/// Requests of a node that hold records in memory. Further ones wait.
const READS_MAX: u64 = 4;
const THREADS_MAX: u64 = 2;

pub(crate) struct Budgets {
    bodies: MemoryBudget,
    responses: MemoryBudget,
    requests: Cell<usize>,
    pub reads: Semaphore,
    pub threads: Semaphore,
}

impl Default for Budgets {
    fn default() -> Budgets {
        Budgets {
            bodies: MemoryBudget::new(BODIES_BYTES),
            responses: MemoryBudget::new(RESPONSES_BYTES),
            requests: Cell::new(0),
            reads: Semaphore::new(READS_MAX),
            threads: Semaphore::new(THREADS_MAX),
        }
    }
}

pub(crate) fn serves(options: &Options, path: &str) -> bool {
    proxy::own_path(options, path).is_some()
}

/// The path of a request that the console [`serves`], without a proxy's prefix.
fn path_of<'v>(options: &Options, visit: &'v Visit) -> &'v str {
    proxy::own_path(options, visit.head.uri.path()).unwrap_or_default()
}

pub(crate) async fn respond(console: Console, visit: Visit) -> Page {
    if let Some(reply) = without_broker(console.broker.options(), &visit) {
        if reply.is_refusal() {
            note_refusal(&console, &visit);
        }
        return reply.page(None);
    }
    within_budgets(console, visit, async |console, visit| call(&console, visit).await, Reply::from)
        .await
}

/// Runs a request to its end, if the budgets allow it. `failed` gives errors their form.
pub(crate) async fn within_budgets(
    console: Console,
    visit: Visit,
    call: impl AsyncFnOnce(Console, Visit) -> Result<Reply> + 'static,
    failed: fn(Error) -> Reply,
) -> Page {
    let Budgets { responses, requests, .. } = &console.budgets;
    let is_light = visit.body.length().is_some_and(|bytes| bytes <= LIGHT_BODY_BYTES);
    let weight = if is_light { 1 } else { HEAVY_REQUEST };
    if requests.get() + weight > REQUESTS_MAX {
        return failed(Error::busy()).page(None);
    }
    requests.update(|count| count + weight);
    let (only_reads, own) = (visit.head.method.is_safe(), console.clone());
    // A request runs to its end, and counts until then, even if its client goes away.
    let (sender, receiver) = rt::oneshot();
    let responding = async move {
        let _ = sender.send(call(own.clone(), visit).await);
        own.budgets.requests.update(|count| count - weight);
    };
    console.shard().spawn(responding).detach();
    let reply = receiver.await.unwrap_or_else(|_| Err(Error::busy())).unwrap_or_else(failed);
    match reply.size_bytes() {
        ..=SMALL_BYTES => reply.page(None),
        _ if only_reads && responses.is_short() => failed(Error::busy()).page(None),
        bytes => reply.page(Some(responses.charge(bytes))),
    }
}

/// Responds with a refusal or a file. None for an allowed call of the interface.
fn without_broker(options: &Options, visit: &Visit) -> Option<Reply> {
    if let Some(text) = shards::http::unknown_host(options, visit.host.as_deref()) {
        return Some(Error::new(421, "UNKNOWN_HOST", text.trim_end()).into());
    }
    if files::serves(path_of(options, visit)) {
        return Some(files::respond(options, visit));
    }
    let text = "Only the console's own pages may call this. Behind a proxy, set console_url.";
    let (origin, host) = (visit.header(ORIGIN.as_str()), visit.header(HOST.as_str()));
    let origin = origin.filter(|_| !proxy::has_proxy_origin(options, visit));
    is_foreign(origin, host, visit.header("sec-fetch-site"))
        .then(|| Error::new(403, "FOREIGN_ORIGIN", text).into())
}

/// Whether a page of another origin has sent the request. Another port is another origin.
pub(crate) fn is_foreign(
    origin: Option<&str>,
    host: Option<&str>,
    fetch_site: Option<&str>,
) -> bool {
    let is_own = |origin: &str| {
        let named = origin.strip_prefix("http://").or(origin.strip_prefix("https://"));
        named.zip(host).is_some_and(|(named, host)| named.eq_ignore_ascii_case(host))
    };
    !origin.is_none_or(is_own) || !matches!(fetch_site, None | Some("same-origin" | "none"))
}

pub(crate) fn note_refusal(console: &Console, visit: &Visit) {
    let network = console.broker.network();
    network.stats.denials.update(|count| count + 1);
    if network.refusal_lines.allows(console.shard().now()) {
        let (method, path) = (visit.head.method.as_str(), visit.head.uri.path());
        let what = format!("HTTP {method:.20} {path:.200}");
        tracing::warn!(target: "audit", peer = %visit.peer, "{what:?} is refused: its Host or Origin is foreign");
    }
}

async fn call(console: &Console, visit: Visit) -> Result<Reply> {
    let (broker, head) = (&console.broker, &visit.head);
    let path = path_of(broker.options(), &visit).strip_prefix(API).unwrap_or("");
    let (route, name) = routes::find(head.method.as_str(), path)?;
    let query = Query::parse(head.uri.query().unwrap_or_default(), route.parameters)?;
    let visitor = Visitor::of(broker, &visit);
    let identifying = broker.call(META_SHARD, async move |broker| {
        (access::identify(&Console::of(broker), &visitor).await, visitor)
    });
    let (identity, visitor) = identifying.await;
    let identity = match identity {
        // An unchecked credential must not be reported as a wrong one.
        Err(error) if error.status == 429 && head.method.is_safe() => return Err(error),
        Err(_) if route.is_public() => None,
        identity => Some(identity?),
    };
    if broker.options().console_read_only && route.changes {
        let text = "This console is read-only. Use a Kafka client, or unset console_read_only.";
        return Err(Error::new(403, "READ_ONLY", text));
    }
    let max_bytes = if route.is_public() { SMALL_BYTES } else { BODY_MAX_BYTES };
    let (body, _charge) = read(console, visit.body, max_bytes).await?;
    let input = api::Input { visitor, identity, name, query, body };
    broker.call(META_SHARD, move |broker| route.respond(Console::of(broker), input)).await
}

pub(crate) async fn read(
    console: &Console,
    body: Body,
    max_bytes: usize,
) -> Result<(Bytes, Option<Charge>)> {
    let reading = async {
        let charge = match body.length().unwrap_or(max_bytes).min(max_bytes) {
            ..=SMALL_BYTES => None,
            bytes => {
                let mut charge = console.budgets.bodies.grant(bytes).await;
                charge.set(bytes);
                Some(charge)
            }
        };
        body.read(max_bytes).await.map(|bytes| (bytes, charge))
    };
    match console.shard().timeout(BODY_TIMEOUT, reading).await {
        Ok(Ok(read)) => Ok(read),
        Ok(Err(BodyError::TooLarge)) => {
            let text = format!("The body has more than {max_bytes} bytes. Send less at once.");
            Err(Error::new(413, "BODY_TOO_LARGE", text))
        }
        Ok(Err(BodyError::Broken)) => Err(Error::invalid("The body could not be read.")),
        Err(_) => Err(Error::unavailable("The body was not read within 30 seconds. Try again.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_host_and_port_are_the_own_origin() {
        let host = Some("localhost:9092");
        assert!(!is_foreign(None, host, None));
        assert!(!is_foreign(Some("https://LocalHost:9092"), host, Some("same-origin")));
        for origin in ["null", "", "http://localhost", "http://localhost:90921", "localhost:9092"] {
            assert!(is_foreign(Some(origin), host, None), "{origin}");
        }
        assert!(is_foreign(Some("http://"), None, None));
        assert!(is_foreign(None, host, Some("same-site")));
    }
}
