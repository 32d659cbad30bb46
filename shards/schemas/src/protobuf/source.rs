//! A Protobuf file whose names are not yet resolved, from text or from a descriptor.
//!
//! `FileDescriptorProto` cannot hold custom options, so all options are kept beside it.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::ReflectMessage;

use super::names::enclosing;
use super::options::{self, Written};
use super::tokens::{TokenCount, Tokens};
use super::{parse, pinned, wire, Loaded, Origin};
use crate::limits::Steps;
use crate::{DataError, SchemaError};

#[derive(Default)]
pub(super) struct Source {
    pub(super) origin: Origin,
    /// Of its options, only `map_entry` and `packed` are used.
    pub(super) proto: FileDescriptorProto,
    /// By the local name of their declaration.
    pub(super) options: BTreeMap<String, Written>,
    pub(super) lines: Lines,
}

impl Source {
    pub(super) fn parse(text: &str, count: &mut TokenCount) -> Loaded<Source> {
        let Ok(bytes) = BASE64.decode(text.trim().as_bytes()) else {
            let origin = if pinned::is_pinned(text) { Origin::Pinned } else { Origin::Text };
            return parse::file(Tokens::of(text, count)?, origin);
        };
        if bytes.is_empty() {
            return Err(SchemaError::invalid(1, "the schema is empty"));
        }
        count.add(bytes.len() / 16)?;
        Source::decode(&bytes).map_err(invalid_descriptor)
    }

    fn decode(bytes: &[u8]) -> Result<Source, DataError> {
        let descriptor = FileDescriptorProto::default().descriptor();
        let file = wire::decode(descriptor, bytes, &mut Steps::default())?;
        let mut proto = FileDescriptorProto::decode(bytes).map_err(wire::malformed)?;
        proto.source_code_info = None;
        // Confluent's registry reads the descriptor of an edition as proto2.
        proto.syntax.take_if(|it| it != "proto3");
        let options = options::extract(file);
        Ok(Source { origin: Origin::Descriptor, proto, options, lines: Lines::default() })
    }
}

pub(super) fn invalid_descriptor(error: DataError) -> SchemaError {
    match error {
        DataError::TooLarge(reason) => SchemaError::TooLarge(reason),
        _ => SchemaError::invalid(None, format_args!("invalid descriptor: {error}")),
    }
}

/// The line of each declaration, by its local name.
#[derive(Default)]
pub(super) struct Lines(pub(super) BTreeMap<String, usize>);

impl Lines {
    /// What is only implied has the line of the declaration around it.
    pub(super) fn of(&self, name: &str) -> Option<usize> {
        enclosing(name).find_map(|it| self.0.get(it).copied())
    }
}
