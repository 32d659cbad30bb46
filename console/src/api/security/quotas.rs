//! `/quotas`: lists, sets and removes the quotas of users, client ids and addresses (KIP-546).
//!
//! The broker's handler checks all names and values.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use serde::Deserialize;
use serde_json::{json, Value};

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::{checked, only, Result};
use crate::http::json::Object;
use crate::http::reply::Reply;
use crate::kafka::text;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    entity: Vec<Object<Part>>,
    values: BTreeMap<String, Option<f64>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part {
    r#type: String,
    /// A forgotten name must not set the quota of everybody, so null must be written.
    #[serde(deserialize_with = "Option::deserialize")]
    name: Option<String>,
}

pub async fn list(call: Call) -> Result<Reply> {
    let paging = Paging::of(&call.query)?;
    let answer = call.send(DescribeClientQuotasRequest::default()).await?;
    checked(answer.error_code, &answer.error_message)?;
    let mut entries = answer.entries.unwrap_or_default();
    entries.retain(|entry| {
        entry.entity.iter().any(|it| paging.matches(it.entity_name.as_deref().unwrap_or("default")))
    });
    let items = paging.cut(&entries).map(|entry| {
        let parts = entry.entity.iter();
        let parts = parts.map(
            |it| json!({ "type": it.entity_type.as_str(), "name": it.entity_name.as_deref() }),
        );
        let values = entry.values.iter().map(|it| (it.key.as_str(), it.value));
        json!({ "entity": parts.collect::<Value>(), "values": values.collect::<Value>() })
    });
    Ok(page(entries.len(), items, Vec::new()))
}

pub async fn change(call: Call) -> Result<Reply> {
    let Change { entity, values } = call.json().await?;
    let parts = entity.iter().map(|Object(it)| {
        EntityData::default()
            .with_entity_type(text(&it.r#type))
            .with_entity_name(it.name.as_deref().map(text))
    });
    let operations = values.iter().map(|(key, value)| {
        OpData::default()
            .with_key(text(key))
            .with_value(value.unwrap_or(0.0))
            .with_remove(value.is_none())
    });
    let entry = EntryData::default().with_entity(parts.collect()).with_ops(operations.collect());
    let answer = call.send(AlterClientQuotasRequest::default().with_entries(vec![entry])).await?;
    let result = only(answer.entries)?;
    checked(result.error_code, &result.error_message).map(|()| Reply::done())
}
