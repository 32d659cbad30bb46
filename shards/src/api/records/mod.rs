//! APIs that write, read and delete records, one file each.

pub(crate) mod current_leaders;
pub mod delete_records;
pub mod describe_producers;
pub mod fetch;

pub mod list_offsets;
pub mod offset_for_leader_epoch;
pub mod produce;
mod validate;
