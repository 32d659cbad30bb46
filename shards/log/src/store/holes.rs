//! The directory `<base>.holes`, which has a segment's spans and their table.
//!
//! It lies beside its segment, so whatever moves or deletes a replica does the same with its kept
//! bytes. Callers make one change at a time to a replica's holes. Belongs to one shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::rc::Rc;

use rt::{Dir, DirEntry, File, FileOptions, Instant, Shard, BLOCK_BYTES};
use wal::read_errors::retry_transient;
use wal::{KeptFile, ReplicaId};

use super::files::{existing, DirectoryKey, FileKey, Files};
use super::rebuild::Rebuilt;
use super::spans::{Counted, Extent, Span, Usage};
use crate::types::{parse_replica_directory, Offset, PartitionIdentity};

pub(crate) const TABLE: &str = "table";

pub(crate) fn holes_name(base: Offset) -> String {
    format!("{:020}.holes", base.0)
}

pub(crate) fn parse_holes_name(name: &str) -> Option<Offset> {
    let base = Offset(name.strip_suffix(".holes")?.parse().ok()?);
    (holes_name(base) == name).then_some(base)
}

pub(crate) struct Holes {
    pub base: Offset,
    pub dir: Dir,
    /// The owner of its batches in the kept files, if the directory's name gives it.
    pub(super) replica: Option<ReplicaId>,
    pub(super) rebuilt: Rebuilt,
    /// By their ends. They do not overlap.
    spans: RefCell<BTreeMap<u64, Counted>>,
    /// After an error, they are not filled before this time.
    pub retry_at: Cell<Instant>,
}

impl Holes {
    /// `None` if the segment has no holes.
    pub(crate) async fn load(
        replica: &Dir,
        base: Offset,
        usage: &Rc<Usage>,
    ) -> io::Result<Option<Rc<Holes>>> {
        let Some(dir) = existing(replica.open_subdir(&holes_name(base)).await)? else {
            return Ok(None);
        };
        let count = |entry: DirEntry| Some(usage.count(Span::parse(&entry.name)?, entry.len));
        let spans = dir.list().await?.into_iter().filter_map(count);
        let spans = RefCell::new(spans.map(|it| (it.span.positions.end, it)).collect());
        // A replica that was set aside has its topic and partition before the usual name.
        let name = replica.path().file_name().and_then(|name| name.to_str()?.rsplit('.').next());
        let replica = name.and_then(parse_replica_directory).map(|(replica, _)| replica);
        let (rebuilt, retry_at) = (Rebuilt::default(), Cell::new(Instant::ZERO));
        Ok(Some(Rc::new(Holes { base, dir, replica, rebuilt, spans, retry_at })))
    }

    /// The spans that end after a position, for as long as they are wanted.
    pub(crate) fn spans(&self, after: u64, is_wanted: impl Fn(&Span) -> bool) -> Vec<Span> {
        let spans = self.spans.borrow();
        spans.range(after + 1..).map(|it| it.1.span.clone()).take_while(is_wanted).collect()
    }

    pub(crate) fn first(&self) -> Option<Span> {
        self.spans.borrow().values().next().map(|it| it.span.clone())
    }

    pub(super) fn within(&self, positions: &Range<u64>) -> Vec<Span> {
        self.spans(positions.start, |it| it.positions.start < positions.end)
    }

    pub(crate) fn covers(&self, positions: Range<u64>) -> bool {
        let spans = self.within(&positions).into_iter().map(|it| it.positions);
        let shared = spans.map(|it| it.end.min(positions.end) - it.start.max(positions.start));
        shared.sum::<u64>() == positions.end - positions.start
    }

    /// Adds consecutive spans from a position on, and returns the table. They are durable when
    /// that and the directory have been synced.
    pub(crate) async fn add(
        &self,
        shard: &Shard,
        usage: &Rc<Usage>,
        mut start: u64,
        parts: &[(KeptFile, Vec<Extent>)],
    ) -> io::Result<File> {
        assert!(start.is_multiple_of(BLOCK_BYTES as u64), "a hole begins with a block");
        assert_eq!(self.spans(start, |_| true), [], "spans do not overlap");
        let options = FileOptions::READ_WRITE_DIRECT;
        let table = match existing(self.dir.open_file(TABLE, options).await)? {
            Some(table) => table,
            None => self.dir.create_file(TABLE, options).await?,
        };
        let table_end = table.size().await?.next_multiple_of(BLOCK_BYTES as u64);
        let mut records = Vec::new();
        for (file, extents) in parts {
            let end = start + extents.iter().map(|it| u64::from(it.length)).sum::<u64>();
            let record_position = table_end + records.len() as u64;
            let span = Span {
                positions: start..u32::try_from(end).map_err(io::Error::other)?.into(),
                file_id: file.id,
                record_position: record_position.try_into().map_err(io::Error::other)?,
                extents: extents.len().try_into().map_err(io::Error::other)?,
            };
            let is_within =
                |part: &Extent| u64::from(part.position) + u64::from(part.length) <= file.bytes;
            assert!(
                start < end && extents.iter().all(is_within),
                "the kept file has a span's bytes"
            );
            records.extend(span.encode(extents));
            self.rebuilt.forget(&span);
            let name = span.name();
            // The link may exist even after an error.
            self.spans.borrow_mut().insert(end, usage.count(span, file.bytes));
            file.dir.link_into(&file.name, &self.dir, &name).await?;
            start = end;
        }
        assert!(start.is_multiple_of(BLOCK_BYTES as u64), "a hole ends with a block");
        let length = records.len().next_multiple_of(BLOCK_BYTES);
        let mut buf = shard.buffer(length);
        buf.extend_from_slice(&records);
        buf.resize_zeroed(length);
        table.write_at(buf, table_end).await?;
        Ok(table)
    }
}

impl Files {
    /// Reads the holes of a replica from its directory, unless they are known.
    pub(super) async fn find_holes(
        &self,
        identity: &PartitionIdentity,
        dir: &Dir,
        entries: &[DirEntry],
    ) -> io::Result<()> {
        let mut found = Vec::new();
        if !self.knows_holes(identity) {
            for base in entries.iter().filter_map(|it| parse_holes_name(&it.name)) {
                let Some(holes) = Holes::load(dir, base, &self.usage).await? else { continue };
                // A link that a killed process has deleted must not return after a power cut.
                holes.dir.sync().await?;
                found.push((FileKey::new(identity, base), holes));
            }
        }
        let directory = DirectoryKey::new(identity);
        if self.directories.borrow().contains_key(&directory)
            && self.listed.borrow_mut().insert(directory)
        {
            self.holes.borrow_mut().extend(found);
        }
        Ok(())
    }

    fn knows_holes(&self, identity: &PartitionIdentity) -> bool {
        self.listed.borrow().contains(&DirectoryKey::new(identity))
    }

    pub(crate) async fn holes(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<Option<Rc<Holes>>> {
        if !self.knows_holes(identity) {
            self.list(identity).await?;
        }
        Ok(self.holes.borrow().get(&FileKey::new(identity, base)).cloned())
    }

    /// Those of all segments of an open log.
    pub(crate) fn all_holes(&self, identity: &PartitionIdentity) -> Vec<Rc<Holes>> {
        let directory = DirectoryKey::new(identity);
        self.holes
            .borrow()
            .range(FileKey::range(&(directory..=directory)))
            .map(|it| it.1.clone())
            .collect()
    }

    /// False once their segment is being deleted, replaced or moved.
    pub(crate) fn are_current(&self, identity: &PartitionIdentity, holes: &Rc<Holes>) -> bool {
        let known = self.holes.borrow();
        known.get(&FileKey::new(identity, holes.base)).is_some_and(|it| Rc::ptr_eq(it, holes))
    }

    pub(crate) async fn make_holes(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<Rc<Holes>> {
        if let Some(holes) = self.holes(identity, base).await? {
            return Ok(holes);
        }
        let dir = self.dir(identity).await?;
        dir.make_subdir(&holes_name(base)).await?;
        let holes = Holes::load(&dir, base, &self.usage).await?.ok_or(io::ErrorKind::NotFound)?;
        self.holes.borrow_mut().insert(FileKey::new(identity, base), holes.clone());
        Ok(holes)
    }

    /// Durably deletes spans whose bytes the segment has, or on which no checkpoint relies.
    pub(crate) async fn release(
        &self,
        identity: &PartitionIdentity,
        holes: &Holes,
        spans: &[Span],
    ) -> io::Result<()> {
        for span in spans {
            self.unlink(&holes.dir, &span.name()).await?;
        }
        existing(retry_transient(&self.shard, || holes.dir.sync()).await)?;
        for span in spans {
            holes.spans.borrow_mut().remove(&span.positions.end);
        }
        match holes.first() {
            None => self.remove_holes(identity, holes.base).await,
            Some(_) => Ok(()),
        }
    }

    /// Durably deletes all spans of a segment. This must precede its deletion or replacement.
    pub(crate) async fn remove_holes(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<()> {
        if let Some(holes) = self.holes(identity, base).await? {
            let has_commits = self.has_commits();
            for span in holes.spans(0, |_| has_commits) {
                self.unlink(&holes.dir, &span.name()).await?;
            }
            let dir = self.dir(identity).await?;
            existing(dir.remove_subdir_all(&holes_name(base)).await)?;
            dir.sync().await?;
            self.holes.borrow_mut().remove(&FileKey::new(identity, base));
        }
        Ok(())
    }
}
