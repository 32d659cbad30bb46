//! The heap of `chronik-server`.
//!
//! The compiler generates the entry points of the allocator in the crate that declares it, and every
//! allocation passes through them. This crate is optimised, and that of the program is not.

#[global_allocator]
static ALLOCATOR: rt::Allocator = rt::Allocator;
