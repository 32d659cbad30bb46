//! Prints a resolved Protobuf file as text, with fully qualified types and without comments.
//!
//! A map or group field also declares a nested message, and message indexes count it. So the other
//! nested messages are placed between the fields in a way that keeps their positions.

use std::collections::{BTreeSet, VecDeque};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::FieldDescriptorProto;
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    OneofDescriptor, ServiceDescriptor, Syntax, Value,
};

use super::options::{assignments, constant, literal};
use super::Protobuf;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

impl Protobuf {
    /// `sorted` orders fields by number and imports by name. Options are always in order.
    pub(crate) fn print(&self, sorted: bool) -> String {
        let (file, header) = (&self.file, &self.header);
        let is_proto3 = file.syntax() == Syntax::Proto3;
        let mut printer = Printer { text: String::new(), depth: 0, sorted, is_proto3 };
        printer.line(format!("syntax = \"proto{}\";", if is_proto3 { 3 } else { 2 }));
        if !file.package_name().is_empty() {
            printer.line(format!("package {};", file.package_name()));
        }
        let imports = header.dependency.iter().zip(0..).map(|(name, position)| {
            let modifier = match () {
                () if header.public_dependency.contains(&position) => "public ",
                () if header.weak_dependency.contains(&position) => "weak ",
                () => "",
            };
            format!("import {modifier}{};", literal(name.as_bytes()))
        });
        let mut imports: Vec<_> = imports.collect();
        if sorted {
            imports.sort_unstable();
        }
        imports.into_iter().for_each(|import| printer.line(import));
        printer.options(&file.options());
        let extensions = file.extensions().map(Field::of_extension).collect();
        printer.scope(file.messages().collect(), Vec::new(), extensions);
        file.enums().for_each(|it| printer.enumeration(&it));
        file.services().for_each(|it| printer.service(&it));
        printer.text
    }
}

/// A field or an extension.
struct Field {
    proto: FieldDescriptorProto,
    kind: Kind,
    options: DynamicMessage,
    default: Option<Value>,
    oneof: Option<OneofDescriptor>,
    /// The message that the syntax of a map or group declares.
    implied: Option<MessageDescriptor>,
}

impl Field {
    fn of(field: FieldDescriptor) -> Field {
        let proto = field.field_descriptor_proto().clone();
        let entry = format!(
            "{}.{}Entry",
            field.parent_message().full_name(),
            camel_case(field.name(), true)
        );
        let is_map = |it: &MessageDescriptor| field.is_map() && it.full_name() == entry;
        Field {
            implied: field.kind().as_message().filter(|it| field.is_group() || is_map(it)).cloned(),
            kind: field.kind(),
            options: field.options(),
            default: proto.default_value.is_some().then(|| field.default_value()),
            oneof: field.containing_oneof().filter(|oneof| !oneof.is_synthetic()),
            proto,
        }
    }

    fn of_extension(field: ExtensionDescriptor) -> Field {
        let proto = field.field_descriptor_proto().clone();
        Field {
            implied: field.kind().as_message().filter(|_| field.is_group()).cloned(),
            kind: field.kind(),
            options: field.options(),
            default: proto.default_value.is_some().then(|| field.default_value()),
            oneof: None,
            proto,
        }
    }
}

/// The nested messages that are still to be printed, with `None` for each implied one.
type Slots = VecDeque<Option<MessageDescriptor>>;

struct Printer {
    text: String,
    depth: usize,
    sorted: bool,
    is_proto3: bool,
}

impl Printer {
    /// Prints the messages, fields and extensions of a file or message.
    fn scope(
        &mut self,
        messages: Vec<MessageDescriptor>,
        mut fields: Vec<Field>,
        extensions: Vec<Field>,
    ) {
        let implied = fields.iter().chain(&extensions).filter_map(|it| it.implied.as_ref());
        let implied: BTreeSet<_> = implied.map(|it| it.full_name().to_string()).collect();
        let slot = |it: MessageDescriptor| (!implied.contains(it.full_name())).then_some(it);
        let mut slots: Slots = messages.into_iter().map(slot).collect();
        if self.sorted {
            fields.sort_by_key(|field| field.proto.number());
        }
        // A oneof stands where its first field does.
        let mut statements = indexmap::IndexMap::<&str, Vec<&Field>>::new();
        for field in &fields {
            let name = field.oneof.as_ref().map_or(field.proto.name(), OneofDescriptor::name);
            statements.entry(name).or_default().push(field);
        }
        for members in statements.values() {
            self.fill(&mut slots, members);
            match &members[0].oneof {
                Some(oneof) => self.block(format!("oneof {}", oneof.name()), |this| {
                    this.options(&oneof.options());
                    members.iter().for_each(|field| this.field(field));
                }),
                None => self.field(members[0]),
            }
        }
        for field in &extensions {
            self.fill(&mut slots, &[field]);
            self.block(format!("extend {}", field.proto.extendee()), |this| this.field(field));
        }
        slots.into_iter().flatten().for_each(|it| self.message(&it));
    }

    /// Prints the messages that must precede those that `fields` imply.
    fn fill(&mut self, slots: &mut Slots, fields: &[&Field]) {
        for _ in fields.iter().filter(|field| field.implied.is_some()) {
            while let Some(Some(message)) = slots.pop_front() {
                self.message(&message);
            }
        }
    }

    fn message(&mut self, message: &MessageDescriptor) {
        self.block(format!("message {}", message.name()), |this| this.body(message));
    }

    fn body(&mut self, message: &MessageDescriptor) {
        let proto = message.descriptor_proto();
        self.options(&message.options());
        let last = |end: i32| end.saturating_sub(1);
        for it in &proto.reserved_range {
            self.line(format!("reserved {};", range(it.start(), last(it.end()), FIELD_NUMBER_MAX)));
        }
        self.reserved_names(&proto.reserved_name);
        let fields = proto.field.iter().filter_map(|it| message.get_field(it.number() as u32));
        let extensions = message.child_extensions().map(Field::of_extension).collect();
        self.scope(message.child_messages().collect(), fields.map(Field::of).collect(), extensions);
        message.child_enums().for_each(|it| self.enumeration(&it));
        for it in &proto.extension_range {
            self.line(format!(
                "extensions {};",
                range(it.start(), last(it.end()), FIELD_NUMBER_MAX)
            ));
        }
    }

    fn field(&mut self, field: &Field) {
        let (proto, name) = (&field.proto, field.proto.name());
        let label = match proto.label() {
            _ if field.oneof.is_some() => "",
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if self.is_proto3 && !proto.proto3_optional() => "",
            Label::Optional => "optional ",
        };
        let mut options = Vec::new();
        options.extend(
            field.default.iter().map(|it| format!("default = {}", constant(it, &field.kind))),
        );
        if proto.extendee.is_none() && proto.json_name() != camel_case(name, false) {
            options.push(format!("json_name = {}", literal(proto.json_name().as_bytes())));
        }
        options.extend(assignments(&field.options));
        let end = format!("= {}{}", proto.number(), bracketed(&options));
        match &field.implied {
            Some(group) if proto.r#type() == Type::Group => {
                self.block(format!("{label}group {} {end}", group.name()), |this| this.body(group));
            }
            Some(entry) => {
                let key = type_name(&entry.map_entry_key_field().kind());
                let value = type_name(&entry.map_entry_value_field().kind());
                self.line(format!("map<{key}, {value}> {name} {end};"));
            }
            None => self.line(format!("{label}{} {name} {end};", type_name(&field.kind))),
        }
    }

    fn enumeration(&mut self, enumeration: &EnumDescriptor) {
        let proto = enumeration.enum_descriptor_proto();
        self.block(format!("enum {}", enumeration.name()), |this| {
            this.options(&enumeration.options());
            for it in &proto.reserved_range {
                this.line(format!("reserved {};", range(it.start(), it.end(), i32::MAX)));
            }
            this.reserved_names(&proto.reserved_name);
            for value in
                proto.value.iter().filter_map(|it| enumeration.get_value_by_name(it.name()))
            {
                let options = bracketed(&assignments(&value.options()));
                this.line(format!("{} = {}{options};", value.name(), value.number()));
            }
        });
    }

    fn service(&mut self, service: &ServiceDescriptor) {
        let stream = |is_stream| if is_stream { "stream " } else { "" };
        self.block(format!("service {}", service.name()), |this| {
            this.options(&service.options());
            for method in service.methods() {
                let head = format!(
                    "rpc {}({}.{}) returns ({}.{})",
                    method.name(),
                    stream(method.is_client_streaming()),
                    method.input().full_name(),
                    stream(method.is_server_streaming()),
                    method.output().full_name(),
                );
                this.block(head, |this| this.options(&method.options()));
            }
        });
    }

    fn reserved_names(&mut self, names: &[String]) {
        names.iter().for_each(|name| self.line(format!("reserved {};", literal(name.as_bytes()))));
    }

    fn options(&mut self, options: &DynamicMessage) {
        assignments(options).iter().for_each(|it| self.line(format!("option {it};")));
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

pub(super) fn type_name(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => format!(".{}", message.full_name()),
        Kind::Enum(enumeration) => format!(".{}", enumeration.full_name()),
        scalar => format!("{scalar:?}"),
    }
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        _ => format!(" [{}]", options.join(", ")),
    }
}

/// How protoc derives `json_name`, and with `capital` the name of a map's entry.
fn camel_case(name: &str, mut capital: bool) -> String {
    let mut camel = String::new();
    for it in name.chars() {
        if it != '_' {
            camel.push(if capital { it.to_ascii_uppercase() } else { it });
        }
        capital = it == '_';
    }
    camel
}
