//! Checks `more_data_dirs` before a start uses them, because a directory cannot be removed from a node again.
//!
//! Changes nothing. A directory is never created: its disk may just not be mounted.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use wal::directories::MARK_FILE;

use crate::config::Config;
use crate::directory::{explained, remedy};
use crate::failure::{Exit, Failure};

/// Fails for a directory that must not be used, and returns warnings about the others.
pub(crate) fn check(config: &Config) -> Result<Vec<String>, Failure> {
    check_places(&config.broker.data_dir, &config.broker.more_data_dirs)?;
    let (all, mut warnings) = (config.data_dirs().collect::<Vec<_>>(), Vec::new());
    let needed = config
        .broker
        .disk_reserve_bytes
        .saturating_add(config.broker.wal_budget_bytes / all.len() as u64);
    for (place, path) in all.iter().enumerate().skip(1) {
        let free = rt::uring::space(path).map_or(u64::MAX, |space| space.available_bytes);
        if free < needed && !path.join(MARK_FILE).exists() {
            let (path, free, needed) = (path.display(), free >> 20, needed >> 20);
            let message = format!(
                "{path} has {free} MiB free, and needs {needed} MiB for its write-ahead logs and the reserve"
            );
            let hint = "use a larger disk, or lower wal_budget_bytes or disk_reserve_bytes";
            return Err(Failure::new(Exit::DataDirectory, message).hint(hint));
        }
        let device = |path: &Path| path.metadata().map(|it| it.dev()).ok();
        if let Some(other) = all[..place].iter().find(|other| device(other) == device(path)) {
            let (other, path) = (other.display(), path.display());
            warnings.push(format!(
                "the data directories {other} and {path} are on one file system, which gains nothing; is a disk not mounted?"
            ));
        }
    }
    Ok(warnings)
}

/// Fails unless each additional directory exists, and lies apart from all others.
pub(crate) fn check_places(first: &Path, more: &[PathBuf]) -> Result<(), Failure> {
    let mut seen = vec![(
        first,
        first.canonicalize().or_else(|_| std::path::absolute(first)).unwrap_or_default(),
    )];
    for path in more {
        let real = path.canonicalize();
        if let Some(error) =
            real.as_ref().err().filter(|it| it.kind() == ErrorKind::PermissionDenied)
        {
            let message = format!("data directory {}: {}", path.display(), explained(error, path));
            let hint = remedy(path, error.kind(), crate::host::is_systemd_service());
            return Err(Failure::new(Exit::DataDirectory, message).hint(hint));
        }
        let Some(real) = real.ok().filter(|real| real.is_dir()) else {
            let message =
                format!("there is no directory {}, which more_data_dirs names", path.display());
            let hint =
                "mount its disk; if it is new, create the directory and give it to the broker's user; if the disk has \
                 failed, name the directory in offline_data_dirs too";
            return Err(Failure::new(Exit::DataDirectory, message).hint(hint));
        };
        for (other, other_real) in &seen {
            let relation = match crate::config::data_dir::is_same(other, path) {
                true => "are the same directory",
                false if real.starts_with(other_real) || other_real.starts_with(&real) => {
                    "lie in each other"
                }
                false => continue,
            };
            let message = format!("{} and {} {relation}", other.display(), path.display());
            let hint = "more_data_dirs names each further directory once, and none that overlaps with data_dir";
            return Err(Failure::new(Exit::Usage, message).hint(hint));
        }
        seen.push((path, real));
    }
    Ok(())
}
