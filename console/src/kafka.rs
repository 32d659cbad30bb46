//! The caller of the JSON interface as a Kafka client. On shard 0.
//!
//! It sends each request to the node that a Kafka client would choose, and never repeats one.
//! For figures that no request gives, it asks the broker's authorizer what the caller may see.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use client::{Cluster, Leaders, Sent};
use net::{ApiKey, ConnectionContext, ErrorCode, RequestKind, ResponseKind};
use shards::api::Caller;
use shards::metadata::access::{Operation, Resource};
use shards::metadata::{NodeId, Topic, QUEUES_LEVEL};
use shards::shard::leader_rpc::home_of;

use crate::access::Identity;
use crate::error::{Error, Result};
use crate::nodes::execute::{self, Execute};
use crate::{nodes, Console};

/// For requests that have a timeout. It is shorter than that of a call.
pub(crate) const TIMEOUT_MS: i32 = 10_000;

pub(crate) struct Client {
    pub console: Console,
    pub context: Rc<ConnectionContext>,
    identity: Identity,
    /// None without ACLs.
    caller: Option<Caller>,
}

impl Client {
    pub(crate) fn new(console: Console, identity: Identity, peer: std::net::SocketAddr) -> Client {
        let context =
            execute::context(&console.broker, identity.user.as_deref(), &identity.groups, peer);
        let caller =
            Caller::of(&console.broker, &execute::blank_request(&context, ApiKey::Metadata));
        Client { console, context, identity, caller }
    }

    pub(crate) async fn send_to<R: Sent>(&self, node: NodeId, request: R) -> Result<R::Response> {
        let version = *R::SENT_VERSIONS.end();
        let response = Box::pin(self.exchange(node, R::API, version, request.into())).await?;
        R::response(response).ok_or_else(Error::malformed_response)
    }

    async fn exchange(
        &self,
        node: NodeId,
        api: ApiKey,
        version: i16,
        request: RequestKind,
    ) -> Result<ResponseKind> {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).map_err(|error| Error::invalid(error.to_string()))?;
        let mut response = self.execute(node, api as i16, version, body).await?;
        let decode = |api| net::schema::responses::decode(api, version, &mut response).ok();
        net::registry::api(api).and_then(decode).ok_or_else(Error::malformed_response)
    }

    async fn execute(&self, node: NodeId, key: i16, version: i16, body: BytesMut) -> Result<Bytes> {
        let request = Execute {
            user: self.identity.user.clone(),
            groups: self.identity.groups.clone(),
            peer: self.context.peer.to_string(),
            api_key: key.into(),
            version: version.into(),
            body: body.freeze(),
        };
        nodes::ask(&self.console, node, request).await
    }

    /// A request to the schema registry in the name of this caller. Its path and query are percent-encoded.
    #[cfg(feature = "schema-registry")]
    pub(crate) fn registry_request(
        &self,
        method: &str,
        path: &str,
        query: &str,
        body: Bytes,
    ) -> registry::Request {
        let (context, caller) = (self.context.clone(), self.caller.clone());
        registry::Request {
            method: method.into(),
            path: path.into(),
            query: query.into(),
            body,
            context,
            caller,
        }
    }

    /// The coordinator of a name in an internal topic. None if that topic does not exist yet.
    pub(crate) fn coordinator(&self, topic: &str, name: &str) -> Result<Option<NodeId>> {
        let broker = &self.console.broker;
        let Some((group, _)) = home_of(&broker.image(), topic, name) else { return Ok(None) };
        Ok(Some(nodes::leader(broker, group).ok_or(ErrorCode::CoordinatorNotAvailable)?))
    }

    /// A topic on which the caller may use an API. A denial does not reveal whether it exists.
    pub(crate) fn topic(&self, api: ApiKey, name: &str) -> Result<Arc<Topic>> {
        self.require(api, Resource::Topic, name)?;
        self.console.broker.image().topic(name).cloned().ok_or_else(|| {
            let text = format!("There is no topic {name:.255}.");
            Error::from(ErrorCode::UnknownTopicOrPartition).saying(text)
        })
    }

    /// Demands what an API needs on a resource. A denial is logged.
    pub(crate) fn require(&self, api: ApiKey, resource: Resource, name: &str) -> Result<()> {
        if self.caller.as_ref().is_none_or(|caller| caller.asking(api).may(resource, name)) {
            return Ok(());
        }
        Err(Error::from(match resource {
            Resource::Topic => ErrorCode::TopicAuthorizationFailed,
            Resource::Group => ErrorCode::GroupAuthorizationFailed,
            Resource::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            _ => ErrorCode::ClusterAuthorizationFailed,
        }))
    }

    pub(crate) fn has(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        self.caller.as_ref().is_none_or(|caller| caller.has(operation, resource, name))
    }

    pub(crate) fn sees_topic(&self, name: &str) -> bool {
        self.has(Operation::Describe, Resource::Topic, name)
    }

    /// The names of those of the operations that the caller may perform.
    pub(crate) fn operations(
        &self,
        of: &[Operation],
        resource: Resource,
        name: &str,
    ) -> Vec<String> {
        of.iter().filter(|it| self.has(**it, resource, name)).map(|it| format!("{it:?}")).collect()
    }
}

impl Cluster for Client {
    type Error = Error;
    const TIMEOUT_MS: i32 = TIMEOUT_MS;
    const RETRY_LIMIT: Duration = Duration::ZERO;

    fn shard(&self) -> &rt::Shard {
        self.console.shard()
    }

    async fn request<R: Sent>(&self, broker: Option<i32>, request: R) -> Result<R::Response> {
        self.send_to(broker.map_or(self.console.broker.node_id(), NodeId), request).await
    }

    /// Callers only ask about the APIs of share and streams groups.
    async fn serves(&self, _: i32, _: ApiKey) -> Result<bool> {
        Ok(self.console.broker.image().format_level() >= QUEUES_LEVEL)
    }

    async fn leaders(&self, topic: &str) -> Result<Leaders> {
        let topic = self.topic(ApiKey::ListOffsets, topic)?;
        let leader = |group| nodes::leader(&self.console.broker, group).map(|node| node.0);
        Ok((0..).zip(topic.partitions.iter().map(|it| leader(it.group))).collect())
    }
}
