//! How batches reach their segments: in flush rounds, or staged before they are committed.

pub(crate) mod backpressure;
pub(crate) mod filling;
pub(crate) mod flush_plan;
pub(crate) mod keeping;
pub(crate) mod lanes;
pub(crate) mod schedule;
pub(crate) mod segment_flush;
pub(crate) mod segment_writes;
pub(crate) mod staged_batches;
pub(crate) mod unflushed;
