//! `chronik-server`: the process around the broker.
//!
//! Owns everything that belongs to the process and not to a shard: the panic hook, the command
//! line, the configuration, exit codes. None of it serves a client, so release builds optimise it
//! for size. Work for each record belongs in another crate, such as `net/lines`.

mod audit_log;
mod cli;
mod closed_output;
mod config;
mod failure;
mod folder;
mod further_folders;
mod host;
mod input;
mod late_mounts;
mod logging;
mod offline_dirs;
mod secrets;

use std::io::Write;
use std::process::ExitCode;

use failure::{Exit, Failure};

#[cfg(not(target_os = "linux"))]
compile_error!("chronik-server runs on Linux only");

/// Runs the command that the process's arguments name. The process must have no other thread yet,
/// and must use [`rt::Allocator`].
pub fn main() -> ExitCode {
    // An early SIGHUP must not end a broker. The other commands unblock the signals again.
    rt::signals::block().expect("the set of signals is valid");
    rt::restrict_huge_pages();
    rt::keep_freed_memory();
    abort_on_panic();
    match cli::run(std::env::args_os()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            complain(&failure.to_string());
            failure.exit.into()
        }
    }
}

/// In one write, because several shards may fail together. If it is lost, the exit code still tells.
fn complain(text: &str) {
    let _ = std::io::stderr().write_all(text.as_bytes());
}

/// Reports the first panic and ends the process: without one of its shards the broker would not work,
/// because the others would wait for it for ever. A panic is a bug, unless it says that the disk has
/// failed or that a thread cannot be started.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        let text = info.payload().downcast_ref::<String>();
        let text = text.map_or("", String::as_str);
        if let Some((message, hint)) = shards::disk_failure::explained(text) {
            offline_dirs::restart_if_dispensable(text, message);
            let stop =
                "the broker stops at once, so that it acknowledges nothing that the disk lacks";
            let failure = Failure::new(Exit::DataFolder, message).detail(stop).hint(hint);
            complain(&failure.to_string());
        } else if let Some(failure) = host::causes::explain_panic(text) {
            complain(&failure.to_string());
        } else {
            report(info);
            complain(&format!(
                "chronik-server {} stops: this is a bug. Nothing acknowledged is lost; please \
                 report the lines above.\n",
                env!("CARGO_PKG_VERSION")
            ));
        }
        std::process::abort();
    }));
}
