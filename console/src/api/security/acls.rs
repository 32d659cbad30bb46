//! `/acls`: lists, creates and deletes ACLs, one at a time.
//!
//! A deletion names every field, so it never removes more than one ACL.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use net::ErrorCode;
use serde::Deserialize;
use serde_json::json;
use shards::metadata::access::{Operation, Resource};

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::{checked, only, Error, Result};
use crate::http::reply::Reply;
use crate::kafka::text;

/// In each field of a filter.
const ANY: i8 = 1;

/// The name of each of Kafka's numbers in a field.
type Names = fn(i8) -> Option<String>;

const RESOURCES: Names = |code| Resource::from_code(code).map(|it| format!("{it:?}"));
const OPERATIONS: Names = |code| Operation::from_code(code).map(|it| format!("{it:?}"));
const PATTERNS: Names = |code| named(code, [(3, "Literal"), (4, "Prefixed")]);
const PERMISSIONS: Names = |code| named(code, [(2, "Deny"), (3, "Allow")]);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Acl {
    principal: String,
    host: String,
    resource_type: String,
    resource_name: String,
    pattern: String,
    operation: String,
    permission: String,
}

pub async fn list(call: Call) -> Result<Reply> {
    let paging = Paging::of(&call.query)?;
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(ANY)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let answer = call.send(request).await?;
    checked(answer.error_code, &answer.error_message)?;
    let all = answer.resources.iter().flat_map(|on| on.acls.iter().map(move |acl| (on, acl)));
    let wanted =
        all.filter(|(on, acl)| paging.matches(&acl.principal) || paging.matches(&on.resource_name));
    let rows = Vec::from_iter(wanted.enumerate().map(|(at, it)| ((&it.1.principal, at), it)));
    let total = rows.len();
    let items = paging.sorted(rows).map(|(on, acl)| {
        json!({
            "principal": acl.principal.as_str(),
            "host": acl.host.as_str(),
            "resource_type": RESOURCES(on.resource_type),
            "resource_name": on.resource_name.as_str(),
            "pattern": PATTERNS(on.pattern_type),
            "operation": OPERATIONS(acl.operation),
            "permission": PERMISSIONS(acl.permission_type),
        })
    });
    Ok(page(total, items, Vec::new()))
}

pub async fn create(call: Call) -> Result<Reply> {
    let request = CreateAclsRequest::default().with_creations(vec![read(&call).await?]);
    let result = only(call.send(request).await?.results)?;
    checked(result.error_code, &result.error_message).map(|()| Reply::done())
}

pub async fn delete(call: Call) -> Result<Reply> {
    let acl = read(&call).await?;
    let filter = DeleteAclsFilter::default()
        .with_principal_filter(Some(acl.principal))
        .with_host_filter(Some(acl.host))
        .with_resource_type_filter(acl.resource_type)
        .with_resource_name_filter(Some(acl.resource_name))
        .with_pattern_type_filter(acl.resource_pattern_type)
        .with_operation(acl.operation)
        .with_permission_type(acl.permission_type);
    let answer = call.send(DeleteAclsRequest::default().with_filters(vec![filter])).await?;
    let result = only(answer.filter_results)?;
    checked(result.error_code, &result.error_message)?;
    match result.matching_acls.is_empty() {
        true => Err(Error::from(ErrorCode::ResourceNotFound).saying("There is no such ACL.")),
        false => Ok(Reply::done()),
    }
}

async fn read(call: &Call) -> Result<AclCreation> {
    let acl: Acl = call.json().await?;
    Ok(AclCreation::default()
        .with_principal(text(&acl.principal))
        .with_host(text(&acl.host))
        .with_resource_type(code("resource_type", &acl.resource_type, RESOURCES)?)
        .with_resource_name(text(&acl.resource_name))
        .with_resource_pattern_type(code("pattern", &acl.pattern, PATTERNS)?)
        .with_operation(code("operation", &acl.operation, OPERATIONS)?)
        .with_permission_type(code("permission", &acl.permission, PERMISSIONS)?))
}

fn code(field: &str, name: &str, names: Names) -> Result<i8> {
    let is_meant = |code: &i8| names(*code).is_some_and(|it| it.eq_ignore_ascii_case(name));
    (0..i8::MAX).find(is_meant).ok_or_else(|| {
        let known = Vec::from_iter((0..i8::MAX).filter_map(names));
        Error::invalid(format!("{field} takes one of {}.", known.join(", ")))
    })
}

fn named(code: i8, names: [(i8, &str); 2]) -> Option<String> {
    names.into_iter().find(|(known, _)| *known == code).map(|(_, name)| name.to_owned())
}
