//! Prints an Avro schema from its graph, as Avro's Java library does.
//!
//! Each named type is defined at its first use, also if it comes from a reference. Java clients
//! send this text in place of the registered one, so it is also the basis of a schema's identity.
//! `oracle/run.sh` compares the two printers.

use std::collections::BTreeSet;

use indexmap::IndexMap;

use super::attributes::{double, Attributes};
use super::{Avro, Field, Kind, Type};
use crate::json::{Json, Value};
use crate::limits::{check_depth, Exceeded};

/// Java qualifies a type that has one of these names.
const WORDS: [&str; 14] = [
    "record", "enum", "array", "map", "union", "fixed", "string", "bytes", "int", "long", "float",
    "double", "boolean", "null",
];

type Members = IndexMap<String, Json>;

impl Avro {
    /// With `is_identity`, the text also loses what Confluent's `normalize` removes: the order of
    /// keys and aliases, a type's empty `doc`, and the spelling of floating-point defaults.
    pub(crate) fn print(&self, is_identity: bool) -> Result<String, Exceeded> {
        let mut printer = Printer { avro: self, is_identity, defined: BTreeSet::new() };
        Ok(printer.schema(self.root, "", 1)?.compact(is_identity))
    }
}

struct Printer<'a> {
    avro: &'a Avro,
    is_identity: bool,
    /// Full names, each with its type if the name alone is ambiguous.
    defined: BTreeSet<(&'a str, Option<usize>)>,
}

impl Printer<'_> {
    fn schema(&mut self, id: usize, outer: &str, depth: usize) -> Result<Json, Exceeded> {
        check_depth(depth)?;
        let type_ = &self.avro.types[id];
        let key = (type_.name.as_str(), self.avro.has_conflict.then_some(id));
        if type_.is_named() && !self.defined.insert(key) {
            return Ok(self.use_name(&type_.name, outer));
        }
        let mut members = self.header(type_, outer);
        let mut add = |key: &str, value: Json| drop(members.insert(key.to_string(), value));
        match &type_.kind {
            Kind::Union(ids) => {
                return ids.iter().map(|id| self.schema(*id, outer, depth + 1)).collect();
            }
            Kind::Array(items) => add("items", self.schema(*items, outer, depth + 1)?),
            Kind::Map(values) => add("values", self.schema(*values, outer, depth + 1)?),
            Kind::Record(fields) => {
                let print = |(name, it): (&String, _)| self.field(name, it, type_, depth + 1);
                add("fields", fields.iter().map(print).collect::<Result<_, _>>()?);
            }
            Kind::Enum { symbols, default } => {
                add("symbols", symbols.iter().map(|it| Json::from(it.as_str())).collect());
                if let Some(default) = default {
                    add("default", symbols[*default].as_str().into());
                }
            }
            Kind::Fixed(size) => add("size", Value::Number(size.to_string()).into()),
            _ if type_.attributes.properties.is_empty() => return Ok(type_.name.as_str().into()),
            _ => {}
        }
        members.extend(type_.attributes.properties.clone());
        members.extend(self.aliases(&type_.attributes, type_.namespace()));
        Ok(Value::Object(Box::new(members)).into())
    }

    fn use_name(&self, name: &str, outer: &str) -> Json {
        // A type of the enclosing namespace hides one without a namespace.
        match !name.contains('.') && self.defined.contains(&(&format!("{outer}.{name}"), None)) {
            true => format!(".{name}").as_str().into(),
            false => relative(name, outer).into(),
        }
    }

    fn header(&self, type_: &Type, outer: &str) -> Members {
        let doc = type_.attributes.doc.as_deref();
        let members = [
            ("type", Some(type_.word())),
            ("name", Some(type_.simple_name())),
            ("namespace", Some(type_.namespace()).filter(|it| *it != outer)),
            ("doc", doc.filter(|it| !(self.is_identity && it.is_empty()))),
        ];
        let members = members.into_iter().filter(|(key, _)| type_.is_named() || *key == "type");
        members.filter_map(|(key, text)| Some((key.to_string(), text?.into()))).collect()
    }

    fn field(
        &mut self,
        name: &str,
        field: &Field,
        record: &Type,
        depth: usize,
    ) -> Result<Json, Exceeded> {
        let mut default = field.default.clone();
        if let Some(default) = default.as_mut().filter(|_| self.is_identity) {
            self.round(field.type_, default);
        }
        let members = [
            ("name", Some(name.into())),
            ("type", Some(self.schema(field.type_, record.namespace(), depth)?)),
            ("doc", field.attributes.doc.as_deref().map(Json::from)),
            ("default", default),
            ("order", field.order.clone()),
        ];
        let mut members: Members =
            members.into_iter().filter_map(|(key, it)| Some((key.to_string(), it?))).collect();
        members.extend(self.aliases(&field.attributes, ""));
        members.extend(field.attributes.properties.clone());
        Ok(Value::Object(Box::new(members)).into())
    }

    fn aliases(&self, attributes: &Attributes, namespace: &str) -> Option<(String, Json)> {
        let mut names: Vec<_> =
            attributes.aliases.iter().map(|name| relative(name, namespace)).collect();
        if self.is_identity {
            names.sort_unstable();
            names.dedup();
        }
        (!names.is_empty()).then(|| ("aliases".into(), names.into_iter().map(Json::from).collect()))
    }

    /// Replaces the floating-point numbers in a default with the values that a reader gets.
    fn round(&self, id: usize, json: &mut Json) {
        let types = &self.avro.types;
        match (&types[id].kind, json.as_number::<f64>(), &mut json.value) {
            (Kind::Double, Some(number), value) => *value = double(number),
            (Kind::Float, Some(number), value) => *value = double(f64::from(number as f32)),
            (Kind::Union(ids), ..) => {
                if let Some(id) = ids.iter().find(|id| !matches!(types[**id].kind, Kind::Null)) {
                    self.round(*id, json);
                }
            }
            (Kind::Array(id), _, Value::Array(items)) => {
                items.iter_mut().for_each(|item| self.round(*id, item));
            }
            (Kind::Map(id), _, Value::Object(entries)) => {
                entries.values_mut().for_each(|value| self.round(*id, value));
            }
            (Kind::Record(fields), _, Value::Object(members)) => {
                for (name, value) in members.iter_mut() {
                    if let Some(field) = fields.get(name) {
                        self.round(field.type_, value);
                    }
                }
            }
            _ => {}
        }
    }
}

fn relative<'a>(name: &'a str, namespace: &str) -> &'a str {
    match name.rsplit_once('.') {
        Some((own, simple)) if own == namespace && !own.is_empty() && !WORDS.contains(&simple) => {
            simple
        }
        _ => name,
    }
}
