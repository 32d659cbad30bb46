//! Names the limits of the host that would otherwise look like a bad data directory or a bug.
//!
//! They are looked for only after a failure, so no host that works is refused.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::cgroup::{positive, text};
use crate::failure::{Exit, Failure};

pub(crate) fn explain<'a>(failure: Failure, data_dirs: impl Iterator<Item = &'a Path>) -> Failure {
    let shown = failure.to_string();
    let has = |code| shown.contains(&std::io::Error::from_raw_os_error(code).to_string());
    // io_uring cancels an operation for which it cannot start a worker thread.
    if has(libc::ECANCELED) || has(libc::EAGAIN) {
        // Other processes may end, so a restart can succeed.
        let exit = if failure.exit == Exit::DataDirectory { Exit::Failed } else { failure.exit };
        return no_thread(exit, &failure.message);
    }
    if has(libc::EMFILE) && failure.exit == Exit::DataDirectory {
        return Failure::new(Exit::Machine, "the broker cannot open another file")
            .detail(failure.message)
            .hint("raise the limit of open files (`ulimit -n`, systemd's LimitNOFILE), or lower shards");
    }
    let mut sizes = data_dirs.filter_map(|path| Some((path, logical_block_bytes(path)?)));
    match sizes.find(|(_, bytes)| has(libc::EINVAL) && *bytes > rt::BLOCK_BYTES as u64) {
        Some((path, bytes)) => {
            let message = format!("the device of {} has logical blocks of {bytes} bytes, but the broker writes blocks of {} bytes", path.display(), rt::BLOCK_BYTES);
            Failure::new(failure.exit, message)
                .hint("use a device whose logical block size is 512 or 4096 bytes: see `lsblk -t`")
        }
        None => failure,
    }
}

/// glommio and the standard library panic if they cannot start a thread.
pub(crate) fn explain_panic(text: &str) -> Option<Failure> {
    text.starts_with("failed to spawn thread").then(|| no_thread(Exit::Failed, text))
}

fn no_thread(exit: Exit, detail: &str) -> Failure {
    Failure::new(exit, "the broker cannot start another thread").detail(detail).hint(
        "allow four threads for each shard and 64 more (`ulimit -u`, systemd's TasksMax, a \
         container's limit of processes), or lower shards",
    )
}

fn logical_block_bytes(path: &Path) -> Option<u64> {
    let device = path.metadata().ok()?.dev();
    let directory = format!("/sys/dev/block/{}:{}", libc::major(device), libc::minor(device));
    // A partition has the queue of its disk.
    let files = ["queue/logical_block_size", "../queue/logical_block_size"];
    files.iter().find_map(|file| positive(&text(&Path::new(&directory).join(file))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lack_of_threads_or_descriptors_is_no_fault_of_the_data_directory() {
        let explained = |code| {
            let error = std::io::Error::from_raw_os_error(code);
            explain(
                Failure::new(Exit::DataDirectory, format!("wal/0: {error}")),
                std::iter::empty(),
            )
        };
        assert_eq!(explained(libc::ECANCELED).exit, Exit::Failed);
        assert!(explained(libc::EAGAIN).hint.unwrap().contains("TasksMax"));
        assert_eq!(explained(libc::EMFILE).exit, Exit::Machine);
        assert_eq!(explained(libc::EIO).exit, Exit::DataDirectory);
    }
}
