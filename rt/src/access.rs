//! Whether this process may use a path, and who owns it.
//!
//! The calls block, so they are for startup and for explaining an error that has already happened.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Whether this process may change the path or, if that does not exist, create it.
pub fn is_writable(path: &Path) -> bool {
    let path = std::path::absolute(path).unwrap_or_default();
    path.ancestors().find(|it| it.exists()).is_some_and(is_accessible)
}

/// Names the file or directory that denies access to `path`, its owner, and the user of this process.
pub fn explain_denial(path: &Path) -> Option<String> {
    let existing = path.ancestors().find(|it| it.exists())?;
    // Removing or replacing a file needs access to its directory.
    let obstacle = existing.ancestors().take(2).find(|it| !is_accessible(it));
    let obstacle = obstacle.filter(|it| it.exists()).unwrap_or(existing);
    let metadata = obstacle.metadata().ok()?;
    // SAFETY: the call has no arguments and cannot fail.
    let own = unsafe { libc::geteuid() };
    Some(format!(
        "{} has owner {} and mode {:03o}, and this process runs as {}",
        obstacle.display(),
        user(metadata.uid()),
        metadata.mode() & 0o777,
        user(own)
    ))
}

fn is_accessible(path: &Path) -> bool {
    let wanted = libc::R_OK | libc::W_OK | if path.is_dir() { libc::X_OK } else { 0 };
    let Ok(path) = CString::new(path.as_os_str().as_bytes()) else { return false };
    // SAFETY: the string ends with a NUL, and outlives the call.
    unsafe { libc::access(path.as_ptr(), wanted) == 0 }
}

/// It reads the file itself, because a name service may wait for the network.
fn user(uid: u32) -> String {
    let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let line = users.lines().find(|line| line.split(':').nth(2) == Some(&uid.to_string()));
    match line.and_then(|line| line.split(':').next()) {
        Some(name) => format!("{name} (uid {uid})"),
        None => format!("uid {uid}"),
    }
}
