//! Gives a Kafka request to the broker of this node, as a connection of its user would. On shard 0.
//!
//! The request is encoded even if it stays on its node, so it always passes the same checks.
//! A quota mutes a connection, and HTTP has none that lasts: so the user is muted instead.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use net::schema;
use net::{ApiKey, ConnectionContext, ErrorCode, Request, RequestKind, Response, StrBytes};
use prost::Message;
use rt::Instant;
use shards::metadata::access::Access;
use shards::Broker;

use super::{Kind, NodeRequest};
use crate::error::{Error, Result};
use crate::Console;

/// Quotas can name it.
const CLIENT_ID: &str = "chronik-console";
/// A muted request waits up to this long, and is refused otherwise.
const THROTTLE_WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, prost::Message)]
pub(crate) struct Execute {
    #[prost(string, optional, tag = 1)]
    pub user: Option<String>,
    /// The address of the HTTP client, for ACLs and the audit log.
    #[prost(string, tag = 2)]
    pub peer: String,
    #[prost(int32, tag = 3)]
    pub api_key: i32,
    #[prost(int32, tag = 4)]
    pub version: i32,
    #[prost(bytes = "bytes", tag = 5)]
    pub body: Bytes,
    /// Those in the user's OAuth token, sorted.
    #[prost(string, repeated, tag = 6)]
    pub groups: Vec<String>,
}

impl NodeRequest for Execute {
    const KIND: Kind = Kind::Kafka;
    const TIMEOUT: Duration = Duration::from_secs(15);
    type Response = Bytes;

    fn is_bulky(&self) -> bool {
        let may_wait = [ApiKey::Produce, ApiKey::OffsetCommit, ApiKey::ListOffsets];
        self.encoded_len() > replication::RPC_MAX_BYTES / 2
            || may_wait.iter().all(|key| *key as i32 != self.api_key)
    }

    async fn respond(mut self, console: &Console) -> Result<Bytes> {
        let broker = &console.broker;
        if self.user.is_none() && broker.options().security.authenticates() {
            let text = format!("Node {} demands a sign-in. Use its console.", broker.node_id());
            return Err(Error::from(ErrorCode::ClusterAuthorizationFailed).saying(text));
        }
        let invalid = || Error::invalid("A name or a list in the request is too long.");
        let (version, size_bytes) = (self.version as i16, self.body.len() as u32);
        let api = net::registry::find(self.api_key as i16).filter(|api| api.serves(version));
        let (api, peer) = api.zip(self.peer.parse().ok()).ok_or_else(invalid)?;
        schema::check(api, version, &self.body).map_err(|_| invalid())?;
        let body = schema::decode(api, version, &mut self.body).map_err(|_| invalid())?;
        let context = context(broker, self.user.as_deref(), &self.groups, peer);
        let muted = (self.user, api.key as i16);
        console.throttles.wait(broker, &muted).await?;
        let request = Request { version, body, size_bytes, ..blank_request(&context, api.key) };
        let responding = shards::connections::respond(broker, request);
        // A Produce is charged at once, and requests beside it must see that.
        console.throttles.note(broker, &muted, &context);
        let reply = console.shard().timeout(Self::TIMEOUT, responding).await;
        console.throttles.note(broker, &muted, &context);
        match reply.map_err(|_| ErrorCode::RequestTimedOut)? {
            Response::Encoded(chunks) => Ok(chunks.concat().into()),
            Response::Message(response) => {
                let mut out = BytesMut::new();
                let encoded = response.encode(&mut out, version);
                encoded.map(|()| out.freeze()).map_err(|_| Error::malformed_response())
            }
            Response::Close { reason } => {
                Err(Error::unavailable(format!("It is refused: {reason}.")))
            }
            Response::None => Err(Error::malformed_response()),
        }
    }
}

/// What handlers would know of a connection of this user to the Kafka port.
pub(crate) fn context(
    broker: &Broker,
    user: Option<&str>,
    groups: &[String],
    peer: SocketAddr,
) -> Rc<ConnectionContext> {
    let listener = broker.options().listeners().swap_remove(0);
    let context = ConnectionContext::new(0, peer, listener.bind, listener.name.into());
    user.into_iter().for_each(|user| context.set_user(user));
    context.set_groups(groups);
    Rc::new(context)
}

/// A request that only says who asks for which API.
pub(crate) fn blank_request(context: &Rc<ConnectionContext>, api_key: ApiKey) -> Request {
    Request {
        api_key,
        version: 0,
        correlation_id: 0,
        client_id: Some(StrBytes::from_static_str(CLIENT_ID)),
        body: RequestKind::ApiVersions(Default::default()),
        size_bytes: 0,
        context: context.clone(),
    }
}

/// A user and an API.
type Muted = (Option<String>, i16);

/// Until when they are muted, and by which quotas. A change of quotas ends it.
#[derive(Default)]
pub(crate) struct Throttles(RefCell<BTreeMap<Muted, (Instant, Arc<Access>)>>);

impl Throttles {
    async fn wait(&self, broker: &Broker, muted: &Muted) -> Result<()> {
        let (shard, limit) = (broker.shard(), broker.shard().now() + THROTTLE_WAIT_MAX);
        while let Some(until) = self.until(broker, muted) {
            if until > limit {
                let seconds = until.saturating_since(shard.now()).as_secs() + 1;
                let text = format!("Your quota is used up. Try again in {seconds} s.");
                let error = Error::from(ErrorCode::ThrottlingQuotaExceeded).saying(text);
                return Err(Error { retry_after_seconds: Some(seconds), ..error });
            }
            shard.sleep_until(until).await;
        }
        Ok(())
    }

    fn until(&self, broker: &Broker, muted: &Muted) -> Option<Instant> {
        let (now, present) = (broker.shard().now(), broker.image().shared_access());
        let mut all = self.0.borrow_mut();
        all.retain(|_, (until, access)| {
            *until > now && (Arc::ptr_eq(access, &present) || access.quotas == present.quotas)
        });
        all.get(muted).map(|(until, _)| *until)
    }

    fn note(&self, broker: &Broker, muted: &Muted, context: &ConnectionContext) {
        if let Some(until) = context.muted_until.take() {
            self.0.borrow_mut().insert(muted.clone(), (until, broker.image().shared_access()));
        }
    }
}
