//! Rejects the Protobuf files on which the library would panic, recurse, or take quadratic time.
//!
//! There are two stages: a file before its names are resolved, and the resolved pool before options
//! or records are decoded with it.

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::DescriptorProto;
use prost_reflect::{Cardinality, FileDescriptor, Kind, MessageDescriptor};

use super::names::{each_scope, package_scope};
use super::source::Source;
use super::{Loaded, Origin};
use crate::limits::{at_most, check_depth, check_name, Steps, FILES_MAX};
use crate::SchemaError;

/// The library searches extensions, ranges and the members of a oneof linearly.
const LIST_MAX: usize = 1000;
const ENUM_VALUES_MAX: usize = 10_000;

pub(super) fn check_source(source: &mut Source, steps: &mut Steps) -> Loaded<()> {
    let file = &mut source.proto;
    at_most(file.dependency.len(), 2 * FILES_MAX, "imports")?;
    at_most(file.public_dependency.len() + file.weak_dependency.len(), LIST_MAX, "imports")?;
    let imports = 0..file.dependency.len() as i32;
    if !file.public_dependency.iter().chain(&file.weak_dependency).all(|it| imports.contains(it)) {
        return Err(SchemaError::invalid(None, "a public or weak import does not exist"));
    }
    let mut scope = String::new();
    for part in package_scope(file).split('.').skip(1) {
        scope = declare(&scope, part, steps)?;
    }
    for service in &file.service {
        let scope = declare(&scope, service.name(), steps)?;
        for method in &service.method {
            declare(&scope, method.name(), steps)?;
        }
    }
    each_scope(file, |scope, members| check_scope(scope, members, source.origin, steps))
}

fn check_scope(
    scope: &str,
    members: &DescriptorProto,
    origin: Origin,
    steps: &mut Steps,
) -> Loaded<()> {
    let ranges = members.extension_range.len();
    at_most(ranges, LIST_MAX, "ranges in a message")?;
    steps.spend(2 * ranges * members.field.len() + members.extension.len() * LIST_MAX / 2)?;
    for field in members.field.iter().chain(&members.extension) {
        declare(scope, field.name(), steps)?;
        // Text declares a group's message in its field.
        if origin == Origin::Descriptor && field.r#type() == Type::Group {
            let name = field.type_name().strip_prefix(&format!("{scope}."));
            if name.is_none_or(|name| name.to_ascii_lowercase() != field.name()) {
                let rule = "a group must be declared beside its field, with the same name";
                return Err(SchemaError::invalid(None, rule));
            }
        }
    }
    let mut names = Vec::from_iter(members.nested_type.iter().map(|it| it.name()));
    names.extend(members.oneof_decl.iter().map(|it| it.name()));
    for enumeration in &members.enum_type {
        at_most(enumeration.value.len(), ENUM_VALUES_MAX, "values in an enum")?;
        names.push(enumeration.name());
        names.extend(enumeration.value.iter().map(|it| it.name()));
    }
    names.into_iter().try_for_each(|name| declare(scope, name, steps).map(drop))
}

/// Returns the full name. Resolving a name searches each enclosing scope.
fn declare(scope: &str, name: &str, steps: &mut Steps) -> Loaded<String> {
    let is_word = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it));
    if !is_word || matches!(name, "" | "-") {
        return Err(SchemaError::invalid(None, format!("the name {name:?} is invalid")));
    }
    let full = format!("{scope}.{name}");
    let depth = scope.matches('.').count();
    check_name(&full)?;
    check_depth(depth)?;
    steps.spend(8 + depth)?;
    Ok(full)
}

/// Returns the path of a message that the library cannot handle, and the rule that it breaks.
pub(super) fn check_resolved(file: &FileDescriptor) -> Result<(), (Vec<i32>, String)> {
    let mut pending = Vec::from_iter(file.messages());
    while let Some(message) = pending.pop() {
        pending.extend(message.child_messages());
        let rule = if message.is_map_entry() && !is_valid_entry(&message) {
            "a map entry needs one integer, bool or string as field 1, and one value as field 2"
                .into()
        } else if message.oneofs().any(|oneof| oneof.fields().len() > LIST_MAX) {
            format!("a oneof can have at most {LIST_MAX} fields")
        } else {
            continue;
        };
        return Err((message.path().to_vec(), rule));
    }
    Ok(())
}

fn is_valid_entry(entry: &MessageDescriptor) -> bool {
    let (Some(key), Some(value)) = (entry.get_field(1), entry.get_field(2)) else { return false };
    let is_key = !matches!(
        key.kind(),
        Kind::Double | Kind::Float | Kind::Bytes | Kind::Message(_) | Kind::Enum(_)
    );
    let is_single = [key, value].iter().all(|it| it.cardinality() != Cardinality::Repeated);
    is_key && is_single && entry.fields().len() == 2
}
