//! `/acls`: lists, creates and deletes ACLs, one at a time.
//!
//! A deletion names every field, so it never removes more than one ACL.

use admin::acls::{self, Acl, Useless, ALLOW, DENY, LITERAL, PREFIXED};
use admin::names::{self, USER_PREFIX};
use net::{ApiKey, ErrorCode};
use serde::Deserialize;
use serde_json::json;
use shards::metadata::access::{Operation, Resource, CLUSTER_NAME, GROUP_PREFIX};

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::{only, Error, Result};
use crate::http::reply::Reply;

/// The name of each of Kafka's numbers in a field.
type Names = fn(i8) -> Option<String>;

const RESOURCES: Names = |code| Resource::from_code(code).map(|it| format!("{it:?}"));
const OPERATIONS: Names = |code| Operation::from_code(code).map(|it| format!("{it:?}"));
const PATTERNS: Names = |code| named(code, [(LITERAL, "Literal"), (PREFIXED, "Prefixed")]);
const PERMISSIONS: Names = |code| named(code, [(DENY, "Deny"), (ALLOW, "Allow")]);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    principal: String,
    host: String,
    resource_type: String,
    resource_name: String,
    pattern: String,
    operation: String,
    permission: String,
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let paging = Paging::of(&call.query)?;
    let mut all = acls::list(&call.client).await?;
    all.retain(|acl| {
        paging.matches(&acl.principal)
            || paging.matches(&acl.name)
            || paging.also_matches(&acl.host)
    });
    let items = paging.cut(&all).map(|acl| {
        json!({
            "principal": acl.principal,
            "host": acl.host,
            "resource_type": RESOURCES(acl.resource),
            "resource_name": acl.name,
            "pattern": PATTERNS(acl.pattern),
            "operation": OPERATIONS(acl.operation),
            "permission": PERMISSIONS(acl.permission),
        })
    });
    Ok(page(all.len(), items, Vec::new()))
}

pub(crate) async fn create(call: Call) -> Result<Reply> {
    let acl = meant(read(&call).await?)?;
    let matches_groups = call.console.broker.image().policy().matches_groups;
    if !(acl.principal.starts_with(USER_PREFIX)
        || matches_groups && acl.principal.starts_with(GROUP_PREFIX))
    {
        return Err(Error::invalid("This principal would match no client. Write User:NAME, or Group:NAME after `chronik-server security group-acls on`."));
    }
    acl.check_new(!acl.name.ends_with('*')).map_err(|useless| {
        let remedy = match useless {
            Useless::Name(error) => return error.into(),
            Useless::Host(_) => {
                "Write an address such as 10.0.0.7, a block such as 10.0.0.0/8, or *"
            }
            Useless::Star(_) => {
                "Use the pattern Prefixed without a star, or a literal * alone for all names"
            }
            Useless::Topic(_) => "Name one topic in each ACL",
            Useless::Principal(_) => "Write User:NAME for one user, or User:* for all",
            Useless::Operation(_) => "Choose one of them",
        };
        Error::invalid(format!(
            "The ACL would never apply: {:.500}. {remedy}.",
            useless.to_string()
        ))
    })?;
    only(acls::create(&call.client, &[acl]).await?)??;
    Ok(Reply::done())
}

pub(crate) async fn delete(call: Call) -> Result<Reply> {
    let written = read(&call).await?;
    let corrected = meant(written.clone()).ok().filter(|it| *it != written);
    for acl in [written].into_iter().chain(corrected) {
        if only(acls::delete(&call.client, &[acl]).await?)?? {
            return Ok(Reply::done());
        }
    }
    Err(Error::from(ErrorCode::ResourceNotFound).saying("There is no such ACL."))
}

pub(crate) async fn explain(call: Call) -> Result<Reply> {
    call.require(ApiKey::DescribeAcls, Resource::Cluster, CLUSTER_NAME)?;
    let [user, operation, resource_type, resource_name, host, groups] =
        ["user", "operation", "resource_type", "resource_name", "host", "groups"]
            .map(|key| call.query.text(key).unwrap_or_default());
    let request =
        shards::api::ExplainRequest { user, operation, resource_type, resource_name, host, groups };
    let explanation =
        shards::api::explain(&call.console.broker, &request).map_err(Error::invalid)?;
    Ok(Reply::json(&json!(explanation)))
}

async fn read(call: &Call) -> Result<Acl> {
    let acl: Written = call.json().await?;
    Ok(Acl {
        resource: code("resource_type", &acl.resource_type, RESOURCES)?,
        pattern: code("pattern", &acl.pattern, PATTERNS)?,
        operation: code("operation", &acl.operation, OPERATIONS)?,
        permission: code("permission", &acl.permission, PERMISSIONS)?,
        principal: acl.principal,
        name: acl.resource_name,
        host: acl.host,
    })
}

/// Reads the names as `acl create` reads its flags.
fn meant(acl: Acl) -> Result<Acl> {
    let name = match Resource::from_code(acl.resource) {
        Some(Resource::Topic) => names::name(acl.name.trim())?,
        Some(Resource::User) => names::owner(&acl.name)?,
        _ => names::name(&acl.name)?,
    };
    Ok(Acl {
        principal: names::principal(&acl.principal)?,
        name,
        host: acl.host.trim().into(),
        ..acl
    })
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
