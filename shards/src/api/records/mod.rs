//! APIs that write, read and delete records, one file each.

pub(crate) mod current_leaders;
pub mod delete_records;
pub(crate) mod describe_producers;
pub mod fetch;

pub(crate) mod list_offsets;
pub(crate) mod offset_for_leader_epoch;
pub mod produce;
mod validate;
