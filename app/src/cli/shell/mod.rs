//! The commands about the program itself, for shells and people.
//!
//! All of them read the description of the command line, so they know every command and flag. None
//! connects to a broker or reads a configuration. They run on the main thread.

mod completion;
mod help;
mod man;
mod version;

use super::Entry;

pub(crate) const COMMANDS: &[Entry] = &[
    (completion::command, completion::run),
    (man::command, man::run),
    (version::command, version::run),
    (help::command, help::run),
];
