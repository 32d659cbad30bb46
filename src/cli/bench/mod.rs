//! `chronik-server bench` measures a broker.

use super::Entry;

pub const COMMANDS: &[Entry] = &[];
