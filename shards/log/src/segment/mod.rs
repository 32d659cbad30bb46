//! What a segment consists of: its batches and their positions, its index, its map, and when the
//! next segment begins.

pub(crate) mod active_index;
pub(crate) mod batch;
pub(crate) mod batch_positions;
pub(crate) mod index;
pub(crate) mod map;
pub(crate) mod roll;
