//! Pins the bytes.
