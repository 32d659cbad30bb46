//! The least that a second write costs: as many bytes as the log gets, appended to a new file.
//!
//! A thread writes them in large direct writes to allocated space, and syncs rarely. It copies nothing, and
//! no response waits for it unless it is far behind. The file has no name.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{self, JoinHandle};

use rustix::fs::{fallocate, FallocateFlags, OFlags};

use super::durable::{aligned, BLOCK_BYTES};

const WRITE_BYTES: usize = 1 << 20;
/// Space is allocated, and the file is synced, once for this many bytes.
const ROUND_BYTES: u64 = 8 << 20;
const WAITING_WRITES_MAX: usize = 32;

pub(crate) struct SecondWrite {
    owed_bytes: usize,
    writes: SyncSender<()>,
    writer: JoinHandle<io::Result<u64>>,
}

impl SecondWrite {
    pub(crate) fn start(path: &Path) -> io::Result<SecondWrite> {
        let flags = OFlags::DIRECT.bits() as i32;
        let file = File::options().write(true).create_new(true).custom_flags(flags).open(path)?;
        fs::remove_file(path)?;
        let (writes, due) = mpsc::sync_channel(WAITING_WRITES_MAX);
        Ok(SecondWrite { owed_bytes: 0, writes, writer: thread::spawn(move || write(&file, &due)) })
    }

    /// The log has got this many bytes. If the thread has failed, [`Self::finish`] says why.
    pub(crate) fn follow(&mut self, bytes: usize) -> io::Result<()> {
        self.owed_bytes += bytes;
        while self.owed_bytes >= WRITE_BYTES {
            self.owed_bytes -= WRITE_BYTES;
            self.writes.send(()).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Returns the number of bytes that were written.
    pub(crate) fn finish(self) -> io::Result<u64> {
        drop(self.writes);
        self.writer.join().expect("it does not panic")
    }
}

fn write(file: &File, due: &Receiver<()>) -> io::Result<u64> {
    let (memory, mut position) = (vec![1; WRITE_BYTES + BLOCK_BYTES], 0);
    let bytes = &memory[aligned(&memory)..][..WRITE_BYTES];
    for () in due {
        if position % ROUND_BYTES == 0 {
            file.sync_data()?;
            fallocate(file, FallocateFlags::empty(), position, ROUND_BYTES)?;
        }
        file.write_all_at(bytes, position)?;
        position += WRITE_BYTES as u64;
    }
    Ok(position)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_writes_as_much_as_the_log_and_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let mut second = SecondWrite::start(&directory.path().join("copy")).unwrap();
        (0..100).for_each(|_| second.follow(100 << 10).unwrap());
        assert_eq!(second.finish().unwrap(), 9 << 20);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
