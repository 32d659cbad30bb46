//! Lists and changes the quotas of users, client ids and addresses (KIP-546).

use std::collections::BTreeMap;
use std::net::{AddrParseError, IpAddr};

use client::{checked, text, Cluster, Error};
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::names::{check_new, BadName};
use crate::only;

/// The clients to which a quota applies, as types and names. No name is the default, which gives every
/// name without a quota one of its own.
pub type Entity = [(String, Option<String>)];

/// New limits by the name of their rate. None removes one.
pub type Limits = [(String, Option<f64>)];

const UNCHANGED: &str = "the quota was not changed";

pub struct Quotas {
    pub entity: Vec<(String, Option<String>)>,
    pub limits: BTreeMap<String, f64>,
}

/// Why a new quota would never apply.
#[derive(Debug, thiserror::Error)]
pub enum Useless {
    #[error(transparent)]
    Name(#[from] BadName),
    #[error("a quota of `{0}` would apply only to that very name")]
    Wildcard(String),
}

pub fn check_new_entity(entity: &Entity) -> Result<(), Useless> {
    entity.iter().filter_map(|(_, name)| name.as_deref()).try_for_each(|name| match name {
        "*" | "<default>" => Err(Useless::Wildcard(name.to_owned())),
        _ => Ok(check_new(name)?),
    })
}

/// In the form in which the broker stores it.
pub fn address(text: &str) -> Result<String, AddrParseError> {
    let address: IpAddr = text.trim().trim_matches(['[', ']']).parse()?;
    Ok(address.to_canonical().to_string())
}

pub async fn list<C: Cluster>(cluster: &C) -> Result<Vec<Quotas>, C::Error> {
    let response = cluster.request(None, DescribeClientQuotasRequest::default()).await?;
    checked("the quotas cannot be read", response.error_code, response.error_message.as_ref())?;
    let entries = response.entries.unwrap_or_default().into_iter().map(|entry| {
        let parts = entry.entity.iter().map(|part| {
            // Kafka may spell an IPv6 address in another way.
            let spelled = |name: &str| {
                address(name)
                    .ok()
                    .filter(|_| part.entity_type.as_str() == "ip")
                    .unwrap_or(name.into())
            };
            (part.entity_type.to_string(), part.entity_name.as_deref().map(spelled))
        });
        let limits = entry.values.iter().map(|it| (it.key.to_string(), it.value));
        Quotas { entity: parts.collect(), limits: limits.collect() }
    });
    Ok(entries.collect())
}

/// Sets these limits, or removes those that are None. The others stay.
pub async fn alter<C: Cluster>(
    cluster: &C,
    entity: &Entity,
    limits: &Limits,
) -> Result<(), C::Error> {
    Ok(only(UNCHANGED, alter_each(cluster, &[(entity, limits)], false).await?)??)
}

/// The same for several entities, with one request. The outcomes are in their order.
pub async fn alter_each<C: Cluster>(
    cluster: &C,
    all: &[(&Entity, &Limits)],
    only_checks: bool,
) -> Result<Vec<Result<(), Error>>, C::Error> {
    let part = |(kind, name): &(String, Option<String>)| {
        EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.as_deref().map(text))
    };
    let operation = |(key, limit): &(String, Option<f64>)| {
        OpData::default()
            .with_key(text(key))
            .with_value(limit.unwrap_or(0.0))
            .with_remove(limit.is_none())
    };
    let entry = |(entity, limits): &(&Entity, &Limits)| {
        EntryData::default()
            .with_entity(entity.iter().map(part).collect())
            .with_ops(limits.iter().map(operation).collect())
    };
    let request = AlterClientQuotasRequest::default()
        .with_entries(all.iter().map(entry).collect())
        .with_validate_only(only_checks);
    let results = cluster.request(None, request).await?.entries;
    // Kafka responds in any order.
    let by_entity = BTreeMap::from_iter(results.iter().map(|result| {
        let parts = result.entity.iter();
        let parts = parts.map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
        (BTreeMap::from_iter(parts), result)
    }));
    let outcome = |(entity, _): &(&Entity, &Limits)| {
        let parts = entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref()));
        let result = by_entity.get(&parts.collect()).ok_or(Error::Missing(UNCHANGED.into()))?;
        checked(UNCHANGED, result.error_code, result.error_message.as_ref())
    };
    Ok(all.iter().map(outcome).collect())
}
