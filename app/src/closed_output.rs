//! Makes writes fail if the process was started with its standard output closed (`>&-`).
//!
//! Before `main`, Rust's runtime opens `/dev/null` in place of a closed descriptor. Writes would then
//! succeed, and `consume --group` would commit records that nobody received. Afterwards that cannot
//! be told from a deliberate `/dev/null`, so this code runs even earlier, as an ELF constructor.
//! `io::stdout()` ignores the resulting `EBADF`, so a broker still starts without an output.

use std::fs::File;
use std::os::fd::AsRawFd;

#[used]
#[unsafe(link_section = ".init_array")]
static CONSTRUCTOR: extern "C" fn() = open_read_only_if_closed;

/// It must not allocate, because `main` has yet to configure the allocator.
extern "C" fn open_read_only_if_closed() {
    // A file gets the lowest free descriptor, and that of standard input may be free too.
    for file in [File::open("/dev/null"), File::open("/dev/null")].into_iter().flatten() {
        if file.as_raw_fd() == libc::STDOUT_FILENO {
            std::mem::forget(file);
        }
    }
}
