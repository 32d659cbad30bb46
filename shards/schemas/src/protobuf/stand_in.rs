//! Derives the file that prost-reflect gets in place of a declared one.
//!
//! The library enforces rules that Java's does not, and panics on malformed options. A stand-in has
//! only what the encoding needs. Where the library would see a conflict, as between the fields
//! `_id` and `id` or the values of two enums, a name gets a suffix that no declared name can have.

use std::collections::BTreeSet;

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, EnumValueDescriptorProto,
    FieldDescriptorProto, FieldOptions, FileDescriptorProto, MessageOptions,
};
use prost_reflect::{EnumDescriptor, Kind, ReflectMessage};

use super::names::{each_scope, is_entry, oneof_key};
use super::Loaded;

const SUFFIX: char = '~';

/// What the stand-ins of one pool have used.
#[derive(Clone, Default)]
pub(super) struct StandIns {
    names: BTreeSet<String>,
    /// The extended message and the number.
    extensions: BTreeSet<(String, i32)>,
}

impl StandIns {
    pub(super) fn derive(
        &mut self,
        declared: &FileDescriptorProto,
        has_options: bool,
    ) -> Loaded<FileDescriptorProto> {
        let mut file = FileDescriptorProto {
            package: declared.package.clone(),
            syntax: declared.syntax.clone(),
            message_type: declared.message_type.clone(),
            enum_type: declared.enum_type.clone(),
            extension: declared.extension.clone(),
            ..FileDescriptorProto::default()
        };
        let is_proto3 = file.syntax() == "proto3";
        each_scope(&mut file, |scope, members| {
            strip(members, has_options);
            separate_fields(&mut members.field, is_proto3);
            members
                .extension
                .retain(|it| self.extensions.insert((it.extendee().into(), it.number())));
            let names = members.field.iter().map(|it| it.name());
            let names = names.chain(members.nested_type.iter().map(|it| it.name()));
            let names = names.chain(members.enum_type.iter().map(|it| it.name()));
            self.names.extend(names.map(|it| format!("{scope}.{it}")));
            members.enum_type.iter_mut().for_each(|it| self.enumeration(scope, it, is_proto3));
            Ok(())
        })?;
        Ok(file)
    }

    fn enumeration(&mut self, scope: &str, enumeration: &mut EnumDescriptorProto, is_proto3: bool) {
        let suffix = format!("{SUFFIX}{}", enumeration.name());
        let values = &mut enumeration.value;
        for value in values.iter_mut() {
            if !self.names.insert(format!("{scope}.{}", value.name())) {
                value.name.get_or_insert_default().push_str(&suffix);
            }
        }
        if is_proto3 || values.is_empty() {
            let nameless = EnumValueDescriptorProto { name: Some(suffix), ..Default::default() };
            let zero = values.iter().position(|it| it.number() == 0).map(|at| values.remove(at));
            values.insert(0, zero.unwrap_or(nameless));
        }
    }
}

fn strip(members: &mut DescriptorProto, has_options: bool) {
    let entry = MessageOptions { map_entry: Some(true), ..Default::default() };
    members.options = (has_options && is_entry(members)).then_some(entry);
    members.reserved_range.clear();
    members.extension_range.iter_mut().for_each(|it| it.options = None);
    for oneof in &mut members.oneof_decl {
        oneof.name = Some(oneof_key(oneof.name()));
        oneof.options = None;
    }
    for field in members.field.iter_mut().chain(&mut members.extension) {
        let options = field.options.take().filter(|_| has_options);
        field.options = options.map(|it| FieldOptions { packed: it.packed, ..Default::default() });
        field.default_value = None;
    }
    for enumeration in &mut members.enum_type {
        let aliased = EnumOptions { allow_alias: Some(true), ..Default::default() };
        enumeration.options = has_options.then_some(aliased);
        enumeration.reserved_range.clear();
        enumeration.value.iter_mut().for_each(|it| it.options = None);
    }
}

/// Afterwards, the declared name of each field is its name or its JSON name, and no other field's.
fn separate_fields(fields: &mut [FieldDescriptorProto], is_proto3: bool) {
    let mut json_names = BTreeSet::from_iter(fields.iter().map(|it| it.name().to_string()));
    let mut folded_names = BTreeSet::new();
    for field in fields {
        let clashes =
            is_proto3 && !folded_names.insert(field.name().replace('_', "").to_lowercase());
        if clashes || !json_names.insert(field.json_name().to_string()) {
            field.json_name = field.name.clone();
        }
        if clashes {
            field.name = Some(format!("{}{SUFFIX}{}", field.name(), field.number()));
        }
    }
}

/// The declared name of a stand-in's field, oneof or enum value.
pub(super) fn declared(name: &str) -> &str {
    name.split_once(SUFFIX).map_or(name, |it| it.0)
}

pub(super) fn value_name(kind: &Kind, number: i32) -> Option<String> {
    let value = kind.as_enum()?.get_value(number)?;
    Some(declared(value.name()).to_string()).filter(|it| !it.is_empty())
}

pub(super) fn value_number(enumeration: &EnumDescriptor, name: &str) -> Option<i32> {
    let suffixed =
        || enumeration.get_value_by_name(&format!("{name}{SUFFIX}{}", enumeration.name()));
    Some(enumeration.get_value_by_name(name).or_else(suffixed)?.number())
}

/// The local name of the innermost declaration on a path in the terms of `SourceCodeInfo`.
pub(super) fn name_at(file: &FileDescriptorProto, path: &[i32]) -> String {
    let mut declaration = file.transcode_to_dynamic();
    let names = path.as_chunks::<2>().0.iter().map_while(|step| {
        let list = declaration.take_field_by_number(step[0] as u32)?;
        declaration = list.as_list()?.get(step[1] as usize)?.as_message()?.clone();
        Some(format!(".{}", declared(declaration.get_field_by_name("name")?.as_str()?)))
    });
    names.collect()
}
