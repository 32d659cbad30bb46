//! The interface between connections and the broker.
//!
//! A connection decodes a frame into a [`Request`] and passes it to the [`Service`] of its shard,
//! which returns an [`Response`]. All of this stays on the shard of the connection: the service sends
//! copies to other shards if they need data.

use std::any::Any;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::future::Future;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
use kafka_protocol::protocol::StrBytes;
use rt::ShardId;

use crate::clients::Account;
use crate::holders::{Holder, Holders};
use crate::moving::Affinity;
use crate::produce::ProduceQueue;
use crate::retry_order::RetryOrder;
use crate::unsent::{length, Section};
use crate::wire::COPY_MAX_BYTES;

/// A connection remembers this many topics that it has read, and as many that it has written to.
/// Beyond that, the audit log shows them again.
const AUDITED_TOPICS_MAX: usize = 2000;

/// A future on one shard.
pub type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// One decoded Kafka request.
///
/// Strings and byte fields of `client_id` and `body` are slices of the socket buffer. Copy what is
/// needed after the response, because a slice keeps the whole buffer in memory.
#[derive(Debug)]
pub struct Request {
    pub api_key: ApiKey,
    /// Within the served range of the registry.
    pub version: i16,
    pub correlation_id: i32,
    /// Null and empty are different, and both are allowed.
    pub client_id: Option<StrBytes>,
    pub body: RequestKind,
    /// Length of the frame, without its length field.
    pub size_bytes: u32,
    pub context: Rc<ConnectionContext>,
}

/// The response to a request. The connection adds the length and the response header.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "an answer is moved once; boxing it would allocate per request"
)]
pub enum Response {
    /// The codec encodes this message in the request's version.
    Message(ResponseKind),
    /// The encoded body in slices, sent without a copy.
    Encoded(Vec<Bytes>),
    /// No response is sent (a successful Produce with acks=0).
    None,
    /// The connection is closed after the earlier responses were sent; this request gets no response.
    Close { reason: &'static str },
}

/// The broker as a connection sees it. One per shard.
pub trait Service {
    /// Responds to one request. Requests of one connection are started in order of arrival, each after
    /// the previous one got its response; only consecutive Produce or OffsetCommit requests overlap.
    /// The future is
    /// polled once when the request starts, so everything that must keep the order (such as sending
    /// batches to shards) must happen before its first await, or else while it has set
    /// [`ConnectionContext::delays_next_request`]. After that it is polled when its
    /// request is the oldest one without a response. If the client goes away, a Fetch or ShareFetch is dropped at an
    /// await. All other requests run to their end for a limited time, and their response is
    /// discarded.
    fn call(&self, request: Request) -> LocalFuture<Response>;

    /// The queue for the Produce requests of a connection. Without one, they go through [`Service::call`].
    fn produce_queue(&self, _context: &Rc<ConnectionContext>) -> Option<Box<dyn ProduceQueue>> {
        None
    }

    /// Reads `bytes` bytes of batches from an offset; see [`ConnectionContext::note_records`].
    fn read_again(
        &self,
        _source: u64,
        _offset: i64,
        _bytes: usize,
    ) -> LocalFuture<Option<Vec<Bytes>>> {
        Box::pin(std::future::ready(None))
    }

    /// Responds to one HTTP request that arrived on the Kafka port or on the admin listener.
    fn http(&self, request: HttpRequest, proofs: Proofs) -> LocalFuture<HttpResponse>;

    /// What serves the HTTP requests for this path, if [`Service::http`] does not.
    fn site(&self, _path: &str) -> Option<crate::http::site::Site> {
        None
    }

    /// Whether the connection may move to this shard now; see [`crate::Moving`].
    fn allows_move(&self, _to: ShardId) -> bool {
        false
    }
}

/// The client of a connection.
#[derive(Debug)]
pub struct ConnectionContext {
    /// Unique on this shard, for logs.
    pub id: u64,
    pub peer: SocketAddr,
    pub local: SocketAddr,
    /// The name and version of the client, from the last well-formed ApiVersions request of version
    /// 3 or higher.
    pub software: RefCell<Option<Software>>,
    /// The name of the listener that has accepted the connection.
    pub listener: Rc<str>,
    /// Set by the broker if the client exceeds a quota: no request is read before this time.
    pub muted_until: Cell<Option<rt::Instant>>,
    /// Whether the client has logged in with a delegation token.
    pub has_delegation_token: Cell<bool>,
    /// When the SASL session expires, if it does. No request waits for records beyond this time.
    pub session_end: Cell<Option<rt::Instant>>,
    /// The group whose offsets the audit log last showed this client to set, and when.
    pub audited_commit: RefCell<Option<(String, rt::Instant)>>,
    /// How much of the memory budget the request holds that was started last.
    pub request_bytes: Cell<usize>,
    /// Set by the request that was started last, for as long as the next one could overtake it.
    pub delays_next_request: Cell<bool>,
    /// None until the client has authenticated.
    principal: OnceCell<String>,
    /// The groups in its OAuth token, sorted.
    groups: RefCell<Arc<[String]>>,
    holder: OnceCell<Holder>,
    /// The topics of which the audit log shows a read, and a write.
    audited_topics: RefCell<[BTreeSet<Arc<str>>; 2]>,
    retry_order: Arc<RetryOrder>,
    presence: OnceCell<Arc<()>>,
    /// Whether others need the request memory, and this connection holds more than its share. Its
    /// batches then do not wait for a stalled partition, on whichever shard that is.
    pub must_yield: Arc<AtomicBool>,
    /// Whether a batch was refused for lack of space since the last responses were written.
    pub(crate) was_refused: Cell<bool>,
    pub(crate) affinity: RefCell<Affinity>,
    /// The records in the next response. None if no socket is going to send it.
    pub(crate) sections: RefCell<Option<Vec<Section>>>,
    sessions: AssertUnwindSafe<OnceCell<Box<dyn Any>>>,
    pub(crate) account: AssertUnwindSafe<RefCell<Option<Account>>>,
}

/// The part of a [`ConnectionContext`] that moves with its connection.
pub(crate) struct Client {
    software: Option<Software>,
    muted_until: Option<rt::Instant>,
    has_delegation_token: bool,
    session_end: Option<rt::Instant>,
    principal: OnceCell<String>,
    groups: RefCell<Arc<[String]>>,
    audited_topics: RefCell<[BTreeSet<Arc<str>>; 2]>,
    retry_order: Arc<RetryOrder>,
    presence: OnceCell<Arc<()>>,
}

impl ConnectionContext {
    pub fn new(id: u64, peer: SocketAddr, local: SocketAddr, listener: Rc<str>) -> Self {
        let (software, muted_until, has_delegation_token, principal) = Default::default();
        ConnectionContext {
            id,
            peer,
            local,
            software,
            listener,
            muted_until,
            has_delegation_token,
            session_end: Cell::new(None),
            request_bytes: Cell::new(0),
            delays_next_request: Cell::new(false),
            audited_commit: RefCell::default(),
            principal,
            groups: RefCell::default(),
            holder: OnceCell::new(),
            audited_topics: RefCell::default(),
            retry_order: Arc::default(),
            presence: OnceCell::new(),
            must_yield: Arc::default(),
            was_refused: Cell::new(false),
            affinity: RefCell::default(),
            sections: RefCell::default(),
            sessions: AssertUnwindSafe::default(),
            account: AssertUnwindSafe::default(),
        }
    }

    /// It can be upgraded while the connection is open, on whichever shard.
    pub fn presence(&self) -> Weak<()> {
        Arc::downgrade(self.presence.get_or_init(Arc::default))
    }

    /// The broker's sessions that end with this connection. Only a fetch may open one, because they do not move.
    ///
    /// # Panics
    /// If an earlier call had another type.
    pub fn sessions<T: Any + Default>(&self) -> &T {
        let sessions = self.sessions.get_or_init(|| Box::new(T::default()));
        sessions.downcast_ref().expect("a connection has sessions of one type")
    }

    /// The next response has these slices, after those of earlier calls. If its client does not
    /// read, the connection may drop them, and later pass `source` to [`Service::read_again`].
    pub fn note_records(&self, source: u64, records: &[Bytes]) {
        let mut sections = self.sections.borrow_mut();
        if let Some(sections) = sections.as_mut().filter(|_| length(records) > COPY_MAX_BYTES) {
            let address = records[0].as_ptr().addr();
            sections.push(Section { source, address, slices: records.len() });
        }
    }

    /// Notes a Produce request. `other` is set if all its partitions are on this one other shard.
    pub fn note_produce(&self, other: Option<ShardId>, size_bytes: u32) {
        self.affinity.borrow_mut().produced(other, size_bytes);
    }

    /// Notes that a partition had no space for a batch. The connection then leaves a reserve of the
    /// request memory to others.
    pub fn note_refusal(&self) {
        self.was_refused.set(true);
    }

    pub fn retry_order(&self) -> &Arc<RetryOrder> {
        &self.retry_order
    }

    pub(crate) fn client(&self) -> Client {
        // All fields are named, so that a new one cannot be forgotten.
        let ConnectionContext {
            id: _,
            peer: _,
            local: _,
            listener: _,
            affinity: _,
            sections: _,
            sessions: _,
            account: _,
            request_bytes: _,
            delays_next_request: _,
            audited_commit: _,
            must_yield: _,
            was_refused: _,
            holder: _,
            groups,
            audited_topics,
            retry_order,
            presence,
            software,
            muted_until,
            has_delegation_token,
            session_end,
            principal,
        } = self;
        Client {
            software: software.borrow().clone(),
            muted_until: muted_until.get(),
            has_delegation_token: has_delegation_token.get(),
            session_end: session_end.get(),
            principal: principal.clone(),
            groups: groups.clone(),
            audited_topics: audited_topics.clone(),
            retry_order: retry_order.clone(),
            presence: presence.clone(),
        }
    }

    pub(crate) fn with_client(self, client: Client) -> ConnectionContext {
        let Client {
            software,
            muted_until,
            has_delegation_token,
            session_end,
            principal,
            groups,
            audited_topics,
            retry_order,
            presence,
        } = client;
        ConnectionContext {
            software: software.into(),
            muted_until: muted_until.into(),
            has_delegation_token: has_delegation_token.into(),
            session_end: session_end.into(),
            principal,
            groups,
            audited_topics,
            retry_order,
            presence,
            ..self
        }
    }

    /// The client as ACLs name it.
    pub fn principal(&self) -> &str {
        self.principal.get().map_or("User:ANONYMOUS", String::as_str)
    }

    /// The principal without its type.
    pub fn user(&self) -> &str {
        &self.principal()["User:".len()..]
    }

    pub fn is_authenticated(&self) -> bool {
        self.principal.get().is_some()
    }

    /// The first user of a connection stays.
    pub fn set_user(&self, user: &str) {
        self.principal.get_or_init(|| format!("User:{user}"));
    }

    /// The groups in the OAuth token of its last login, sorted.
    pub fn groups(&self) -> std::cell::Ref<'_, Arc<[String]>> {
        self.groups.borrow()
    }

    pub fn set_groups(&self, sorted: &[String]) {
        self.groups.replace(sorted.into());
    }

    /// For whom the state counts that this client makes the node keep. None if it is anonymous.
    pub fn holder(&self, holders: &Holders) -> Option<&Holder> {
        self.is_authenticated().then(|| self.holder.get_or_init(|| holders.named(self.user())))
    }

    /// Notes a read or write of a topic, and returns whether it is the first of this connection.
    pub fn is_first_use(&self, topic: &Arc<str>, is_write: bool) -> bool {
        let used = &mut self.audited_topics.borrow_mut()[usize::from(is_write)];
        if used.contains(topic) {
            return false;
        }
        if used.len() >= AUDITED_TOPICS_MAX {
            used.pop_first();
        }
        used.insert(topic.clone())
    }
}

/// What identifies the sender of an HTTP request. A [`crate::http::site::Visit`] has it as an extension.
#[derive(Clone, Debug, Default)]
pub struct Proofs {
    /// The header `Authorization`.
    pub authorization: Option<security::Secret>,
    /// The user of the connection's client certificate.
    pub certified: Option<String>,
    pub port: HttpPort,
}

/// Where an HTTP request has arrived.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HttpPort {
    /// A Kafka listener without TLS and authentication.
    #[default]
    Kafka,
    /// The admin port, or that of the schema registry.
    Admin,
    Metrics,
}

/// The name and version that a client has sent (KIP-511). Copies, not slices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Software {
    pub name: String,
    pub version: String,
}

/// An HTTP request with its whole body.
#[derive(Debug)]
pub struct HttpRequest {
    /// In capitals: `GET`, `POST`, `HEAD`, ...
    pub method: String,
    /// Without the query.
    pub path: String,
    /// The part after `?`, not decoded. Empty if there is none.
    pub query: String,
    /// At most `Limits::http_body_max_bytes`.
    pub body: Bytes,
    pub peer: SocketAddr,
    /// The requested host without the port; empty if it is malformed. Browsers always send one.
    pub host: Option<String>,
    /// Whether there is an `Origin` header: a browser sent the request on behalf of a web page.
    pub has_origin: bool,
    /// From the header `Authorization: Bearer`.
    pub token: Option<security::Secret>,
}

/// An HTTP response. Length, date and connection headers are added when it is sent.
#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub content_type: &'static str,
    pub body: Bytes,
}

impl HttpResponse {
    /// A plain text response.
    pub fn text(status: u16, body: impl Into<String>) -> HttpResponse {
        let body = Bytes::from(body.into());
        HttpResponse { status, content_type: "text/plain; charset=utf-8", body }
    }
}
