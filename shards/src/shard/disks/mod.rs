//! What a node does while one of its disks is full, slow, hanging or offline, and what it knows of the other nodes' disks.

pub(crate) mod backlog;
pub(crate) mod cordons;
pub(crate) mod directories;
pub(crate) mod headroom;
pub(crate) mod log_starts;
pub(crate) mod moves;
pub(crate) mod probe;
pub(crate) mod returned;
pub(crate) mod slow;
mod slowing;
pub(crate) mod space;
