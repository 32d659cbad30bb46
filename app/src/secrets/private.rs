//! Passwords, tokens and keys in files that other users must not read.
//!
//! An error names the file, and never shows its content. Main thread, or the one that reloads.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use security::Secret;

use super::at;
use crate::host::is_systemd_service;
use crate::host::mounts::Mount;
use crate::input::text;

/// Nothing slows down the guessing of a token.
const TOKEN_MIN_BYTES: usize = 16;

pub(crate) fn token(path: &Path) -> Result<Secret, String> {
    first_line(path, TOKEN_MIN_BYTES)
}

/// A password in a file.
pub(crate) fn secret(path: &Path) -> Result<Secret, String> {
    first_line(path, 1)
}

/// A key that all nodes must read alike, whichever release they run.
pub(super) fn shared_key(path: &Path) -> Result<Secret, String> {
    check_private(path)?;
    unclean_key(path).map_or_else(|| token(path), |key| Ok(Secret::new(key)))
}

/// The key as release 26be897 reads it, with a byte order mark or a carriage return, if it has one. A pipe is not touched.
pub(crate) fn unclean_key(path: &Path) -> Option<String> {
    let bytes = path.is_file().then(|| text::binary(path).ok())??;
    let line = std::str::from_utf8(&bytes).ok()?.lines().next()?;
    let is_clean = !line.contains(['\u{feff}', '\r', '\0', '\x1a']);
    (!is_clean && line.len() >= TOKEN_MIN_BYTES).then(|| line.to_owned())
}

/// A warning if the file has more than its secret. The first line may be a comment or a PEM header,
/// which anybody can guess. A pipe is not touched.
pub(super) fn further_lines(path: &Path) -> Option<String> {
    let text = path.is_file().then(|| text::read(path).ok())??;
    text.lines().filter(|line| !line.trim().is_empty()).nth(1)?;
    Some(at(path, "its first line is the secret, and the others are not read; keep only that line"))
}

fn first_line(path: &Path, min_bytes: usize) -> Result<Secret, String> {
    check_private(path)?;
    let text = text::read(path).map_err(|error| at(path, error))?;
    let line = text.lines().find(|line| !line.is_empty());
    line.filter(|line| line.len() >= min_bytes).map(Secret::new).ok_or_else(|| {
        at(path, format!("write a secret of {min_bytes} or more characters into it"))
    })
}

pub(super) fn check_private(path: &Path) -> Result<(), String> {
    let mode = path.metadata().map_err(|error| at(path, error))?.permissions().mode();
    let is_mounted = || Mount::of(path).is_some_and(|it| is_for_secrets(&it, is_systemd_service()));
    match mode & 0o006 {
        0 => Ok(()),
        0o004 if is_mounted() => Ok(()),
        _ => Err(at(path, "all users have access to this secret; run `chmod o-rw` on it")),
    }
}

/// Kubernetes and Docker mount secrets read-only and readable by all users of the container, and
/// `chmod` cannot change that. `ProtectSystem` makes a service's view of the system's directories
/// read-only too, but every user of the machine can read those.
fn is_for_secrets(mount: &Mount, is_service: bool) -> bool {
    let is_of_system = ["/", "/etc", "/usr"].iter().any(|it| mount.point == Path::new(it));
    mount.has_option("ro") && !(is_service && is_of_system)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_only_mount_excuses_the_mode_of_a_secret_unless_it_is_that_of_protect_system() {
        let excuses = |point: &str, option: &str, is_service| {
            let options = vec![option.to_owned()];
            is_for_secrets(&Mount { point: point.into(), options, ..Mount::default() }, is_service)
        };
        assert!(excuses("/etc/chronik/secrets", "ro", false));
        assert!(excuses("/run/credentials/chronik.service", "ro", true));
        assert!(!excuses("/etc/chronik/secrets", "rw", false));
        assert!(!excuses("/etc", "ro", true));
    }
}
