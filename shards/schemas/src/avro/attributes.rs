//! What Avro's Java library keeps of a type or a field besides its structure.
//!
//! The library drops a reserved key where it has no meaning, like `doc` on a `long`, and reads each
//! number with a fraction or an exponent as a double. A schema's identity ignores these details,
//! because Java clients cannot send them.

use indexmap::IndexSet;

use crate::json::{Json, Value};
use crate::output::NOT_FINITE;

pub(super) const TYPE_KEYS: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "items",
    "values",
    "size",
    "symbols",
];
pub(super) const FIELD_KEYS: &[&str] = &["type", "name", "doc", "aliases", "default", "order"];

#[derive(Default)]
pub(super) struct Attributes {
    pub(super) doc: Option<String>,
    /// Those of a type are full names.
    pub(super) aliases: IndexSet<String>,
    /// The members that are not reserved, including those of a logical type.
    pub(super) properties: Vec<(String, Json)>,
}

impl Attributes {
    pub(super) fn new(json: &Json, reserved: &[&str], aliases: IndexSet<String>) -> Attributes {
        let members = json.as_object().into_iter().flatten();
        let properties = members.filter(|(key, _)| !reserved.contains(&key.as_str()));
        Attributes {
            doc: json.get("doc").and_then(Json::as_str).map(str::to_string),
            aliases,
            properties: properties.map(|(key, it)| (key.clone(), respell(it))).collect(),
        }
    }

    pub(super) fn sorted_properties(&self) -> String {
        Json::from(Value::Object(Box::new(self.properties.iter().cloned().collect()))).compact(true)
    }
}

/// The value with its numbers as Java prints them.
pub(super) fn respell(json: &Json) -> Json {
    let mut json = json.clone();
    json.replace_numbers(|digits| match digits.parse() {
        Ok(number) if digits.contains(['.', 'e', 'E']) => double(number),
        _ => Value::Number(if digits == "-0" { "0" } else { digits }.to_string()),
    });
    json
}

/// Reads the decimal forms of Java's `Double.parseDouble`.
pub(super) fn parse_double(text: &str) -> Option<f64> {
    let text = text.trim_ascii();
    let is_word = NOT_FINITE.contains(&text.trim_start_matches(['+', '-']));
    let number = text.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(text).parse().ok();
    number.filter(|_| is_word || text.contains(|it: char| it.is_ascii_digit()))
}

/// The format of Java's `Double.toString`, in a string if JSON has no such number.
pub(super) fn double(number: f64) -> Value {
    if !number.is_finite() {
        return Value::String(number.to_string().replace("inf", "Infinity"));
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return Value::Number(format!("{number:?}"));
    }
    let text = format!("{number:E}");
    Value::Number(if text.contains('.') { text } else { text.replace('E', ".0E") })
}
