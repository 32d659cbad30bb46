//! The table of the REST API, and what its handlers share. Pure.
//!
//! A handler reads the state and returns a response, with the records of its change if it has one. It holds the lock of
//! the state only briefly, and never while it parses a schema. A change that has seen two states is decided again anyway.

pub(crate) mod by_id;
mod candidate;
mod compatibility;
mod deletion;
mod registration;
mod settings;
mod subjects;
#[cfg(test)]
mod tests;

use std::sync::{Arc, PoisonError, RwLockReadGuard};

use bytes::Bytes;
use net::http::router;
use schemas::Schema;
use serde::de::DeserializeOwned;
use serde::Serialize;
use serde_json::{json, Value};
use shards::metadata::access::Operation;

use crate::error::{Code, Error, Result};
use crate::log::follower::Shared;
use crate::names::{self, Visible};
use crate::records::{Key, Record};
use crate::state::{Found, State, Versions};
use crate::stored::Stored;

#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub kind: Kind,
    /// On the topic of its subject. Routes without one filter what they return.
    pub needs: Option<Operation>,
    pub handler: fn(&Call) -> Result<Outcome>,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// It can succeed without catching up.
    ById,
    /// It can succeed if catching up has failed. Its handler applies the ACLs, because a reference
    /// grants access too.
    Version,
    Read,
    /// It parses schemas.
    Check,
    /// `is_repeatable`: a second execution gives the response of the first.
    Change {
        is_repeatable: bool,
    },
}

/// What the address of a request names.
#[derive(Clone, Default)]
pub(crate) struct Target {
    context: String,
    /// With its context. Empty for the whole registry.
    pub subject: String,
    /// A version, an id or a GUID.
    item: String,
    parameters: Vec<(String, String)>,
}

#[derive(Clone)]
pub(crate) struct Call {
    pub target: Arc<Target>,
    pub body: Bytes,
    pub state: Shared,
    pub freshness: Freshness,
    pub visible: Visible,
    /// Whether the caller may change the whole registry.
    pub is_admin: bool,
    /// Whether the caller may add a version to a subject that has one.
    pub may_evolve: bool,
    /// Names the log, for a change.
    pub origin: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    Current,
    Stale,
    /// Stale, and the handler fails with [`Code::Unavailable`] where it would wait or work long.
    OnShard,
}

#[derive(Default)]
pub(crate) struct Outcome {
    pub body: Bytes,
    pub records: Vec<Record>,
    /// For the audit log.
    pub summary: String,
    pub growth_bytes: usize,
    /// The handler has more records once these are appended.
    pub is_partial: bool,
}

pub(crate) fn find(method: &str, path: &str, query: &str) -> Result<(Route, Target)> {
    let not_utf8 = || Code::BadRequest.because("Encode the address in UTF-8.");
    let segments = path.split('/').filter(|it| !it.is_empty()).map(router::decoded);
    let segments = segments.collect::<Option<Vec<_>>>().ok_or_else(not_utf8)?;
    let segments = Vec::from_iter(segments.iter().map(String::as_str));
    let (context, rest) = match &segments[..] {
        ["contexts", context, rest @ ..] if !rest.is_empty() => (context.trim_matches(':'), rest),
        all => ("", all),
    };
    let method = if method == "HEAD" { "GET" } else { method };
    let (route, subject, item) = route(method, rest).ok_or_else(|| {
        Code::UnknownPath.because(format!("This registry has no route {method:.20} {path:.300}."))
    })?;
    let context = format!(".{}", context.strip_prefix('.').unwrap_or(context));
    let parameters = router::parameters(query).ok_or_else(not_utf8)?.into_iter();
    let parameters = parameters.map(|(name, value)| (name, value.unwrap_or_default())).collect();
    let subject = names::qualified(&context, subject);
    Ok((route, Target { context, subject, item: item.to_owned(), parameters }))
}

/// The route, and the subject and the item in its path.
fn route<'a>(method: &str, segments: &[&'a str]) -> Option<(Route, &'a str, &'a str)> {
    use Operation::{AlterConfigs, Delete, Describe, Write};
    type Handler = fn(&Call) -> Result<Outcome>;
    let open = |kind, handler: Handler| Route { kind, needs: None, handler };
    let of = |kind, needs, handler: Handler| Route { kind, needs: Some(needs), handler };
    let (read, check) = (|it| of(Kind::Read, Describe, it), |it| of(Kind::Check, Describe, it));
    let set = |needs, it| of(Kind::Change { is_repeatable: true }, needs, it);
    let delete = |needs, it| of(Kind::Change { is_repeatable: false }, needs, it);
    let scope = segments.get(1).copied().unwrap_or_default();
    Some(match (method, segments) {
        ("GET" | "POST", []) => (open(Kind::ById, |_| Outcome::of(json!({}))), "", ""),
        ("GET", ["schemas", "types"]) => (open(Kind::ById, subjects::types), "", ""),
        ("GET", ["contexts"]) => (open(Kind::Read, subjects::contexts), "", ""),
        ("GET", ["subjects"]) => (open(Kind::Read, subjects::list), "", ""),
        ("GET", ["schemas"]) => (open(Kind::Read, subjects::schemas), "", ""),
        ("GET", ["schemas", "ids", id]) => (open(Kind::ById, by_id::schema), "", id),
        ("GET", ["schemas", "guids", guid]) => (open(Kind::ById, by_id::schema_of_guid), "", guid),
        ("GET", ["schemas", "guids", guid, "ids"]) => (open(Kind::Read, by_id::ids), "", guid),
        ("GET", ["schemas", "ids", id, "schema"]) => (open(Kind::ById, by_id::text), "", id),
        ("GET", ["schemas", "ids", id, "subjects"]) => (open(Kind::Read, by_id::subjects), "", id),
        ("GET", ["schemas", "ids", id, "versions"]) => (open(Kind::Read, by_id::versions), "", id),
        ("GET", ["subjects", it, "versions"]) => (read(subjects::versions), it, ""),
        ("GET", ["subjects", it, "metadata"]) => (check(subjects::with_metadata), it, ""),
        ("GET", ["subjects", it, "versions", version]) => {
            (of(Kind::Version, Describe, subjects::version), it, version)
        }
        ("GET", ["subjects", it, "versions", version, "schema"]) => {
            (of(Kind::Version, Describe, subjects::text), it, version)
        }
        ("GET", ["subjects", it, "versions", version, "referencedby"]) => {
            (read(subjects::referrers), it, version)
        }
        ("POST", ["subjects", it]) => (check(registration::look_up), it, ""),
        ("POST", ["subjects", it, "versions"]) => (set(Write, registration::register), it, ""),
        ("DELETE", ["subjects", it]) => (delete(Delete, deletion::subject), it, ""),
        ("DELETE", ["subjects", it, "versions", version]) => {
            (delete(Delete, deletion::version), it, version)
        }
        ("POST", ["compatibility", "subjects", it, "versions"]) => {
            (check(compatibility::test), it, "")
        }
        ("POST", ["compatibility", "subjects", it, "versions", version]) => {
            (check(compatibility::test), it, version)
        }
        ("GET", ["config"] | ["config", _]) => (read(settings::config), scope, ""),
        ("PUT", ["config"] | ["config", _]) => (set(AlterConfigs, settings::set_config), scope, ""),
        ("DELETE", ["config"] | ["config", _]) => {
            (delete(AlterConfigs, settings::delete_config), scope, "")
        }
        ("GET", ["mode"] | ["mode", _]) => (read(settings::mode), scope, ""),
        ("PUT", ["mode"] | ["mode", _]) => (set(AlterConfigs, settings::set_mode), scope, ""),
        ("DELETE", ["mode"] | ["mode", _]) => {
            (delete(AlterConfigs, settings::delete_mode), scope, "")
        }
        _ => return None,
    })
}

impl Outcome {
    fn of(body: impl Serialize) -> Result<Outcome> {
        let body = serde_json::to_vec(&body).expect("all keys are strings").into();
        Ok(Outcome { body, ..Outcome::default() })
    }
}

impl Call {
    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn subject(&self) -> &str {
        &self.target.subject
    }

    fn shares_context(&self, subject: &str) -> bool {
        names::split(subject).0 == names::split(self.subject()).0
    }

    /// Tries a subject that the default context lacks in the other contexts. Clients that have
    /// found an id there ask for its subject and its references without a context.
    fn in_any_context<T>(&self, read: fn(&Call) -> Result<T>) -> Result<T> {
        const CONTEXTS_MAX: usize = 16;
        read(self).or_else(|error| {
            let state = self.state();
            if self.freshness != Freshness::Current || state.subjects.contains_key(self.subject()) {
                return Err(error);
            }
            let qualified = state.subjects.range(Arc::from(":.")..).map(|(it, _)| it);
            let qualified = qualified.take_while(|it| it.starts_with(":."));
            let namesakes = qualified.filter(|it| names::split(it).1 == self.subject());
            let namesakes = Vec::from_iter(namesakes.take(CONTEXTS_MAX).map(|it| it.to_string()));
            drop(state);
            let found = namesakes.into_iter().find_map(|subject| {
                let target = Arc::new(Target { subject, ..Target::clone(&self.target) });
                read(&Call { target, ..self.clone() }).ok()
            });
            found.ok_or(error)
        })
    }

    fn parameters<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.target.parameters.iter().filter(move |it| it.0 == name).map(|it| it.1.as_str())
    }

    fn flag(&self, name: &str) -> bool {
        self.parameters(name).any(|it| it.eq_ignore_ascii_case("true"))
    }

    fn page(&self, items: impl Iterator<Item = impl Serialize>) -> Result<Outcome> {
        Outcome::of(Vec::from_iter(self.window(items, usize::MAX)))
    }

    /// Applies `offset` and `limit`.
    fn window<T>(
        &self,
        items: impl Iterator<Item = T>,
        limit_max: usize,
    ) -> impl Iterator<Item = T> {
        let number = |name| self.parameters(name).next().and_then(|it| it.parse::<usize>().ok());
        let limit = number("limit").filter(|it| *it > 0).map_or(limit_max, |it| it.min(limit_max));
        items.skip(number("offset").unwrap_or(0)).take(limit)
    }

    fn json<T: DeserializeOwned>(&self) -> Result<T> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body);
        serde_json::from_slice(body).map_err(|error| {
            let error = error.to_string();
            Code::BadRequest
                .because(format!("The body is not the JSON that this route takes: {error:.300}."))
        })
    }

    /// The versions of its subject, if there is one that counts.
    fn versions<'a>(
        &self,
        state: &'a State,
        with_deleted: bool,
    ) -> Result<(&'a Arc<str>, &'a Versions)> {
        let found = state.subjects.get_key_value(self.subject());
        let found =
            found.filter(|(_, all)| with_deleted || all.values().rev().any(|it| !it.is_deleted));
        found.ok_or_else(|| {
            Code::UnknownSubject.because(format!("Subject '{:.300}' not found.", self.subject()))
        })
    }

    fn names_latest(&self) -> bool {
        let item = self.target.item.trim();
        item.eq_ignore_ascii_case("latest") || item == "-1"
    }

    /// The version in its path.
    fn version<'a>(&self, state: &'a State, with_deleted: bool) -> Result<Found<'a>> {
        let item = self.target.item.trim();
        let number = match item {
            _ if self.names_latest() => None,
            _ => Some(item.parse().ok().filter(|it: &i32| *it > 0).ok_or_else(|| {
                Code::InvalidVersion.because(format!(
                    "A version is a number from 1 on, or latest, and not '{item:.50}'."
                ))
            })?),
        };
        let (subject, all) = self.versions(state, with_deleted)?;
        let mut named = all.range(number.unwrap_or(1)..=number.unwrap_or(i32::MAX));
        let found = named.rfind(|(_, it)| with_deleted || !it.is_deleted);
        let unknown = || Code::UnknownVersion.because(format!("Version {item} not found."));
        found.map(|(number, it)| (subject, *number, it)).ok_or_else(unknown)
    }

    fn check_writable(&self, state: &State) -> Result<()> {
        match state.mode(self.subject()) {
            "READWRITE" | "IMPORT" => Ok(()),
            mode => {
                Err(not_permitted(format!("The mode is {mode:.50}. Set it to READWRITE first.")))
            }
        }
    }

    /// Completes a change. Its batch also notes the highest id, which no deletion may lower.
    fn store(&self, state: &State, mut outcome: Outcome, new_id: i32) -> Result<Outcome> {
        let highest = state.highest_id(&self.origin).max(new_id);
        outcome.records.push(Key::Ids.with(&json!({ "highest": highest, "origin": self.origin })));
        Ok(outcome)
    }
}

fn not_permitted(message: impl Into<String>) -> Error {
    Code::NotPermitted.because(message)
}

/// A version as responses have it.
fn described((subject, number, version): Found<'_>) -> Value {
    let mut all = version.schema.to_json();
    (all["subject"], all["version"], all["id"]) =
        (json!(&**subject), json!(number), json!(version.id));
    all["guid"] = json!(uuid::Uuid::from_bytes(version.schema.guid).to_string());
    if version.schema.has_raw_bytes() {
        all["chronikRawBytes"] = json!(true);
    }
    if version.is_deleted {
        all["deleted"] = json!(true);
    }
    all
}

/// Finds a version, and releases the lock before it is [`presented`].
fn formatted(
    call: &Call,
    find: impl for<'a> FnOnce(&'a State) -> Result<Found<'a>>,
) -> Result<Value> {
    const ON_SHARD_MAX_BYTES: usize = 16 << 10;
    let too_slow = || Code::Unavailable.because("");
    let is_on_shard = call.freshness == Freshness::OnShard;
    let state =
        if is_on_shard { call.state.try_read().map_err(|_| too_slow())? } else { call.state() };
    let (subject, number, version) = find(&state)?;
    let is_long = version.schema.size_bytes() > ON_SHARD_MAX_BYTES;
    if is_on_shard && (is_long || conversion(call, &version.schema).is_some()) {
        return Err(too_slow());
    }
    let subject = subject.clone();
    let version = version.clone();
    drop(state);
    Ok(presented(call, (&subject, number, &version)))
}

/// A version in the format that the request asks for, or as it is stored if it does not parse.
fn presented(call: &Call, found @ (subject, _, version): Found<'_>) -> Value {
    let mut all = described(found);
    if let Some(convert) = conversion(call, &version.schema) {
        let bundle = call.state().bundle(subject, &version.schema);
        if let Some(text) = bundle.and_then(|it| it.parse()).ok().and_then(|it| convert(&it)) {
            all["schema"] = json!(text);
        }
    }
    if call.parameters("referenceFormat").any(|it| it == "qualified") {
        for (at, reference) in version.schema.references.iter().enumerate() {
            let qualified = names::qualified(names::split(subject).0, &reference.subject);
            all["references"][at]["subject"] = json!(qualified);
        }
    }
    all
}

fn conversion(call: &Call, schema: &Stored) -> Option<fn(&Schema) -> Option<String>> {
    match (&*schema.format, call.parameters("format").next()?) {
        ("PROTOBUF", "serialized") => Some(Schema::serialized),
        ("PROTOBUF", "ignore_extensions") => Some(Schema::without_extensions),
        ("AVRO", "resolved") => Some(Schema::resolved),
        _ => None,
    }
}

/// The bare text of such a response.
fn text_of(version: &Value) -> Result<Outcome> {
    Ok(Outcome {
        body: version["schema"].as_str().unwrap_or_default().to_owned().into(),
        ..Outcome::default()
    })
}
