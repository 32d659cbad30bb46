//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

pub use crate::{BareEntry as EmptyEntry, ForeignSegment as Foreign};
