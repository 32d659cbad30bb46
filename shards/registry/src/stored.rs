//! A schema as the registry stores it, and the same with all that it imports. Pure.
//!
//! Only a [`Bundle`] is ever parsed, on a plain thread and without the lock of the state.

use std::sync::{Arc, Mutex, PoisonError};

use md5::{Digest as _, Md5};
use schemas::{Format, Import, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{json, Value};

use crate::contract::Contract;
use crate::error::{Code, Result};

/// A GUID or a fingerprint.
pub(crate) type Digest = [u8; 16];
/// Equal for schemas that read records alike. A GUID does not cover the format, nor the rules of
/// older releases for message indexes and bytes.
pub(crate) type Meaning = (Digest, Option<Format>, [bool; 2]);

#[derive(Default)]
pub(crate) struct Stored {
    /// An imported schema may have a format that this registry can only serve.
    pub format: Box<str>,
    pub text: Box<str>,
    pub references: Vec<Reference>,
    pub contract: Contract,
    pub guid: Digest,
    /// From its record. Other registries and older releases write none.
    pub fingerprint: Option<Digest>,
    /// The results of [`Stored::fingerprint_by`], without and with normalization.
    pub computed: Mutex<[Option<Option<Digest>>; 2]>,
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
    /// The name changes whenever `Schema::fingerprint` does, so no release trusts another's.
    #[serde(rename = "chronikFingerprint2")]
    pub fingerprint: Option<String>,
    /// Marks the records of the releases that count map entries in Protobuf's message indexes.
    pub chronik_fingerprint: Option<String>,
}

impl Stored {
    /// None without a schema.
    pub(crate) fn of(fields: Fields) -> Option<Stored> {
        let digest = |text: Option<String>| {
            Digest::try_from(data_encoding::BASE64.decode(text?.as_bytes()).ok()?).ok()
        };
        let format = fields.schema_type.filter(|it| !it.is_empty());
        let mut stored = Stored {
            format: format.as_deref().unwrap_or(Format::Avro.name()).into(),
            text: fields.schema?.into(),
            references: fields.references.unwrap_or_default(),
            contract: Contract::new(fields.metadata, fields.rule_set),
            fingerprint: digest(fields.fingerprint),
            ..Stored::default()
        };
        stored.guid = digest(fields.md5).unwrap_or_else(|| stored.digest(&[]));
        Some(stored)
    }

    /// Without `salt`, this is the GUID that Confluent's registry gives the schema.
    pub(crate) fn digest(&self, salt: &[u8]) -> Digest {
        self.hash(Contract::hash).chain_update(salt).finalize().into()
    }

    /// Its second GUID. Older releases hash metadata and rules differently from Confluent's
    /// registry, and records may carry either result.
    pub(crate) fn alias(&self) -> Option<Digest> {
        if self.contract.is_absent() {
            return None;
        }
        let both = [self.digest(&[]), self.hash(Contract::hash_as_json).finalize().into()];
        both.into_iter().find(|it| *it != self.guid && both.contains(&self.guid))
    }

    fn hash(&self, add_contract: fn(&Contract, &mut Md5)) -> Md5 {
        let mut md5 = Md5::new_with_prefix(schemas::unpinned(&self.text).unwrap_or(&self.text));
        for reference in &self.references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.to_be_bytes());
        }
        add_contract(&self.contract, &mut md5);
        md5
    }

    /// Its text with message indexes that count map entries, if that makes a difference.
    pub(crate) fn pinned_text(&self) -> Option<Box<str>> {
        let text = (&*self.format == "PROTOBUF").then(|| self.text.replace("\r\n", "\n"))?;
        schemas::pin_message_indexes(&text).map(Into::into)
    }

    pub(crate) fn meaning(&self) -> Meaning {
        (self.guid, Format::named(&self.format), [self.is_pinned(), self.fingerprint.is_some()])
    }

    pub(crate) fn is_pinned(&self) -> bool {
        schemas::unpinned(&self.text).is_some()
    }

    /// Whether it may be Avro's `bytes`, and is too new for the records of 0.3.0, which have a length.
    pub(crate) fn has_raw_bytes(&self) -> bool {
        let may_be_bytes = || self.text.contains("\"bytes\"") && !self.text.contains("\"fields\"");
        self.fingerprint.is_some() && &*self.format == "AVRO" && may_be_bytes()
    }

    /// Whether both have the same format and references, in any order.
    pub(crate) fn is_comparable(&self, other: &Stored) -> bool {
        let (own, others) = (&self.references, &other.references);
        self.format == other.format
            && own.len() == others.len()
            && own.iter().all(|it| others.contains(it))
    }

    /// Whether both are the same, byte for byte.
    pub(crate) fn is_copy_of(&self, other: &Stored) -> bool {
        self.guid == other.guid
            && self.text == other.text
            && self.is_comparable(other)
            && self.contract == other.contract
    }

    pub(crate) fn size_bytes(&self) -> usize {
        let references =
            self.references.iter().map(|it| 128 + it.name.len() + 2 * it.subject.len());
        self.text.len() + self.format.len() + self.contract.size_bytes() + references.sum::<usize>()
    }

    /// Its fingerprint, for which it is parsed at most once. None if it is invalid.
    pub(crate) fn fingerprint_by(
        &self,
        normalize: bool,
        bundle: impl FnOnce() -> Option<Bundle>,
    ) -> Option<Digest> {
        if self.fingerprint.is_some() && !normalize {
            return self.fingerprint;
        }
        let computed = || self.computed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = computed()[usize::from(normalize)] {
            return known;
        }
        let fingerprint = bundle()?.parse().ok().map(|it| it.stored_fingerprint(normalize));
        computed()[usize::from(normalize)] = Some(fingerprint);
        fingerprint
    }

    /// The fields that responses and records have in common.
    pub(crate) fn to_json(&self) -> Value {
        let mut all = json!({ "schemaType": self.format, "schema": self.text });
        if !self.references.is_empty() {
            all["references"] = json!(self.references);
        }
        for (name, part) in
            [("metadata", self.contract.metadata()), ("ruleSet", self.contract.rules())]
        {
            if let Some(value) = part {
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
    pub(crate) fn files(&self) -> impl Iterator<Item = &Arc<Stored>> {
        self.imports.iter().map(|it| &it.1).chain([&self.schema])
    }

    pub(crate) fn parse(&self) -> Result<Schema> {
        let format = Format::named(&self.schema.format).ok_or_else(|| {
            let name = &self.schema.format;
            Code::InvalidSchema
                .because(format!("schemaType is AVRO, JSON or PROTOBUF, and not {name:.50}."))
        })?;
        let imports = self.imports.iter().map(|(name, it)| Import { name, text: &it.text });
        Ok(Schema::parse(format, &self.schema.text, &Vec::from_iter(imports))?
            .with_raw_bytes(self.schema.has_raw_bytes()))
    }
}
