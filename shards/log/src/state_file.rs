//! The state file of a partition: the epochs and producers that do not fit into a checkpoint.
//! FORMAT.md section 6.
//!
//! A checkpoint is a record of the WAL and must fit into the smallest log. It contains the newest
//! epochs and the last changes of producers. When these become too long, they are appended to this
//! file, and the checkpoint names the file, its length and its checksum. So a round writes only
//! changes, not the whole state. If most of a file is outdated, a new one is written, and the old
//! one is removed when a checkpoint without it is durable.
//!
//! The file never changes up to the length in a checkpoint. Later bytes, and files that no
//! checkpoint names, remain after a crash and are ignored. Used by flush rounds and at the start.

use std::io;
use std::rc::Rc;

use bytes::Bytes;
use rt::{Dir, File, FileOptions, Mutation};
use wal::{Fields, Index};

use super::checkpoint::{
    read_epochs, write_epochs, LogCheckpoint, StateFile, BLOCK, EPOCHS_INLINE, EPOCH_BYTES,
    PRODUCERS_INLINE_BYTES,
};
use super::codec::{preamble, FormatError};
use super::context::LogContext;
use super::epochs::{EpochList, EpochStart};
use super::partition::{OpenError, PartitionInner};
use super::state::Flushed;
use super::store::files::state_name;
use super::types::PartitionIdentity;
use crate::flush::segment_flush::ProducerChanges;

/// "CKST", little endian.
const CHUNK_MAGIC: u32 = u32::from_le_bytes(*b"CKST");
const CHUNK_VERSION: u16 = 1;
/// The size of a chunk without epochs and producers.
const CHUNK_FIXED_BYTES: usize = 40;
/// The maximum size of producer changes that are collected before other tasks run.
const CHUNK_PRODUCERS_BYTES: usize = 256 << 10;
/// A file that is larger than this, and more than twice as large as the state, is replaced.
const FILE_MIN_BYTES: u64 = 64 << 10;

/// The epochs and producers for a checkpoint, all from the same moment.
#[derive(Debug, Clone, Default)]
pub(super) struct Kept {
    /// The state file with the older part.
    pub file: Option<StateFile>,
    pub epochs: EpochList,
    pub producers: Bytes,
}

/// The changes of a partition's producers, as `CheckpointSink::producers` returns them.
type Producers<'a> = &'a dyn Fn(Index, usize) -> ProducerChanges;

/// Returns the epochs and producers for the next checkpoint of a partition, which includes entries
/// up to `flushed`. The part that does not fit is durable in a file when this returns.
pub(super) async fn keep(
    partition: &Rc<PartitionInner>,
    producers: Producers<'_>,
    flushed: Flushed,
) -> io::Result<Kept> {
    let (mut file, epochs) = {
        let state = partition.state.borrow();
        let file = state.state_file.filter(|file| Some(file.number) != state.outdated_state);
        (file, state.epochs.below(flushed.next_offset))
    };
    let after = file.map_or(Index(0), |file| file.producers_up_to);
    let mut changes = producers(after, PRODUCERS_INLINE_BYTES);
    assert!(changes.up_to >= flushed.index || !changes.complete, "a checkpoint beyond the commit");
    // Not as soon as the state would fit, so that small changes do not create and remove files
    // repeatedly.
    let is_small = changes.state_bytes <= PRODUCERS_INLINE_BYTES / 2
        && epochs.entries().len() <= EPOCHS_INLINE / 2;
    if file.is_some() && is_small {
        file = None;
        changes = producers(Index(0), PRODUCERS_INLINE_BYTES);
    }
    let newer = epochs.after(file.map(|file| file.last_epoch));
    if changes.complete && newer.entries().len() <= EPOCHS_INLINE {
        return Ok(Kept { file, epochs: newer, producers: changes.bytes });
    }
    let state_bytes = changes.state_bytes + epochs.entries().len() * EPOCH_BYTES;
    let file = file.filter(|file| file.length <= FILE_MIN_BYTES.max(2 * state_bytes as u64));
    append(partition, producers, file, &epochs).await
}

/// Appends everything that the checkpoint's file does not contain yet; without a file, writes the
/// whole state to a new one.
async fn append(
    partition: &Rc<PartitionInner>,
    producers: Producers<'_>,
    known: Option<StateFile>,
    epochs: &EpochList,
) -> io::Result<Kept> {
    let (context, identity) = (&partition.context, &partition.identity);
    let dir = context.files.make_dir(identity).await?;
    let mut file = known.unwrap_or_else(|| {
        // Names are not reused by this process, so the file of a checkpoint is never overwritten.
        StateFile::empty(partition.state.borrow().last_state_number + 1)
    });
    let since = partition.syncs.now();
    let handle = open(&dir, &state_name(file.number), known.is_none()).await?;
    let inline = loop {
        let changes = producers(file.producers_up_to, CHUNK_PRODUCERS_BYTES);
        // There is no await in between, so the checkpoint and the last chunk are from the same
        // moment.
        let rest = changes.complete.then(|| producers(changes.up_to, PRODUCERS_INLINE_BYTES));
        let newer = epochs.after(Some(file.last_epoch));
        let (blocks, chunk_crc) = encode_chunk(identity, newer.entries(), &changes.bytes);
        write(partition, &handle, &mut file, (&blocks, chunk_crc)).await?;
        file.last_epoch = newer.last_epoch().unwrap_or(file.last_epoch);
        file.producers_up_to = changes.up_to;
        if let Some(rest) = rest {
            break rest.bytes;
        }
    };
    if !context.shard.is_mutated(Mutation::CheckpointBeforeSync) {
        partition.syncs.sync(&handle, since).await?;
    }
    if known.is_none() {
        dir.sync().await?;
    }
    Ok(Kept { file: Some(file), epochs: EpochList::new(), producers: inline })
}

async fn open(dir: &Dir, name: &str, is_new: bool) -> io::Result<File> {
    let options = FileOptions::READ_WRITE_DIRECT;
    if !is_new {
        return dir.open_file(name, options).await;
    }
    match dir.create_file(name, options).await {
        // The disk was full when an earlier round began it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            dir.open_file(name, options).await
        }
        created => created,
    }
}

/// Appends a chunk to `file`.
async fn write(
    partition: &PartitionInner,
    handle: &File,
    file: &mut StateFile,
    (blocks, chunk_crc): (&[u8], u32),
) -> io::Result<()> {
    let context = &partition.context;
    let mut buf = context.shard.buffer(blocks.len());
    buf.extend_from_slice(blocks);
    let _turn = context.writes(&partition.identity).acquire(1).await;
    handle.write_at(buf, file.length).await?;
    file.length += blocks.len() as u64;
    file.crc = next_crc(file.crc, chunk_crc);
    Ok(())
}

/// The checksum of a file is computed from those of its chunks: data that ends with its own
/// checksum changes another checksum only by its length.
fn next_crc(crc: u32, chunk_crc: u32) -> u32 {
    crc32c::crc32c_append(crc, &chunk_crc.to_le_bytes())
}

/// A chunk in whole blocks, and its checksum.
fn encode_chunk(
    identity: &PartitionIdentity,
    epochs: &[EpochStart],
    producers: &[u8],
) -> (Vec<u8>, u32) {
    let length = CHUNK_FIXED_BYTES + epochs.len() * EPOCH_BYTES + producers.len();
    let mut content = Vec::with_capacity(length);
    content.extend_from_slice(&CHUNK_MAGIC.to_le_bytes());
    content.extend_from_slice(&CHUNK_VERSION.to_le_bytes());
    content.extend_from_slice(&[0; 2]);
    content.extend_from_slice(&identity.topic);
    content.extend_from_slice(&identity.partition.to_le_bytes());
    write_epochs(&mut content, epochs);
    content.extend_from_slice(&(producers.len() as u32).to_le_bytes());
    content.extend_from_slice(producers);
    let crc = crc32c::crc32c(&content);
    content.extend_from_slice(&crc.to_le_bytes());
    let mut blocks = (content.len() as u32).to_le_bytes().to_vec();
    blocks.append(&mut content);
    blocks.resize(blocks.len().next_multiple_of(BLOCK as usize), 0);
    (blocks, crc)
}

/// The contents of a state file, in the order in which they were appended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StateChunks {
    pub epochs: Vec<EpochStart>,
    /// The chunks that `CheckpointSink::producers` returned.
    pub producers: Vec<Bytes>,
}

impl StateChunks {
    /// Whole blocks: one stored chunk for each chunk of the producers' state, the epochs with the first.
    pub fn encode(&self, identity: &PartitionIdentity) -> Vec<u8> {
        self.as_file(identity, 0, Index(0)).2
    }

    /// A state file with this number: what a checkpoint says of it, its name, and its bytes. The chunks
    /// hold the changes of producers up to `producers_up_to`.
    pub fn as_file(
        &self,
        identity: &PartitionIdentity,
        number: u64,
        producers_up_to: Index,
    ) -> (StateFile, String, Vec<u8>) {
        let (mut epochs, mut bytes, mut crc) = (&self.epochs[..], Vec::new(), 0);
        for producers in &self.producers {
            let (blocks, chunk_crc) =
                encode_chunk(identity, std::mem::take(&mut epochs), producers);
            bytes.extend_from_slice(&blocks);
            crc = next_crc(crc, chunk_crc);
        }
        let (length, last_epoch) =
            (bytes.len() as u64, self.epochs.last().map_or(-1, |it| it.epoch));
        (StateFile { number, length, crc, producers_up_to, last_epoch }, state_name(number), bytes)
    }

    /// Decodes all chunks. If `partition` is given, they must belong to it.
    pub fn decode(
        bytes: &Bytes,
        identity: Option<&PartitionIdentity>,
    ) -> Result<StateChunks, FormatError> {
        let (mut chunks, mut rest) = (StateChunks::default(), bytes.clone());
        while !rest.is_empty() {
            chunks.take(&mut rest, identity)?;
        }
        Ok(chunks)
    }

    /// Removes the first chunk from `rest` and returns its checksum.
    pub(super) fn take(
        &mut self,
        rest: &mut Bytes,
        identity: Option<&PartitionIdentity>,
    ) -> Result<u32, FormatError> {
        let length = Fields::new(rest).count(1)?;
        let chunk = rest.slice(4..4 + length);
        let (_, mut fields) = preamble(&chunk, CHUNK_MAGIC, CHUNK_VERSION, identity)?;
        let crc = Fields::new(&chunk[length - 4..]).u32()?;
        let mut epochs = read_epochs(&mut fields)?;
        let count = fields.count(1)?;
        let producers = chunk.slice_ref(fields.bytes(count)?);
        fields.end()?;
        self.epochs.append(&mut epochs);
        self.producers.push(producers);
        let blocks_bytes = (4 + length).next_multiple_of(BLOCK as usize);
        *rest = rest.slice(blocks_bytes.min(rest.len())..);
        Ok(crc)
    }
}

/// Returns all epochs and producers from a checkpoint and its state file.
pub(super) async fn restore(
    context: &LogContext,
    identity: &PartitionIdentity,
    checkpoint: &LogCheckpoint,
) -> Result<(EpochList, Vec<Bytes>), OpenError> {
    let (mut epochs, producers) = match &checkpoint.state_file {
        Some(file) => read(context, identity, checkpoint, file).await?,
        None => (checkpoint.epochs.clone(), vec![checkpoint.producers.clone()]),
    };
    // The log start may have moved since the epochs were collected.
    epochs.move_start(checkpoint.log_start.min(checkpoint.next_offset));
    Ok((epochs, producers))
}

/// Returns the epochs and producers of the state file, followed by those of its checkpoint.
async fn read(
    context: &LogContext,
    identity: &PartitionIdentity,
    checkpoint: &LogCheckpoint,
    file: &StateFile,
) -> Result<(EpochList, Vec<Bytes>), OpenError> {
    let name = state_name(file.number);
    let corrupt = |what: String| OpenError::StateFile { name: name.clone(), what };
    let dir = context.files.dir(identity).await;
    let opened = match dir {
        Ok(dir) => dir.open_file(&name, FileOptions::READ_DIRECT).await,
        Err(error) => Err(error),
    };
    let handle = match opened {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(corrupt("it is missing".to_owned()));
        }
        opened => opened?,
    };
    let length = handle.size().await?;
    if length < file.length {
        return Err(corrupt(format!("it has {length} bytes, but {} were written", file.length)));
    }
    let mut rest = handle.read_at(0, file.length as usize).await?;
    let (mut chunks, mut crc) = (StateChunks::default(), 0);
    while !rest.is_empty() {
        let chunk_crc =
            chunks.take(&mut rest, Some(identity)).map_err(|e| corrupt(e.to_string()))?;
        crc = next_crc(crc, chunk_crc);
    }
    if crc != file.crc {
        return Err(corrupt("it is whole, and not the one that was written last".to_owned()));
    }
    let StateChunks { epochs, mut producers } = chunks;
    producers.push(checkpoint.producers.clone());
    let newer = checkpoint.epochs.entries().iter().copied();
    let epochs = EpochList::from_history(epochs.into_iter().chain(newer))
        .ok_or_else(|| corrupt("its epochs do not rise".to_owned()))?;
    Ok((epochs, producers))
}
