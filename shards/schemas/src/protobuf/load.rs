//! Resolves a Protobuf file and its imports into a pool of descriptors.
//!
//! As in Confluent's registry, a type may come from any reference or built-in file, whatever the
//! imports say; they only give precedence. So an import needs no reference of the same name.
//! The library gets no public imports, which it follows wrongly and in exponential time.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexSet;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::names::{each_scope, json_name, meanings, package_scope};
use super::options::{is_confluents, Options};
use super::source::{Lines, Source};
use super::stand_in::{self, StandIns};
use super::tokens::TokenCount;
use super::{builtin, clean, guard, Loaded, Protobuf};
use crate::limits::{check_name, Steps};
use crate::{Import, SchemaError};

/// The root's name in the pool. No import can have it.
const ROOT: &str = "";

#[derive(Clone, Default)]
pub(super) struct Loader {
    pub(super) tokens: TokenCount,
    pool: DescriptorPool,
    /// For each file, those that importing it makes visible, including itself.
    exports: BTreeMap<String, BTreeSet<String>>,
    stand_ins: StandIns,
    steps: Steps,
}

impl Loader {
    pub(super) fn import(&mut self, import: &Import) -> Loaded<()> {
        let is_known = import.name == ROOT || self.exports.contains_key(import.name);
        if is_known || DescriptorPool::global().get_file_by_name(import.name).is_some() {
            return Ok(());
        }
        let mut source = Source::parse(&clean(import.text), &mut self.tokens)?;
        self.add(import.name, &mut source)?;
        let proto = &source.proto;
        let public = proto.public_dependency.iter().map(|at| &proto.dependency[*at as usize]);
        let mut exports = self.visible(public);
        exports.insert(import.name.to_string());
        self.exports.insert(import.name.to_string(), exports);
        Ok(())
    }

    pub(super) fn root(mut self, mut source: Source) -> Loaded<Protobuf> {
        // Kafka Connect's schemas use Confluent's options without importing them.
        let mut assignments = source.options.values().flat_map(|it| &it.assignments);
        let uses_meta =
            assignments.any(|it| is_confluents(&it.name[0]) && it.name[0].ends_with("_meta)"));
        if uses_meta {
            source.proto.dependency.push(builtin::META.to_string());
        }
        let file = self.add(ROOT, &mut source)?;
        let options = Options::interpret(&source, &self.pool)?;
        let declared = source.proto;
        let is_wrapper = declared.message_type.is_empty() && declared.public_dependency == [0];
        let indexed = file.dependencies().next().filter(|_| is_wrapper).unwrap_or(file.clone());
        let visible = self.visible(&declared.dependency);
        let mut dependencies = file.file_descriptor_proto().dependency.clone();
        dependencies.retain(|it| declared.dependency.contains(it) || !visible.contains(it));
        Ok(Protobuf { declared, options, dependencies, file, indexed, origin: source.origin })
    }

    /// Resolves the names in a file, and adds its stand-in to the pool.
    fn add(&mut self, name: &str, source: &mut Source) -> Loaded<FileDescriptor> {
        guard::check_source(source, &mut self.steps)?;
        let proto = &mut source.proto;
        proto.dependency.iter().try_for_each(|it| self.load_builtin(it))?;
        // The library panics if it reads options with other types than the built-in ones.
        let is_options =
            |it: &String| it.starts_with(".google.protobuf.") && it.ends_with("Options");
        let redefines_options = types_of(proto)?.keys().any(is_options);
        if name != ROOT {
            if redefines_options {
                self.load_builtin(builtin::DESCRIPTOR)?;
            }
            // Two references can lead to one file under different names.
            let scope = package_scope(proto);
            proto.message_type.retain(|it| self.find(&format!("{scope}.{}", it.name())).is_none());
            proto.enum_type.retain(|it| self.find(&format!("{scope}.{}", it.name())).is_none());
        }
        let dependency = Resolver::run(self, proto, &source.lines)?;
        let mut plain = self.stand_ins.derive(proto, !redefines_options)?;
        plain.name = Some(name.to_string());
        plain.dependency = dependency;
        let line = |path: &[i32]| source.lines.of(&stand_in::name_at(&plain, path));
        let added = self.pool.add_file_descriptor_proto(plain.clone());
        added.map_err(|error| SchemaError::invalid(error.path().and_then(line), error))?;
        let file = self.pool.get_file_by_name(name).expect("the file was just added");
        guard::check_resolved(&file)
            .map_err(|(path, rule)| SchemaError::invalid(line(&path), rule))?;
        Ok(file)
    }

    /// Does nothing for other names.
    fn load_builtin(&mut self, name: &str) -> Loaded<()> {
        if self.exports.contains_key(name) {
            return Ok(());
        }
        let Some(file) = DescriptorPool::global().get_file_by_name(name) else {
            return builtin::text(name)
                .map_or(Ok(()), |it| self.import(&Import { name, text: &it }));
        };
        file.dependencies().try_for_each(|it| self.load_builtin(it.name()))?;
        let added = self.pool.add_file_descriptor_proto(file.file_descriptor_proto().clone());
        added.map_err(|error| SchemaError::invalid(None, error))?;
        self.exports.insert(name.to_string(), [name.to_string()].into());
        Ok(())
    }

    fn visible<'a>(&self, imports: impl IntoIterator<Item = &'a String>) -> BTreeSet<String> {
        imports.into_iter().filter_map(|name| self.exports.get(name)).flatten().cloned().collect()
    }

    /// The kind of a loaded type, and the name of its file.
    fn find(&self, name: &str) -> Option<(Type, String)> {
        let (kind, file) = match self.pool.get_message_by_name(name) {
            Some(message) => (Type::Message, message.parent_file()),
            None => (Type::Enum, self.pool.get_enum_by_name(name)?.parent_file()),
        };
        Some((kind, file.name().to_string()))
    }
}

/// Replaces the names of types in one file with full names.
struct Resolver<'a> {
    loader: &'a mut Loader,
    lines: &'a Lines,
    package: String,
    own: BTreeMap<String, Type>,
    visible: BTreeSet<String>,
    dependencies: IndexSet<String>,
    unknown_imports: IndexSet<String>,
}

impl Resolver<'_> {
    /// Returns the imports that exist, and then the other files whose types are used.
    fn run(
        loader: &mut Loader,
        file: &mut FileDescriptorProto,
        lines: &Lines,
    ) -> Loaded<Vec<String>> {
        let imports = file.dependency.iter().cloned();
        let (dependencies, unknown_imports) =
            imports.partition(|it| loader.exports.contains_key(it));
        let mut this = Resolver {
            package: package_scope(file),
            own: types_of(file)?,
            visible: loader.visible(&file.dependency),
            dependencies,
            unknown_imports,
            loader,
            lines,
        };
        each_scope(file, |scope, members| {
            for field in members.field.iter_mut().chain(&mut members.extension) {
                let user = format!("{scope}.{}", field.name());
                this.resolve(&user, &mut field.extendee)?;
                let kind = this.resolve(&user, &mut field.type_name)?;
                if let Some(kind) = kind.filter(|_| field.r#type() != Type::Group) {
                    field.set_type(kind);
                }
                field.json_name = field.json_name.take().or(Some(json_name(field.name())));
            }
            Ok(())
        })?;
        for service in &mut file.service {
            let scope = format!("{}.{}", this.package, service.name());
            for method in &mut service.method {
                let user = format!("{scope}.{}", method.name());
                this.resolve(&user, &mut method.input_type)?;
                this.resolve(&user, &mut method.output_type)?;
            }
        }
        Ok(Vec::from_iter(this.dependencies))
    }

    /// `user` is the full name of the field or method.
    fn resolve(&mut self, user: &str, name: &mut Option<String>) -> Loaded<Option<Type>> {
        let Some(written) = name.take().filter(|it| !it.is_empty()) else { return Ok(None) };
        check_name(&written)?;
        let meanings = meanings(user, &written);
        if self.choose(&meanings).is_none() {
            for file in meanings.iter().filter_map(|it| builtin::file_of(it)) {
                self.loader.load_builtin(&file)?;
            }
        }
        let Some(full) = self.choose(&meanings) else {
            let mut reason = format!("name '{written}' is not defined");
            if let Some(file) = self.unknown_imports.first() {
                reason +=
                    &format!(", and the file {file:?} is unknown: add a reference with this name");
            }
            return Err(SchemaError::invalid(self.lines.of(&user[self.package.len()..]), reason));
        };
        *name = Some(full.clone());
        let (kind, file) = self.loader.find(full).unzip();
        self.dependencies.extend(file);
        Ok(kind.or(self.own.get(full).copied()))
    }

    fn choose<'m>(&self, meanings: &'m [String]) -> Option<&'m String> {
        let is_visible =
            |name: &str| self.loader.find(name).is_some_and(|it| self.visible.contains(&it.1));
        let visible = meanings.iter().find(|it| self.own.contains_key(*it) || is_visible(it));
        visible.or_else(|| meanings.iter().find(|it| self.loader.find(it).is_some()))
    }
}

/// The messages and enums that a file declares, by full name.
fn types_of(file: &mut FileDescriptorProto) -> Loaded<BTreeMap<String, Type>> {
    let mut types = BTreeMap::new();
    each_scope(file, |scope, members| {
        let messages = members.nested_type.iter().map(|it| (it.name(), Type::Message));
        let enums = members.enum_type.iter().map(|it| (it.name(), Type::Enum));
        types.extend(messages.chain(enums).map(|(name, kind)| (format!("{scope}.{name}"), kind)));
        Ok(())
    })?;
    Ok(types)
}
