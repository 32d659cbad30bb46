//! How the table of options declares one: with a field of its own, or as a broker configuration of Kafka.

use shards::config::{file_option, Definition, FileOption, Rule, Type};

use super::registry::{Default, Key, Section, Target};
use super::value::{Kind, Value};
use super::Config;

pub(super) const fn key(
    section: Section,
    name: &'static str,
    kind: Kind,
    default: Default,
    doc: &'static str,
    set: fn(&mut Config, &Value),
) -> Key {
    Key {
        name,
        aliases: &[],
        environment: &[],
        section,
        kind,
        default,
        in_cluster: None,
        doc,
        target: Target::Field(set),
    }
}

/// An option that is a broker configuration of Kafka, where an underscore stands for a dot. Everything
/// about it is declared in the broker's own table.
pub(super) const fn kafka(section: Section, name: &'static str) -> Key {
    let FileOption { definition, default } = file_option(name);
    let default = match default {
        Some(text) if !text.is_empty() => Default::Is(text),
        _ => Default::Unset("nothing is set"),
    };
    Key {
        name,
        aliases: &[],
        environment: &[],
        section,
        kind: kind_of(definition),
        default,
        in_cluster: None,
        doc: definition.documentation,
        target: Target::Kafka(definition.name),
    }
}

/// How the configuration file writes the values of a broker configuration. Sizes and times have their
/// unit at the end of the name; -1 is the only negative one, and means no limit.
const fn kind_of(definition: &Definition) -> Kind {
    let (min, max) = definition.range();
    let limit_min = if min < -1 { -1 } else { min };
    match (definition.kind, definition.rule) {
        (Type::Boolean, _) => Kind::Bool,
        (Type::List, _) => Kind::Text,
        (_, Rule::OneOf(words)) => Kind::Choice(words),
        (Type::Int | Type::Short | Type::Long, _) => match last_word(definition.name) {
            b"bytes" => Kind::Bytes { min: limit_min, max },
            b"ms" => Kind::Millis { min: limit_min, max },
            b"minutes" => Kind::Minutes { min: limit_min, max },
            _ => Kind::Integer { min, max },
        },
        _ => Kind::Text,
    }
}

impl Key {
    /// The default of a node that belongs to a cluster.
    pub(super) const fn in_cluster(self, default: &'static str) -> Key {
        Key { in_cluster: Some(default), ..self }
    }
}

/// What follows the last dot of a name.
const fn last_word(name: &str) -> &[u8] {
    let name = name.as_bytes();
    let mut at = name.len();
    while at > 0 && name[at - 1] != b'.' {
        at -= 1;
    }
    name.split_at(at).1
}
