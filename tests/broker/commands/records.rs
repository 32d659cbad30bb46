//! Producing and consuming.
