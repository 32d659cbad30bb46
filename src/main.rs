//! `chronik-server`: the process around the broker.
//!
//! Owns everything that belongs to the process and not to a shard: the allocator, the panic hook,
//! the command line, exit codes. All of it runs on the main thread, before the shards or beside
//! them, and serves no client.

mod batches;
mod cli;
mod config;
mod failure;
mod folder;
mod logging;
mod secrets;

use std::process::ExitCode;

#[cfg(not(target_os = "linux"))]
compile_error!("chronik-server runs on Linux only: it needs io_uring (kernel 5.15 or newer)");

#[global_allocator]
static ALLOCATOR: rt::Allocator = rt::Allocator;

fn main() -> ExitCode {
    rt::restrict_huge_pages();
    rt::keep_freed_memory();
    abort_on_panic();
    match cli::run(std::env::args_os()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprint!("{failure}");
            failure.exit.into()
        }
    }
}

/// Reports the first panic and ends the process. A panic is always a bug, and without one of its
/// shards the broker would not work: the other shards would wait for it for ever. All acknowledged
/// records are on disk.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        report(info);
        eprintln!(
            "chronik-server {} stops: this is a bug. Nothing acknowledged is lost; please report \
             the lines above.",
            env!("CARGO_PKG_VERSION")
        );
        std::process::abort();
    }));
}
