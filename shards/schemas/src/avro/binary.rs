//! Reads Avro's binary encoding, through apache-avro.
//!
//! The library gets only what determines the bytes: no logical types, defaults or aliases, and
//! positions in place of names. Its limits are global to the process, and this file sets them.
//!
//! If the whole schema is `bytes`, Confluent's serializers leave out the length, and plain Avro
//! writers do not. Unless the records are known to be raw, a payload that begins with the length
//! of its rest is read as plain Avro.

use std::collections::BTreeSet;

use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{EnumSchema, FixedSchema, Name, RecordField, RecordSchema, UnionSchema};
use apache_avro::types::Value;
use apache_avro::{util, Schema};
use prost_reflect::prost::encoding::{decode_varint, encoded_len_varint};

use super::{Kind, Type};
use crate::limits::{check_depth, DEPTH_MAX};
use crate::{DataError, SchemaError};

/// The memory for the values of one record. It also bounds blocks of values that take no bytes.
const VALUES_MAX_BYTES: usize = 32 << 20;
/// The library counts the use of a named type as a level of its own. Without optimisation, each
/// level takes 36 KiB of stack.
const RECURSION_MAX: usize = if cfg!(debug_assertions) { 40 } else { 2 * DEPTH_MAX };

pub(super) fn schema(types: &[Type], root: usize) -> Result<Schema, SchemaError> {
    Builder { types, defined: BTreeSet::new() }.schema(root, 1)
}

pub(super) fn read(schema: &Schema, mut payload: &[u8], is_raw: bool) -> Result<Value, DataError> {
    if matches!(schema, Schema::Bytes) {
        return Ok(Value::Bytes(
            without_length(payload).filter(|_| !is_raw).unwrap_or(payload).to_vec(),
        ));
    }
    util::max_allocation_bytes(VALUES_MAX_BYTES);
    util::max_decode_recursion_depth(RECURSION_MAX);
    let reader = GenericDatumReader::builder(schema).build().map_err(DataError::invalid)?;
    let value = reader.read_value(&mut payload).map_err(|error| match error.details() {
        Details::MemoryAllocation { .. } | Details::DecodeRecursionLimit { .. } => {
            DataError::TooLarge("the record has too many values or levels".to_string())
        }
        _ => DataError::invalid(format_args!("the record does not match the schema: {error}")),
    })?;
    match payload.len() {
        0 => Ok(value),
        rest => Err(DataError::invalid(format_args!("{rest} bytes follow the end of the record"))),
    }
}

/// The rest of a payload that is exactly Avro's encoding of `bytes`.
pub(super) fn without_length(payload: &[u8]) -> Option<&[u8]> {
    let mut rest = payload;
    let zigzag = decode_varint(&mut rest).ok()?;
    let is_shortest = encoded_len_varint(zigzag) + rest.len() == payload.len();
    (is_shortest && zigzag == 2 * rest.len() as u64).then_some(rest)
}

/// Defines each named type at its first use, which also bounds the depth through imports.
struct Builder<'a> {
    types: &'a [Type],
    defined: BTreeSet<usize>,
}

impl Builder<'_> {
    fn schema(&mut self, id: usize, depth: usize) -> Result<Schema, SchemaError> {
        check_depth(depth)?;
        let invalid = |error| SchemaError::invalid(None, error);
        let name = || Name::new(format!("t{id}")).map_err(invalid);
        let type_ = &self.types[id];
        if type_.is_named() && !self.defined.insert(id) {
            return Ok(Schema::Ref { name: name()? });
        }
        Ok(match &type_.kind {
            Kind::Null => Schema::Null,
            Kind::Boolean => Schema::Boolean,
            Kind::Int => Schema::Int,
            Kind::Long => Schema::Long,
            Kind::Float => Schema::Float,
            Kind::Double => Schema::Double,
            Kind::Bytes => Schema::Bytes,
            Kind::String => Schema::String,
            Kind::Array(items) => Schema::array(self.schema(*items, depth + 1)?).build(),
            Kind::Map(values) => Schema::map(self.schema(*values, depth + 1)?).build(),
            Kind::Union(ids) => {
                let branches = ids.iter().map(|id| self.schema(*id, depth + 1));
                Schema::Union(
                    UnionSchema::new(branches.collect::<Result<_, _>>()?).map_err(invalid)?,
                )
            }
            Kind::Record(fields) => {
                let mut built = Vec::new();
                for (position, field) in fields.values().enumerate() {
                    let schema = self.schema(field.type_, depth + 1)?;
                    let field = RecordField::builder().name(position.to_string()).schema(schema);
                    built.push(field.build());
                }
                Schema::Record(RecordSchema::builder().name(name()?).fields(built).build())
            }
            Kind::Enum { symbols, .. } => {
                let symbols = vec![String::new(); symbols.len()];
                Schema::Enum(EnumSchema::builder().name(name()?).symbols(symbols).build())
            }
            Kind::Fixed(size) => {
                Schema::Fixed(FixedSchema::builder().name(name()?).size(*size).build())
            }
        })
    }
}
