//! Spans: the ranges of a segment whose bytes are in a kept WAL file (FORMAT.md, section 8).
//!
//! A span is a hard link to that file. Its name gives the range and a record of the segment's
//! table, which lists the chunks in the file. Belongs to one shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

const EXTENT_BYTES: usize = 8;
const CRC_BYTES: usize = 4;

/// Consecutive bytes of a segment in a kept file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub position: u32,
    pub length: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub positions: Range<u64>,
    /// See [`wal::KeptFile::id`].
    pub file_id: u64,
    pub record_position: u32,
    pub extents: u16,
}

impl Span {
    pub(crate) fn name(&self) -> String {
        let Span { positions: Range { start, end }, file_id, record_position, extents } = self;
        format!("{start}-{end}-{file_id}-{record_position}-{extents}.kept")
    }

    pub(crate) fn parse(name: &str) -> Option<Span> {
        let mut fields = name.strip_suffix(".kept")?.split('-');
        let span = Span {
            positions: fields.next()?.parse().ok()?..fields.next()?.parse().ok()?,
            file_id: fields.next()?.parse().ok()?,
            record_position: fields.next()?.parse().ok()?,
            extents: fields.next()?.parse().ok()?,
        };
        let is_valid = !span.positions.is_empty() && span.positions.end <= u32::MAX.into();
        (is_valid && span.name() == name).then_some(span)
    }

    fn bytes(&self) -> u64 {
        self.positions.end - self.positions.start
    }

    pub(crate) fn record_bytes(&self) -> usize {
        usize::from(self.extents) * EXTENT_BYTES + CRC_BYTES
    }

    pub(crate) fn encode(&self, extents: &[Extent]) -> Vec<u8> {
        let bytes: u64 = extents.iter().map(|extent| u64::from(extent.length)).sum();
        assert_eq!(
            (extents.len(), bytes),
            (self.extents.into(), self.bytes()),
            "extents fill their span"
        );
        let numbers = extents.iter().flat_map(|it| [it.position, it.length]);
        let mut record: Vec<u8> = numbers.flat_map(u32::to_le_bytes).collect();
        record.extend(self.crc(&record));
        record
    }

    /// `None` if the record is corrupt, or belongs to another span.
    pub(crate) fn decode(&self, record: &[u8]) -> Option<Vec<Extent>> {
        let (body, crc) = record.split_last_chunk()?;
        let mut fields = wal::Fields::new(body);
        let extent = |_| Some(Extent { position: fields.u32().ok()?, length: fields.u32().ok()? });
        (*crc == self.crc(body)).then(|| (0..self.extents).map(extent).collect())?
    }

    fn crc(&self, body: &[u8]) -> [u8; CRC_BYTES] {
        crc32c::crc32c_append(crc32c::crc32c(self.name().as_bytes()), body).to_le_bytes()
    }
}

/// What the segments of a shard have in kept WAL files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeptStats {
    /// The size of the kept files.
    pub file_bytes: u64,
    /// The bytes in them that segments need.
    pub live_bytes: u64,
    /// The hard links to them.
    pub links: u64,
    /// When the oldest one was kept.
    pub oldest_ms: Option<i64>,
}

impl KeptStats {
    /// The space that filling all holes would free.
    pub fn dead_bytes(&self) -> u64 {
        self.file_bytes.saturating_sub(self.live_bytes)
    }
}

/// Counts the links that exist. No deletion depends on it: the file system frees a file with its
/// last link.
#[derive(Default)]
pub(crate) struct Usage {
    stats: Cell<KeptStats>,
    /// The size and the number of links of each file.
    files: RefCell<BTreeMap<u64, (u64, u64)>>,
}

/// A span that counts in a [`Usage`] until it is dropped.
pub(super) struct Counted {
    pub span: Span,
    usage: Rc<Usage>,
}

impl Usage {
    pub(crate) fn stats(&self) -> KeptStats {
        let oldest_ms = self.files.borrow().keys().next().map(|id| (id / 1000) as i64);
        KeptStats { oldest_ms, ..self.stats.get() }
    }

    /// The id of the file that is `count` files newer than this one, or of the newest.
    pub(crate) fn id_after(&self, id: u64, count: usize) -> u64 {
        self.files.borrow().range(id..).take(count + 1).last().map_or(id, |it| *it.0)
    }

    pub(super) fn count(self: &Rc<Self>, span: Span, file_bytes: u64) -> Counted {
        let mut stats = self.stats.get();
        let mut files = self.files.borrow_mut();
        let (_, links) = files.entry(span.file_id).or_insert_with(|| {
            stats.file_bytes += file_bytes;
            (file_bytes, 0)
        });
        *links += 1;
        stats.links += 1;
        stats.live_bytes += span.bytes();
        self.stats.set(stats);
        Counted { span, usage: self.clone() }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let mut stats = self.usage.stats.get();
        let mut files = self.usage.files.borrow_mut();
        let (bytes, links) = files.get_mut(&self.span.file_id).expect("it was counted");
        *links -= 1;
        if *links == 0 {
            stats.file_bytes -= *bytes;
            files.remove(&self.span.file_id);
        }
        stats.links -= 1;
        stats.live_bytes -= self.span.bytes();
        self.usage.stats.set(stats);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_belongs_to_one_name_and_shows_every_flipped_bit() {
        let name = "4096-8192-7-12-1.kept";
        let span = Span::parse(name).unwrap();
        assert_eq!(
            span,
            Span { positions: 4096..8192, file_id: 7, record_position: 12, extents: 1 }
        );
        let extents = vec![Extent { position: 0x0102, length: 4096 }];
        let body = [2, 1, 0, 0, 0, 16, 0, 0];
        let crc = crc32c::crc32c(&[name.as_bytes(), &body].concat());
        let record = span.encode(&extents);
        assert_eq!(record, [&body[..], &crc.to_le_bytes()].concat());
        assert_eq!(span.decode(&record), Some(extents));
        for bit in 0..record.len() * 8 {
            let mut flipped = record.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((span.decode(&flipped), span.decode(&record[..bit / 8])), (None, None));
        }
        assert_eq!(Span { file_id: 8, ..span }.decode(&record), None);
        for name in ["table", "9-1-7-0-1.kept", "01-9-7-0-1.kept", "1-9-7-0-1-1.kept"] {
            assert_eq!(Span::parse(name), None, "{name}");
        }
    }
}
