//! `/quotas`: lists, sets and removes the quotas of users, client ids and addresses (KIP-546).

use std::collections::BTreeMap;

use admin::quotas::{self, Useless};
use admin::rates::RATES;
use serde::Deserialize;
use serde_json::{json, Value};

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::{Error, Result};
use crate::http::json::{Given, Object};
use crate::http::reply::Reply;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    entity: Vec<Object<Part>>,
    values: BTreeMap<String, Option<Given<f64>>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part {
    r#type: String,
    /// A forgotten name must not set the quota of everybody, so null must be written.
    #[serde(deserialize_with = "Option::deserialize")]
    name: Option<String>,
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let paging = Paging::of(&call.query)?;
    let mut entries = quotas::list(&call.client).await?;
    entries.retain(|it| {
        it.entity.iter().any(|(_, name)| paging.matches(name.as_deref().unwrap_or("default")))
    });
    let items = paging.cut(&entries).map(|entry| {
        let parts = entry.entity.iter().map(|(kind, name)| json!({ "type": kind, "name": name }));
        json!({ "entity": parts.collect::<Value>(), "values": entry.limits })
    });
    Ok(page(entries.len(), items, Vec::new()))
}

pub(crate) async fn change(call: Call) -> Result<Reply> {
    let Change { entity, values } = call.json().await?;
    let entity = Vec::from_iter(entity.into_iter().map(|Object(it)| (it.r#type, it.name)));
    let limits = values
        .into_iter()
        .map(|(key, given)| Ok((key.clone(), given.map(|it| limit(&key, it)).transpose()?)));
    let limits = limits.collect::<Result<Vec<_>>>()?;
    // Whatever exists can be removed.
    if limits.iter().any(|(_, limit)| limit.is_some()) {
        check_new(&entity)?;
    }
    quotas::alter(&call.client, &entity, &limits).await.map(|()| Reply::done())
}

fn limit(key: &str, given: Given<f64>) -> Result<f64> {
    let text = match given {
        Given::Number(limit) => return Ok(limit),
        Given::Text(text) => text,
    };
    let rate = RATES.iter().find(|rate| rate.name == key);
    let rate = rate.ok_or_else(|| Error::invalid(format!("There is no quota {key:.100}.")))?;
    (rate.parse)(&text)
        .map_err(|error| Error::invalid(format!("{key}: {:.500}.", error.to_string())))
}

fn check_new(entity: &quotas::Entity) -> Result<()> {
    for (_, name) in entity.iter().filter(|(kind, _)| kind == "user") {
        name.as_deref().map(super::check_no_principal).transpose()?;
    }
    quotas::check_new_entity(entity).map_err(|useless| match useless {
        Useless::Name(error) => error.into(),
        Useless::Wildcard(_) => {
            Error::invalid(format!("{useless}: give no name to set the default for all."))
        }
    })
}
