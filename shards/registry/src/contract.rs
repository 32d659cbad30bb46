//! The metadata and the rules of a schema, which Confluent calls its data contract. Pure.
//!
//! They are served as they were sent. Identity and GUID depend on their canonical form: nested
//! arrays of strings, in which maps and sets are sorted and defaults are filled in.

use md5::{Digest as _, Md5};
use serde_json::{json, Value};

use crate::error::{Code, Result};
use crate::stored::{Digest, Fields};

/// The property in which a version can carry its own number.
const NUMBER_PROPERTY: &str = "confluent:version";
const RULE_LISTS: [&str; 3] = ["migrationRules", "domainRules", "encodingRules"];
const KINDS: &[&str] = &["TRANSFORM", "CONDITION"];
const MODES: &[&str] = &["UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"];

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Contract {
    metadata: Option<Part>,
    rules: Option<Part>,
    /// The value of [`NUMBER_PROPERTY`].
    pub number: Option<i32>,
}

#[derive(Clone, PartialEq, Eq)]
struct Part {
    json: Box<str>,
    /// A hash of the canonical form without [`NUMBER_PROPERTY`]. None if that is empty.
    identity: Option<Digest>,
}

impl Contract {
    pub(crate) fn new(metadata: Option<Value>, rules: Option<Value>) -> Contract {
        let number = metadata.as_ref().and_then(|it| text(&it["properties"][NUMBER_PROPERTY]));
        Contract {
            metadata: metadata.and_then(|it| Part::new(it, canonical_metadata)),
            rules: rules.and_then(|it| Part::new(it, canonical_rules)),
            number: number.and_then(|it| it.parse().ok()),
        }
    }

    pub(crate) fn metadata(&self) -> Option<Value> {
        serde_json::from_str(&self.metadata.as_ref()?.json).ok()
    }

    pub(crate) fn rules(&self) -> Option<Value> {
        serde_json::from_str(&self.rules.as_ref()?.json).ok()
    }

    pub(crate) fn is_absent(&self) -> bool {
        self.metadata.is_none() && self.rules.is_none()
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.metadata.iter().chain(&self.rules).map(|it| it.json.len()).sum()
    }

    /// Whether both mean the same, apart from their numbers.
    pub(crate) fn has_terms_of(&self, other: &Contract) -> bool {
        let identity = |part: &Option<Part>| part.as_ref()?.identity;
        identity(&self.metadata) == identity(&other.metadata)
            && identity(&self.rules) == identity(&other.rules)
    }

    pub(crate) fn is_equivalent(&self, other: &Contract) -> bool {
        self.has_terms_of(other) && self.number == other.number
    }

    /// Takes each absent part from `previous`. An empty object is not absent, so it clears a part.
    pub(crate) fn inheriting(&self, previous: &Contract) -> Contract {
        let base = if self.metadata.is_some() { self } else { previous };
        Contract { rules: self.rules.as_ref().or(previous.rules.as_ref()).cloned(), ..base.clone() }
    }

    pub(crate) fn numbered(&self, number: i32) -> Contract {
        let mut metadata = self.metadata().unwrap_or_default();
        if !metadata["properties"].is_object() {
            metadata["properties"] = json!({});
        }
        metadata["properties"][NUMBER_PROPERTY] = json!(number.to_string());
        Contract::new(Some(metadata), self.rules())
    }

    /// Adds its share of a GUID, as Confluent's registry and clients compute it.
    pub(crate) fn hash(&self, md5: &mut Md5) {
        let metadata = self.metadata().map(|it| canonical_metadata(&it));
        let rules = self.rules().map(|it| canonical_rules(&it));
        for part in metadata.iter().chain(&rules) {
            md5.update([1]);
            hash_strings(part, md5);
        }
    }

    /// The same for the GUIDs that older releases assign.
    pub(crate) fn hash_as_json(&self, md5: &mut Md5) {
        for part in self.metadata().iter().chain(&self.rules()) {
            if part.as_object().is_some_and(|it| it.values().any(|it| !it.is_null())) {
                md5.update(part.to_string());
            }
        }
    }
}

impl Part {
    fn new(mut value: Value, canonical: fn(&Value) -> Value) -> Option<Part> {
        let json = value.is_object().then(|| value.to_string().into())?;
        if let Some(properties) = value["properties"].as_object_mut() {
            properties.remove(NUMBER_PROPERTY);
        }
        let form = Some(canonical(&value)).filter(|it| *it != canonical(&Value::Null));
        Some(Part { json, identity: form.map(|it| Md5::digest(it.to_string()).into()) })
    }
}

/// Refuses what clients could not read, since all later versions would inherit it.
pub(crate) fn check(fields: &Fields) -> Result<()> {
    if fields.metadata.iter().chain(&fields.rule_set).any(|it| !it.is_object()) {
        return Err(Code::InvalidSchema.because("`metadata` and `ruleSet` must be JSON objects."));
    }
    let lists = fields.rule_set.iter().flat_map(|it| RULE_LISTS.map(|name| &it[name]));
    for rule in lists.flat_map(items) {
        for (name, known) in [("kind", KINDS), ("mode", MODES)] {
            if text(&rule[name]).is_some_and(|it| !known.contains(&&*it)) {
                let text = format!("A rule's `{name}` is one of {}.", known.join(", "));
                return Err(Code::InvalidSchema.because(text));
            }
        }
    }
    Ok(())
}

fn canonical_metadata(metadata: &Value) -> Value {
    json!([
        sorted_map(&metadata["tags"], sorted_set),
        sorted_map(&metadata["properties"], text),
        sorted_set(&metadata["sensitive"]),
    ])
}

fn canonical_rules(rules: &Value) -> Value {
    let lists = RULE_LISTS.map(|name| Vec::from_iter(items(&rules[name]).map(canonical_rule)));
    json!([lists, text(&rules["enableAt"])])
}

fn canonical_rule(rule: &Value) -> Value {
    let field = |name: &str| text(&rule[name]).unwrap_or_default();
    json!([
        [field("name"), field("doc")],
        rule["kind"].as_str().unwrap_or("TRANSFORM"),
        rule["mode"].as_str().unwrap_or("WRITEREAD"),
        field("type"),
        sorted_set(&rule["tags"]),
        sorted_map(&rule["params"], text),
        [field("expr"), field("onSuccess"), field("onFailure")],
        (field("disabled") == "true").then_some("\u{1}"),
    ])
}

/// Java sorts strings by their UTF-16 code units.
fn sorted_map<T>(map: &Value, convert: fn(&Value) -> T) -> Vec<(&String, T)> {
    let entries = map.as_object().into_iter().flatten();
    let mut entries = Vec::from_iter(entries.map(|(key, value)| (key, convert(value))));
    entries.sort_by(|a, b| a.0.encode_utf16().cmp(b.0.encode_utf16()));
    entries
}

fn sorted_set(set: &Value) -> Vec<String> {
    let mut members = Vec::from_iter(items(set).filter_map(text));
    members.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
    members.dedup();
    members
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Java reads a number or a Boolean as a string where it expects one.
pub(crate) fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    }
}

fn hash_strings(form: &Value, md5: &mut Md5) {
    md5.update(form.as_str().unwrap_or_default());
    items(form).for_each(|it| hash_strings(it, md5));
}
