//! Rejects the Protobuf files on which the libraries would panic, recurse, or take quadratic time.
//!
//! There are three stages: text before it is parsed, a descriptor before its names are resolved,
//! and the resolved pool before options or records are decoded with it.

use std::collections::BTreeSet;

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};
use prost_reflect::{Cardinality, DescriptorPool, FileDescriptor, Kind, MessageDescriptor};

use crate::limits::{at_most, check_depth, check_name, Exceeded, Steps};
use crate::SchemaError;

pub(super) const SYNTAX_RULE: &str =
    "the syntax must be proto2 or proto3; editions are not supported";
const TOKENS_MAX: usize = 300_000;
/// The library searches extensions, ranges and the members of a oneof linearly.
const LIST_MAX: usize = 1000;
const ENUM_VALUES_MAX: usize = 10_000;
/// A default is copied whenever its field is decoded.
const DEFAULT_MAX_BYTES: usize = 1024;
/// With `DEPTH_MAX` levels in its value, an option stays below prost's limit of 100 levels.
const OPTION_NAME_PARTS_MAX: usize = 16;
/// The options that affect the encoding, or what is valid.
const KEPT_OPTIONS: [&str; 3] = ["allow_alias", "map_entry", "packed"];

type Checked = Result<(), SchemaError>;

pub(super) fn check_tokens(tokens: usize) -> Result<(), Exceeded> {
    at_most(tokens, TOKENS_MAX, "Protobuf tokens")
}

/// Bounds the tokens and the nesting of a text.
pub(super) fn check_text(text: &str, tokens: &mut usize) -> Result<(), Exceeded> {
    let (mut rest, mut depth, mut brackets, mut commas) = (text.trim_start(), 0_usize, 0_usize, 0);
    while let Some(first) = rest.chars().next() {
        let length = token_length(rest, first);
        match first {
            '{' | '<' => depth += 1,
            '}' | '>' => depth = depth.saturating_sub(1),
            '[' => brackets += 1,
            ']' => brackets = brackets.saturating_sub(1),
            _ => {}
        }
        match first {
            // In `extensions 1, 2, 3 [...]`, the parser copies the options for each range.
            _ if brackets > 0 => *tokens += commas * (1 + length / 32),
            ',' => commas += 1,
            ';' | '{' | '}' | ':' => commas = 0,
            _ => {}
        }
        // Each invalid escape becomes an error of its own.
        *tokens += 1 + rest[..length].matches('\\').count() / 4;
        check_tokens(*tokens)?;
        check_depth(depth)?;
        rest = rest[length..].trim_start();
    }
    Ok(())
}

fn token_length(rest: &str, first: char) -> usize {
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_';
    let end = match first {
        '/' if rest.starts_with("/*") => rest[2..].find("*/").map(|at| at + 4),
        '/' | '#' if first == '#' || rest.starts_with("//") => rest.find('\n'),
        '"' | '\'' => {
            let mut is_escaped = true;
            let ends = |it: char| {
                let ends = it == '\n' || (it == first && !is_escaped);
                is_escaped = it == '\\' && !is_escaped;
                ends
            };
            rest.find(ends).map(|at| at + 1)
        }
        _ if is_word(first) => rest.find(|it| !is_word(it)),
        _ => Some(first.len_utf8()),
    };
    end.unwrap_or(rest.len())
}

/// Checks a descriptor, and removes the options that still need to be interpreted.
pub(super) struct Guard<'a> {
    /// After an error, the path of the declaration, in the terms of `SourceCodeInfo`.
    pub(super) path: Vec<i32>,
    /// Whether an option is one of `confluent/meta.proto`.
    pub(super) uses_meta: bool,
    steps: &'a mut Steps,
    is_descriptor: bool,
}

/// The kinds of options have no trait in common.
macro_rules! strip {
    ($guard:expr, $declaration:expr) => {
        $guard.strip($declaration.options.as_mut().map(|it| &mut it.uninterpreted_option))
    };
}

impl<'a> Guard<'a> {
    pub(super) fn new(steps: &'a mut Steps, is_descriptor: bool) -> Guard<'a> {
        Guard { path: Vec::new(), uses_meta: false, steps, is_descriptor }
    }

    pub(super) fn file(&mut self, file: &mut FileDescriptorProto) -> Checked {
        if !matches!(file.syntax.as_deref(), None | Some("proto2" | "proto3")) {
            return invalid(SYNTAX_RULE);
        }
        let imports = 0..file.dependency.len() as i32;
        if !file
            .public_dependency
            .iter()
            .chain(&file.weak_dependency)
            .all(|it| imports.contains(it))
        {
            return invalid("a public or weak import does not exist");
        }
        at_most(file.public_dependency.len() + file.weak_dependency.len(), LIST_MAX, "imports")?;
        let mut scope = String::new();
        for part in file.package().split('.').filter(|_| !file.package().is_empty()) {
            scope = self.declare(&scope, part)?;
        }
        self.each(4, &mut file.message_type, |this, it| this.message(&scope, it))?;
        self.each(5, &mut file.enum_type, |this, it| this.enumeration(&scope, it))?;
        self.each(6, &mut file.service, |this, service| {
            let scope = this.declare(&scope, service.name())?;
            this.each(2, &mut service.method, |this, method| {
                this.declare(&scope, method.name())?;
                check_name(method.input_type())?;
                check_name(method.output_type())?;
                strip!(this, method)
            })?;
            strip!(this, service)
        })?;
        self.each(7, &mut file.extension, |this, it| this.extension(&scope, it))?;
        strip!(self, file)
    }

    fn message(&mut self, scope: &str, message: &mut DescriptorProto) -> Checked {
        let scope = self.declare(scope, message.name())?;
        if scope.starts_with(".google.protobuf.") && scope.ends_with("Options") {
            return invalid("google/protobuf/descriptor.proto is built in and cannot be redefined");
        }
        let ranges = message.reserved_range.len() + message.extension_range.len();
        at_most(ranges, LIST_MAX, "ranges in a message")?;
        self.steps.spend(2 * ranges * message.field.len())?;
        self.each(2, &mut message.field, |this, it| this.field(&scope, it))?;
        self.each(3, &mut message.nested_type, |this, it| this.message(&scope, it))?;
        self.each(4, &mut message.enum_type, |this, it| this.enumeration(&scope, it))?;
        self.each(5, &mut message.extension_range, |this, range| strip!(this, range))?;
        self.each(6, &mut message.extension, |this, it| this.extension(&scope, it))?;
        self.each(8, &mut message.oneof_decl, |this, oneof| {
            this.declare(&scope, oneof.name())?;
            strip!(this, oneof)
        })?;
        strip!(self, message)
    }

    fn extension(&mut self, scope: &str, field: &mut FieldDescriptorProto) -> Checked {
        self.steps.spend(LIST_MAX / 2)?;
        check_name(field.extendee())?;
        self.field(scope, field)
    }

    fn field(&mut self, scope: &str, field: &mut FieldDescriptorProto) -> Checked {
        self.declare(scope, field.name())?;
        check_name(field.type_name())?;
        // The printer nests a group's message in its field, so it must belong to that field alone.
        if field.r#type() == Type::Group {
            let name = field.type_name().strip_prefix(&format!("{scope}."));
            let is_own = name.is_some_and(|name| name.to_ascii_lowercase() == field.name());
            if self.is_descriptor && !is_own {
                return invalid("a group must be declared beside its field, with the same name");
            }
        }
        let default = field.default_value();
        at_most(default.len(), DEFAULT_MAX_BYTES, "bytes in a default")?;
        let escapes = default.replace("\\\\", "");
        let overflows = ["\\4", "\\5", "\\6", "\\7"].iter().any(|it| escapes.contains(it));
        if field.r#type() == Type::Bytes && (overflows || !default.is_ascii()) {
            return invalid("the default has an invalid escape sequence");
        }
        strip!(self, field)
    }

    fn enumeration(&mut self, scope: &str, enumeration: &mut EnumDescriptorProto) -> Checked {
        self.declare(scope, enumeration.name())?;
        at_most(enumeration.value.len(), ENUM_VALUES_MAX, "values in an enum")?;
        self.steps.spend(2 * enumeration.reserved_range.len() * enumeration.value.len())?;
        self.each(2, &mut enumeration.value, |this, value| {
            this.declare(scope, value.name())?;
            strip!(this, value)
        })?;
        strip!(self, enumeration)
    }

    /// Returns the full name. Resolving a name searches each enclosing scope.
    fn declare(&mut self, scope: &str, name: &str) -> Result<String, SchemaError> {
        let is_word = name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        if !is_word || !name.starts_with(|first: char| !first.is_ascii_digit()) {
            invalid(&format!("the name {name:?} is invalid"))?;
        }
        let (full, depth) = (format!("{scope}.{name}"), scope.matches('.').count());
        check_name(&full)?;
        check_depth(depth)?;
        self.steps.spend(8 + depth)?;
        Ok(full)
    }

    fn strip(&mut self, options: Option<&mut Vec<UninterpretedOption>>) -> Checked {
        let Some(options) = options else { return Ok(()) };
        for option in options.iter() {
            // Its value would not have passed `check_text`.
            if self.is_descriptor {
                return invalid("the descriptor has an uninterpreted option");
            }
            at_most(option.name.len(), OPTION_NAME_PARTS_MAX, "parts in the name of an option")?;
            for part in &option.name {
                check_name(&part.name_part)?;
                let name = part.name_part.trim_start_matches('.');
                self.uses_meta |= name.starts_with("confluent.") && name.ends_with("_meta");
            }
            self.steps.spend(8 * option.name.len())?;
        }
        options.retain(|option| match &option.name[..] {
            [only] => !only.is_extension && KEPT_OPTIONS.contains(&only.name_part.as_str()),
            _ => false,
        });
        Ok(())
    }

    /// `tag` is the number of the field of `descriptor.proto` that holds `items`.
    fn each<T>(
        &mut self,
        tag: i32,
        items: &mut [T],
        mut check: impl FnMut(&mut Self, &mut T) -> Checked,
    ) -> Checked {
        for (position, item) in items.iter_mut().enumerate() {
            self.path.extend([tag, position as i32]);
            check(self, item)?;
            self.path.truncate(self.path.len() - 2);
        }
        Ok(())
    }
}

fn invalid(reason: &str) -> Checked {
    Err(SchemaError::invalid(None, reason))
}

/// Returns the file, path and reason of a declaration that the library cannot handle.
pub(super) fn check_pool(pool: &DescriptorPool) -> Result<(), (FileDescriptor, Vec<i32>, String)> {
    for message in pool.all_messages() {
        let mut numbers = BTreeSet::new();
        if let Some(second) = message.extensions().find(|it| !numbers.insert(it.number())) {
            let reason = format!("{} has two extensions {}", message.full_name(), second.number());
            return Err((second.parent_file(), second.path().to_vec(), reason));
        }
        let rule = if message.is_map_entry() && !is_valid_entry(&message) {
            "a map entry needs one integer, bool or string as field 1, and one value as field 2"
                .into()
        } else if message.oneofs().any(|oneof| oneof.fields().len() > LIST_MAX) {
            format!("a oneof can have at most {LIST_MAX} fields")
        } else {
            continue;
        };
        return Err((message.parent_file(), message.path().to_vec(), rule));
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
