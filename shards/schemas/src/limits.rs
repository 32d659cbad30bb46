//! The limits that all formats share, and the counter that bounds work.
//!
//! Work is counted in steps and never in time, so that every node reaches the same verdict. A step
//! stands for at most about a microsecond of an optimised build, or a few dozen bytes of memory.

use crate::{DataError, Import, SchemaError};

/// The most files in a schema, including itself.
pub const FILES_MAX: usize = 100;
/// The most text in a schema and its imports, and the largest record that is converted.
pub const TOTAL_MAX_BYTES: usize = 4 << 20;
/// The deepest nesting of types in a schema, and of values in a record.
pub const DEPTH_MAX: usize = 64;
/// The longest JSON of a decoded record.
pub(crate) const DECODED_MAX_BYTES: usize = 1 << 20;
/// The longest qualified name or URL. Each use of a short name copies its namespace.
pub(crate) const NAME_MAX_BYTES: usize = 512;
/// The work for one record or one comparison.
pub(crate) const STEPS_MAX: usize = 1_000_000;

/// A limit was exceeded. It converts to the `TooLarge` of either error.
pub(crate) struct Exceeded(pub(crate) String);

impl From<Exceeded> for SchemaError {
    fn from(exceeded: Exceeded) -> SchemaError {
        SchemaError::TooLarge(exceeded.0)
    }
}

impl From<Exceeded> for DataError {
    fn from(exceeded: Exceeded) -> DataError {
        DataError::TooLarge(exceeded.0)
    }
}

/// Fails if there are more than `max` of `what`.
pub(crate) fn at_most(count: usize, max: usize, what: &str) -> Result<(), Exceeded> {
    match count <= max {
        true => Ok(()),
        false => Err(Exceeded(format!("the limit of {max} {what} is exceeded"))),
    }
}

pub(crate) fn check_depth(depth: usize) -> Result<(), Exceeded> {
    at_most(depth, DEPTH_MAX, "levels of nesting")
}

pub(crate) fn check_name(name: &str) -> Result<(), Exceeded> {
    at_most(name.len(), NAME_MAX_BYTES, "bytes in a qualified name")
}

pub(crate) fn check_files(text: &str, imports: &[Import]) -> Result<(), Exceeded> {
    at_most(imports.len() + 1, FILES_MAX, "files in a schema with its references")?;
    let imported: usize = imports.iter().map(|import| import.text.len()).sum();
    at_most(text.len() + imported, TOTAL_MAX_BYTES, "bytes in a schema with its references")?;
    imports.iter().try_for_each(|import| check_name(import.name))
}

pub(crate) fn check_record(record: &[u8]) -> Result<(), Exceeded> {
    at_most(record.len(), TOTAL_MAX_BYTES, "bytes in a record")
}

/// The steps that an operation has taken.
#[derive(Clone, Default)]
pub(crate) struct Steps(usize);

impl Steps {
    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), Exceeded> {
        self.0 = self.0.saturating_add(steps);
        at_most(self.0, STEPS_MAX, "steps of work")
    }

    /// One step, and more for copying or comparing a long text.
    pub(crate) fn spend_on(&mut self, text: &str) -> Result<(), Exceeded> {
        self.spend(1 + text.len() / 32)
    }
}
