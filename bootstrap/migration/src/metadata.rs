//! The old `__meta`: its snapshot, and the commands after it. They become one snapshot of today.
//!
//! The old snapshot lacks members, terms and reassignments. Of the commands only `FormCluster` has changed, and
//! today's state machine gives out the same ids for them. A sole voter has committed all of its entries.

use std::io;
use std::sync::Arc;

use bytes::{BufMut, Bytes};
use raft::EntryKind;
use rt::Dir;
use shards::metadata::{Command, Image, Member, State, FIRST_TERM, META_OWNER};
use uuid::Uuid;
use wal::{FieldError, Fields, HardState, Index, ReplicaId};

use crate::checkpoint::Checkpoint;
use crate::error::{unseal, Cause, Malformed};
use crate::old_log::OldLog;
use crate::{directories, Node};

const DIRECTORY: &str = "meta";
const MAGIC: &[u8] = b"CHRMETA\n";
/// Version and kind of the old command `FormCluster`.
const FOUND: &[u8] = &[1, 1];

/// The metadata with all commands applied.
pub(crate) struct Metadata {
    state: State,
    /// As of the old checkpoint. Partitions that were created later may have no replica in a log yet.
    pub known: Arc<Image>,
    /// One more than the last entry, so that the new snapshot never has the name of the old one.
    index: Index,
    term: wal::Term,
}

/// None if the node has never had metadata.
pub(crate) async fn convert(
    data: &Dir,
    logs: &[OldLog],
    node: Node,
) -> Result<Option<Metadata>, Cause> {
    let corrupt = |what: &dyn std::fmt::Display| Cause::MetadataCorrupt(what.to_string());
    let Some(replica) = logs[0].replicas.get(&META_OWNER) else {
        let is_empty = !node.is_formed && logs.iter().all(|log| log.replicas.is_empty());
        return if is_empty { Ok(None) } else { Err(corrupt(&"its log is missing")) };
    };
    let mark = replica.checkpoint.as_ref().filter(|_| replica.fence.is_none());
    let mark = mark.ok_or_else(|| corrupt(&"its log has lost records"))?;
    let checkpoint = Checkpoint::decode(mark).map_err(|error| corrupt(&error))?;
    let mut state = State::new();
    if !checkpoint.application.is_empty() {
        let name = String::from_utf8_lossy(&checkpoint.application);
        let old = data.open_subdir(DIRECTORY).await?.read(&name).await?;
        let new =
            snapshot(&old, node.member).map_err(|error| corrupt(&format!("{name}: {error}")))?;
        state = State::restore(&new).map_err(|error| corrupt(&error))?;
    }
    let (known, mut bodies, mut last) = (state.image(), logs[0].bodies(), mark.index);
    for (index, entry) in &replica.entries {
        last = *index;
        let applied = apply(&mut state, &bodies.read(entry).await?, node.member);
        applied.map_err(|error| corrupt(&format!("entry {index}: {error}")))?;
    }
    let replicas = || logs.iter().flat_map(|log| &log.replicas);
    let image = state.image();
    let is_unknown =
        |owner: wal::Owner| owner != META_OWNER && !image.has_given_replica(owner.replica);
    if let Some((owner, _)) = replicas().find(|(owner, _)| is_unknown(**owner)) {
        return Err(corrupt(&format!("it does not know {owner}")));
    }
    // Each start has begun a term in every group, so no deleted group had a higher one than `__meta`.
    let term = replica.term().max(checkpoint.hard_state.term);
    state.assume_first_terms(replicas().map(|(_, it)| it.term()).fold(term, Ord::max));
    Ok(Some(Metadata { state, known, index: last.next(), term }))
}

impl Metadata {
    pub(crate) fn image(&self) -> Arc<Image> {
        self.state.image()
    }

    pub(crate) fn file_name(&self) -> String {
        format!("{:020}.snapshot", self.index.0)
    }

    /// Makes the snapshot durable.
    pub(crate) async fn store(&self, data: &Dir) -> io::Result<()> {
        data.make_subdir(DIRECTORY).await?.replace(&self.file_name(), &self.state.snapshot()).await
    }

    /// The checkpoint that names the snapshot.
    pub(crate) fn checkpoint(&self) -> Checkpoint {
        let (index, term) = (self.index, self.term);
        let hard_state = HardState { term, vote: ReplicaId(0), commit: index };
        Checkpoint { index, term, hard_state, application: self.file_name().into() }
    }
}

/// Removes the snapshots that are older than the one with this name.
pub(crate) async fn remove_before(data: &Dir, name: &str) -> io::Result<()> {
    let Some(directory) = directories::existing(data, &[DIRECTORY]).await? else { return Ok(()) };
    for entry in directory.list().await? {
        if entry.name.ends_with(".snapshot") && entry.name.as_str() < name {
            directory.unlink(&entry.name).await?;
        }
    }
    directory.sync().await
}

fn apply(
    state: &mut State,
    body: &Bytes,
    member: Member,
) -> Result<(), Box<dyn std::error::Error>> {
    let entry = raft::entry_of(body).ok_or(Malformed::Other("it is of no known kind"))?;
    let (EntryKind::Control(_), payload) = entry else { return Ok(()) };
    let (now_ms, command) = match payload.strip_prefix(FOUND).map(Fields::new) {
        Some(mut fields) => {
            let (now_ms, cluster_id) = (fields.i64()?, Uuid::from_bytes(fields.array()?));
            (
                now_ms,
                Command::FormCluster {
                    cluster_id,
                    feature_level: fields.i16()?,
                    members: vec![member],
                },
            )
        }
        None => Command::decode(&payload)?,
    };
    // A refused command changed nothing then, and changes nothing now.
    let _ = state.apply(command, now_ms);
    Ok(())
}

/// Translates an old snapshot to version 2, which every later release reads.
fn snapshot(old: &[u8], member: Member) -> Result<Vec<u8>, Malformed> {
    let old = unseal(old, &[MAGIC, &1_u32.to_le_bytes()].concat())?;
    let old = old.get(8..).ok_or(FieldError::Short)?;
    let mut copy = Translation { old, fields: Fields::new(old), copied: 0, body: Vec::new() };
    // The image's version, the cluster id, the feature level, and four counters.
    copy.fields.bytes(8 + 16 + 2 + 4 * 8)?;
    let body = copy.insertion();
    // The first term, the largest leader epoch, one member, and no decommissioning nodes.
    body.put_u64_le(FIRST_TERM.0);
    body.put_u64_le(0);
    body.put_u32_le(1);
    body.put_i32_le(member.node.0);
    body.put_slice(member.uuid.as_bytes());
    body.put_u64_le(member.replica.0);
    body.put_u32_le(0);
    copy.fields.list(skip_broker)?;
    for _ in 0..copy.fields.u32()? {
        copy.topic()?;
    }
    // The other configurations have not changed.
    copy.fields.bytes(copy.fields.remaining())?;
    let body = copy.insertion();
    let mut new = [MAGIC, &2_u32.to_le_bytes(), &(body.len() as u64).to_le_bytes(), body].concat();
    new.put_u32_le(crc32c::crc32c(&new));
    Ok(new)
}

/// Copies the body of a snapshot, with insertions.
struct Translation<'a> {
    old: &'a [u8],
    fields: Fields<'a>,
    copied: usize,
    body: Vec<u8>,
}

impl Translation<'_> {
    /// Copies what was read so far, and returns the new body.
    fn insertion(&mut self) -> &mut Vec<u8> {
        let read = self.old.len() - self.fields.remaining();
        self.body.extend_from_slice(&self.old[self.copied..read]);
        self.copied = read;
        &mut self.body
    }

    fn topic(&mut self) -> Result<(), FieldError> {
        let fields = &mut self.fields;
        let (_id, _name, _times) = (fields.bytes(16)?, fields.str()?, fields.bytes(16)?);
        fields.list(|config| config.str().and_then(|_| config.str()).map(drop))?;
        for _ in 0..fields.u32()? {
            let _group = self.fields.u64()?;
            self.insertion().put_u64_le(FIRST_TERM.0);
            let voters = self.fields.list(|it| it.u64().and_then(|id| it.i32().map(|_node| id)))?;
            let body = self.insertion();
            body.put_u32_le(voters.len() as u32);
            voters.into_iter().for_each(|voter| body.put_u64_le(voter));
            // It does not move.
            body.put_u8(0);
        }
        Ok(())
    }
}

fn skip_broker(fields: &mut Fields<'_>) -> Result<(), FieldError> {
    let _node_and_uuid = fields.bytes(4 + 16)?;
    fields.list(|endpoint| {
        endpoint.str().and_then(|_| endpoint.str()).and_then(|_| endpoint.u16())
    })?;
    let (_rack, _registered_ms) = (fields.option(Fields::string)?, fields.i64()?);
    Ok(())
}
