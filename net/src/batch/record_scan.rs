//! Reads the records of a batch chunk by chunk, and recompresses them with another codec if needed.
//!
//! The broker needs only the offset and time of a record, and whether it has a key. The lengths of
//! keys, values and headers are checked, and their contents skipped. Compressed records are
//! decompressed into a buffer of fixed size. So a batch needs no more memory than its codec's
//! window, no matter how large its records are. Treats the contents as untrusted, like
//! `records.rs`. Pure; on any shard.

use std::io;
use std::ops::{ControlFlow, Range};

use crate::batch::compress::{Codec, CompressError, Compression};
use crate::batch::decompress::{decompressed_max_bytes, Decompression, STEP_BYTES};
use crate::batch::one_shot::with_decompressed;
use crate::batch::records::{seal, RecordError, Records};
use crate::batch::{Batch, BatchHeader, HEADER_BYTES, LENGTH_PREFIX_BYTES};
use crate::reader::Reader;

const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0100_0000_01b3;

/// The properties of a record that a scan reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    pub offset: i64,
    /// The time according to the batch's timestamp type.
    pub timestamp: i64,
    pub has_key: bool,
    /// What was decompressed for it; 0 in an uncompressed batch.
    pub unfolded_bytes: usize,
}

/// Calls `see` for each record of a batch until it breaks. Fails if the batch cannot be read up to
/// there, decompresses to more than `limit_bytes`, or does not have the number of records in its
/// header.
pub fn scan(
    batch: &Batch,
    limit_bytes: usize,
    mut see: impl FnMut(Seen) -> ControlFlow<()>,
) -> Result<(), RecordError> {
    let codec = batch.header.codec().ok_or(RecordError::UnknownCodec)?;
    let body = &batch.bytes[HEADER_BYTES..];
    let mut scan_all = |records: &[u8]| scan_plain(&batch.header, records, &mut see);
    if codec == Codec::None {
        return scan_all(body);
    }
    if let Some(scanned) = with_decompressed(codec, body, limit_bytes, scan_all) {
        return scanned;
    }
    let mut window = Window::new(Decompression::new(codec, body, limit_bytes)?, None);
    window.records(&batch.header, &mut see)
}

/// Calls `see` with the offset of each record and a hash of its key, until it breaks. The hash is
/// FNV-1a, and part of a stored format. Fails like [`scan`], but does not check values and headers.
pub fn scan_keys(
    batch: &Batch,
    limit_bytes: usize,
    mut see: impl FnMut(i64, Option<u64>) -> ControlFlow<()>,
) -> Result<(), RecordError> {
    let codec = batch.header.codec().ok_or(RecordError::UnknownCodec)?;
    let body = &batch.bytes[HEADER_BYTES..];
    let mut scan_all = |codec, bytes: &[u8], limit_bytes| {
        let from = Decompression::new(codec, bytes, limit_bytes)?;
        let size = if codec == Codec::None { bytes.len().min(STEP_BYTES) } else { STEP_BYTES };
        let mut window =
            Window { from, tap: None, buffer: vec![0; size], filled: 0..0, record_bytes: 0 };
        let mut last_delta = -1;
        for _ in 0..batch.header.record_count {
            window.begin_record(&batch.header, &mut last_delta)?;
            if see(batch.header.base_offset.wrapping_add(last_delta), window.key()?).is_break() {
                break;
            }
            window.skip(window.record_bytes)?;
        }
        Ok(())
    };
    with_decompressed(codec, body, limit_bytes, |it| scan_all(Codec::None, it, usize::MAX))
        .unwrap_or_else(|| scan_all(codec, body, limit_bytes))
}

/// The largest timestamp of a stored batch. Its records are read only if its header lacks it.
pub fn max_timestamp(batch: &Batch) -> i64 {
    match batch.header.lacks_max_timestamp() {
        true => largest_timestamp(batch, decompressed_max_bytes(batch)),
        false => batch.header.max_timestamp,
    }
}

/// The largest timestamp of a batch according to its records, or to its header if they cannot be read.
pub fn largest_timestamp(batch: &Batch, limit_bytes: usize) -> i64 {
    let mut largest = -1;
    let scanned = scan(batch, limit_bytes, |seen| {
        largest = largest.max(seen.timestamp);
        ControlFlow::Continue(())
    });
    scanned.map_or(largest.max(batch.header.effective_max_timestamp()), |()| largest)
}

/// Scans records that are in memory, uncompressed or already decompressed.
fn scan_plain(
    header: &BatchHeader,
    records: &[u8],
    mut see: impl FnMut(Seen) -> ControlFlow<()>,
) -> Result<(), RecordError> {
    let was_compressed = header.codec() != Some(Codec::None);
    let mut records = Records::new(*header, records);
    while let Some(record) = records.next() {
        let record = record?;
        record.check_headers()?;
        let (offset, timestamp, has_key) = (record.offset, record.timestamp, record.key.is_some());
        let unfolded_bytes = if was_compressed { records.last_bytes } else { 0 };
        if see(Seen { offset, timestamp, has_key, unfolded_bytes }).is_break() {
            break;
        }
    }
    Ok(())
}

/// The codec and limits for a recompressed batch.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    pub codec: Codec,
    /// The level of the codec, see [`crate::batch::compress::compress`].
    pub level: Option<i32>,
    /// The maximum size of the new batch.
    pub batch_max_bytes: usize,
}

/// Compresses the records with another codec, and sets the new length and checksum. Calls `see` for
/// every record. Fails like [`scan`], and if the new batch would be too large.
pub fn recompress(
    batch: &Batch,
    target: Target,
    limit_bytes: usize,
    mut see: impl FnMut(Seen),
) -> Result<Batch, RecordError> {
    let mut see = |seen| {
        see(seen);
        ControlFlow::Continue(())
    };
    let from = batch.header.codec().ok_or(RecordError::UnknownCodec)?;
    let compressed_max_bytes = target.batch_max_bytes.saturating_sub(HEADER_BYTES);
    let compression = Compression::new(target.codec, target.level, compressed_max_bytes);
    let mut tap = Tap { compression: compression.map_err(|e| target.fault(&e))?, target };
    let body = batch.body();
    if from == Codec::None {
        scan_plain(&batch.header, &body, see)?;
        tap.write(&body)?;
    } else {
        let decompressing = Decompression::new(from, &body, limit_bytes)?;
        Window::new(decompressing, Some(&mut tap)).records(&batch.header, &mut see)?;
    }
    let compressed = tap.compression.finish().map_err(|e| target.fault(&e))?;
    let length = compressed.len() + HEADER_BYTES - LENGTH_PREFIX_BYTES;
    let mut header = batch.header;
    header.batch_length = i32::try_from(length).map_err(|_| target.too_large())?;
    header.set_codec(target.codec);
    Ok(seal(header, &compressed))
}

impl Target {
    fn too_large(&self) -> CompressError {
        CompressError::CompressedTooLarge { limit_bytes: self.batch_max_bytes }
    }

    fn fault(&self, error: &io::Error) -> CompressError {
        match error.kind() {
            io::ErrorKind::FileTooLarge => self.too_large(),
            _ => CompressError::Corrupt,
        }
    }
}

/// Compresses all bytes that are decompressed.
struct Tap {
    compression: Compression,
    target: Target,
}

impl Tap {
    fn write(&mut self, bytes: &[u8]) -> Result<(), CompressError> {
        self.compression.write(bytes).map_err(|error| self.target.fault(&error))
    }
}

/// The decompressed part of the records that is in memory now.
struct Window<'a> {
    from: Decompression<'a>,
    tap: Option<&'a mut Tap>,
    buffer: Vec<u8>,
    /// The part of the buffer that was not read yet.
    filled: Range<usize>,
    /// The remaining bytes of the present record. Reads stop at its end.
    record_bytes: usize,
}

const VARINT_MAX_BYTES: usize = 5;
const VARLONG_MAX_BYTES: usize = 10;

impl<'a> Window<'a> {
    fn new(from: Decompression<'a>, tap: Option<&'a mut Tap>) -> Window<'a> {
        Window { from, tap, buffer: vec![0; STEP_BYTES], filled: 0..0, record_bytes: 0 }
    }

    fn records(
        &mut self,
        header: &BatchHeader,
        see: &mut impl FnMut(Seen) -> ControlFlow<()>,
    ) -> Result<(), RecordError> {
        let mut last_delta = -1;
        for left in (0..header.record_count.max(0)).rev() {
            let seen = self.record(header, &mut last_delta)?;
            if left == 0 && !self.is_at_end()? {
                return Err(RecordError::Trailing);
            }
            if see(seen).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn record(&mut self, header: &BatchHeader, last_delta: &mut i64) -> Result<Seen, RecordError> {
        let seen = self.begin_record(header, last_delta)?;
        let has_key = self.field()?;
        self.field()?;
        self.headers()?;
        Ok(Seen { has_key, ..seen })
    }

    /// Reads the fields before the key.
    fn begin_record(
        &mut self,
        header: &BatchHeader,
        last_delta: &mut i64,
    ) -> Result<Seen, RecordError> {
        self.record_bytes = VARINT_MAX_BYTES;
        self.record_bytes = self.length()?.ok_or(RecordError::Malformed)?;
        let unfolded_bytes = self.record_bytes;
        self.skip(1)?;
        let timestamp_delta = self.varlong(VARLONG_MAX_BYTES)?;
        let offset_delta = i64::from(self.varint()?);
        if offset_delta <= *last_delta || offset_delta > i64::from(header.last_offset_delta) {
            return Err(RecordError::Offset(offset_delta));
        }
        *last_delta = offset_delta;
        let timestamp = header.timestamp_of(timestamp_delta);
        let offset = header.base_offset.wrapping_add(offset_delta);
        Ok(Seen { offset, timestamp, has_key: false, unfolded_bytes })
    }

    fn key(&mut self) -> Result<Option<u64>, RecordError> {
        let (Some(length), mut hash) = (self.length()?, FNV_BASIS) else { return Ok(None) };
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME);
        self.pass(length, |chunk| hash = chunk.iter().fold(hash, mix))?;
        Ok(Some(hash))
    }

    fn headers(&mut self) -> Result<(), RecordError> {
        let count = self.varint()?;
        // A header takes at least two bytes.
        if count < 0 || count as usize > self.record_bytes / 2 {
            return Err(RecordError::Malformed);
        }
        for _ in 0..count {
            if !self.field()? {
                return Err(RecordError::Malformed);
            }
            self.field()?;
        }
        match self.record_bytes {
            0 => Ok(()),
            _ => Err(RecordError::Malformed),
        }
    }

    /// Skips a nullable field. Returns whether it is not null.
    fn field(&mut self) -> Result<bool, RecordError> {
        let length = self.length()?;
        self.skip(length.unwrap_or(0))?;
        Ok(length.is_some())
    }

    /// A nullable length. It is compared with the end of the record when the field is skipped.
    fn length(&mut self) -> Result<Option<usize>, RecordError> {
        match self.varint()? {
            -1 => Ok(None),
            length @ 0.. => Ok(Some(length as usize)),
            _ => Err(RecordError::Malformed),
        }
    }

    fn varint(&mut self) -> Result<i32, RecordError> {
        let value = self.varlong(VARINT_MAX_BYTES)?;
        i32::try_from(value).map_err(|_| RecordError::Malformed)
    }

    /// A zigzag varint of at most `bytes_max` bytes.
    fn varlong(&mut self, bytes_max: usize) -> Result<i64, RecordError> {
        let (mut bytes, mut taken) = ([0; VARLONG_MAX_BYTES], 0);
        while taken < bytes_max {
            self.ensure(1)?;
            let byte = self.buffer[self.filled.start];
            self.filled.start += 1;
            self.record_bytes -= 1;
            bytes[taken] = byte;
            taken += 1;
            if byte < 0x80 {
                return Ok(Reader::new(&bytes[..taken]).varlong()?);
            }
        }
        Err(RecordError::Malformed)
    }

    fn skip(&mut self, bytes: usize) -> Result<(), RecordError> {
        self.pass(bytes, |_| ())
    }

    fn pass(&mut self, bytes: usize, mut see: impl FnMut(&[u8])) -> Result<(), RecordError> {
        let mut left = bytes;
        while left > 0 {
            self.ensure(left)?;
            let step = left.min(self.filled.len());
            see(&self.buffer[self.filled.start..][..step]);
            self.filled.start += step;
            self.record_bytes -= step;
            left -= step;
        }
        Ok(())
    }

    /// Checks that the record has at least this many bytes left, and loads the next of them into
    /// the buffer.
    fn ensure(&mut self, bytes: usize) -> Result<(), RecordError> {
        if bytes > self.record_bytes || self.is_at_end()? {
            return Err(RecordError::Malformed);
        }
        Ok(())
    }

    fn is_at_end(&mut self) -> Result<bool, RecordError> {
        if self.filled.is_empty() {
            self.filled = 0..self.from.read(&mut self.buffer)?;
            if let Some(tap) = &mut self.tap {
                tap.write(&self.buffer[..self.filled.end])?;
            }
        }
        Ok(self.filled.is_empty())
    }
}
