//! Lines of text as records, and records as lines: what the commands `produce` and `consume` do for
//! each record. The console chooses partitions and reads records with it too.
//!
//! This crate is optimised, and the rest of the command line is not. So its public functions are not
//! generic: they would be compiled in the crate that calls them.

pub mod input;
pub mod json;
pub mod output;
pub mod pack;
pub mod resume;
pub mod splitter;
pub mod template;
