//! DescribeClientQuotas and AlterClientQuotas (keys 48 and 49), versions 0 and 1. KIP-546.

use std::collections::BTreeMap;
use std::net::IpAddr;

use kafka_protocol::messages::alter_client_quotas_request::{EntryData as Entry, OpData};
use kafka_protocol::messages::{
    alter_client_quotas_response as altered, describe_client_quotas_response as described,
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};
use metadata::access::{Change, Limit, QuotaEntity, QuotaName, Rate};
use metadata::Image;
use net::{ConnectionContext, ErrorCode};

use super::{carry_out, code_and_message, invalid, Planned};
use crate::api::errors::Refusal;
use crate::api::names::text;
use crate::api::Admin;
use crate::shard::audit::access::quota_key as key;

/// How a component of a filter matches.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) fn describe(
    image: &Image,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let (code, message) = code_and_message(&check(request));
    let mut found = BTreeMap::<_, Vec<_>>::new();
    for ((entity, rate), limit) in &image.access().quotas {
        // An invalid filter may have any number of components.
        if code == 0 && matches(request, entity) {
            let value = described::ValueData::default().with_key(key(*rate).into());
            found.entry(entity).or_default().push(value.with_value(limit.per_second()));
        }
    }
    let entries = found.into_iter().map(|(entity, values)| {
        let parts = parts(entity).into_iter().filter_map(|(kind, name)| {
            let name = match name {
                QuotaName::Exact(name) => Some(text(name)),
                QuotaName::Default => None,
                QuotaName::Absent => return None,
            };
            Some(
                described::EntityData::default()
                    .with_entity_type(kind.into())
                    .with_entity_name(name),
            )
        });
        described::EntryData::default().with_entity(parts.collect()).with_values(values)
    });
    DescribeClientQuotasResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_entries((code == 0).then(|| entries.collect()))
}

pub(crate) async fn alter<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    request: &AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut items: Vec<_> = request.entries.iter().map(plan).collect();
    if !request.validate_only {
        carry_out(admin, context, &mut items).await;
    }
    let entries = request.entries.iter().zip(&items).map(|(entry, item)| {
        let (code, message) = code_and_message(item);
        altered::EntryData::default()
            .with_error_code(code)
            .with_error_message(message)
            .with_entity(echo(entry))
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

/// The entity of a request, as the response repeats it.
pub(crate) fn echo(entry: &Entry) -> Vec<altered::EntityData> {
    let parts = entry.entity.iter().cloned();
    parts
        .map(|it| {
            altered::EntityData::default()
                .with_entity_type(it.entity_type)
                .with_entity_name(it.entity_name)
        })
        .collect()
}

fn parts(entity: &QuotaEntity) -> [(&'static str, &QuotaName); 3] {
    [("user", &entity.user), ("client-id", &entity.client_id), ("ip", &entity.ip)]
}

fn check(request: &DescribeClientQuotasRequest) -> Result<(), Refusal> {
    for (at, component) in request.components.iter().enumerate() {
        let kind = component.entity_type.as_str();
        if kind.is_empty() {
            return Err(invalid("Invalid empty entity type."));
        }
        if !parts(&QuotaEntity::default()).iter().any(|(known, _)| *known == kind) {
            let message = format!("Unsupported entity type {kind:.100}");
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        if request.components[..at].iter().any(|earlier| *earlier.entity_type == *kind) {
            return Err(invalid(format!(
                "Entity type {kind} cannot appear more than once in the filter."
            )));
        }
        if kind == "ip" && request.components.len() > 1 {
            return Err(invalid("A filter for an ip cannot name a user or a client-id."));
        }
        if !matches!(
            (component.match_type, &component._match),
            (EXACT, Some(_)) | (DEFAULT | ANY, None)
        ) {
            return Err(invalid(
                "An exact match needs a name, and the other types must have none.",
            ));
        }
    }
    Ok(())
}

fn matches(request: &DescribeClientQuotasRequest, entity: &QuotaEntity) -> bool {
    parts(entity).into_iter().all(|(kind, name)| {
        let Some(wanted) = request.components.iter().find(|it| *it.entity_type == *kind) else {
            return !request.strict || *name == QuotaName::Absent;
        };
        match name {
            QuotaName::Absent => false,
            QuotaName::Default => wanted.match_type != EXACT,
            QuotaName::Exact(name) => {
                wanted.match_type == ANY || wanted._match.as_deref() == Some(name)
            }
        }
    })
}

fn plan(entry: &Entry) -> Planned {
    let mut entity = QuotaEntity::default();
    for part in &entry.entity {
        let slot = match part.entity_type.as_str() {
            "user" => &mut entity.user,
            "client-id" => &mut entity.client_id,
            "ip" => &mut entity.ip,
            _ => return Err(invalid("The entity type must be user, client-id or ip.")),
        };
        if *slot != QuotaName::Absent || part.entity_name.as_deref() == Some("") {
            return Err(invalid(
                "Each entity type needs one name that is not empty, or the default.",
            ));
        }
        *slot = part
            .entity_name
            .as_deref()
            .map_or(QuotaName::Default, |it| QuotaName::Exact(it.into()));
    }
    if entry.entity.is_empty() || (entity.ip != QuotaName::Absent && entry.entity.len() > 1) {
        return Err(invalid(
            "An entity is an ip, a user, a client-id, or a user with a client-id.",
        ));
    }
    if let QuotaName::Exact(name) = &mut entity.ip {
        let address: IpAddr = name.parse().map_err(|_| invalid("The ip must be an IP address."))?;
        *name = address.to_canonical().to_string();
    }
    entry.ops.iter().map(|operation| change(&entity, operation)).collect()
}

fn change(entity: &QuotaEntity, operation: &OpData) -> Result<Change, Refusal> {
    let is_address = entity.ip != QuotaName::Absent;
    let rates = Rate::ALL.into_iter().filter(|rate| (*rate == Rate::Connections) == is_address);
    let Some(rate) = rates.clone().find(|rate| *key(*rate) == *operation.key) else {
        let known: Vec<_> = rates.map(key).collect();
        return Err(invalid(format!(
            "This broker supports these quotas for the entity: {}.",
            known.join(", ")
        )));
    };
    let is_whole =
        matches!(rate, Rate::Mutations | Rate::RequestTime) || operation.value.fract() == 0.0;
    let limit = match Limit::new(operation.value) {
        _ if operation.remove => None,
        None => return Err(invalid(format!("Quota {} must be greater than 0", key(rate)))),
        Some(_) if !is_whole => {
            return Err(invalid(format!("{} cannot be a fractional value.", key(rate))))
        }
        limit => limit,
    };
    Ok(Change::SetQuota(entity.clone(), rate, limit))
}
