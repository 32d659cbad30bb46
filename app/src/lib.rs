//! `chronik-server`: the process around the broker.
//!
//! Owns everything that belongs to the process and not to a shard: the panic hook, the command
//! line, the configuration, exit codes. None of it serves a client, so release builds optimise it
//! for size. Work for each record belongs in another crate, such as `net/record-text`.

mod additional_directories;
mod audit_log;
mod cli;
mod closed_output;
mod config;
mod directory;
mod failure;
mod host;
mod input;
mod late_mounts;
mod logging;
mod offline_dirs;
mod secrets;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::PanicHookInfo;
use std::process::ExitCode;

use failure::{Exit, Failure};
use logging::{last_run, outlet, recent};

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
    let code = match cli::run(std::env::args_os()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            complain(&failure.to_string());
            failure.exit.into()
        }
    };
    end_log(code == ExitCode::SUCCESS);
    code
}

/// In one write, because several shards may fail together. If it is lost, the exit code still tells.
fn complain(text: &str) {
    text.lines().for_each(|line| recent::keep(line.as_bytes()));
    outlet::write(outlet::Kind::Notice, text.as_bytes());
}

/// Ends the process from any thread, after a limited wait for the log.
fn exit(code: i32) -> ! {
    end_log(code == 0);
    std::process::exit(code)
}

/// The same with SIGABRT.
fn abort() -> ! {
    end_log(false);
    std::process::abort()
}

fn end_log(is_clean: bool) {
    match is_clean {
        true => last_run::discard(),
        false => last_run::save(),
    }
    outlet::flush();
}

/// Reports the first panic and ends the process: without one of its shards the broker would not work,
/// because the others would wait for it for ever. A panic is a bug, unless it says that the disk has
/// failed or that a thread cannot be started.
fn abort_on_panic() {
    std::panic::set_hook(Box::new(|info| {
        let text = info.payload().downcast_ref::<String>();
        let text = text.map_or("", String::as_str);
        if let Some((message, hint)) = shards::disk_failure::explained(text) {
            offline_dirs::restart_if_dispensable(text, message);
            let stop =
                "the broker stops at once, so that it acknowledges nothing that the disk lacks";
            let failure = Failure::new(Exit::DataDirectory, message).detail(stop).hint(hint);
            complain(&failure.to_string());
        } else if let Some(failure) = host::causes::explain_panic(text) {
            complain(&failure.to_string());
        } else {
            complain(&describe_bug(info));
        }
        abort();
    }));
}

/// Rust's own hook would write to standard error directly, and so wait for its reader.
fn describe_bug(panic: &PanicHookInfo<'_>) -> String {
    let thread = std::thread::current();
    let backtrace = Backtrace::capture();
    let stack = match backtrace.status() {
        BacktraceStatus::Captured => format!("stack backtrace:\n{backtrace}"),
        _ => "note: set RUST_BACKTRACE=1 for a backtrace\n".to_owned(),
    };
    format!(
        "thread '{}' {panic}\n{stack}chronik-server {} stops: this is a bug. Nothing acknowledged \
         is lost; please report the lines above.\n",
        thread.name().unwrap_or("<unnamed>"),
        env!("CARGO_PKG_VERSION")
    )
}
