//! The client of one request, and what it may do according to one image of the metadata.
//!
//! `may` is for what the client has asked for, and logs a denial. `sees` and `has` are silent: they
//! filter responses, and try one of several permissions.

use std::rc::Rc;
use std::sync::Arc;

use coordinators::consumer_groups::consumer_protocol::TopicFilter;
use metadata::access::{Acl, Client, Operation, Resource, Subject, CLUSTER_NAME};
use metadata::Image;
use net::audit::{self, json, Event, Kind};
use net::{ApiKey, ConnectionContext, ErrorCode, Request};

use super::table;
use crate::api::topics::metadata::NO_OPERATIONS;
use crate::config::SecurityOptions;
use crate::metrics::activity::{self, Denied};
use crate::shard::Broker;

pub(super) const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed.code();
pub(super) const GROUP_DENIED: i16 = ErrorCode::GroupAuthorizationFailed.code();
pub(super) const CLUSTER_DENIED: i16 = ErrorCode::ClusterAuthorizationFailed.code();
pub(super) const TRANSACTION_DENIED: i16 = ErrorCode::TransactionalIdAuthorizationFailed.code();

/// Why an operation is allowed.
pub(super) enum Ground {
    SuperUser,
    Acl,
    NoAclFound,
}

#[derive(Clone)]
pub struct Caller {
    pub(super) broker: Broker,
    pub(super) image: Arc<Image>,
    pub(super) api: ApiKey,
    pub(super) version: i16,
    pub(super) context: Rc<ConnectionContext>,
    pub(in crate::api) is_super_user: bool,
}

impl Caller {
    /// None if ACLs are not enabled.
    pub fn of(broker: &Broker, request: &Request) -> Option<Caller> {
        Caller::of_context(broker, &request.context, request.api_key, request.version)
    }

    pub(super) fn of_context(
        broker: &Broker,
        context: &Rc<ConnectionContext>,
        api: ApiKey,
        version: i16,
    ) -> Option<Caller> {
        let security = &broker.options().security;
        security.has_acls.then(|| Caller {
            broker: broker.clone(),
            image: broker.image(),
            api,
            version,
            context: context.clone(),
            is_super_user: security.super_users.iter().any(|it| it == context.principal()),
        })
    }

    /// For a request over HTTP. None if ACLs are not enabled.
    pub fn over_http(broker: &Broker, context: &Rc<ConnectionContext>) -> Option<Caller> {
        Caller::of_context(broker, context, ApiKey::Metadata, 0)
    }

    /// Whether a client over HTTP may perform an operation on the cluster. Nothing is logged.
    pub(crate) fn may_administer(
        broker: &Broker,
        context: &Rc<ConnectionContext>,
        operation: Operation,
    ) -> bool {
        let caller = Caller::over_http(broker, context);
        caller.is_none_or(|it| it.has(operation, Resource::Cluster, CLUSTER_NAME))
    }

    /// The same caller with the present metadata; none if these have not changed.
    pub(crate) fn with_newer_image(self) -> Option<Caller> {
        let image = self.broker.image();
        (!Arc::ptr_eq(&image, &self.image)).then(|| Caller { image, ..self })
    }

    /// Whether the caller has what this API needs on a resource. A denial is logged.
    pub fn may(&self, resource: Resource, name: &str) -> bool {
        let is_allowed = self.sees(resource, name);
        if !is_allowed {
            self.note_denial(resource, name);
        }
        is_allowed
    }

    pub(crate) fn may_use_cluster(&self) -> bool {
        self.may(Resource::Cluster, CLUSTER_NAME)
    }

    /// For APIs that need a permission on the cluster or on the topic.
    pub(super) fn may_use_cluster_or_topic(&self, name: &str) -> bool {
        self.has_substitute() || self.may(Resource::Topic, name)
    }

    /// Whether the caller has the permission that this API takes in place of the usual one.
    pub(super) fn has_substitute(&self) -> bool {
        match table::SUBSTITUTES.iter().find(|it| it.api == self.api).map(|it| it.on) {
            Some(Resource::Cluster) => self.sees(Resource::Cluster, CLUSTER_NAME),
            Some(resource) => self.sees_any(resource),
            None => false,
        }
    }

    /// The same caller, if it sent a request of another API.
    pub fn asking(&self, api: ApiKey) -> Caller {
        Caller { api, ..self.clone() }
    }

    /// As [`Caller::may`], without a log line: for what the caller has not named.
    pub(in crate::api) fn sees(&self, resource: Resource, name: &str) -> bool {
        self.needs(resource).any(|operation| self.has(operation, resource, name))
    }

    fn sees_any(&self, resource: Resource) -> bool {
        let acls = &self.image.access().acls;
        // No resource has the empty name, so it stands for those without ACLs of their own.
        self.sees(resource, "")
            || self
                .needs(resource)
                .any(|it| self.as_subject(|who| acls.allows_any(who, it, resource)))
    }

    /// Whether the caller may perform this operation, whatever the API. Nothing is logged.
    pub fn has(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        self.ground(operation, resource, name).is_some()
    }

    /// Why the caller may perform this operation. None if it may not.
    pub(super) fn ground(
        &self,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> Option<Ground> {
        if self.is_super_user {
            return Some(Ground::SuperUser);
        }
        let acls = &self.image.access().acls;
        match self.as_subject(|who| acls.decide(who, operation, resource, name)) {
            Some(is_allowed) => is_allowed.then_some(Ground::Acl),
            None => {
                is_open(&self.broker.options().security, resource).then_some(Ground::NoAclFound)
            }
        }
    }

    /// Clears the bits of the operations that the caller may not perform (KIP-430).
    pub(crate) fn mask(&self, operations: &mut i32, resource: Resource, name: &str) {
        if *operations != NO_OPERATIONS {
            let all = (0..31).filter_map(Operation::from_code);
            *operations &= all
                .filter(|it| self.has(*it, resource, name))
                .map(|it| 1 << it as i32)
                .sum::<i32>();
        }
    }

    pub(in crate::api) fn mask_cluster(&self, operations: &mut i32) {
        match self.has(Operation::Describe, Resource::Cluster, CLUSTER_NAME) {
            false if *operations != NO_OPERATIONS => *operations = 0,
            _ => self.mask(operations, Resource::Cluster, CLUSTER_NAME),
        }
    }

    fn needs(&self, resource: Resource) -> impl Iterator<Item = Operation> + use<> {
        let row = table::needs(self.api).unwrap_or_default().iter();
        row.filter(move |(_, kind)| *kind == resource).map(|(operation, _)| *operation)
    }

    fn as_subject<T>(&self, ask: impl FnOnce(Subject<'_>) -> T) -> T {
        let client =
            Client { principal: self.context.principal(), address: self.context.peer.ip() };
        ask(Subject::of(client, &self.context.groups(), self.image.policy()))
    }

    /// The first Deny ACLs that match.
    pub(super) fn denies(
        &self,
        operation: Operation,
        resource: Resource,
        name: &str,
        max: usize,
    ) -> Vec<Acl> {
        self.as_subject(|who| {
            let matching = self.image.access().acls.matching(who, operation, resource, name);
            matching.filter(|it| !it.grant.allows).take(max).collect()
        })
    }

    #[cold]
    fn note_denial(&self, resource: Resource, name: &str) {
        let (network, api) = (self.broker.network(), self.api);
        let operation = self.needs(resource).next().unwrap_or(Operation::All);
        let rule = || {
            let denial = self.denies(operation, resource, name, 1).pop();
            denial.map_or("no ACL allows it".into(), |acl| format!("the ACL is {acl}"))
        };
        network.stats.denials.update(|count| count + 1);
        let (kept, claimed) = (activity::shortened(name), self.context.groups().clone());
        activity::note(self.broker.shard(), &self.context, |row, last_ms| {
            row.note_denial(Denied {
                operation,
                resource,
                name: kept,
                api,
                claimed,
                count: 1,
                last_ms,
            });
        });
        audit::record(Kind::Denial, || {
            let event = Event::new(format!("{operation:?}")).by(&self.context);
            let details = json!({ "api": format!("{api:?}"), "reason": rule() });
            event.on(crate::shard::audit::access::type_of(resource), name).with(details)
        });
        if network.denial_lines.allows(self.broker.shard().now()) {
            let (principal, name) = (self.context.principal(), format!("{name:.255}"));
            tracing::info!(
                target: "audit", peer = %self.context.peer,
                "{principal:?} is denied {operation:?} on {resource:?} {name:?} in {api:?}: {:.600}",
                rule()
            );
        }
    }
}

/// Whether everybody may use a resource of this type that has no ACL.
fn is_open(security: &SecurityOptions, resource: Resource) -> bool {
    // Each of these would make everybody an administrator.
    security.allows_without_acl
        && !matches!(resource, Resource::Cluster | Resource::User | Resource::DelegationToken)
}

/// The topics that a client may describe, in a form that other shards can ask; `None` for all.
pub fn visible_topics(broker: &Broker, context: &ConnectionContext) -> Option<TopicFilter> {
    let (security, principal) = (&broker.options().security, context.principal().to_owned());
    if !security.has_acls || security.super_users.contains(&principal) {
        return None;
    }
    let (access, policy) =
        broker.metadata().with_image(|it| (it.shared_access(), it.policy().clone()));
    let (address, claimed) = (context.peer.ip(), context.groups().clone());
    let is_open = security.allows_without_acl;
    Some(Arc::new(move |name| {
        let who = Subject::of(Client { principal: &principal, address }, &claimed, &policy);
        access.acls.decide(who, Operation::Describe, Resource::Topic, name).unwrap_or(is_open)
    }))
}
