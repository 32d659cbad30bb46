//! Reads the JSON body of a request. Pure.
//!
//! serde would take an array for the fields of a struct in their order, so that `[null, "a", "b"]`
//! became a record. Every struct within a body is therefore wrapped in [`Object`].

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::error::{Error, Result};

pub(crate) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    if !body.trim_ascii_start().starts_with(b"{") || str::from_utf8(body).is_err() {
        return Err(Error::invalid("The body must be a JSON object in UTF-8."));
    }
    let mistake =
        |error: serde_json::Error| format!("The body is not valid: {:.500}.", error.to_string());
    serde_json::from_slice(body).map_err(|error| Error::invalid(mistake(error)))
}

/// A number, or text as the command line takes it, such as `10MB`.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a number or text")]
pub(crate) enum Given<T> {
    Number(T),
    Text(String),
}

/// A struct within a body, which must be written as an object.
pub(crate) struct Object<T>(pub T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> std::result::Result<Self, D::Error> {
        from.deserialize_map(Fields(PhantomData)).map(Object)
    }
}

struct Fields<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Fields<T> {
    type Value = T;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> std::result::Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(fields))
    }
}
