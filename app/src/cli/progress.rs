//! The progress bar of a command. A process has one.
//!
//! It appears on standard error, if that is a terminal, two seconds after the first call here. That call starts a
//! thread, so a command that handles signals must block them before.

use std::io::IsTerminal;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

const DELAY: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(100);

const WAITING: &str = "{spinner} {wide_msg} {elapsed}";
const COUNT: &str = "[{bar:30}] {human_pos} of {human_len} {msg}, {eta} left";
const BYTES: &str = "[{bar:30}] {bytes} of {total_bytes}, {eta} left, {wide_msg}";

static SHOWN: Mutex<Option<Shown>> = Mutex::new(None);

struct Shown {
    bar: ProgressBar,
    template: &'static str,
}

/// Shows that the command works on something whose end it cannot know.
pub(crate) fn waiting(what: &str) {
    show(WAITING, what, 0, 0);
}

/// Shows how many `things` of all are done.
pub(crate) fn count(things: &str, done: u64, all: u64) {
    show(COUNT, things, done, all);
}

/// Shows how many bytes of all are done, and a remark.
pub(crate) fn bytes(remark: &str, done: u64, all: u64) {
    show(BYTES, remark, done, all);
}

/// Removes the bar. A later call of another function begins a new one.
pub(crate) fn end() {
    if let Some(shown) = shown().take() {
        shown.bar.finish_and_clear();
    }
}

/// Hides the bar while `write` writes whole lines to the terminal.
pub(crate) fn aside<T>(write: impl FnOnce() -> T) -> T {
    let bar = shown().as_ref().map(|shown| shown.bar.clone());
    match bar {
        Some(bar) => bar.suspend(write),
        None => write(),
    }
}

fn show(template: &'static str, message: &str, done: u64, all: u64) {
    if !std::io::stderr().is_terminal() {
        return;
    }
    let mut shown = shown();
    let shown = shown.get_or_insert_with(|| Shown { bar: delayed(), template: "" });
    if shown.template != template {
        shown.template = template;
        let style = ProgressStyle::with_template(template).expect("the template is valid");
        shown.bar.set_style(style.progress_chars("#."));
    }
    shown.bar.set_message(net::text::line(message).into_owned());
    shown.bar.set_length(all.max(done));
    shown.bar.set_position(done);
}

fn delayed() -> ProgressBar {
    let bar = ProgressBar::hidden();
    let later = bar.clone();
    // Without a thread the command still works, and shows no bar.
    let _ = std::thread::Builder::new().name("progress".into()).spawn(move || {
        std::thread::sleep(DELAY);
        let _no_end_meanwhile = shown();
        if !later.is_finished() {
            later.set_draw_target(ProgressDrawTarget::stderr());
            later.enable_steady_tick(TICK);
        }
    });
    bar
}

fn shown() -> MutexGuard<'static, Option<Shown>> {
    SHOWN.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}
