//! Resolves a Protobuf file and its imports into a pool of descriptors.
//!
//! prost-reflect interprets options while it adds a file, and panics if their types are malformed.
//! So every file is first added without options and checked. Only the root is then added with them.
//! The library gets no public imports, which it follows wrongly and in exponential time, and no
//! source locations, which it searches once for every option and every error.

use std::collections::{BTreeMap, BTreeSet};

use data_encoding::BASE64;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::source_code_info::Location;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorError, DescriptorPool, ReflectMessage};

use super::guard::{self, Guard};
use super::{builtin, clean, wire, Protobuf};
use crate::limits::{at_most, Steps, FILES_MAX};
use crate::{Import, SchemaError};

/// The root's name in the pool. No import can have it.
const ROOT: &str = "";
/// The field `dependency` of `FileDescriptorProto`.
const DEPENDENCY: i32 = 3;
const OPTIONS_MAX_BYTES: usize = 256 << 10;

type Loaded<T> = Result<T, SchemaError>;

/// A file whose names are not yet resolved.
pub(super) struct Source {
    pub(super) is_descriptor: bool,
    proto: FileDescriptorProto,
    /// The encoding without name and imports. Unlike `proto`, it has a descriptor's custom options.
    body: Vec<u8>,
    locations: Vec<Location>,
}

impl Source {
    pub(super) fn parse(text: &str, tokens: &mut usize) -> Loaded<Source> {
        let bytes = match BASE64.decode(text.trim().as_bytes()) {
            Ok(bytes) if bytes.is_empty() => {
                return Err(SchemaError::invalid(1, "the schema is empty"))
            }
            Ok(bytes) => bytes,
            Err(_) => return Source::parse_text(text, tokens),
        };
        let invalid =
            |error| SchemaError::invalid(None, format_args!("invalid descriptor: {error}"));
        let mut steps = Steps::default();
        match wire::measure(&FileDescriptorProto::default().descriptor(), &bytes, &mut steps) {
            Err(crate::DataError::TooLarge(reason)) => return Err(SchemaError::TooLarge(reason)),
            measured => measured.map_err(|error| invalid(error.to_string()))?,
        }
        *tokens += bytes.len() / 16;
        guard::check_tokens(*tokens)?;
        let mut proto =
            FileDescriptorProto::decode(&*bytes).map_err(|it| invalid(it.to_string()))?;
        proto.source_code_info = None;
        let body = wire::without_header(&bytes).map_err(|error| invalid(error.to_string()))?;
        Ok(Source { is_descriptor: true, proto, body, locations: Vec::new() })
    }

    fn parse_text(text: &str, tokens: &mut usize) -> Loaded<Source> {
        guard::check_text(text, tokens)?;
        let mut proto = protox_parse::parse(ROOT, text).map_err(|error| {
            let start = error.span().map_or(text.trim_end().len(), |span| span.start);
            let line = 1 + text.bytes().take(start).filter(|byte| *byte == b'\n').count();
            match error.to_string() {
                reason if reason.contains("recursion limit") => {
                    SchemaError::TooLarge("the limit of 31 nested messages is exceeded".to_string())
                }
                reason if reason.contains("'edition'") => {
                    SchemaError::invalid(line, guard::SYNTAX_RULE)
                }
                reason => SchemaError::invalid(line, reason),
            }
        })?;
        let locations = proto.source_code_info.take().unwrap_or_default().location;
        let body = wire::without_header(&proto.encode_to_vec()).unwrap_or_default();
        Ok(Source { is_descriptor: false, proto, body, locations })
    }

    /// The line of the innermost declaration on `path`.
    fn line(&self, path: &[i32]) -> Option<usize> {
        let enclosing = self.locations.iter().filter(|it| path.starts_with(&it.path));
        let location = enclosing.max_by_key(|it| it.path.len()).filter(|it| !it.path.is_empty())?;
        Some(usize::try_from(*location.span.first()?).ok()? + 1)
    }

    fn explain(&self, error: DescriptorError) -> SchemaError {
        SchemaError::invalid(error.path().and_then(|path| self.line(path)), error)
    }
}

#[derive(Default)]
pub(super) struct Loader {
    /// The tokens of all files so far.
    pub(super) tokens: usize,
    pool: DescriptorPool,
    /// For each file, those that importing it makes visible, including itself.
    exports: BTreeMap<String, BTreeSet<String>>,
    steps: Steps,
}

impl Loader {
    pub(super) fn import(&mut self, import: &Import) -> Loaded<()> {
        let is_known = import.name == ROOT || self.exports.contains_key(import.name);
        if is_known || DescriptorPool::global().get_file_by_name(import.name).is_some() {
            return Ok(());
        }
        let mut source = Source::parse(&clean(import.text), &mut self.tokens)?;
        let plain = self.prepare(import.name, &mut source)?;
        self.pool.add_file_descriptor_proto(plain).map_err(|error| source.explain(error))?;
        let proto = &source.proto;
        let public = proto.public_dependency.iter().map(|at| &proto.dependency[*at as usize]);
        let mut exports = self.visible(public);
        exports.insert(import.name.to_string());
        self.exports.insert(import.name.to_string(), exports);
        Ok(())
    }

    pub(super) fn root(&mut self, mut source: Source) -> Loaded<Protobuf> {
        let plain = self.prepare(ROOT, &mut source)?;
        let options_bytes = source.body.len().saturating_sub(plain.encoded_len());
        at_most(options_bytes, OPTIONS_MAX_BYTES, "bytes of options")?;
        let flat = header(ROOT, &plain);
        let mut trial = self.pool.clone();
        trial.add_file_descriptor_proto(plain).map_err(|error| source.explain(error))?;
        guard::check_pool(&trial).map_err(|(file, path, reason)| match file.name() {
            ROOT => SchemaError::invalid(source.line(&path), reason),
            name => SchemaError::invalid(None, reason).in_import(name),
        })?;
        let (mut pool, bytes) =
            (self.pool.clone(), [&flat.encode_to_vec()[..], &source.body].concat());
        pool.decode_file_descriptor_proto(&*bytes).map_err(|error| source.explain(error))?;
        let file = pool.get_file_by_name(ROOT).expect("the file was just added");
        Ok(Protobuf { file, header: header("default", &source.proto) })
    }

    /// Checks a file, loads its built-in imports, and returns it without options.
    fn prepare(&mut self, name: &str, source: &mut Source) -> Loaded<FileDescriptorProto> {
        let mut plain = source.proto.clone();
        let mut guard = Guard::new(&mut self.steps, source.is_descriptor);
        guard.file(&mut plain).map_err(|error| match error {
            SchemaError::Invalid { reason, .. } => {
                SchemaError::invalid(source.line(&guard.path), reason)
            }
            too_large => too_large,
        })?;
        let uses_meta = guard.uses_meta;
        at_most(plain.dependency.len(), 2 * FILES_MAX, "imports")?;
        for (position, import) in plain.dependency.iter().enumerate() {
            let reason = match self.load_builtin(import)? {
                _ if plain.dependency[..position].contains(import) => "is imported twice",
                false => "is unknown: add a reference with this name",
                true => continue,
            };
            let line = source.line(&[DEPENDENCY, position as i32]);
            return Err(SchemaError::invalid(line, format_args!("the file {import:?} {reason}")));
        }
        // Kafka Connect's schemas use Confluent's options without importing them.
        let lacks_meta = !self.visible(&plain.dependency).contains(builtin::META);
        if name == ROOT && uses_meta && lacks_meta && self.load_builtin(builtin::META)? {
            source.proto.dependency.push(builtin::META.to_string());
        }
        plain.name = Some(name.to_string());
        plain.dependency = self.visible(&source.proto.dependency).into_iter().collect();
        plain.public_dependency.clear();
        plain.weak_dependency.clear();
        Ok(plain)
    }

    /// Returns whether the pool has the file now.
    fn load_builtin(&mut self, name: &str) -> Loaded<bool> {
        if self.exports.contains_key(name) {
            return Ok(true);
        }
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            for dependency in file.dependencies() {
                self.load_builtin(dependency.name())?;
            }
            let added = self.pool.add_file_descriptor_proto(file.file_descriptor_proto().clone());
            added.map_err(|error| SchemaError::invalid(None, error))?;
            self.exports.insert(name.to_string(), [name.to_string()].into());
        } else if let Some(text) = builtin::text(name) {
            self.import(&Import { name, text: &text })?;
        }
        Ok(self.exports.contains_key(name))
    }

    fn visible<'a>(&self, imports: impl IntoIterator<Item = &'a String>) -> BTreeSet<String> {
        imports.into_iter().filter_map(|name| self.exports.get(name)).flatten().cloned().collect()
    }
}

fn header(name: &str, file: &FileDescriptorProto) -> FileDescriptorProto {
    FileDescriptorProto {
        name: Some(name.to_string()),
        dependency: file.dependency.clone(),
        public_dependency: file.public_dependency.clone(),
        weak_dependency: file.weak_dependency.clone(),
        ..FileDescriptorProto::default()
    }
}
