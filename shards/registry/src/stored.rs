//! A schema as the registry stores it, and the same with all that it imports. Pure.
//!
//! Only a [`Bundle`] is ever parsed, on a plain thread and without the lock of the state.

use std::sync::{Arc, Mutex, PoisonError};

use md5::{Digest as _, Md5};
use schemas::{Format, Import, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{json, Value};

use crate::error::{Code, Result};

/// A GUID or a fingerprint.
pub(crate) type Digest = [u8; 16];

pub(crate) struct Stored {
    /// An imported schema may have a format that this registry can only serve.
    pub format: Box<str>,
    pub text: Box<str>,
    pub references: Vec<Reference>,
    /// Compact JSON.
    pub metadata: Option<Box<str>>,
    pub rules: Option<Box<str>>,
    pub guid: Digest,
    /// From its record. Other registries write none.
    pub fingerprint: Option<Digest>,
    /// The fingerprints that were computed, without and with normalization.
    pub computed: Mutex<[Option<Digest>; 2]>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// The fields that requests and records have in common.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Fields {
    pub schema: Option<String>,
    pub schema_type: Option<String>,
    pub references: Option<Vec<Reference>>,
    pub metadata: Option<Value>,
    pub rule_set: Option<Value>,
    pub id: Option<i32>,
    pub version: Option<i32>,
    /// Only records have the others.
    pub deleted: Option<bool>,
    pub md5: Option<String>,
    pub chronik_fingerprint: Option<String>,
}

impl Stored {
    /// None without a schema.
    pub fn of(fields: Fields) -> Option<Stored> {
        let digest = |text: Option<String>| {
            Digest::try_from(data_encoding::BASE64.decode(text?.as_bytes()).ok()?).ok()
        };
        // Clients send empty objects for what they lack.
        let compact = |value: Option<Value>| {
            let has_content =
                |it: &Value| it.as_object().is_some_and(|it| it.values().any(|it| !it.is_null()));
            value.filter(has_content).map(|it| it.to_string().into())
        };
        let format = fields.schema_type.filter(|it| !it.is_empty());
        let mut stored = Stored {
            format: format.as_deref().unwrap_or(Format::Avro.name()).into(),
            text: fields.schema?.into(),
            references: fields.references.unwrap_or_default(),
            metadata: compact(fields.metadata),
            rules: compact(fields.rule_set),
            guid: Digest::default(),
            fingerprint: digest(fields.chronik_fingerprint),
            computed: Mutex::default(),
        };
        stored.guid = digest(fields.md5).unwrap_or_else(|| stored.digest(&[]));
        Some(stored)
    }

    /// Without `salt`, metadata and rules, this is the GUID that Confluent's registry gives the schema.
    pub fn digest(&self, salt: &[u8]) -> Digest {
        let mut md5 = Md5::new_with_prefix(self.text.as_bytes());
        for reference in &self.references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.to_be_bytes());
        }
        [&self.metadata, &self.rules]
            .into_iter()
            .flatten()
            .for_each(|it| md5.update(it.as_bytes()));
        md5.chain_update(salt).finalize().into()
    }

    /// Whether both have the same format and references, in any order.
    pub fn is_comparable(&self, other: &Stored) -> bool {
        let (own, others) = (&self.references, &other.references);
        self.format == other.format
            && own.len() == others.len()
            && own.iter().all(|it| others.contains(it))
    }

    pub fn has_same_extras(&self, other: &Stored) -> bool {
        (&self.metadata, &self.rules) == (&other.metadata, &other.rules)
    }

    /// Whether both are the same, byte for byte.
    pub fn is_copy_of(&self, other: &Stored) -> bool {
        self.guid == other.guid
            && self.text == other.text
            && self.is_comparable(other)
            && self.has_same_extras(other)
    }

    pub fn size_bytes(&self) -> usize {
        let references =
            self.references.iter().map(|it| 128 + it.name.len() + 2 * it.subject.len());
        let extras = [&self.metadata, &self.rules].into_iter().flatten().map(|it| it.len());
        self.text.len() + self.format.len() + references.chain(extras).sum::<usize>()
    }

    /// Its fingerprint, which `parse` is called for at most once. None if it is invalid.
    pub fn fingerprint_by(
        &self,
        normalize: bool,
        parse: impl FnOnce() -> Option<Schema>,
    ) -> Option<Digest> {
        let computed = || self.computed.lock().unwrap_or_else(PoisonError::into_inner);
        let known = computed()[usize::from(normalize)].or(self.fingerprint.filter(|_| !normalize));
        known.or_else(|| {
            let fingerprint = parse()?.fingerprint(normalize);
            computed()[usize::from(normalize)] = Some(fingerprint);
            Some(fingerprint)
        })
    }

    /// The fields that responses and records have in common.
    pub fn to_json(&self) -> Value {
        let mut all = json!({ "schemaType": self.format, "schema": self.text });
        if !self.references.is_empty() {
            all["references"] = json!(self.references);
        }
        for (name, text) in [("metadata", &self.metadata), ("ruleSet", &self.rules)] {
            if let Some(value) = text.as_ref().and_then(|it| serde_json::from_str(it).ok()) {
                all[name] = value;
            }
        }
        all
    }
}

/// A schema, and each one that it imports under its name, dependencies first.
pub(crate) struct Bundle {
    pub schema: Arc<Stored>,
    pub imports: Vec<(String, Arc<Stored>)>,
}

impl Bundle {
    pub fn parse(&self) -> Result<Schema> {
        let format = Format::named(&self.schema.format).ok_or_else(|| {
            let name = &self.schema.format;
            Code::InvalidSchema
                .because(format!("schemaType is AVRO, JSON or PROTOBUF, and not {name:.50}."))
        })?;
        let imports = self.imports.iter().map(|(name, it)| Import { name, text: &it.text });
        Ok(Schema::parse(format, &self.schema.text, &Vec::from_iter(imports))?)
    }
}
