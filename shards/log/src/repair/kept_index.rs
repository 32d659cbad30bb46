//! Which of the node's kept WAL files have batches of which replica.
//!
//! Segments share kept files, so the file of a deleted link often has another name. A repair builds
//! this index once, when it first misses a batch. Reads only, while the broker is stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use rt::{Dir, FileOptions, BLOCK_BYTES};
use wal::read_errors::is_transient;
use wal::Owner;

use crate::context::LogContext;
use crate::store::spans::Span;
use crate::types::Offset;

#[derive(Default)]
pub(crate) struct KeptIndex {
    /// One link of each file.
    links: Vec<(Dir, String)>,
    /// The range of a replica's offsets in a file, by the file's place in `links`.
    offsets: BTreeMap<(Owner, usize), Range<Offset>>,
    /// The id in its links' names and its first two blocks identify a file. An id is unique only
    /// within a shard, and lost headers are all alike.
    seen: BTreeSet<(u64, Vec<u8>)>,
}

impl KeptIndex {
    pub(crate) async fn of(context: &LogContext) -> io::Result<&KeptIndex> {
        if let Some(index) = context.kept_index.get() {
            return Ok(index);
        }
        let mut index = KeptIndex::default();
        let mut dirs = context.files.disks.roots.clone();
        while let Some(dir) = dirs.pop() {
            for entry in searched(dir.list().await)?.unwrap_or_default() {
                if entry.is_dir {
                    dirs.extend(searched(dir.open_subdir(&entry.name).await)?);
                } else if let Some(span) = Span::parse(&entry.name) {
                    searched(index.add(context, &dir, &span).await)?;
                }
            }
        }
        Ok(context.kept_index.get_or_init(|| index))
    }

    /// The files with batches of this replica, and the range of their offsets.
    pub(crate) fn files(
        &self,
        owner: Owner,
    ) -> impl Iterator<Item = (&(Dir, String), &Range<Offset>)> {
        let own = self.offsets.range((owner, 0)..(owner, usize::MAX));
        own.map(|((_, place), offsets)| (&self.links[*place], offsets))
    }

    async fn add(&mut self, context: &LogContext, dir: &Dir, span: &Span) -> io::Result<()> {
        let name = span.name();
        let kept = dir.open_file(&name, FileOptions::READ).await?;
        let reader = context.files.reader_of(kept.clone());
        let start = reader.read_readable(&kept, 0..2 * BLOCK_BYTES as u64).await?;
        if !self.seen.insert((span.file_id, start.to_vec())) {
            return Ok(());
        }
        let (batches, _) = reader.kept_batches(None, &kept).await?;
        for batch in batches {
            let Range { start, end } = batch.offsets;
            let known = self.offsets.entry((batch.owner, self.links.len())).or_insert(start..end);
            *known = known.start.min(start)..known.end.max(end);
        }
        self.links.push((dir.clone(), name));
        Ok(())
    }
}

/// One partition's unreadable files must not prevent the repair of another.
fn searched<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if !is_transient(&error) => {
            tracing::warn!("the search for lost records skips a file: {error}");
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}
