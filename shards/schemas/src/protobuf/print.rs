//! Prints a resolved Protobuf file as text, with fully qualified types and without comments.
//!
//! The text keeps all message indexes. A map's entry is written out as a message unless only
//! entries follow it, and nested messages stand between the groups in a way that keeps their
//! positions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use indexmap::IndexMap;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    OneofDescriptorProto, ServiceDescriptorProto,
};

use super::names::{entry_name, is_entry, json_name, oneof_key, package_scope};
use super::options::{is_confluents, Options};
use super::tokens::{is_in_word, unescape};
use super::values::literal;
use super::{Protobuf, FIELD_NUMBER_MAX};

#[derive(Clone, Copy, Default)]
pub(super) struct Style {
    pub(super) order: Order,
    /// Moves all map entries behind the other messages, which changes message indexes.
    pub(super) skips_entries: bool,
    /// Omits extensions, their ranges, and custom options other than Confluent's.
    pub(super) omits_extensions: bool,
}

/// Options are always in order.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
pub(super) enum Order {
    #[default]
    Declared,
    /// Without the differences that Confluent's Java client loses when it prints a file.
    Java,
    /// Also with imports ordered by name, and fields, enum values and ranges by number.
    Sorted,
}

impl Protobuf {
    pub(super) fn print(&self, style: Style) -> String {
        let file = &self.declared;
        let mut printer = Printer {
            text: String::new(),
            depth: 0,
            style,
            is_proto3: file.syntax() == "proto3",
            package: package_scope(file),
            options: &self.options,
            uses: count_uses(file),
        };
        printer.header(file);
        printer.members("", &file.message_type, &DescriptorProto::default(), &file.extension);
        file.enum_type.iter().for_each(|it| printer.enumeration("", it));
        file.service.iter().for_each(|it| printer.service(it));
        printer.text
    }
}

/// A field or an extension.
struct Field<'a> {
    proto: &'a FieldDescriptorProto,
    oneof: Option<&'a OneofDescriptorProto>,
    /// The message that the syntax of a map or group declares.
    implied: Option<&'a DescriptorProto>,
}

/// The nested messages that are still to be printed, with `None` for each implied one.
type Slots<'a> = VecDeque<Option<&'a DescriptorProto>>;

/// Its scopes are local names.
struct Printer<'a> {
    text: String,
    depth: usize,
    style: Style,
    is_proto3: bool,
    package: String,
    options: &'a Options,
    uses: BTreeMap<&'a str, usize>,
}

impl Printer<'_> {
    fn header(&mut self, file: &FileDescriptorProto) {
        self.line(format!("syntax = \"proto{}\";", if self.is_proto3 { 3 } else { 2 }));
        if !file.package().is_empty() {
            self.line(format!("package {};", file.package()));
        }
        let mut imports = IndexMap::new();
        for (name, position) in file.dependency.iter().zip(0..) {
            let modifier = imports.entry(literal(name.as_bytes())).or_insert("");
            if file.public_dependency.contains(&position) {
                *modifier = "public ";
            } else if file.weak_dependency.contains(&position) {
                *modifier = "weak ";
            }
        }
        if self.style.order == Order::Sorted {
            imports.sort_keys();
        }
        if self.style.order >= Order::Java {
            imports.retain(|_, modifier| *modifier != "weak ");
            imports.sort_by_cached_key(|_, modifier| *modifier);
        }
        imports.iter().for_each(|(name, modifier)| self.line(format!("import {modifier}{name};")));
        self.options("");
    }

    /// Prints the messages, fields and extensions of a file or message.
    fn members(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        parent: &DescriptorProto,
        extensions: &[FieldDescriptorProto],
    ) {
        let extensions = if self.style.omits_extensions { &[] } else { extensions };
        let fields = parent.field.iter().chain(extensions).map(|proto| {
            let oneof = proto.oneof_index.filter(|_| !proto.proto3_optional());
            let oneof = oneof.and_then(|at| parent.oneof_decl.get(at as usize));
            Field { proto, oneof, implied: None }
        });
        let mut fields = Vec::from_iter(fields);
        if self.style.order == Order::Sorted {
            fields.sort_by_key(|it| it.proto.number());
        }
        if self.style.order >= Order::Java {
            fields.sort_by_key(|it| (it.proto.extendee(), it.oneof.is_some()));
        }
        let mut slots = self.imply(scope, messages, &mut fields);
        // A oneof stands where its first field does.
        let mut statements = IndexMap::<String, Vec<&Field>>::new();
        for field in &fields {
            let name = field.oneof.map_or(field.proto.name().into(), |it| oneof_key(it.name()));
            statements.entry(name).or_default().push(field);
        }
        for (name, fields) in statements {
            for _ in fields.iter().filter(|it| it.proto.r#type() == Type::Group) {
                while let Some(Some(message)) = slots.pop_front() {
                    self.message(scope, message);
                }
            }
            let print = |this: &mut Self| fields.iter().for_each(|it| this.field(scope, it));
            match (fields[0].oneof, &fields[0].proto.extendee) {
                (_, Some(extendee)) => self.block(format!("extend {extendee}"), print),
                (Some(oneof), _) => self.block(format!("oneof {}", oneof.name()), |this| {
                    this.options(&format!("{scope}.{name}"));
                    print(this);
                }),
                _ => print(self),
            }
        }
        slots.into_iter().flatten().for_each(|it| self.message(scope, it));
    }

    /// Gives the groups and maps among `fields` their messages, and returns the rest.
    fn imply<'m>(
        &self,
        scope: &str,
        messages: &'m [DescriptorProto],
        fields: &mut [Field<'m>],
    ) -> Slots<'m> {
        let mut messages = Vec::from_iter(messages);
        if self.style.skips_entries {
            messages.sort_by_key(|it| is_entry(it));
        }
        let last_counted = messages.iter().rposition(|it| !is_entry(it));
        let positions = BTreeMap::from_iter(messages.iter().map(|it| it.name()).zip(0..));
        let mut slots = Slots::from_iter(messages.into_iter().map(Some));
        let prefix = format!("{}{scope}.", self.package);
        let mut entries = BTreeSet::new();
        for field in fields {
            let proto = field.proto;
            let Some(name) = proto.type_name().strip_prefix(&prefix) else { continue };
            let Some(&position) = positions.get(name) else { continue };
            // Java names the entry of `tags` `tagsEntry` when it builds a descriptor from text.
            let standard = entry_name(proto.name());
            let can_rename = name.eq_ignore_ascii_case(&standard)
                && !positions.contains_key(&*standard)
                && self.uses.get(proto.type_name()) == Some(&1);
            let is_map = Some(position) > last_counted
                && proto.label() == Label::Repeated
                && proto.extendee.is_none()
                && (name == standard || can_rename);
            if proto.r#type() == Type::Group || (is_map && entries.insert(standard)) {
                field.implied = slots[position].take();
            }
        }
        slots
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto) {
        self.block(format!("message {}", message.name()), |this| this.body(scope, message));
    }

    fn body(&mut self, scope: &str, message: &DescriptorProto) {
        let scope = &format!("{scope}.{}", message.name());
        let inclusive = |start: i32, end: i32| (start, end.saturating_sub(1));
        self.options(scope);
        // An implied entry has no written options.
        if is_entry(message) && self.assignments(scope).is_empty() {
            self.line("option map_entry = true;".to_string());
        }
        let reserved = message.reserved_range.iter().map(|it| inclusive(it.start(), it.end()));
        self.ranges("reserved", reserved, FIELD_NUMBER_MAX);
        self.reserved_names(&message.reserved_name);
        self.members(scope, &message.nested_type, message, &message.extension);
        message.enum_type.iter().for_each(|it| self.enumeration(scope, it));
        if !self.style.omits_extensions {
            let ranges = message.extension_range.iter().map(|it| inclusive(it.start(), it.end()));
            self.ranges("extensions", ranges, FIELD_NUMBER_MAX);
        }
    }

    fn field(&mut self, scope: &str, field: &Field) {
        let proto = field.proto;
        let name = proto.name();
        let label = match proto.label() {
            _ if field.oneof.is_some() => "",
            Label::Repeated => "repeated ",
            _ if self.is_proto3 && !proto.proto3_optional() => "",
            Label::Required => "required ",
            Label::Optional => "optional ",
        };
        let mut options = Vec::from_iter(default(proto).map(|it| format!("default = {it}")));
        if proto.extendee.is_none() && proto.json_name() != json_name(name) {
            options.push(format!("json_name = {}", literal(proto.json_name().as_bytes())));
        }
        options.extend(self.assignments(&format!("{scope}.{name}")));
        let end = format!("= {}{}", proto.number(), bracketed(&options));
        match field.implied {
            Some(group) if proto.r#type() == Type::Group => {
                let head = format!("{label}group {} {end}", group.name());
                self.block(head, |this| this.body(scope, group));
            }
            Some(entry) => {
                let part = |number| entry.field.iter().find(|it| it.number() == number);
                let [key, value] = [1, 2].map(|it| part(it).map(type_of).unwrap_or_default());
                self.line(format!("map<{key}, {value}> {name} {end};"));
            }
            None => self.line(format!("{label}{} {name} {end};", type_of(proto))),
        }
    }

    fn enumeration(&mut self, scope: &str, enumeration: &EnumDescriptorProto) {
        let scope = format!("{scope}.{}", enumeration.name());
        let mut values = Vec::from_iter(&enumeration.value);
        if self.style.order == Order::Sorted {
            // In proto3, compilers need zero first.
            values.sort_by_key(|it| (self.is_proto3 && it.number() != 0, it.number(), it.name()));
        }
        let max = if self.style.order >= Order::Java { FIELD_NUMBER_MAX } else { i32::MAX };
        self.block(format!("enum {}", enumeration.name()), |this| {
            this.options(&scope);
            let reserved = enumeration.reserved_range.iter().map(|it| (it.start(), it.end()));
            this.ranges("reserved", reserved, max);
            this.reserved_names(&enumeration.reserved_name);
            for value in values {
                let options = bracketed(&this.assignments(&format!("{scope}.{}", value.name())));
                this.line(format!("{} = {}{options};", value.name(), value.number()));
            }
        });
    }

    fn service(&mut self, service: &ServiceDescriptorProto) {
        let scope = format!(".{}", service.name());
        let stream = |is_stream| if is_stream { "stream " } else { "" };
        self.block(format!("service {}", service.name()), |this| {
            this.options(&scope);
            for method in &service.method {
                let head = format!(
                    "rpc {}({}{}) returns ({}{})",
                    method.name(),
                    stream(method.client_streaming()),
                    method.input_type(),
                    stream(method.server_streaming()),
                    method.output_type(),
                );
                this.block(head, |this| this.options(&format!("{scope}.{}", method.name())));
            }
        });
    }

    fn ranges(&mut self, keyword: &str, ranges: impl Iterator<Item = (i32, i32)>, max: i32) {
        for (first, last) in self.ordered(ranges) {
            self.line(match last {
                _ if last >= max && last > first => format!("{keyword} {first} to max;"),
                _ if last == first => format!("{keyword} {first};"),
                _ => format!("{keyword} {first} to {last};"),
            });
        }
    }

    fn reserved_names(&mut self, names: &[String]) {
        for name in self.ordered(names.iter()) {
            self.line(format!("reserved {};", literal(name.as_bytes())));
        }
    }

    fn ordered<T: Ord>(&self, items: impl Iterator<Item = T>) -> Vec<T> {
        let mut items = Vec::from_iter(items);
        if self.style.order == Order::Sorted {
            items.sort_unstable();
        }
        items
    }

    fn options(&mut self, scope: &str) {
        self.assignments(scope).iter().for_each(|it| self.line(format!("option {it};")));
    }

    fn assignments(&self, scope: &str) -> Vec<String> {
        let mut all = self.options.print(scope);
        all.retain(|it| !self.style.omits_extensions || !it.starts_with('(') || is_confluents(it));
        all
    }

    fn block(&mut self, head: String, body: impl FnOnce(&mut Self)) {
        self.text.push_str(if self.depth == 0 { "\n" } else { "" });
        self.line(head + " {");
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self.line("}".to_string());
    }

    fn line(&mut self, line: String) {
        self.text.extend([&"  ".repeat(self.depth), &line, "\n"]);
    }
}

/// How many fields and extensions have each type.
fn count_uses(file: &FileDescriptorProto) -> BTreeMap<&str, usize> {
    let mut fields = Vec::from_iter(&file.extension);
    let mut pending = Vec::from_iter(&file.message_type);
    while let Some(message) = pending.pop() {
        pending.extend(&message.nested_type);
        fields.extend(message.field.iter().chain(&message.extension));
    }
    let mut uses = BTreeMap::new();
    fields.iter().for_each(|it| *uses.entry(it.type_name()).or_default() += 1);
    uses
}

fn type_of(field: &FieldDescriptorProto) -> String {
    let scalar = || field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase();
    field.type_name.clone().unwrap_or_else(scalar)
}

fn default(field: &FieldDescriptorProto) -> Option<String> {
    let text = field.default_value.as_ref()?;
    let is_word = !text.is_empty() && text.chars().all(is_in_word);
    Some(match field.r#type() {
        Type::Bytes => literal(&unescape(text)),
        other if other != Type::String && is_word => text.clone(),
        _ => literal(text.as_bytes()),
    })
}

fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        _ => format!(" [{}]", options.join(", ")),
    }
}
