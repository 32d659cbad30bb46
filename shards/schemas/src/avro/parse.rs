//! Builds the graph of an Avro schema, and accepts what Avro's Java library accepts.
//!
//! Defaults and namespaces are not validated, invalid logical types are ignored, and a name may be
//! used before its definition. A definition may be repeated. What Java cannot parse, but a stored
//! schema may have, is noted as a flaw.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::{IndexMap, IndexSet};

use super::attributes::{double, parse_double, respell, Attributes, FIELD_KEYS, TYPE_KEYS};
use super::{Field, Kind, Logical, Type};
use crate::json::{Json, Value};
use crate::limits::{at_most, check_depth, check_name};
use crate::logical::{Time, DAY_NS, DIGITS_MAX};
use crate::SchemaError;

/// The most types, uses of types and aliases together.
const NAMES_MAX: usize = 100_000;

type Parsed<T> = Result<T, SchemaError>;

#[derive(Default)]
pub(super) struct Parser {
    pub(super) types: Vec<Type>,
    pub(super) flaw: Option<SchemaError>,
    pub(super) has_conflict: bool,
    named: BTreeMap<String, usize>,
    /// The types that are used but not yet defined, each with the line of its first use.
    undefined: BTreeMap<usize, usize>,
    /// The first type of the current file.
    file_start: usize,
    names: usize,
}

impl Parser {
    pub(super) fn file(&mut self, json: &Json) -> Parsed<usize> {
        self.file_start = self.types.len();
        let root = self.schema(json, "", 1)?;
        let Some((id, line)) = self.undefined.pop_first() else { return Ok(root) };
        let name = &self.types[id].name;
        let reason = match self.types[id].simple_name() {
            word @ ("array" | "map" | "record" | "enum" | "fixed") => {
                format!(
                    r#"{word} needs an object of its own: write "type": {{"type": "{word}", ...}}"#
                )
            }
            _ => format!("the type {name} is unknown: define it, or add a reference to it"),
        };
        Err(SchemaError::invalid(line, reason))
    }

    fn schema(&mut self, json: &Json, namespace: &str, depth: usize) -> Parsed<usize> {
        check_depth(depth)?;
        self.count_name()?;
        let word = match &json.value {
            Value::String(name) => return self.use_name(name, namespace, json.line),
            Value::Array(branches) => return self.union(branches, namespace, depth),
            Value::Object(_) => string(json, "type")?,
            _ => return Err(json.invalid("a type must be a name, an object or an array")),
        };
        let id = match word {
            "record" | "error" | "enum" | "fixed" => self.define(json, word, namespace, depth)?,
            "array" => {
                let items = self.schema(member(json, "items")?, namespace, depth + 1)?;
                self.add(Type::new("array", Kind::Array(items)))
            }
            "map" => {
                let values = self.schema(member(json, "values")?, namespace, depth + 1)?;
                self.add(Type::new("map", Kind::Map(values)))
            }
            _ => {
                let id = self.schema(member(json, "type")?, namespace, depth)?;
                if primitive(word).is_none() {
                    return Ok(id);
                }
                id
            }
        };
        if !self.types[id].is_named() {
            self.types[id].attributes = Attributes::new(json, TYPE_KEYS, IndexSet::new());
        }
        self.types[id].logical = logical(json, &self.types[id].kind);
        Ok(id)
    }

    fn use_name(&mut self, name: &str, namespace: &str, line: usize) -> Parsed<usize> {
        if let Some(kind) = primitive(name) {
            return Ok(self.add(Type::new(name, kind)));
        }
        let full = qualify(name, namespace)?;
        Ok(match self.named.get(&full).or_else(|| self.named.get(name)) {
            Some(id) => *id,
            None => {
                let id = self.declare(&full);
                self.undefined.insert(id, line);
                id
            }
        })
    }

    fn union(&mut self, branches: &[Json], namespace: &str, depth: usize) -> Parsed<usize> {
        let (mut ids, mut names) = (Vec::new(), BTreeSet::new());
        for branch in branches {
            if branch.as_array().is_some() {
                return Err(branch.invalid("a union cannot contain another union"));
            }
            let id = self.schema(branch, namespace, depth + 1)?;
            let name = &self.types[id].name;
            if !names.insert(name.clone()) {
                return Err(branch.invalid(format_args!("the union contains {name} twice")));
            }
            ids.push(id);
        }
        Ok(self.add(Type::new("union", Kind::Union(ids))))
    }

    fn define(&mut self, json: &Json, word: &str, outer: &str, depth: usize) -> Parsed<usize> {
        let namespace = json.get("namespace").and_then(Json::as_str).unwrap_or(outer);
        let full = qualify(string(json, "name")?, namespace)?;
        let (namespace, simple) = full.rsplit_once('.').unwrap_or(("", &full));
        let name = member(json, "name")?;
        check_identifier(simple, name)?;
        let earlier = self.named.get(&full).copied();
        let id = match earlier {
            _ if primitive(&full).is_some() => {
                return Err(name.invalid(format_args!("{full} is the name of a primitive type")));
            }
            Some(id) if self.undefined.remove(&id).is_some() => id,
            _ => self.declare(&full),
        };
        let aliases = self.aliases(json, Some(namespace))?;
        let mut attributes = Attributes::new(json, TYPE_KEYS, aliases);
        attributes.properties.retain(|(key, _)| word != "enum" || key != "default");
        self.types[id].attributes = attributes;
        self.types[id].is_error = word == "error";
        self.types[id].kind = match word {
            "enum" => symbols(json)?,
            "fixed" => {
                let size = member(json, "size")?;
                let bytes = size.as_number::<i32>().and_then(|bytes| bytes.try_into().ok());
                Kind::Fixed(
                    bytes.ok_or_else(|| size.invalid("\"size\" must be a number of bytes"))?,
                )
            }
            _ => self.fields(json, namespace, depth)?,
        };
        if let Some(earlier) = earlier.filter(|it| *it != id && !self.are_equal(*it, id)) {
            let error = name.invalid(format_args!("the type {full} is defined twice, differently"));
            if earlier >= self.file_start {
                return Err(error);
            }
            self.flaw.get_or_insert(error);
            self.has_conflict = true;
        }
        Ok(id)
    }

    /// Compares two definitions without their docs and aliases. Named types within them have been
    /// compared already.
    fn are_equal(&self, left: usize, right: usize) -> bool {
        let inner = |left: &usize, right: &usize| {
            let [one, other] = [&self.types[*left], &self.types[*right]];
            // A type whose definition is incomplete has no kind yet.
            let is_name = [one, other]
                .iter()
                .all(|it| it.is_named() || (matches!(it.kind, Kind::Null) && it.name != "null"));
            one.name == other.name && (is_name || self.are_equal(*left, *right))
        };
        let details = |field: &Field| {
            let values = [&field.default, &field.order].map(|it| Some(it.as_ref()?.compact(true)));
            (values, field.attributes.sorted_properties())
        };
        let [left, right] = [&self.types[left], &self.types[right]];
        let has_equal_contents = match (&left.kind, &right.kind) {
            (Kind::Array(one), Kind::Array(other)) | (Kind::Map(one), Kind::Map(other)) => {
                inner(one, other)
            }
            (Kind::Union(one), Kind::Union(other)) => {
                one.len() == other.len() && one.iter().zip(other).all(|it| inner(it.0, it.1))
            }
            (Kind::Record(one), Kind::Record(other)) => {
                let mut pairs = one.values().zip(other.values());
                one.keys().eq(other.keys())
                    && pairs
                        .all(|it| details(it.0) == details(it.1) && inner(&it.0.type_, &it.1.type_))
            }
            (Kind::Enum { symbols, .. }, Kind::Enum { symbols: other, .. }) => {
                symbols.iter().eq(other)
            }
            (Kind::Fixed(one), Kind::Fixed(other)) => one == other,
            (one, other) => std::mem::discriminant(one) == std::mem::discriminant(other),
        };
        has_equal_contents
            && left.attributes.sorted_properties() == right.attributes.sorted_properties()
    }

    fn fields(&mut self, record: &Json, namespace: &str, depth: usize) -> Parsed<Kind> {
        let mut fields = IndexMap::new();
        for json in array(record, "fields")? {
            let name = string(json, "name")?.to_string();
            check_identifier(&name, json)?;
            if fields.contains_key(&name) {
                return Err(json.invalid(format_args!("the field {name} is defined twice")));
            }
            let type_ = self.schema(member(json, "type")?, namespace, depth + 1)?;
            let attributes = Attributes::new(json, FIELD_KEYS, self.aliases(json, None)?);
            let default = json.get("default").map(|it| self.default_value(it, type_));
            let order = json.get("order").and_then(|it| self.order(it));
            fields.insert(name, Field { type_, attributes, default, order });
        }
        Ok(Kind::Record(fields))
    }

    fn default_value(&mut self, json: &Json, type_: usize) -> Json {
        if let (Kind::Float | Kind::Double, Some(text)) = (&self.types[type_].kind, json.as_str()) {
            if let Some(number) = parse_double(text) {
                return double(number).into();
            }
            self.flaw.get_or_insert(json.invalid("the default must be a number"));
        }
        respell(json)
    }

    fn order(&mut self, json: &Json) -> Option<Json> {
        match json.as_str().map(str::to_ascii_lowercase).as_deref() {
            Some("ascending") => None,
            Some(order @ ("descending" | "ignore")) => Some(order.into()),
            _ => {
                let rule = "\"order\" must be ascending, descending or ignore";
                self.flaw.get_or_insert(json.invalid(rule));
                Some(json.clone())
            }
        }
    }

    /// The aliases of a type are qualified with `namespace`; those of a field have none.
    fn aliases(&mut self, json: &Json, namespace: Option<&str>) -> Parsed<IndexSet<String>> {
        let mut aliases = IndexSet::new();
        if json.get("aliases").is_none() {
            return Ok(aliases);
        }
        for alias in array(json, "aliases")? {
            self.count_name()?;
            let name = alias.as_str().ok_or_else(|| alias.invalid("an alias must be a string"))?;
            let name = namespace.map_or(Ok(name.to_string()), |it| qualify(name, it))?;
            check_name(&name)?;
            aliases.insert(name);
        }
        Ok(aliases)
    }

    fn count_name(&mut self) -> Parsed<()> {
        self.names += 1;
        Ok(at_most(self.names, NAMES_MAX, "types and aliases")?)
    }

    /// Adds a named type, whose kind is set when its definition has been parsed.
    fn declare(&mut self, name: &str) -> usize {
        self.named.insert(name.to_string(), self.types.len());
        self.add(Type::new(name, Kind::Null))
    }

    fn add(&mut self, type_: Type) -> usize {
        self.types.push(type_);
        self.types.len() - 1
    }
}

fn symbols(json: &Json) -> Parsed<Kind> {
    let mut symbols = IndexSet::new();
    for symbol in array(json, "symbols")? {
        let name = symbol.as_str().ok_or_else(|| symbol.invalid("a symbol must be a string"))?;
        check_identifier(name, symbol)?;
        if !symbols.insert(name.to_string()) {
            return Err(symbol.invalid(format_args!("the symbol {name} is defined twice")));
        }
    }
    match json.get("default").and_then(|default| Some((default, default.as_str()?))) {
        Some((default, name)) if !symbols.contains(name) => {
            Err(default.invalid(format_args!("the default {name} is not a symbol of the enum")))
        }
        default => {
            Ok(Kind::Enum { default: default.and_then(|it| symbols.get_index_of(it.1)), symbols })
        }
    }
}

fn primitive(name: &str) -> Option<Kind> {
    Some(match name {
        "null" => Kind::Null,
        "boolean" => Kind::Boolean,
        "int" => Kind::Int,
        "long" => Kind::Long,
        "float" => Kind::Float,
        "double" => Kind::Double,
        "bytes" => Kind::Bytes,
        "string" => Kind::String,
        _ => return None,
    })
}

fn logical(json: &Json, kind: &Kind) -> Option<Logical> {
    let (time, unit_ns) = match (json.get("logicalType")?.as_str()?, kind) {
        ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
            let precision = json.get("precision")?.as_number()?;
            let scale = json.get("scale").map_or(Some(0), Json::as_number)?;
            let is_valid = (1..=DIGITS_MAX).contains(&precision) && scale <= precision;
            let has_space = !matches!(kind, Kind::Fixed(size) if !(1..=DIGITS_MAX).contains(size));
            return (is_valid && has_space).then_some(Logical::Decimal { precision, scale });
        }
        ("uuid", Kind::Fixed(16)) => return Some(Logical::Uuid),
        ("duration", Kind::Fixed(12)) => return Some(Logical::Duration),
        ("date", Kind::Int) => (Time::Date, DAY_NS),
        ("time-millis", Kind::Int) => (Time::OfDay, 1_000_000),
        ("time-micros", Kind::Long) => (Time::OfDay, 1000),
        ("timestamp-millis", Kind::Long) => (Time::Utc, 1_000_000),
        ("timestamp-micros", Kind::Long) => (Time::Utc, 1000),
        ("timestamp-nanos", Kind::Long) => (Time::Utc, 1),
        ("local-timestamp-millis", Kind::Long) => (Time::Local, 1_000_000),
        ("local-timestamp-micros", Kind::Long) => (Time::Local, 1000),
        ("local-timestamp-nanos", Kind::Long) => (Time::Local, 1),
        _ => return None,
    };
    Some(Logical::Time { time, unit_ns })
}

fn qualify(name: &str, namespace: &str) -> Parsed<String> {
    let full = match name.rsplit_once('.').unwrap_or((namespace, name)) {
        ("", simple) => simple.to_string(),
        (namespace, simple) => format!("{namespace}.{simple}"),
    };
    check_name(&full)?;
    Ok(full)
}

fn check_identifier(name: &str, place: &Json) -> Parsed<()> {
    check_name(name)?;
    let begins_well = name.starts_with(|first: char| first.is_alphabetic() || first == '_');
    if begins_well && name.chars().all(|it| it.is_alphanumeric() || it == '_') {
        return Ok(());
    }
    let rule = "use letters, digits and underscores, and do not begin with a digit";
    Err(place.invalid(format_args!("the name {name:?} is invalid: {rule}")))
}

fn member<'a>(json: &'a Json, key: &str) -> Parsed<&'a Json> {
    json.get(key).ok_or_else(|| json.invalid(format_args!("{key:?} is missing")))
}

fn string<'a>(json: &'a Json, key: &str) -> Parsed<&'a str> {
    let value = member(json, key)?;
    value.as_str().ok_or_else(|| value.invalid(format_args!("{key:?} must be a string")))
}

fn array<'a>(json: &'a Json, key: &str) -> Parsed<&'a [Json]> {
    match member(json, key)? {
        Json { value: Value::Array(items), .. } => Ok(items),
        other => Err(other.invalid(format_args!("{key:?} must be an array"))),
    }
}
