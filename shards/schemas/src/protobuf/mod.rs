//! Protobuf schemas: proto2 and proto3, as text or as a descriptor.
//!
//! A file is accepted if its types resolve and its records have one meaning, which is less than
//! protoc demands. prost-reflect reads the binary encoding, and sees only a [`stand_in`] of a file.
//! A descriptor is printed and then parsed like any text, and the fingerprint is a hash of the
//! printed form. So a file has one identity in whichever form it arrives.

mod builtin;
mod compatibility;
mod decode;
mod encode;
mod guard;
mod indexes;
mod layout;
mod load;
mod names;
mod options;
mod parse;
mod pinned;
mod print;
mod scalar;
mod source;
mod stand_in;
mod tokens;
mod values;
mod wire;

use data_encoding::BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{FileDescriptor, Kind, MessageDescriptor};

use crate::{Import, SchemaError};
pub(crate) use layout::Layout;
use load::Loader;
use options::Options;
pub use pinned::{pin_message_indexes, unpinned};
use print::{Order, Style};
use source::Source;

type Loaded<T> = Result<T, SchemaError>;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

pub(crate) struct Protobuf {
    /// The file as it was written, with the full names of types.
    declared: FileDescriptorProto,
    options: Options,
    /// The imports that exist, and those that are missing from the text.
    dependencies: Vec<String>,
    /// The stand-in.
    file: FileDescriptor,
    /// The file whose messages the indexes count: `file`, unless that only re-exports another.
    indexed: FileDescriptor,
    origin: Origin,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Origin {
    #[default]
    Text,
    Descriptor,
    /// Text from [`pin_message_indexes`].
    Pinned,
}

impl Protobuf {
    /// Also returns the text to store.
    pub(crate) fn parse(text: &str, imports: &[Import]) -> Loaded<(String, Protobuf)> {
        let mut loader = Loader::default();
        for import in imports {
            loader.import(import).map_err(|error| error.in_import(import.name))?;
        }
        let text = clean(text);
        let source = Source::parse(&text, &mut loader.tokens)?;
        let origin = source.origin;
        if origin == Origin::Text {
            return Ok((text, loader.root(source)?));
        }
        let text = loader.clone().root(source)?.print(Style::default());
        crate::limits::check_files(&text, imports)?;
        let source = Source::parse(&text, &mut loader.tokens)?;
        Ok((text, Protobuf { origin, ..loader.root(source)? }))
    }

    /// A Java serializer that normalizes counts no map entries. Python's, with a descriptor, does.
    pub(crate) fn normalized(&self) -> String {
        let skips_entries = self.origin == Origin::Text;
        self.print(Style { order: Order::Sorted, skips_entries, ..Style::default() })
    }

    /// The text of which the fingerprint is a hash.
    pub(crate) fn identity(&self, normalize: bool) -> String {
        let order = if normalize { Order::Sorted } else { Order::Java };
        self.print(Style { order, skips_entries: normalize, ..Style::default() })
    }

    /// Pinned text is still found by all requests that found it when it was stored.
    pub(crate) fn stored_identity(&self, normalize: bool) -> String {
        match normalize && self.origin != Origin::Pinned {
            true => self.print(Style { order: Order::Sorted, ..Style::default() }),
            false => self.identity(normalize),
        }
    }

    pub(crate) fn without_extensions(&self) -> String {
        self.print(Style { omits_extensions: true, ..Style::default() })
    }

    /// Clients load each dependency from the reference with its name, so it lists only those.
    pub(crate) fn serialized(&self) -> String {
        let declared = &self.declared;
        let dependency = &self.dependencies;
        let moved = |positions: &[i32]| {
            let names = positions.iter().map(|at| &declared.dependency[*at as usize]);
            let positions = names.filter_map(|name| dependency.iter().position(|it| it == name));
            positions.map(|at| at as i32).collect()
        };
        let file = FileDescriptorProto {
            name: Some("default".to_string()),
            dependency: dependency.clone(),
            public_dependency: moved(&declared.public_dependency),
            weak_dependency: moved(&declared.weak_dependency),
            ..declared.clone()
        };
        BASE64.encode(&self.options.added_to(&file).encode_to_vec())
    }
}

fn clean(text: &str) -> String {
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n")
}

fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(enumeration) => format!(".{}", enumeration.full_name()),
        scalar => format!("{scalar:?}"),
    }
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
