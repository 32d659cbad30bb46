//! Reads what people write: files as editors save them, and values as shells and other programs leave them.
//!
//! Each kind of input has one reader here, which every file, variable and flag of that kind goes through. Nothing here
//! knows the name of a setting or a command.

pub mod moment;
pub mod path;
pub mod properties;
pub mod providers;
pub mod text;
pub mod word;

pub use admin::amounts;
