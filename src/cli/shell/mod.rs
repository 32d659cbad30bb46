//! The commands about the program itself, for shells and people.

use super::Entry;

pub const COMMANDS: &[Entry] = &[];
