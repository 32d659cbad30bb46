//! The rows of the table: which broker is measured how, and what becomes of the figures.
//!
//! A *subject* is a broker, or a cluster of three, under measurement, a *row* is one question to it, a *round* asks every
//! subject of a row once, one after the other. `stage` keeps brokers and clients running
//! between turns, so that they are warm. Raw results are appended to a directory as they come, so a
//! table can be made from rounds that were run hours apart.

pub mod cluster;
pub(crate) mod counters;
mod curve;
pub(crate) mod disk_floor;
mod fio;
pub(crate) mod java_producer;
pub mod kafka;
pub mod kernel_setting;
pub mod lab;
pub mod machine;
pub mod metrics;
pub mod paired;
pub mod plot;
pub mod record;
pub mod report;
pub mod rows;
pub(crate) mod seat;
pub mod sites;
pub mod stage;
pub mod store;
pub mod subject;
pub mod table;
