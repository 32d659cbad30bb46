//! The options of the schema registry's port.

use crate::config::declare::key;
use crate::config::registry::{Default, Key, Section};
use crate::config::value::Kind;

pub(crate) const KEYS: &[Key] = &[
    key(
        Section::Operations,
        "schema_registry_port",
        Kind::Integer { min: 0, max: 65_535 },
        Default::Unset("no schema registry"),
        "The port of the schema registry, usually 8081. It keeps its state in the topic _schemas, \
         which no other registry may write. It has the admin listener's TLS. 0 selects a free port \
         and prints it.",
        |config, value| config.schema_registry_port = Some(value.number()),
    ),
    key(
        Section::Operations,
        "schema_registry_addr",
        Kind::Address,
        Default::Unset("the address of the admin listener"),
        "The IP address that the schema registry binds.",
        |config, value| config.schema_registry_addr = Some(value.address()),
    ),
];
