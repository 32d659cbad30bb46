//! Reads what people write: files as editors save them, and values as shells and other programs leave them.
//!
//! Each kind of input has one reader here, which every file, variable and flag of that kind goes through. Nothing here
//! knows the name of a setting or a command.

pub(crate) mod moment;
pub(crate) mod path;
pub(crate) mod properties;
pub(crate) mod providers;
pub(crate) mod text;
pub(crate) mod word;

pub(crate) use admin::amounts;
