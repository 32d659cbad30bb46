//! DescribeAcls, CreateAcls and DeleteAcls (keys 29 to 31), versions 1 to 3. KIP-140, KIP-290.
//!
//! Departures: everything that is invalid gets INVALID_REQUEST, and so does a host name, which would
//! never match. An ACL that several filters delete is listed for the first one.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter as Filter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use metadata::access::{Acl, Change, Grant, Host, Operation, Resource, CLUSTER_NAME};
use net::{ConnectionContext, ErrorCode, StrBytes};

use super::{carry_out, code_and_message, invalid, newest_image, Planned};
use crate::api::errors::Refusal;
use crate::api::names::text;
use crate::api::steps;
use crate::api::Admin;

/// In each field of a filter.
const ANY: i8 = 1;
/// Types of patterns.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
/// How many pairs of a filter and an ACL one request may compare.
const COMPARISONS_MAX: usize = 20_000_000;
/// Types of permissions.
const DENY: i8 = 2;
const ALLOW: i8 = 3;

pub(in crate::api) async fn describe<A: Admin>(
    admin: &A,
    request: &DescribeAclsRequest,
) -> DescribeAclsResponse {
    let filter = Filter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter.clone())
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter.clone())
        .with_host_filter(request.host_filter.clone())
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let (code, message) = code_and_message(&enabled(admin).and_then(|()| check(&filter)));
    let mut response =
        DescribeAclsResponse::default().with_error_code(code).with_error_message(message);
    if code != 0 {
        return response;
    }
    if !admin.image().policy().matches_groups {
        response.unknown_tagged_fields.insert(net::GROUP_ACLS_OFF_TAG, Default::default());
    }
    if admin.admits_anonymous_super_users() {
        response.unknown_tagged_fields.insert(net::ANONYMOUS_SUPER_USER_TAG, Default::default());
    }
    let mut found = candidates(admin, &admin.image(), std::slice::from_ref(&filter)).await;
    found.retain(|acl| matches(&filter, acl));
    let is_same =
        |a: &Acl, b: &Acl| (a.resource, a.is_prefix, &a.name) == (b.resource, b.is_prefix, &b.name);
    let resources = found.chunk_by(is_same).map(|acls| {
        let grants = acls.iter().map(|acl| {
            AclDescription::default()
                .with_principal(text(&acl.grant.principal))
                .with_host(text(acl.grant.host.text()))
                .with_operation(acl.grant.operation as i8)
                .with_permission_type(permission(acl))
        });
        DescribeAclsResource::default()
            .with_resource_type(acls[0].resource as i8)
            .with_resource_name(text(&acls[0].name))
            .with_pattern_type(pattern(&acls[0]))
            .with_acls(grants.collect())
    });
    response.with_resources(steps::collect(admin, resources, |resource| resource.acls.len()).await)
}

pub(crate) async fn create<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    request: &CreateAclsRequest,
) -> CreateAclsResponse {
    let plan = |creation| enabled(admin).and_then(|()| Ok(vec![Change::AddAcl(parse(creation)?)]));
    let mut items: Vec<Planned> = request.creations.iter().map(plan).collect();
    carry_out(admin, context, &mut items).await;
    let results = items.iter().map(code_and_message).map(|(code, message)| {
        AclCreationResult::default().with_error_code(code).with_error_message(message)
    });
    CreateAclsResponse::default().with_results(results.collect())
}

pub(crate) async fn delete<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    request: &DeleteAclsRequest,
) -> DeleteAclsResponse {
    let mut left: Result<Vec<Acl>, Refusal> = match enabled(admin) {
        Ok(()) => match newest_image(admin).await {
            Ok(image) => Ok(candidates(admin, &image, &request.filters).await),
            Err(refusal) => Err(refusal),
        },
        Err(refusal) => Err(refusal),
    };
    let steps_each = 1 + left.as_ref().map_or(0, Vec::len) / 64;
    let mut comparisons = 0;
    let plan = |filter| {
        let left = left.as_mut().map_err(|refusal| refusal.clone())?;
        check(filter)?;
        comparisons += left.len();
        if comparisons > COMPARISONS_MAX {
            return Err(invalid(
                "The request has too many filters for the number of ACLs; send fewer filters at a time.",
            ));
        }
        Ok(left.extract_if(.., |acl| matches(filter, acl)).map(Change::RemoveAcl).collect())
    };
    let mut items: Vec<Planned> =
        steps::collect(admin, request.filters.iter().map(plan), |_| steps_each).await;
    carry_out(admin, context, &mut items).await;
    let results = items.iter().map(|item| {
        let (code, message) = code_and_message(item);
        DeleteAclsFilterResult::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_matching_acls(item.iter().flatten().filter_map(deleted).collect())
    });
    DeleteAclsResponse::default().with_filter_results(results.collect())
}

fn deleted(change: &Change) -> Option<DeleteAclsMatchingAcl> {
    let Change::RemoveAcl(acl) = change else { return None };
    let shown = DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource as i8)
        .with_resource_name(text(&acl.name))
        .with_pattern_type(pattern(acl))
        .with_principal(text(&acl.grant.principal))
        .with_host(text(acl.grant.host.text()))
        .with_operation(acl.grant.operation as i8)
        .with_permission_type(permission(acl));
    Some(shown)
}

fn enabled<A: Admin>(admin: &A) -> Result<(), Refusal> {
    let message = "No Authorizer is configured on the broker";
    admin.has_acls().then_some(()).ok_or_else(|| Refusal::new(ErrorCode::SecurityDisabled, message))
}

fn parse(creation: &AclCreation) -> Result<Acl, Refusal> {
    let (name, principal) = (creation.resource_name.to_string(), creation.principal.to_string());
    let known =
        Resource::from_code(creation.resource_type).zip(Operation::from_code(creation.operation));
    let (pattern, permission) = (creation.resource_pattern_type, creation.permission_type);
    let (Some((resource, operation)), LITERAL | PREFIXED, DENY | ALLOW) =
        (known, pattern, permission)
    else {
        return Err(invalid(
            "An ACL needs one resource type, pattern type, operation and permission.",
        ));
    };
    if name.is_empty() {
        return Err(invalid("Invalid empty resource name"));
    }
    if resource == Resource::Cluster && name != CLUSTER_NAME {
        return Err(invalid("The only valid name for the CLUSTER resource is kafka-cluster"));
    }
    if !principal.contains(':') {
        return Err(invalid("Write the principal as User:NAME."));
    }
    let host = Host::parse(&creation.host)
        .ok_or_else(|| invalid("Write the host as an IP address, a CIDR block, or *."))?;
    let grant = Grant { principal, host, operation, allows: permission == ALLOW };
    Ok(Acl { resource, is_prefix: pattern == PREFIXED, name, grant })
}

fn check(filter: &Filter) -> Result<(), Refusal> {
    let (resource, operation) = (filter.resource_type_filter, filter.operation);
    let is_known = (resource == ANY || Resource::from_code(resource).is_some())
        && (operation == ANY || Operation::from_code(operation).is_some())
        && (ANY..=PREFIXED).contains(&filter.pattern_type_filter)
        && (ANY..=ALLOW).contains(&filter.permission_type);
    is_known.then_some(()).ok_or_else(|| invalid("The filter contains an unknown element."))
}

/// The ACLs that these filters may match, in sorted order. Tools that manage single ACLs name their resources.
async fn candidates<A: Admin>(admin: &A, image: &metadata::Image, filters: &[Filter]) -> Vec<Acl> {
    let acls = &image.access().acls;
    let names = filters.iter().map(|filter| {
        filter.resource_name_filter.as_deref().filter(|_| filter.pattern_type_filter != MATCH)
    });
    match names.collect() {
        Some(names) => steps::collect(admin, acls.named(&names), |_| 1).await,
        None => steps::collect(admin, acls.iter(), |_| 1).await,
    }
}

fn matches(filter: &Filter, acl: &Acl) -> bool {
    let is_code = |wanted, code| wanted == ANY || wanted == code;
    let is_text =
        |wanted: &Option<StrBytes>, text: &str| wanted.as_deref().is_none_or(|it| it == text);
    let name = &filter.resource_name_filter;
    let has_pattern = match filter.pattern_type_filter {
        MATCH => name.as_deref().is_none_or(|name| acl.applies_to(name)),
        wanted => is_code(wanted, pattern(acl)) && is_text(name, &acl.name),
    };
    has_pattern
        && is_code(filter.resource_type_filter, acl.resource as i8)
        && is_code(filter.operation, acl.grant.operation as i8)
        && is_code(filter.permission_type, permission(acl))
        && is_text(&filter.principal_filter, &acl.grant.principal)
        && is_text(&filter.host_filter, acl.grant.host.text())
}

fn pattern(acl: &Acl) -> i8 {
    if acl.is_prefix {
        PREFIXED
    } else {
        LITERAL
    }
}

fn permission(acl: &Acl) -> i8 {
    if acl.grant.allows {
        ALLOW
    } else {
        DENY
    }
}
