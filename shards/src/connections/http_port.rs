//! Limits the connections of a port that serves only HTTP. On the shard that listens there.
//!
//! At the limit, a new connection replaces the one that has been idle longest. It never replaces one
//! whose request is in progress. If none is idle, it goes to a small reserve, where only metrics and
//! health checks are served and all other requests get 503. So neither waiting consumers nor silent
//! or slow clients keep a probe out.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use net::http::site::{Page, Site};
use net::service::Proofs;
use net::{HttpRequest, HttpResponse, LocalFuture, Request, Response, Service};
use rt::{Instant, Shard, Task};
use serde_json::json;

use super::refusal_log::RefusalLog;
use crate::http::is_monitored;

const RESERVE_CONNECTIONS: usize = 64;
/// A client has this long to send its first or next request before its connection counts as idle.
const GRACE: Duration = Duration::from_secs(1);
/// The same in the reserve, where it is not renewed. Silent connections delay a probe by at most
/// this time for every `RESERVE_CONNECTIONS` of them in the listen backlog.
const RESERVE_GRACE: Duration = Duration::from_millis(100);
/// The end of a write is not visible here, so a response counts as in progress at this rate.
const SLOW_READER_BYTES_PER_SECOND: u64 = 64 << 10;
const FULL_PAUSE: Duration = Duration::from_millis(5);

/// Dropping it closes all connections.
pub(super) struct HttpPort {
    shard: Shard,
    name: Rc<str>,
    regular: Pool,
    reserve: Pool,
    log: RefusalLog,
}

impl HttpPort {
    pub(super) fn new(shard: &Shard, name: Rc<str>, connections_max: usize) -> HttpPort {
        let pool = |max| Pool { connections: Vec::new(), max };
        let (regular, reserve) = (pool(connections_max), pool(RESERVE_CONNECTIONS));
        HttpPort { shard: shard.clone(), name, regular, reserve, log: RefusalLog::default() }
    }

    /// Finds space for a new connection, and runs `serve` with a wrapper around `service`.
    pub(super) async fn admit(
        &mut self,
        peer: IpAddr,
        service: Rc<dyn Service>,
        serve: impl FnOnce(Rc<dyn Service>) -> LocalFuture<()>,
    ) {
        let is_reserve = loop {
            if self.regular.make_space(self.shard.now()) {
                break false;
            }
            if self.reserve.make_space(self.shard.now()) {
                break true;
            }
            self.shard.sleep(FULL_PAUSE).await;
        };
        let now = self.shard.now();
        if is_reserve {
            let (name, max) = (&self.name, self.regular.max);
            let refusal = format_args!(
                "{name} already has {max} connections and none is idle, so further ones get only \
                 metrics and health checks"
            );
            self.log.refused(peer, refusal, now);
        }
        let idle_from = Cell::new(now + if is_reserve { RESERVE_GRACE } else { GRACE });
        let activity = Rc::new(Activity { shard: self.shard.clone(), is_reserve, idle_from });
        let watched = Rc::new(Watched { service, activity: activity.clone() });
        let pool = if is_reserve { &mut self.reserve } else { &mut self.regular };
        pool.connections.push((activity, self.shard.spawn(serve(watched))));
    }
}

struct Pool {
    /// At most `max`, including those that have ended.
    connections: Vec<(Rc<Activity>, Task<()>)>,
    max: usize,
}

impl Pool {
    /// Returns whether one more connection fits, after closing an idle one if necessary.
    fn make_space(&mut self, now: Instant) -> bool {
        if self.connections.len() >= self.max {
            self.connections.retain(|(_, task)| !task.is_finished());
        }
        if self.connections.len() < self.max {
            return true;
        }
        let times = self.connections.iter().map(|(activity, _)| activity.idle_from.get());
        let longest_idle = times.zip(0..).min().filter(|(idle_from, _)| *idle_from <= now);
        longest_idle.map(|(_, index)| drop(self.connections.remove(index))).is_some()
    }
}

struct Activity {
    shard: Shard,
    is_reserve: bool,
    /// [`Instant::FAR`] during a request. HTTP/1.1 has one at a time.
    idle_from: Cell<Instant>,
}

impl Activity {
    /// `size_bytes` is None for a response after which the connection closes by itself.
    async fn during<T>(
        self: Rc<Self>,
        responding: LocalFuture<T>,
        size_bytes: fn(&T) -> Option<usize>,
    ) -> T {
        let before = self.idle_from.replace(Instant::FAR);
        let response = responding.await;
        if self.is_reserve {
            self.idle_from.set(before);
        } else if let Some(bytes) = size_bytes(&response) {
            let reading = Duration::from_secs(bytes as u64 / SLOW_READER_BYTES_PER_SECOND);
            self.idle_from.set(self.shard.now() + GRACE + reading);
        }
        response
    }
}

/// The service of one connection.
struct Watched {
    service: Rc<dyn Service>,
    activity: Rc<Activity>,
}

impl Service for Watched {
    fn call(&self, request: Request) -> LocalFuture<Response> {
        self.service.call(request)
    }

    fn http(&self, request: HttpRequest, proofs: Proofs) -> LocalFuture<HttpResponse> {
        let responding = self.service.http(request, proofs);
        Box::pin(self.activity.clone().during(responding, |response| Some(response.body.len())))
    }

    fn site(&self, path: &str) -> Option<Site> {
        if self.activity.is_reserve && !is_monitored(path) {
            return Some(Box::new(|_| Box::pin(std::future::ready(busy()))));
        }
        let (site, activity) = (self.service.site(path)?, self.activity.clone());
        let size_bytes = |page: &Page| page.charge.is_none().then(|| page.response.body().len());
        Some(Box::new(move |visit| Box::pin(activity.during(site(visit), size_bytes))))
    }
}

/// The body has the form of the console's errors.
fn busy() -> Page {
    let message = "All connections of this port are in use. Try again, or use another node.";
    let mut page = Page { response: Default::default(), charge: None };
    *page.response.status_mut() = 503_u16.try_into().expect("a status code");
    *page.response.body_mut() =
        format!("{}\n", json!({ "error": "BUSY", "message": message })).into();
    for (name, value) in
        [("content-type", "application/json"), ("retry-after", "1"), ("connection", "close")]
    {
        page.response.headers_mut().insert(name, value.parse().expect("printable ASCII"));
    }
    page
}
