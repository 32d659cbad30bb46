//! Interprets the options of a Protobuf file, so that their spelling does not count.
//!
//! Confluent's registry checks no option, and files often lack the references that declare theirs.
//! An option that cannot be interpreted stays in the text, and is absent from the descriptor. In a
//! descriptor it has no name, and is dropped.

use std::collections::BTreeMap;

use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, DynamicMessage, ReflectMessage, Value};

use super::names::{meanings, oneof_key, package_scope};
use super::source::{invalid_descriptor, Source};
use super::tokens::Tokens;
use super::{builtin, values, wire, Loaded};
use crate::limits::{at_most, Steps, NAME_MAX_BYTES};

const OPTIONS_MAX_BYTES: usize = 256 << 10;
/// With `DEPTH_MAX` levels in its value, an option stays below prost's limit of 100 levels.
const NAME_PARTS_MAX: usize = 16;

/// The options of one declaration, before they are interpreted.
#[derive(Default)]
pub(super) struct Written {
    /// Their message in `descriptor.proto`, such as `FieldOptions`.
    pub(super) kind: String,
    /// From text.
    pub(super) assignments: Vec<Assignment>,
    /// From a descriptor.
    pub(super) encoded: Vec<u8>,
}

pub(super) struct Assignment {
    /// The parts between the dots. An extension is in parentheses.
    pub(super) name: Vec<String>,
    pub(super) values: Vec<String>,
}

impl Assignment {
    pub(super) fn read(tokens: &mut Tokens) -> Loaded<Assignment> {
        let mut name = Vec::new();
        while name.is_empty() || !tokens.accept("=") {
            if tokens.accept("(") {
                name.push(format!("({})", tokens.word()?));
                tokens.require(")")?;
            } else if name.is_empty() || tokens.peek(0).starts_with('.') {
                name.extend(
                    tokens.word()?.split('.').filter(|it| !it.is_empty()).map(String::from),
                );
            } else {
                return Err(tokens.unexpected("'='"));
            }
            at_most(name.len(), NAME_PARTS_MAX, "parts in the name of an option")?;
        }
        Ok(Assignment { name, values: values::read(tokens, 0)? })
    }

    /// Sets one of its values in `options`. `None` if the name is unknown or the value unfit.
    fn apply(&self, value: &str, scope: &str, options: &mut DynamicMessage) -> Option<()> {
        let descriptor = options.descriptor();
        let mut keys = self.name.clone();
        for key in keys.iter_mut().filter(|it| it.starts_with('(')) {
            let names = meanings(scope, key.trim_matches(['(', ')']));
            let pool = descriptor.parent_pool();
            let extension = names.iter().find_map(|it| pool.get_extension_by_name(it))?;
            *key = format!("[{}]", extension.full_name());
        }
        let text = format!("{}: {value}{}", keys.join(" { "), " }".repeat(keys.len() - 1));
        let parsed = DynamicMessage::parse_text_format(descriptor, &text).ok()?;
        options.merge(&*parsed.encode_to_vec()).ok()
    }
}

/// The options of a file's declarations, by their local names.
#[derive(Default)]
pub(super) struct Options {
    interpreted: BTreeMap<String, DynamicMessage>,
    /// Names and values.
    others: BTreeMap<String, Vec<(String, String)>>,
}

impl Options {
    pub(super) fn interpret(source: &Source, pool: &DescriptorPool) -> Loaded<Options> {
        let global = DescriptorPool::global();
        let pool =
            if pool.get_file_by_name(builtin::DESCRIPTOR).is_some() { pool } else { &global };
        let mut all = Options::default();
        let mut steps = Steps::default();
        let mut size_bytes = 0;
        let mut grow = |bytes| {
            size_bytes += bytes;
            at_most(size_bytes, OPTIONS_MAX_BYTES, "bytes of options")
        };
        for (local, written) in &source.options {
            let scope = package_scope(&source.proto) + local;
            let kind = pool.get_message_by_name(&format!("google.protobuf.{}", written.kind));
            let kind = kind.expect("descriptor.proto has all kinds of options");
            grow(written.encoded.len())?;
            let mut options =
                wire::decode(kind, &written.encoded, &mut steps).map_err(invalid_descriptor)?;
            let mut others = Vec::new();
            for assignment in &written.assignments {
                let name = assignment.name.join(".");
                for value in &assignment.values {
                    grow(name.len() + value.len())?;
                    steps.spend(assignment.name.len() * (8 + scope.matches('.').count()))?;
                    if assignment.apply(value, &scope, &mut options).is_none() {
                        others.push((name.clone(), value.clone()));
                    }
                }
            }
            others.sort_by(|left, right| left.0.cmp(&right.0));
            options.clear_field_by_name("uninterpreted_option");
            all.interpreted.insert(local.clone(), options);
            all.others.insert(local.clone(), others);
        }
        Ok(all)
    }

    /// One `name = value` for each option of a declaration.
    pub(super) fn print(&self, local: &str) -> Vec<String> {
        let interpreted = self.interpreted.get(local).into_iter().flat_map(values::assignments);
        let others = self.others.get(local).into_iter().flatten();
        interpreted.chain(others.map(|(name, value)| format!("{name} = {value}"))).collect()
    }

    pub(super) fn added_to(&self, file: &FileDescriptorProto) -> DynamicMessage {
        let mut file = file.transcode_to_dynamic();
        each_declaration(&mut file, "", &mut |local, declaration| {
            let options = self.interpreted.get(local)?;
            let slot = declaration.get_field_by_name_mut("options")?.as_message_mut()?;
            slot.transcode_from(options).ok()
        });
        file
    }
}

/// Whether the name is that of an option in `confluent/meta.proto`.
pub(super) fn is_confluents(name: &str) -> bool {
    name.starts_with("(confluent.") || name.starts_with("(.confluent.")
}

/// The options in a `FileDescriptorProto`.
pub(super) fn extract(mut file: DynamicMessage) -> BTreeMap<String, Written> {
    let mut all = BTreeMap::new();
    each_declaration(&mut file, "", &mut |local, declaration| {
        let options = declaration.take_field_by_name("options")?;
        let written: &mut Written = all.entry(local.to_string()).or_default();
        written.kind = options.as_message()?.descriptor().name().to_string();
        written.encoded = options.as_message()?.encode_to_vec();
        Some(())
    });
    all
}

/// `visit` returns `None` for a declaration that it skips.
fn each_declaration(
    declaration: &mut DynamicMessage,
    local: &str,
    visit: &mut impl FnMut(&str, &mut DynamicMessage) -> Option<()>,
) {
    visit(local, declaration);
    // Each member would copy a name for which the file is rejected anyway.
    if local.len() > NAME_MAX_BYTES {
        return;
    }
    let lists = declaration.fields_mut().filter_map(|(_, it)| it.as_list_mut());
    for member in lists.flatten().filter_map(Value::as_message_mut) {
        if let Some(Value::String(name)) = member.get_field_by_name("name").as_deref() {
            let local = match member.descriptor().name() {
                "OneofDescriptorProto" => format!("{local}.{}", oneof_key(name)),
                _ => format!("{local}.{name}"),
            };
            each_declaration(member, &local, visit);
        }
    }
}
