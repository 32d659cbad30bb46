//! Who leads a partition or `__meta`, and how leaderships move between nodes.

pub(crate) mod announcements;
pub(crate) mod confirmation;
pub(crate) mod drain;
pub(crate) mod failover;
pub(crate) mod in_sync;
pub(crate) mod leader_moves;
pub(crate) mod leaderships;
mod progress;
pub(crate) mod reach;
pub(crate) mod relayed_leaders;
mod settling;
pub(crate) mod shutdown_transfer;
pub(crate) mod watchdog;
