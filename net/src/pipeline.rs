//! The order of requests on one connection: decides which request may start, and whose response is
//! next.
//!
//! A pure state machine between the reading and the writing half of a connection. Requests enter in
//! order of arrival and leave in that order. A request starts when no other one is in flight. Only
//! consecutive Produce requests overlap, and so do consecutive OffsetCommit requests, up to a limit
//! of their number and bytes. A request is in flight until its response is written, so a client that
//! does not read its responses is not served further. Invariant: all requests in flight have one API.

use std::collections::VecDeque;
use std::task::{Context, Poll};

use kafka_protocol::messages::ApiKey;

use crate::limits::{Charge, Limits};
use crate::pool::Loan;
use crate::registry::Api;
use crate::request_log::Summary;
use crate::service::{LocalFuture, Response};

/// Commits overlap while those of the whole node have fewer bytes than this: 37,000 offsets at most.
/// A coordinator rejects all commits while 65,536 offsets wait for its log.
pub(crate) const ALL_COMMITS_MAX_BYTES: usize = 512 << 10;
/// The same for one connection.
const COMMITS_MAX_BYTES: usize = 64 << 10;

/// A request from its start until its response is written.
pub(crate) struct Entry {
    pub api: &'static Api,
    pub version: i16,
    pub correlation_id: i32,
    pub size_bytes: usize,
    pub started: rt::Instant,
    pub state: State,
    /// Its bytes count until the response is ready, and its overdraft until that is written.
    pub charge: Charge,
    /// What it has of the pool for lingering requests, in place of that charge.
    pub loan: Option<Loan>,
    /// Only while the request log is on.
    pub summary: Option<Box<Summary>>,
}

impl Entry {
    pub(crate) fn new(
        api: &'static Api,
        version: i16,
        correlation_id: i32,
        size_bytes: usize,
        started: rt::Instant,
        state: State,
        charge: Charge,
    ) -> Entry {
        Entry {
            api,
            version,
            correlation_id,
            size_bytes,
            started,
            state,
            charge,
            loan: None,
            summary: None,
        }
    }
}

pub(crate) enum State {
    Running(LocalFuture<Response>),
    /// Boxed, because an entry is moved several times, and a response is large.
    Done(Box<Response>),
    /// It is in the connection's queue of Produce requests.
    Queued,
    /// The writing half has the response.
    Taken,
}

impl State {
    /// Takes the response when it is ready. Must not be called again after that.
    pub(crate) fn poll_response(&mut self, context: &mut Context<'_>) -> Poll<Response> {
        match std::mem::replace(self, State::Taken) {
            State::Done(response) => Poll::Ready(*response),
            State::Running(mut response) => {
                let polled = response.as_mut().poll(context);
                if polled.is_pending() {
                    *self = State::Running(response);
                }
                polled
            }
            State::Queued => unreachable!("the queue writes its own responses"),
            State::Taken => unreachable!("an answer is taken once"),
        }
    }
}

/// Has only getters and events; the halves of the connection do the work.
#[derive(Default)]
pub(crate) struct Pipeline {
    queue: VecDeque<Entry>,
    /// The number of requests in flight, and the API of the last one.
    in_flight: usize,
    api: Option<ApiKey>,
    in_flight_bytes: usize,
    /// Whether no more requests will arrive.
    pub closed: bool,
    /// Whether the client is gone.
    pub hung_up: bool,
    /// Why the broker closes the connection. Later requests are not started, and later responses are
    /// not sent.
    pub stopped: Option<&'static str>,
}

impl Pipeline {
    /// Getter: whether a request may start now.
    pub(crate) fn admits(&self, api: ApiKey, size_bytes: usize, limits: &Limits) -> bool {
        let max_bytes = match api {
            _ if self.is_empty() => return true,
            ApiKey::Produce => limits.in_flight_max_bytes,
            ApiKey::OffsetCommit => COMMITS_MAX_BYTES,
            _ => return false,
        };
        self.api == Some(api)
            && self.in_flight < limits.in_flight_max
            && self.in_flight_bytes + size_bytes <= max_bytes
    }

    /// Event: a request that was admitted has started.
    pub(crate) fn started(&mut self, entry: Entry) {
        let before = self.api.replace(entry.api.key);
        assert!(self.is_empty() || before == self.api);
        self.in_flight += 1;
        self.in_flight_bytes += entry.size_bytes;
        self.queue.push_back(entry);
    }

    /// Action: takes the oldest request, to write its response.
    pub(crate) fn take(&mut self) -> Option<Entry> {
        self.queue.pop_front()
    }

    /// Event: the response of a taken request is not ready, so the request returns to its place.
    pub(crate) fn put_back(&mut self, entry: Entry) {
        self.queue.push_front(entry);
    }

    /// The requests in flight that are not taken.
    pub(crate) fn queued(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.queue.iter_mut()
    }

    /// Event: the response of a taken request is written, or was dropped.
    pub(crate) fn finished(&mut self, size_bytes: usize) {
        self.in_flight -= 1;
        self.in_flight_bytes -= size_bytes;
    }

    /// Getter: the bytes of all requests in flight.
    pub(crate) fn bytes(&self) -> usize {
        self.in_flight_bytes
    }

    /// Getter: the bytes of the commits in flight.
    pub(crate) fn commit_bytes(&self) -> usize {
        if self.api == Some(ApiKey::OffsetCommit) {
            self.in_flight_bytes
        } else {
            0
        }
    }

    /// Getter: whether no request is in flight.
    pub(crate) fn is_empty(&self) -> bool {
        self.in_flight == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::MemoryBudget;
    use crate::registry;

    fn entry(key: ApiKey, size_bytes: usize) -> Entry {
        Entry {
            api: registry::api(key).expect("a row"),
            version: 0,
            correlation_id: 0,
            size_bytes,
            started: rt::Instant::ZERO,
            state: State::Taken,
            charge: MemoryBudget::new(1).charge(size_bytes),
            loan: None,
            summary: None,
        }
    }

    #[test]
    fn produce_requests_overlap_only_with_each_other() {
        let limits = Limits { in_flight_max: 2, in_flight_max_bytes: 100, ..Limits::default() };
        let mut pipeline = Pipeline::default();
        assert!(
            pipeline.admits(ApiKey::OffsetCommit, 1000, &limits),
            "one request is always allowed"
        );
        pipeline.started(entry(ApiKey::Produce, 60));
        assert!(pipeline.admits(ApiKey::Produce, 40, &limits));
        assert!(!pipeline.admits(ApiKey::Produce, 41, &limits), "bytes");
        assert!(
            !pipeline.admits(ApiKey::OffsetCommit, 1, &limits),
            "another request waits for a Produce"
        );
        pipeline.started(entry(ApiKey::Produce, 1));
        assert!(!pipeline.admits(ApiKey::Produce, 1, &limits), "number");
        pipeline.take().expect("the first");
        assert!(
            !pipeline.admits(ApiKey::Produce, 1, &limits),
            "the answer is taken, but not written"
        );
        pipeline.finished(60);
        pipeline.take().expect("the second");
        pipeline.finished(1);
        assert!(pipeline.admits(ApiKey::OffsetCommit, 1, &limits));
        pipeline.started(entry(ApiKey::Fetch, 1));
        assert!(!pipeline.admits(ApiKey::Produce, 1, &limits), "Produce waits for a Fetch");
    }
}
