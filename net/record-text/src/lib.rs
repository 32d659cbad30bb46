//! Lines of text as records, and records as lines: what the commands `produce` and `consume` do for
//! each record. The console chooses partitions, and reads batches and JSON records, with it too.
//!
//! It opens no connection and knows no broker.

pub mod input;
pub mod json;
pub mod key;
pub mod output;
pub mod pack;
pub mod partitioner;
pub mod resume;
pub mod schema;
pub mod splitter;
pub mod template;
pub mod unread;
