//! The binary `chronik-server`, whose code is in `app`.
//!
//! Link-time optimisation runs at the level of this crate, which must therefore be 3. Keeping the
//! crate empty lets `app` have a lower level, and compile while the broker's crates still do.

#[global_allocator]
static ALLOCATOR: rt::Allocator = rt::Allocator;

fn main() -> std::process::ExitCode {
    app::main()
}
