//! The commands that secure a broker and change it while it runs.

use super::Entry;

pub const COMMANDS: &[Entry] = &[];
