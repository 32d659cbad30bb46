//! Black-box tests: the real binary, real clients, raw sockets.
//!
//! One crate for all of them, so that librdkafka is linked once. Each test starts its own broker on
//! a free port with a directory of its own; nothing is shared, and everything is bounded in time.

#![allow(unreachable_pub, reason = "a test program exports nothing")]

mod bombs;
mod budgets;
mod cache;
mod cli;
mod clients;
mod cluster;
mod commands;
mod compressed_batches;
mod console;
mod cordons;
mod costs;
mod directories;
mod disks;
mod guards;
mod guides;
mod hostile;
mod hosts;
mod http;
mod kept;
mod kept_corruption;
mod kept_files;
mod kill;
mod load;
mod log_reader;
mod lost_markers;
mod manual;
mod memory;
mod metrics;
mod monitoring;
mod mutations;
mod power;
mod process;
mod queues;
mod recreated;
mod releases;
mod repair;
mod retries;
mod settings;
mod strict;
mod support;
mod tools;
mod versions;
mod waste;
