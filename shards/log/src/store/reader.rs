//! Reads a segment's bytes from the disk, for the broker and for `inspect` and `repair`.
//!
//! It never looks at the cache. Belongs to one shard.

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use rt::{Buf, Dir, File, FileOptions, ReadWindow, Shard, BLOCK_BYTES};

use super::files::{file_name, FileKind};
use crate::types::Offset;

#[derive(Clone)]
pub(crate) struct SegmentReader {
    file: File,
    /// None if no broker runs whose writes the reads could delay.
    window: Option<(Shard, Rc<ReadWindow>)>,
}

impl SegmentReader {
    pub(super) fn new(shard: &Shard, window: &Rc<ReadWindow>, file: File) -> SegmentReader {
        SegmentReader { file, window: Some((shard.clone(), window.clone())) }
    }

    /// Opens a segment of a stopped broker.
    pub async fn open(dir: &Dir, base: Offset) -> io::Result<SegmentReader> {
        let file = dir.open_file(&file_name(base, FileKind::Segment), FileOptions::READ).await?;
        Ok(SegmentReader { file, window: None })
    }

    pub async fn size(&self) -> io::Result<u64> {
        self.file.size().await
    }

    /// Returns fewer bytes only at the end of the file.
    pub async fn read(&self, position: u64, length: usize) -> io::Result<Bytes> {
        self.read_into(None, position, length).await
    }

    /// The same. `buf` has the capacity of [`span_bytes`].
    pub(super) async fn read_into(
        &self,
        buf: Option<Buf>,
        position: u64,
        length: usize,
    ) -> io::Result<Bytes> {
        let Some((shard, window)) = &self.window else {
            return self.file.read_at(position, length).await;
        };
        let buf = buf.unwrap_or_else(|| shard.buffer(span_bytes(position, length)));
        window.read(&self.file, buf, position, length).await
    }
}

/// The length of a read together with the bytes before it in its first block.
pub(super) fn span_bytes(position: u64, length: usize) -> usize {
    (position % BLOCK_BYTES as u64) as usize + length
}
