//! Protobuf schemas: proto2 and proto3, as text or as a descriptor.
//!
//! protox-parse parses text, and prost-reflect resolves names and reads the binary
//! encoding. Both trust their input in places; [`guard`] checks it first.
//! A descriptor is printed and then parsed like any text, and the fingerprint is a hash of the
//! printed form. So a file has one identity in whichever form it arrives.

mod builtin;
mod compatibility;
mod decode;
mod encode;
mod guard;
mod load;
mod options;
mod print;
mod scalar;
mod wire;

use data_encoding::BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use crate::{Import, SchemaError};
use load::{Loader, Source};

pub(crate) struct Protobuf {
    file: FileDescriptor,
    /// The imports as declared. In `file`, public imports are flattened.
    header: FileDescriptorProto,
}

impl Protobuf {
    /// Also returns the text to store.
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Result<(String, Protobuf), SchemaError> {
        let mut loader = Loader::default();
        for import in imports {
            loader.import(import).map_err(|error| error.in_import(import.name))?;
        }
        let mut text = clean(text);
        let mut source = Source::parse(&text, &mut loader.tokens)?;
        if source.is_descriptor {
            text = loader.root(source)?.print(false);
            crate::limits::check_files(&text, imports)?;
            source = Source::parse(&text, &mut loader.tokens)?;
        }
        Ok((text, loader.root(source)?))
    }

    pub(crate) fn serialized(&self) -> String {
        let body = wire::without_header(&self.file.encode_to_vec()).unwrap_or_default();
        BASE64.encode(&[self.header.encode_to_vec(), body].concat())
    }
}

fn clean(text: &str) -> String {
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n")
}

/// The well-known types that have a JSON form of their own.
#[derive(Clone, Copy, PartialEq)]
enum WellKnown {
    Timestamp,
    Duration,
    /// Any JSON value.
    Value,
    /// A message that is written as its only field.
    Wrapper,
}

impl WellKnown {
    fn of(message: &MessageDescriptor) -> Option<WellKnown> {
        // A client can give its own messages these names, but not in these files.
        match (message.parent_file().name().strip_prefix("google/protobuf/")?, message.name()) {
            ("timestamp.proto", _) => Some(WellKnown::Timestamp),
            ("duration.proto", _) => Some(WellKnown::Duration),
            ("struct.proto", "Value") => Some(WellKnown::Value),
            ("struct.proto", "Struct" | "ListValue") | ("wrappers.proto", _) => {
                Some(WellKnown::Wrapper)
            }
            _ => None,
        }
    }
}
