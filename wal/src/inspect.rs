//! Prints the contents of a directory with a write-ahead log. Changes nothing.
//!
//! Used by `chronik-server inspect`. It uses the same scan as recovery, so that both have the same
//! result. Nothing else may use the directory at the same time.

use std::fmt::Write as _;

use bytes::Bytes;
use rt::{Dir, FileOptions, Shard};

use crate::error::WalError;
use crate::files::REACHED_FILE;
use crate::format::{Pointer, RecordHeader, RecordKind};
use crate::frame_scan::{LostFrames, ScannedFrame};
use crate::layout::hyphens;
use crate::record::Corruption;
use crate::recover::{self, RecoveredReplica};
use crate::replay::{self, Met};
use crate::salvage::Salvaged;
use crate::types::{GroupId, LOG_ITSELF};
use crate::{reached, read_cache};

/// What to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct InspectOptions {
    /// A line for every frame.
    pub frames: bool,
    /// A line for every record.
    pub records: bool,
    /// Only records of this group.
    pub group: Option<GroupId>,
}

/// Prints the contents of the directory by calling `line` for each line.
pub async fn inspect(
    shard: &Shard,
    dir: &Dir,
    options: InspectOptions,
    mut line: impl FnMut(&str),
) -> Result<(), WalError> {
    let found = replay::find(dir, FileOptions::READ_DIRECT, None).await?;
    for file in &found.files {
        line(&describe_file(file));
    }
    for file in &found.unreadable {
        line(&format!("{}: the header is DAMAGED", file.name));
    }
    match found.reached {
        reached::DurableEnd::Says(reached) => {
            line(&format!("{}: frame {}", REACHED_FILE, reached.frame));
        }
        reached::DurableEnd::Corrupt => line(&format!("{REACHED_FILE}: DAMAGED")),
        reached::DurableEnd::Nothing => {}
    }
    for (name, bytes) in &found.spares {
        line(&format!("{name}: spare, {bytes} bytes"));
    }
    if options.frames || options.records {
        let describe = |met| match met {
            Met::Frame(frame) => describe_frame(&frame, &options, &mut line),
            Met::Lost(lost, salvaged) => describe_lost(&lost, &salvaged, &options, &mut line),
        };
        replay::scan(shard, &found.files, describe).await?;
    }
    let replayed = replay::replay(shard, &found).await?;
    for (owner, replica) in replayed.index.replicas() {
        if *owner != LOG_ITSELF && options.group.is_none_or(|group| group == owner.group) {
            line(&describe_replica(replica, &owner.to_string()));
        }
    }
    let verdict = &replayed.verdict;
    let end = match (verdict.torn, verdict.stopped) {
        (Some(torn), _) => format!(
            "an incomplete write after it ({torn}); this is normal after a \
                                    crash"
        ),
        (None, true) => "stopped in order".to_owned(),
        (None, false) => "not stopped in order".to_owned(),
    };
    line(&format!("last frame {}, {} records, {end}", verdict.last, replayed.records));
    for corruption in &verdict.corruption {
        line(&format!("DAMAGE: {corruption}"));
    }
    if let Some(lost) = replayed.lost() {
        line(&format!("this loss has not been handled by a start yet: {lost}"));
    }
    Ok(())
}

/// One replica as a recovery would find it, with the bodies of its entries in order.
#[derive(Debug, Clone)]
pub struct OfflineReplica {
    pub replica: RecoveredReplica,
    pub bodies: Vec<Bytes>,
}

/// Reads the replica of a group from the directory. `None` if the log has no records of it.
pub async fn read_replica(
    shard: &Shard,
    dir: &Dir,
    group: GroupId,
) -> Result<Option<OfflineReplica>, WalError> {
    let found = replay::find(dir, FileOptions::READ_DIRECT, None).await?;
    let replayed = replay::replay(shard, &found).await?;
    let (recovered, _) = recover::describe(&found, &replayed);
    let mut replicas = recovered.replicas.into_iter();
    let replica = replicas.find(|(owner, known)| owner.group == group && !known.tombstone);
    let Some((_, replica)) = replica else { return Ok(None) };
    let mut bodies = Vec::with_capacity(replica.entries.len());
    for entry in &replica.entries {
        let at = entry.location;
        let file = found.files.iter().find(|file| file.header.sequence == at.file);
        let file = file.ok_or(WalError::Gone(at))?;
        bodies.push(read_cache::read_body(shard, &file.file, at).await?);
    }
    Ok(Some(OfflineReplica { replica, bodies }))
}

fn describe_file(file: &replay::FoundFile) -> String {
    let header = &file.header;
    let mut text = format!(
        "{}: file {} of node {} shard {} generation {}, {} bytes, ",
        file.name,
        header.sequence,
        hyphens(&header.identity.node),
        header.identity.shard.0,
        header.identity.generation,
        header.file_bytes,
    );
    let _ = match header.base {
        Some(base) => write!(text, "opened after frame {base}"),
        None => write!(text, "prepared ahead"),
    };
    text
}

fn describe_lost(
    lost: &LostFrames,
    salvaged: &Salvaged,
    options: &InspectOptions,
    line: &mut impl FnMut(&str),
) {
    let first = lost.first.map_or("?".to_owned(), |first| first.to_string());
    line(&format!(
        "frames {first} to {} are DAMAGED; {} of their records can be read",
        lost.last,
        salvaged.records.iter().filter(|record| record.body.is_some()).count()
    ));
    for found in salvaged.records.iter().filter(|_| options.records) {
        if options.group.is_none_or(|group| group == found.header.owner.group) {
            let body = found.body.as_deref();
            line(&describe_record(&found.header, body, found.location.position));
        }
    }
}

fn describe_frame(frame: &ScannedFrame, options: &InspectOptions, line: &mut impl FnMut(&str)) {
    let header = &frame.header;
    if options.frames {
        line(&format!(
            "frame {} file {} position {} length {} records {} durable {} oldest file {}{}",
            header.number,
            header.file,
            header.position,
            header.length,
            header.records,
            header.durable,
            header.oldest_file,
            if header.stop { " stop" } else { "" },
        ));
    }
    if options.records {
        for record in frame.records() {
            if options.group.is_none_or(|group| group == record.header.owner.group) {
                let position = record.location(header).position;
                line(&describe_record(&record.header, Some(record.body), position));
            }
        }
    }
}

/// `body` is missing if it is corrupt.
fn describe_record(header: &RecordHeader, body: Option<&[u8]>, position: u64) -> String {
    let corrupt = body.is_none();
    let body = body.unwrap_or_default();
    let mut text = format!("  {} ", header.owner);
    let (index, term) = (header.index, header.term);
    let _ = match header.kind {
        RecordKind::Append => write!(text, "append {index} term {term}"),
        RecordKind::Relocated => write!(text, "relocated {index} term {term}"),
        RecordKind::Truncate => write!(text, "truncate from {index}"),
        RecordKind::HardState => {
            let mut vote = [0; 8];
            if let Some(bytes) = body.get(..8) {
                vote.copy_from_slice(bytes);
            }
            let vote = u64::from_le_bytes(vote);
            write!(text, "hard state term {term} vote {vote} commit {index}")
        }
        RecordKind::Membership => write!(text, "membership at {index} term {term}"),
        RecordKind::Checkpoint => write!(text, "checkpoint {index} term {term}"),
        RecordKind::Tombstone => write!(text, "tombstone"),
        RecordKind::Pointer => match Pointer::decode(body) {
            Some(pointer) => write!(
                text,
                "pointer {index} term {term} to segment {} position {} length {}",
                pointer.segment, pointer.position, pointer.length
            ),
            None => write!(text, "pointer {index} term {term}, too short"),
        },
        RecordKind::Fence => match Corruption::decode(body) {
            Ok(Some(corruption)) => write!(text, "fence: {corruption}"),
            Ok(None) => write!(text, "fence lifted"),
            Err(()) => write!(text, "fence, too short"),
        },
    };
    let _ = write!(text, ", {} bytes at {position}", header.body_length);
    if header.relocated {
        text.push_str(", relocated");
    }
    if corrupt {
        text.push_str(", DAMAGED");
    }
    text
}

fn describe_replica<P>(replica: &crate::index::Replica<P>, owner: &str) -> String {
    let mut text = owner.to_owned();
    if replica.tombstone.is_some() {
        text.push_str(": removed");
        return text;
    }
    if let Some((state, _)) = replica.hard_state {
        let _ = write!(text, ": term {} vote {} commit {}", state.term, state.vote, state.commit);
    }
    if let Some(mark) = &replica.checkpoint {
        let _ = write!(text, ", checkpoint {} term {}", mark.index, mark.term);
    }
    match (replica.entries.first(), replica.entries.last()) {
        (Some((first, _)), Some((last, _))) => {
            let _ = write!(text, ", entries {first} to {last}");
        }
        _ => text.push_str(", no entries"),
    }
    if let Some((corruption, _)) = replica.fence {
        let _ = write!(text, ", FENCED: {corruption}");
    } else if let Some(corruption) = replica.corruption() {
        let _ = write!(text, ", DAMAGED: {corruption}");
    }
    text
}
