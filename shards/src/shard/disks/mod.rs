//! What a node does while one of its disks is full, slow or hanging, and what it knows of the other nodes' disks.

pub(crate) mod log_starts;
pub(crate) mod moves;
pub(crate) mod slow;
pub(crate) mod space;
