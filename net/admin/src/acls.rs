//! Lists, creates and deletes ACLs (KIP-140, KIP-290), and refuses new ones that would never apply.
//!
//! An [`Acl`] keeps the numbers of the broker, so that one of a kind that is unknown here can be listed and deleted too.

use std::net::IpAddr;

use client::{checked, text, Cluster, Error};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeClusterRequest,
};
use metadata::access::{Host, Operation, Resource, GROUP_PREFIX};

use crate::names::{check_new, BadName, USER_PREFIX};

/// In each field of a filter.
pub const ANY: i8 = 1;
/// Types of patterns. `MATCH` is a filter for all patterns that apply to a name.
pub const MATCH: i8 = 2;
pub const LITERAL: i8 = 3;
pub const PREFIXED: i8 = 4;
/// Types of permissions.
pub const DENY: i8 = 2;
pub const ALLOW: i8 = 3;

/// The broker compares each filter with each ACL, and refuses a request that needs twice as many steps.
const COMPARISONS_MAX: usize = 10_000_000;

/// Why a new ACL would never apply.
#[derive(Debug, thiserror::Error)]
pub enum Useless {
    #[error(transparent)]
    Name(#[from] BadName),
    #[error("`{0}` is not an IP address or a CIDR block")]
    Host(String),
    #[error("`*` in `{0}` would match only a star")]
    Star(String),
    #[error("no topic can have `{0}` in its name")]
    Topic(String),
    #[error("`{0}` would match only a user of exactly this name")]
    Principal(String),
    /// With the operations that the type of its resource has.
    #[error("this type of resource has only the operations {0:?}")]
    Operation(Vec<Operation>),
}

/// The fields are in the order by which lists are sorted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub principal: String,
    pub resource: i8,
    pub name: String,
    pub pattern: i8,
    pub permission: i8,
    pub operation: i8,
    pub host: String,
}

impl Acl {
    /// `means_star` says that a `*` within a literal name is no wildcard by mistake. No topic has one.
    pub fn check_new(&self, means_star: bool) -> Result<(), Useless> {
        check_new(self.principal.split_once(':').map_or(&self.principal, |(_, name)| name))?;
        if Host::parse(&self.host).is_none() {
            return Err(Useless::Host(self.host.clone()));
        }
        check_new(&self.name)?;
        let is_meant = self.name == "*" || (means_star && self.resource != Resource::Topic as i8);
        if self.name.contains('*') && !(is_meant && self.pattern == LITERAL) {
            return Err(Useless::Star(self.name.clone()));
        }
        if self.permission == DENY {
            self.check_denies()?;
        }
        let possible = Resource::from_code(self.resource).map_or(&[][..], operations_on);
        match possible.iter().any(|it| *it as i8 == self.operation) {
            true => Ok(()),
            false => Err(Useless::Operation(possible.to_vec())),
        }
    }

    /// Kafka stores a host name, and never matches it. Such an ACL still closes its resource under
    /// `allow.everyone.if.no.acl.found`, so its copy gets an address that no client has.
    pub fn with_valid_host(self) -> Acl {
        match Host::parse(&self.host) {
            Some(_) => self,
            None => Acl { host: "0.0.0.0".to_owned(), ..self },
        }
    }

    /// Whether the host matches clients in Chronik, and none in Kafka, which compares it with the text
    /// that Java prints for an address.
    pub fn has_host_that_kafka_ignores(&self) -> bool {
        let as_in_java = self.host.parse().map(|it: IpAddr| match it.to_canonical() {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => address.segments().map(|it| format!("{it:x}")).join(":"),
        });
        self.host != "*"
            && Host::parse(&self.host).is_some()
            && as_in_java.as_ref() != Ok(&self.host)
    }

    /// An ACL that allows nothing is soon noticed, but one that denies nothing is not.
    fn check_denies(&self) -> Result<(), Useless> {
        let user = self.principal.strip_prefix(USER_PREFIX).unwrap_or_default();
        if (user.ends_with('*') && user != "*") || user.starts_with(USER_PREFIX) {
            return Err(Useless::Principal(self.principal.clone()));
        }
        let is_legal = |it: &char| it.is_ascii_alphanumeric() || "._-*".contains(*it);
        match self.name.chars().find(|it| !is_legal(it)) {
            Some(odd) if self.resource == Resource::Topic as i8 => Err(Useless::Topic(odd.into())),
            _ => Ok(()),
        }
    }

    fn creation(&self) -> AclCreation {
        AclCreation::default()
            .with_resource_type(self.resource)
            .with_resource_name(text(&self.name))
            .with_resource_pattern_type(self.pattern)
            .with_principal(text(&self.principal))
            .with_host(text(&self.host))
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }

    /// The filter that matches this ACL and no other.
    fn filter(&self) -> DeleteAclsFilter {
        DeleteAclsFilter::default()
            .with_resource_type_filter(self.resource)
            .with_resource_name_filter(Some(text(&self.name)))
            .with_pattern_type_filter(self.pattern)
            .with_principal_filter(Some(text(&self.principal)))
            .with_host_filter(Some(text(&self.host)))
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }
}

/// The operations that a broker ever checks on a type of resource.
fn operations_on(resource: Resource) -> &'static [Operation] {
    use Operation::*;
    match resource {
        Resource::Topic => {
            &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, All]
        }
        Resource::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs, All],
        Resource::TransactionalId => &[Write, Describe, TwoPhaseCommit, All],
        Resource::Cluster => &[
            Create,
            Delete,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            All,
        ],
        Resource::DelegationToken => &[Describe, All],
        Resource::User => &[CreateTokens, DescribeTokens, All],
    }
}

fn describing_all() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

/// The first Deny for a group, if the cluster says that it would not enforce it.
pub async fn inactive_deny<'a, C: Cluster>(
    cluster: &C,
    acls: &'a [Acl],
) -> Result<Option<&'a Acl>, C::Error> {
    let denies_group = |it: &&Acl| it.permission == DENY && it.principal.starts_with(GROUP_PREFIX);
    let Some(deny) = acls.iter().find(denies_group) else { return Ok(None) };
    // An empty change makes the node catch up.
    cluster.request(None, DeleteAclsRequest::default()).await?;
    let request = describing_all().with_principal_filter(Some(text(&deny.principal)));
    let fields = cluster.request(None, request).await?.unknown_tagged_fields;
    Ok(fields.contains_key(&net::GROUP_ACLS_OFF_TAG).then_some(deny))
}

/// Whether a broker admits anonymous clients as super users, so that anybody can bypass the ACLs.
pub async fn exempt_anonymous<C: Cluster>(cluster: &C) -> Result<bool, C::Error> {
    let request = describing_all().with_principal_filter(Some(text("User:ANONYMOUS")));
    let fields = cluster.request(None, request).await?.unknown_tagged_fields;
    Ok(fields.contains_key(&net::ANONYMOUS_SUPER_USER_TAG))
}

/// Whether the caller has Alter on the cluster, which a change of ACLs needs.
pub async fn may_change<C: Cluster>(cluster: &C) -> Result<bool, C::Error> {
    let request =
        DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let response = cluster.request(None, request).await?;
    checked("the cluster", response.error_code, response.error_message.as_ref())?;
    Ok(response.cluster_authorized_operations & (1 << Operation::Alter as i8) != 0)
}

/// How many ACLs one request may delete in a cluster that has this many.
pub fn deleted_at_once(existing: usize) -> usize {
    (COMPARISONS_MAX / existing.max(1)).max(1)
}

/// All ACLs, sorted.
pub async fn list<C: Cluster>(cluster: &C) -> Result<Vec<Acl>, C::Error> {
    let response = cluster.request(None, describing_all()).await?;
    checked("the ACLs cannot be read", response.error_code, response.error_message.as_ref())?;
    let mut acls = Vec::new();
    for resource in &response.resources {
        acls.extend(resource.acls.iter().map(|grant| Acl {
            principal: grant.principal.to_string(),
            resource: resource.resource_type,
            name: resource.resource_name.to_string(),
            pattern: resource.pattern_type,
            permission: grant.permission_type,
            operation: grant.operation,
            host: grant.host.to_string(),
        }));
    }
    acls.sort();
    Ok(acls)
}

/// Returns the outcome for each ACL.
pub async fn create<C: Cluster>(
    cluster: &C,
    acls: &[Acl],
) -> Result<Vec<Result<(), Error>>, C::Error> {
    let request =
        CreateAclsRequest::default().with_creations(acls.iter().map(Acl::creation).collect());
    let mut results = cluster.request(None, request).await?.results.into_iter();
    let outcome = |acl: &Acl| {
        let what = format!("an ACL of `{}` on `{}` was not created", acl.principal, acl.name);
        let result = results.next().ok_or_else(|| Error::Missing(what.clone()))?;
        checked(&what, result.error_code, result.error_message.as_ref())
    };
    Ok(acls.iter().map(outcome).collect())
}

/// Deletes exactly these ACLs, and returns for each whether it has existed.
pub async fn delete<C: Cluster>(
    cluster: &C,
    acls: &[Acl],
) -> Result<Vec<Result<bool, Error>>, C::Error> {
    let request = DeleteAclsRequest::default().with_filters(acls.iter().map(Acl::filter).collect());
    let mut results = cluster.request(None, request).await?.filter_results.into_iter();
    let outcome = |acl: &Acl| {
        let what = format!("an ACL of `{}` on `{}` was not deleted", acl.principal, acl.name);
        let result = results.next().ok_or_else(|| Error::Missing(what.clone()))?;
        checked(&what, result.error_code, result.error_message.as_ref())?;
        let found = &result.matching_acls;
        found.iter().try_for_each(|it| checked(&what, it.error_code, it.error_message.as_ref()))?;
        Ok(!found.is_empty())
    };
    Ok(acls.iter().map(outcome).collect())
}
