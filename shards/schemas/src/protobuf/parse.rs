//! Parses the declarations of Protobuf text.
//!
//! The grammar is that of protoc, widened by what Confluent's registry accepts: lists as values of
//! options, defaults in proto3, empty oneofs and enums. Scopes here are local names.

use std::collections::BTreeSet;

use prost_reflect::prost_types::descriptor_proto::{ExtensionRange, ReservedRange};
use prost_reflect::prost_types::enum_descriptor_proto::EnumReservedRange;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    MethodDescriptorProto, OneofDescriptorProto, ServiceDescriptorProto,
};

use super::names::{entry_name, is_entry, oneof_key};
use super::options::{Assignment, Written};
use super::source::Source;
use super::tokens::Tokens;
use super::{values, Loaded, Origin, FIELD_NUMBER_MAX};
use crate::limits::{at_most, check_name};

const SYNTAX_RULE: &str = "the syntax must be proto2 or proto3; editions are not supported";
const NESTED_MESSAGES_MAX: usize = 31;

pub(super) fn file(tokens: Tokens, origin: Origin) -> Loaded<Source> {
    let mut parser = Parser { tokens, source: Source { origin, ..Source::default() } };
    let mut top = DescriptorProto::default();
    parser.syntax()?;
    while !parser.tokens.peek(0).is_empty() {
        parser.file_statement(&mut top)?;
    }
    parser.source.proto.message_type = top.nested_type;
    parser.source.proto.enum_type = top.enum_type;
    parser.source.proto.extension = top.extension;
    Ok(parser.source)
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    source: Source,
}

/// Where a field is declared.
#[derive(Clone, Copy, PartialEq)]
enum Place {
    Message,
    Oneof,
    Extend,
}

impl Parser<'_> {
    fn syntax(&mut self) -> Loaded<()> {
        if !self.tokens.accept("syntax") && !self.tokens.accept("edition") {
            return Ok(());
        }
        self.tokens.require("=")?;
        self.source.proto.syntax = match &*self.tokens.text()? {
            "proto2" => None,
            "proto3" => Some("proto3".to_string()),
            _ => return Err(self.tokens.error(SYNTAX_RULE)),
        };
        self.tokens.require(";")
    }

    fn file_statement(&mut self, top: &mut DescriptorProto) -> Loaded<()> {
        let file = &mut self.source.proto;
        if file.package.is_none() && self.tokens.accept("package") {
            file.package = Some(self.tokens.word()?);
        } else if self.tokens.accept("import") {
            let position = file.dependency.len() as i32;
            if self.tokens.accept("public") {
                file.public_dependency.push(position);
            } else if self.tokens.accept("weak") {
                file.weak_dependency.push(position);
            }
            file.dependency.push(self.tokens.text()?);
        } else if self.tokens.accept("option") {
            self.option("", "FileOptions")?;
        } else if self.tokens.accept("service") {
            return self.service();
        } else if self.tokens.accept(";") || self.definition("", top)? {
            return Ok(());
        } else {
            return Err(self.tokens.unexpected("a declaration such as 'message'"));
        }
        self.tokens.require(";")
    }

    /// Parses what both a file and a message can contain. Returns false if something else follows.
    fn definition(&mut self, scope: &str, parent: &mut DescriptorProto) -> Loaded<bool> {
        if self.tokens.accept("message") {
            let name = self.tokens.word()?;
            parent.nested_type.push(self.message(scope, name)?);
        } else if self.tokens.accept("enum") {
            parent.enum_type.push(self.enumeration(scope)?);
        } else if self.tokens.accept("extend") {
            let extendee = self.tokens.word()?;
            self.tokens.require("{")?;
            while !self.tokens.accept("}") {
                if !self.tokens.accept(";") {
                    let mut field = self.field(scope, parent, Place::Extend)?;
                    field.extendee = Some(extendee.clone());
                    parent.extension.push(field);
                }
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn message(&mut self, scope: &str, name: String) -> Loaded<DescriptorProto> {
        let scope = &self.declare(scope, &name)?;
        at_most(scope.matches('.').count(), NESTED_MESSAGES_MAX, "nested messages")?;
        let mut message = DescriptorProto { name: Some(name), ..Default::default() };
        self.block(scope, "MessageOptions", |this| this.member(scope, &mut message))?;
        if self.flag(scope, "map_entry") == Some(true) {
            message.options.get_or_insert_default().map_entry = Some(true);
        }
        if self.source.origin != Origin::Pinned {
            // Implied entries come last, because message indexes do not count them.
            message.nested_type.sort_by_cached_key(|it| {
                is_entry(it) && !self.source.options.contains_key(&format!("{scope}.{}", it.name()))
            });
        }
        add_synthetic_oneofs(&mut message);
        Ok(message)
    }

    fn member(&mut self, scope: &str, message: &mut DescriptorProto) -> Loaded<()> {
        if self.tokens.accept("oneof") {
            let name = self.tokens.word()?;
            let position = message.oneof_decl.len() as i32;
            let fields_before = message.field.len();
            let oneof = self.declare(scope, &oneof_key(&name))?;
            self.block(&oneof, "OneofOptions", |this| {
                let field = this.field(scope, message, Place::Oneof)?;
                message.field.push(FieldDescriptorProto { oneof_index: Some(position), ..field });
                Ok(())
            })?;
            if message.field.len() > fields_before {
                message.oneof_decl.push(OneofDescriptorProto { name: Some(name), options: None });
            }
        } else if self.tokens.accept("reserved") {
            for (first, last) in self.ranges(FIELD_NUMBER_MAX, &mut message.reserved_name)? {
                let end = Some(last.min(FIELD_NUMBER_MAX) + 1);
                message.reserved_range.push(ReservedRange { start: Some(first), end });
            }
        } else if self.tokens.accept("extensions") {
            for (first, last) in self.ranges(FIELD_NUMBER_MAX, &mut Vec::new())? {
                let end = Some(last.min(FIELD_NUMBER_MAX) + 1);
                message.extension_range.push(ExtensionRange {
                    start: Some(first),
                    end,
                    options: None,
                });
            }
        } else if !self.definition(scope, message)? {
            let field = self.field(scope, message, Place::Message)?;
            message.field.push(field);
        }
        Ok(())
    }

    /// Adds the message that a map or group implies to `parent`.
    fn field(
        &mut self,
        scope: &str,
        parent: &mut DescriptorProto,
        place: Place,
    ) -> Loaded<FieldDescriptorProto> {
        let is_map =
            place == Place::Message && [0, 1].map(|at| self.tokens.peek(at)) == ["map", "<"];
        let label = if is_map || place == Place::Oneof { None } else { self.label()? };
        let type_ = self.tokens.word()?;
        let entry = is_map.then(|| self.entry()).transpose()?;
        let name = self.tokens.word()?;
        self.tokens.require("=")?;
        let mut field = new_field(&type_, &name, self.tokens.number()?);
        field.set_label(label.unwrap_or(Label::Optional));
        if label == Some(Label::Optional) && self.source.proto.syntax() == "proto3" {
            field.proto3_optional = Some(true);
        }
        if type_ == "group" {
            field.set_type(Type::Group);
            field.name = Some(name.to_ascii_lowercase());
            field.type_name = Some(name.clone());
            self.field_options(scope, &mut field)?;
            parent.nested_type.push(self.message(scope, name)?);
            return Ok(field);
        }
        if let Some(entry) = entry {
            self.declare(scope, &entry_name(&name))?;
            field.set_label(Label::Repeated);
            field.type_name = Some(entry_name(&name));
            parent.nested_type.push(DescriptorProto { name: field.type_name.clone(), ..entry });
        }
        self.field_options(scope, &mut field)?;
        self.tokens.require(";")?;
        Ok(field)
    }

    fn label(&mut self) -> Loaded<Option<Label>> {
        let label = match (self.tokens.peek(0), self.source.proto.syntax()) {
            ("required", "proto3") => {
                return Err(self.tokens.error("proto3 has no required fields"))
            }
            ("required", _) => Label::Required,
            ("optional", _) => Label::Optional,
            ("repeated", _) => Label::Repeated,
            (_, "proto3") => return Ok(None),
            _ => return Err(self.tokens.unexpected("a proto2 label such as 'optional'")),
        };
        self.tokens.take();
        Ok(Some(label))
    }

    /// Parses `<K, V>`.
    fn entry(&mut self) -> Loaded<DescriptorProto> {
        let mut entry = DescriptorProto::default();
        entry.options.get_or_insert_default().map_entry = Some(true);
        for (before, name, number) in [("<", "key", 1), (",", "value", 2)] {
            self.tokens.require(before)?;
            entry.field.push(new_field(&self.tokens.word()?, name, number));
        }
        self.tokens.require(">")?;
        Ok(entry)
    }

    fn field_options(&mut self, scope: &str, field: &mut FieldDescriptorProto) -> Loaded<()> {
        let scope = &self.declare(scope, field.name())?;
        self.bracketed(|this| {
            if this.tokens.accept("default") {
                this.tokens.require("=")?;
                let scalar = field.type_name.is_none().then(|| field.r#type());
                field.default_value = Some(values::read_default(&mut this.tokens, scalar)?);
            } else if this.tokens.accept("json_name") {
                this.tokens.require("=")?;
                field.json_name = Some(this.tokens.text()?);
            } else {
                this.option(scope, "FieldOptions")?;
            }
            Ok(())
        })?;
        if let Some(packed) = self.flag(scope, "packed") {
            field.options.get_or_insert_default().packed = Some(packed);
        }
        Ok(())
    }

    /// Returns the first and last number of each range. Their options only concern compilers.
    fn ranges(&mut self, max: i32, names: &mut Vec<String>) -> Loaded<Vec<(i32, i32)>> {
        let mut ranges = Vec::new();
        loop {
            if self.tokens.peek(0).starts_with(['"', '\'']) {
                names.push(self.tokens.text()?);
            } else {
                let first = self.tokens.number()?;
                let last = match self.tokens.accept("to") {
                    true if self.tokens.accept("max") => max,
                    true => self.tokens.number()?,
                    false => first,
                };
                ranges.push((first, last));
            }
            if !self.tokens.accept(",") {
                break;
            }
        }
        self.bracketed(|this| Assignment::read(&mut this.tokens).map(drop))?;
        self.tokens.require(";")?;
        Ok(ranges)
    }

    fn enumeration(&mut self, scope: &str) -> Loaded<EnumDescriptorProto> {
        let name = self.tokens.word()?;
        let scope = &self.declare(scope, &name)?;
        let mut parsed = EnumDescriptorProto { name: Some(name), ..Default::default() };
        self.block(scope, "EnumOptions", |this| {
            if this.tokens.peek(1) != "=" && this.tokens.accept("reserved") {
                for (first, last) in this.ranges(i32::MAX, &mut parsed.reserved_name)? {
                    let range = EnumReservedRange { start: Some(first), end: Some(last) };
                    parsed.reserved_range.push(range);
                }
                return Ok(());
            }
            let name = this.tokens.word()?;
            let scope = this.declare(scope, &name)?;
            this.tokens.require("=")?;
            let number = Some(this.tokens.number()?);
            parsed.value.push(EnumValueDescriptorProto { name: Some(name), number, options: None });
            this.bracketed(|this| this.option(&scope, "EnumValueOptions"))?;
            this.tokens.require(";")
        })?;
        Ok(parsed)
    }

    fn service(&mut self) -> Loaded<()> {
        let name = self.tokens.word()?;
        let scope = &self.declare("", &name)?;
        let mut service = ServiceDescriptorProto { name: Some(name), ..Default::default() };
        self.block(scope, "ServiceOptions", |this| {
            this.tokens.require("rpc")?;
            let name = this.tokens.word()?;
            let scope = this.declare(scope, &name)?;
            let mut method = MethodDescriptorProto { name: Some(name), ..Default::default() };
            (method.client_streaming, method.input_type) = this.argument()?;
            this.tokens.require("returns")?;
            (method.server_streaming, method.output_type) = this.argument()?;
            service.method.push(method);
            if this.tokens.accept(";") {
                return Ok(());
            }
            this.block(&scope, "MethodOptions", |this| Err(this.tokens.unexpected("an option")))
        })?;
        self.source.proto.service.push(service);
        Ok(())
    }

    /// Parses `(T)` or `(stream T)`.
    fn argument(&mut self) -> Loaded<(Option<bool>, Option<String>)> {
        self.tokens.require("(")?;
        let is_stream = self.tokens.accept("stream");
        let name = self.tokens.word()?;
        self.tokens.require(")")?;
        Ok((is_stream.then_some(true), Some(name)))
    }

    /// Parses braces, and calls `statement` for all in them but options of the type `kind`.
    fn block(
        &mut self,
        scope: &str,
        kind: &str,
        mut statement: impl FnMut(&mut Self) -> Loaded<()>,
    ) -> Loaded<()> {
        self.tokens.require("{")?;
        while !self.tokens.accept("}") {
            if self.tokens.peek(1) != "=" && self.tokens.accept("option") {
                self.option(scope, kind)?;
                self.tokens.require(";")?;
            } else if !self.tokens.accept(";") {
                statement(self)?;
            }
        }
        Ok(())
    }

    /// Parses a list in brackets, if one follows.
    fn bracketed(&mut self, mut item: impl FnMut(&mut Self) -> Loaded<()>) -> Loaded<()> {
        if self.tokens.accept("[") {
            while !self.tokens.accept("]") {
                item(self)?;
                if self.tokens.peek(0) != "]" {
                    self.tokens.require(",")?;
                }
            }
        }
        Ok(())
    }

    fn option(&mut self, scope: &str, kind: &str) -> Loaded<()> {
        let assignment = Assignment::read(&mut self.tokens)?;
        let empty = || Written { kind: kind.to_string(), ..Written::default() };
        self.source
            .options
            .entry(scope.to_string())
            .or_insert_with(empty)
            .assignments
            .push(assignment);
        Ok(())
    }

    fn flag(&self, scope: &str, name: &str) -> Option<bool> {
        let assignments = &self.source.options.get(scope)?.assignments;
        assignments.iter().rfind(|it| it.name == [name])?.values.last()?.parse().ok()
    }

    /// Notes the line of a declaration, and returns its local name.
    fn declare(&mut self, scope: &str, name: &str) -> Loaded<String> {
        check_name(scope)?;
        let local = format!("{scope}.{name}");
        match self.source.lines.0.insert(local.clone(), self.tokens.line()) {
            Some(_) => Err(self.tokens.error(format!("name '{}' is defined twice", &local[1..]))),
            None => Ok(local),
        }
    }
}

fn new_field(type_: &str, name: &str, number: i32) -> FieldDescriptorProto {
    let scalar = Type::from_str_name(&format!("TYPE_{}", type_.to_ascii_uppercase()))
        .filter(|it| !matches!(it, Type::Message | Type::Enum | Type::Group))
        .filter(|_| !type_.contains(char::is_uppercase));
    FieldDescriptorProto {
        name: Some(name.to_string()),
        number: Some(number),
        label: Some(Label::Optional.into()),
        r#type: scalar.map(i32::from),
        type_name: scalar.is_none().then(|| type_.to_string()),
        ..FieldDescriptorProto::default()
    }
}

/// Gives each `optional` field of proto3 a oneof of its own, named as by protoc.
fn add_synthetic_oneofs(message: &mut DescriptorProto) {
    let mut taken = BTreeSet::from_iter(message.field.iter().map(|it| it.name().to_string()));
    taken.extend(message.oneof_decl.iter().map(|it| it.name().to_string()));
    for field in message.field.iter_mut().filter(|it| it.proto3_optional()) {
        let mut name = format!("_{}", field.name().strip_prefix('_').unwrap_or(field.name()));
        while !taken.insert(name.clone()) {
            name.insert(0, 'X');
        }
        field.oneof_index = Some(message.oneof_decl.len() as i32);
        message.oneof_decl.push(OneofDescriptorProto { name: Some(name), options: None });
    }
}
