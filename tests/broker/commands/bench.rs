//! The command that measures a broker.
