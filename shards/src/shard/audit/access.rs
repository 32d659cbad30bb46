//! The changes of users, ACLs, quotas and tokens as events and text lines of the audit log. No secret is in one. Pure.

use metadata::access::{Change, QuotaEntity, QuotaName, Rate, Resource};
use net::audit::{json, Event};
use security::sasl::Mechanism;

use super::text::{described, listed, quoted};

/// The type of a resource in an event.
pub(crate) fn type_of(resource: Resource) -> &'static str {
    match resource {
        Resource::Topic => "topic",
        Resource::Group => "group",
        Resource::Cluster => "cluster",
        Resource::TransactionalId => "transactional_id",
        Resource::DelegationToken => "delegation_token",
        Resource::User => "user",
    }
}

pub(crate) fn event(change: &Change) -> Event {
    let of_user = |action, user, hash| {
        Event::new(action)
            .on("user", user)
            .with(json!({ "mechanism": Mechanism::Scram(hash).name() }))
    };
    match change {
        Change::AddAcl(acl) | Change::RemoveAcl(acl) => {
            let action =
                if matches!(change, Change::AddAcl(_)) { "CreateAcls" } else { "DeleteAcls" };
            Event::new(action).on(type_of(acl.resource), &acl.name).with(json!({
                "pattern": if acl.is_prefix { "prefixed" } else { "literal" },
                "principal": acl.grant.principal,
                "host": acl.grant.host.text(),
                "operation": format!("{:?}", acl.grant.operation),
                "permission": if acl.grant.allows { "allow" } else { "deny" },
            }))
        }
        Change::SetCredential(user, it) => of_user("SetPassword", user, it.hash),
        Change::RemoveCredential(user, hash) => of_user("DeletePassword", user, *hash),
        Change::AddFirstUser(user, _) => Event::new("SetPassword").on("user", user),
        Change::SetDecoyKey(_) => Event::new("SetDecoyKey"),
        Change::SetQuota(entity, rate, limit) => {
            let name = |name: &QuotaName| match name {
                QuotaName::Exact(name) => json!(name),
                QuotaName::Default => json!({ "default": true }),
                QuotaName::Absent => json!(null),
            };
            Event::new("AlterClientQuotas").with(json!({
                "user": name(&entity.user),
                "client_id": name(&entity.client_id),
                "ip": name(&entity.ip),
                "quota": quota_key(*rate),
                "limit": limit.map(|it| it.per_second()),
            }))
        }
        Change::AddToken(id, token) => Event::new("CreateDelegationToken")
            .on("delegation_token", id)
            .with(json!({ "owner": token.owner, "expires_ms": token.expires_ms })),
        Change::ExpireToken(id, expires_ms) => Event::new("ExpireDelegationToken")
            .on("delegation_token", id)
            .with(json!({ "expires_ms": expires_ms })),
    }
}

/// The line of the text log. It begins with the action of the event.
pub(crate) fn text(change: &Change) -> String {
    let mechanism = |hash| Mechanism::Scram(hash).name();
    let line = match change {
        Change::AddAcl(acl) => format!("CreateAcls {acl} ({})", type_of(acl.resource)),
        Change::RemoveAcl(acl) => format!("DeleteAcls {acl} ({})", type_of(acl.resource)),
        Change::SetCredential(user, it) => {
            format!("SetPassword {} ({})", quoted(user), mechanism(it.hash))
        }
        Change::RemoveCredential(user, hash) => {
            format!("DeletePassword {} ({})", quoted(user), mechanism(*hash))
        }
        Change::AddFirstUser(user, _) => format!("SetPassword {}", quoted(user)),
        Change::SetDecoyKey(_) => "SetDecoyKey".to_owned(),
        Change::SetQuota(entity, rate, limit) => {
            let change = match limit {
                Some(limit) => format!("set {}={}", quota_key(*rate), limit.per_second()),
                None => format!("delete {}", quota_key(*rate)),
            };
            format!("AlterClientQuotas of {}: {change}", entity_text(entity))
        }
        Change::AddToken(id, token) => format!(
            "CreateDelegationToken {} for {}, requested by {}, expires at {} ms, at most until {} ms, \
             renewers: {}",
            quoted(id),
            quoted(&token.owner),
            quoted(&token.requester),
            token.expires_ms,
            token.max_ms,
            listed(token.renewers.iter().map(|it| quoted(it))),
        ),
        Change::ExpireToken(id, Some(expires_ms)) => {
            format!("ExpireDelegationToken {} at {expires_ms} ms", quoted(id))
        }
        Change::ExpireToken(id, None) => format!("ExpireDelegationToken {} now", quoted(id)),
    };
    described(&line)
}

fn entity_text(QuotaEntity { user, client_id, ip }: &QuotaEntity) -> String {
    let parts = [("user", user), ("client id", client_id), ("ip", ip)];
    let parts = parts.into_iter().filter_map(|(kind, name)| match name {
        QuotaName::Exact(name) => Some(format!("{kind} {}", quoted(name))),
        QuotaName::Default => Some(format!("default {kind}")),
        QuotaName::Absent => None,
    });
    listed(parts).to_string()
}

/// Kafka's name of a quota.
pub(crate) fn quota_key(rate: Rate) -> &'static str {
    match rate {
        Rate::Produce => "producer_byte_rate",
        Rate::Fetch => "consumer_byte_rate",
        Rate::Mutations => "controller_mutation_rate",
        Rate::Connections => "connection_creation_rate",
        Rate::RequestTime => "request_percentage",
    }
}
