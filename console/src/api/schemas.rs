//! `/subjects`: a read-only view of this node's schema registry, and its conversions of records.
//!
//! Every request goes to the registry in the name of the caller, so its ACLs apply. A binary without
//! the registry behaves like a node on which it is switched off.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{json, Value};

use super::paging::{page, Paging};
use super::Call;
use crate::error::{Error, Result};
use crate::http::reply::Reply;

/// The subjects of a page that are looked up at once.
const LOOKUPS_MAX: usize = 10;

/// Takes a subject, a key or value, and the header that may name its schema. If either names one,
/// it returns the schema's id, the JSON or why there is none, and whether it has no space for further
/// schemas. For plain threads only.
pub(crate) type Decoder = Box<dyn FnMut(&str, &[u8], Option<&[u8]>) -> Option<Outcome> + Send>;
pub(crate) type Outcome = (Option<i32>, std::result::Result<String, String>, bool);

/// Takes JSON. The message of its error follows the words "the value". For plain threads only.
pub(crate) type Encoder = Box<dyn Fn(&[u8]) -> Result<Vec<u8>> + Send>;

#[derive(Deserialize, Serialize)]
struct Version {
    #[serde(rename(deserialize = "subject"))]
    name: String,
    version: i32,
    id: i32,
    #[serde(rename(deserialize = "schemaType"))]
    format: String,
    schema: String,
    #[serde(default)]
    references: Vec<Value>,
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let (paging, all) = (Paging::of(&call.query)?, get(&call, "/subjects", "").await?);
    let select = move || {
        let mut all: Vec<String> = parsed(&all)?;
        all.retain(|name| paging.matches(name));
        Ok::<_, Error>((all.len(), Vec::from_iter(paging.cut(all))))
    };
    let ((total, names), mut items) = (call.console.aside(select).await??, Vec::new());
    for names in names.chunks(LOOKUPS_MAX) {
        for latest in rt::join_all(names.iter().map(|name| version(&call, name, -1))).await {
            match latest {
                Ok(Version { name, version, id, format, .. }) => items
                    .push(json!({ "name": name, "version": version, "id": id, "format": format })),
                // It was deleted meanwhile.
                Err(error) if error.status == 404 => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(page(total, items.into_iter(), Vec::new()))
}

pub(crate) async fn describe(call: Call) -> Result<Reply> {
    let (number, name) = (call.query.number("version", 1..=i32::MAX.into())?, encoded(&call.name));
    let version = version(&call, &call.name, number.unwrap_or(-1)).await?;
    let versions = get(&call, &format!("/subjects/{name}/versions"), "").await?;
    let config = get(&call, &format!("/config/{name}"), "defaultToGlobal=true").await?;
    let reply = move || {
        let mut all = json!(version);
        all["versions"] = parsed(&versions)?;
        all["compatibility"] = parsed::<Value>(&config)?["compatibilityLevel"].take();
        Ok(Reply::json(&all))
    };
    call.console.aside(reply).await?
}

/// The number -1 stands for the latest version.
async fn version(call: &Call, subject: &str, number: i64) -> Result<Version> {
    let body = get(call, &format!("/subjects/{}/versions/{number}", encoded(subject)), "").await?;
    call.console.aside(move || parsed(&body)).await?
}

fn encoded(name: &str) -> String {
    name.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

fn parsed<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|_| Error::malformed_response())
}

#[cfg_attr(not(feature = "schema-registry"), expect(unused_variables))]
async fn get(call: &Call, path: &str, query: &str) -> Result<Bytes> {
    #[cfg(feature = "schema-registry")]
    if let Some(service) = registry::Service::of(&call.console.broker) {
        let response =
            service.respond(call.registry_request("GET", path, query, Bytes::new())).await;
        let error = match response.status {
            200 => return Ok(response.body),
            403 => Error::from(net::ErrorCode::TopicAuthorizationFailed),
            404 => Error::new(404, "UNKNOWN_SUBJECT_OR_VERSION", ""),
            500.. => Error::unavailable(""),
            _ => Error::invalid(""),
        };
        let body: Value = parsed(&response.body)?;
        return Err(error.saying(body["message"].as_str().unwrap_or_default()));
    }
    Err(no_registry())
}

fn no_registry() -> Error {
    let text = "This node has no schema registry. Set schema_registry_port, and restart it.";
    Error::new(409, "NO_SCHEMA_REGISTRY", text)
}

/// For the latest version of a subject. `message` names a Protobuf message.
#[cfg_attr(not(feature = "schema-registry"), expect(unused_variables))]
pub(crate) async fn encoder(
    call: &Call,
    subject: &str,
    message: Option<String>,
) -> Result<Encoder> {
    #[cfg(feature = "schema-registry")]
    if let Some(service) = registry::Service::of(&call.console.broker) {
        let Version { name, version, .. } = version(call, subject, -1).await?;
        let (decoder, named) =
            (service.decoder(&call.context), format!("version {version} of subject {name}"));
        let encoder = call.console.aside(move || decoder.encoder(&name, version)).await?;
        let encoder = encoder
            .map_err(|why| Error::invalid(format!("The {named} cannot be used: {}", why.0)))?;
        return Ok(Box::new(move |json| {
            let mismatch = |why: registry::Unencodable| {
                Error::invalid(format!("does not match {named}: {:.1000}", why.0))
            };
            encoder.encode(json, message.as_deref()).map_err(mismatch)
        }));
    }
    Err(no_registry())
}

/// None on a node without the registry. If `_schemas` has no leader, it knows only the older schemas.
#[cfg_attr(not(feature = "schema-registry"), expect(unused_variables))]
pub(crate) async fn decoder(call: &Call) -> Option<Decoder> {
    #[cfg(feature = "schema-registry")]
    if let Some(service) = registry::Service::of(&call.console.broker) {
        service.refresh(std::time::Duration::from_millis(500)).await;
        let mut decoder = service.decoder(&call.context);
        return Some(Box::new(move |subject, data, header| {
            decoder
                .decode(subject, data, header)
                .map(|it| (it.schema_id, it.json, decoder.is_full()))
        }));
    }
    None
}
