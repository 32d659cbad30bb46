//! The scopes of a Protobuf file, and the names that protoc derives.
//!
//! A full name begins with a dot, like `.shop.Order.id`. A local name is the same without the
//! package, like `.Order.id`; it is empty for the file, and includes the enum for an enum's value.

use std::mem::take;

use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

use super::Loaded;

/// What precedes a local name in a full one.
pub(super) fn package_scope(file: &FileDescriptorProto) -> String {
    match file.package() {
        "" => String::new(),
        package => format!(".{package}"),
    }
}

/// The last part of a oneof's local name. Java lets a oneof and a field have the same name.
pub(super) fn oneof_key(name: &str) -> String {
    format!("{name}~oneof")
}

/// `scope` and all that enclose it, from the inside out.
pub(super) fn enclosing(scope: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(scope), |it| Some(it.rsplit_once('.')?.0))
}

/// The full names that `name` can mean in `scope`, in the order of their precedence.
pub(super) fn meanings(scope: &str, name: &str) -> Vec<String> {
    match name.starts_with('.') {
        true => vec![name.to_string()],
        false => enclosing(scope).map(|it| format!("{it}.{name}")).collect(),
    }
}

/// Visits the file as if it were a message, and then each message, with their full names.
pub(super) fn each_scope(
    file: &mut FileDescriptorProto,
    mut visit: impl FnMut(&str, &mut DescriptorProto) -> Loaded<()>,
) -> Loaded<()> {
    let mut top = DescriptorProto {
        nested_type: take(&mut file.message_type),
        enum_type: take(&mut file.enum_type),
        extension: take(&mut file.extension),
        ..DescriptorProto::default()
    };
    let mut pending = vec![(package_scope(file), &mut top)];
    while let Some((scope, members)) = pending.pop() {
        visit(&scope, members)?;
        let nested = members.nested_type.iter_mut().rev();
        pending.extend(nested.map(|it| (format!("{scope}.{}", it.name()), it)));
    }
    file.message_type = top.nested_type;
    file.enum_type = top.enum_type;
    file.extension = top.extension;
    Ok(())
}

pub(super) fn is_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|it| it.map_entry())
}

/// The name of the message that a map implies.
pub(super) fn entry_name(field: &str) -> String {
    json_name(&format!("_{field}Entry"))
}

pub(super) fn json_name(field: &str) -> String {
    let mut camel = String::new();
    let mut is_capital = false;
    for it in field.chars() {
        if it != '_' {
            camel.push(if is_capital { it.to_ascii_uppercase() } else { it });
        }
        is_capital = it == '_';
    }
    camel
}
