//! Saved connections.
