//! The file `reached` beside the log files: it names a frame that the log contains for certain.
//!
//! If the end of a log was overwritten with zeros, the log itself cannot show that anything is
//! missing. So the last durable frame is also named in this file, soon after it is durable and when
//! the log is stopped. Since a log only grows, the file never becomes wrong: it does not have to be
//! written in order with the frames, and a start does not change it. It is overwritten in place,
//! within one sector: after a power failure it has the old or the new contents. A corrupt file
//! proves nothing; it is reported and created again. It also contains the header of the current log
//! file, which no later file may contain yet. One task per shard's log. FORMAT.md, "How far the log
//! reaches".

use std::rc::Rc;
use std::time::Duration;

use rt::{Dir, File, FileOptions, Shard};

use crate::core::{Core, Stop};
use crate::error::{DiskError, WalError};
use crate::files::{self, REACHED_FILE};
use crate::format::{put_u16, put_u32, put_u64, u16_at, u32_at, u64_at, BLOCK_BYTES};
use crate::options::Flush;
use crate::types::{FileSequence, FrameNumber, Identity};

/// A durable frame is named within this time. If a killed node loses older frames, the next start
/// notices it.
const NAMED_AFTER: Duration = Duration::from_secs(1);

const MAGIC: &[u8; 8] = b"CHRONEND";
const VERSION: u32 = 2;
const RECORD_BYTES: usize = 96;
// A disk writes one sector atomically.
const _: () = assert!(RECORD_BYTES <= 512);

/// The contents of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reached {
    pub identity: Identity,
    /// A frame that is durable, like all before it; 0 if there is none yet.
    pub frame: FrameNumber,
    /// The current log file: sequence, salt, base.
    pub file: (FileSequence, u64, Option<FrameNumber>),
}

impl Reached {
    /// The encoded file.
    fn encode(&self) -> Vec<u8> {
        let mut block = vec![0; BLOCK_BYTES as usize];
        block[0..8].copy_from_slice(MAGIC);
        put_u32(&mut block, 8, VERSION);
        block[16..32].copy_from_slice(&self.identity.node);
        put_u16(&mut block, 32, self.identity.shard.0);
        put_u32(&mut block, 36, self.identity.generation);
        put_u64(&mut block, 40, self.frame.0);
        let (file, salt, base) = self.file;
        put_u64(&mut block, 48, file.0);
        put_u64(&mut block, 56, salt);
        put_u64(&mut block, 64, base.map_or(0, |base| base.0 + 1));
        let crc = checksum(&block);
        put_u32(&mut block, 12, crc);
        block
    }

    /// `None` if it is corrupt or has an unknown version.
    fn decode(block: &[u8]) -> Option<Reached> {
        if block.len() < RECORD_BYTES || &block[0..8] != MAGIC || u32_at(block, 8) != VERSION {
            return None;
        }
        if u32_at(block, 12) != checksum(block) {
            return None;
        }
        let mut node = [0; 16];
        node.copy_from_slice(&block[16..32]);
        let shard = rt::ShardId(u16_at(block, 32));
        let identity = Identity { node, shard, generation: u32_at(block, 36) };
        let base = u64_at(block, 64).checked_sub(1).map(FrameNumber);
        let file = (FileSequence(u64_at(block, 48)), u64_at(block, 56), base);
        Some(Reached { identity, frame: FrameNumber(u64_at(block, 40)), file })
    }
}

fn checksum(block: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&block[..12]);
    crc32c::crc32c_append(crc, &block[16..RECORD_BYTES])
}

/// The state of the file in the directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum DurableEnd {
    /// There is no such file yet.
    #[default]
    Nothing,
    Corrupt,
    Says(Reached),
}

impl DurableEnd {
    pub(crate) fn frame(&self) -> Option<FrameNumber> {
        match self {
            DurableEnd::Says(reached) => Some(reached.frame),
            _ => None,
        }
    }
}

pub(crate) async fn read(
    dir: &Dir,
    options: FileOptions,
    expected: Option<Identity>,
) -> Result<DurableEnd, WalError> {
    let file = dir.open_file(REACHED_FILE, options).await?;
    let block = file.read_at(0, BLOCK_BYTES as usize).await?;
    let Some(reached) = Reached::decode(&block) else { return Ok(DurableEnd::Corrupt) };
    match expected.filter(|expected| *expected != reached.identity) {
        Some(expected) => Err(WalError::Foreign {
            name: REACHED_FILE.to_owned(),
            found: reached.identity,
            expected,
        }),
        None => Ok(DurableEnd::Says(reached)),
    }
}

/// The open file and its contents.
pub(crate) struct Mark {
    file: File,
    identity: Identity,
    says: FrameNumber,
}

impl Mark {
    /// Opens the existing file, or creates it durably. `last` is the last frame of the log, which
    /// is durable. If the disk is full, the file is not created.
    pub(crate) async fn open(
        shard: &Shard,
        dir: &Dir,
        found: DurableEnd,
        identity: Identity,
        flush: Flush,
        last: FrameNumber,
    ) -> Result<Option<Mark>, DiskError> {
        let says = match found {
            DurableEnd::Says(reached) => reached.frame,
            DurableEnd::Nothing | DurableEnd::Corrupt => {
                if found == DurableEnd::Corrupt {
                    let shard = shard.id().0;
                    tracing::warn!(
                        shard,
                        "the file `{REACHED_FILE}` of the log was damaged and is created again"
                    );
                }
                let file = (FileSequence(0), 0, None);
                let content = Reached { identity, frame: last, file }.encode();
                match dir.replace(REACHED_FILE, &content).await.map_err(DiskError::from) {
                    Err(error) if error.is_no_space() => return Ok(None),
                    made => made?,
                }
                last
            }
        };
        let file = dir.open_file(REACHED_FILE, files::open_options(shard, flush)).await?;
        Ok(Some(Mark { file, identity, says }))
    }

    /// Names another frame, durably.
    async fn say(&mut self, core: &Core, frame: FrameNumber) -> Result<(), DiskError> {
        assert!(frame <= core.state().durable, "what is named here is durable");
        let file = {
            let state = core.state();
            let current = state.files.get(&state.current).map(|file| file.header);
            current.map_or((FileSequence(0), 0, None), |file| (file.sequence, file.salt, file.base))
        };
        let content = Reached { identity: self.identity, frame, file }.encode();
        let mut buf = core.shard.buffer(content.len());
        buf.extend_from_slice(&content);
        self.file.write_at(buf, 0).await?;
        if core.options.flush == Flush::Fdatasync {
            self.file.sync().await?;
        }
        self.says = frame;
        Ok(())
    }
}

/// Names durable frames until the log has ended, including the last one.
pub(crate) async fn run(core: Rc<Core>, mut mark: Mark) {
    loop {
        rt::either(core.mark_wakeup.notified(), core.end_wakeup.notified()).await;
        if core.running() {
            let soon = core.shard.sleep(NAMED_AFTER);
            rt::either(core.end_wakeup.notified(), soon).await;
        }
        let (reached, stop) = {
            let state = core.state();
            if state.poisoned.is_some() {
                return;
            }
            (state.reached, state.stop)
        };
        // In between, the last frame may still be written.
        let now = matches!(stop, Stop::Running | Stop::Done);
        if now
            && reached > mark.says
            && let Err(error) = mark.say(&core, reached).await
        {
            core.poison(error);
            return;
        }
        if stop == Stop::Done {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REACHED: Reached = Reached {
        identity: Identity { node: *b"0123456789abcdef", shard: rt::ShardId(3), generation: 2 },
        frame: FrameNumber(41),
        file: (FileSequence(7), 0x0102_0304_0506_0708, Some(FrameNumber(30))),
    };

    /// The bytes of version 2, written down once from FORMAT.md: they may never change.
    #[test]
    fn golden_bytes() {
        let block = REACHED.encode();
        assert_eq!(block.len() as u64, BLOCK_BYTES);
        let hex: String = block[..96].iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            hex,
            "4348524f4e454e4402000000a1e173c030313233343536373839616263646566\
             0300000002000000290000000000000007000000000000000807060504030201\
             1f00000000000000000000000000000000000000000000000000000000000000"
        );
        assert!(block[96..].iter().all(|byte| *byte == 0));
    }

    #[test]
    fn a_flipped_bit_is_seen() {
        let block = REACHED.encode();
        assert_eq!(Reached::decode(&block), Some(REACHED));
        for bit in 0..RECORD_BYTES * 8 {
            let mut broken = block.clone();
            broken[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Reached::decode(&broken), None, "bit {bit}");
        }
        assert_eq!(Reached::decode(&block[..RECORD_BYTES - 1]), None);
    }
}
