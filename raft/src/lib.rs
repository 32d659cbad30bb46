//! Multiplexed Raft groups over raft-rs: one driver per shard for all groups placed there.
//!
//! Owns: the lifecycle of a group (create, recover, propose, commit, remove), what a group writes to the
//! write-ahead log and when raft-rs learns that it is durable, messages between replicas, and the
//! election clock. Assumes: one [`Groups`] per shard, over that shard's log. Everything is `!Send`.
//! Never does: interpret a record (the [`Machine`] does), read a clock, a disk or a random number
//! except through `rt`, or catch a panic of raft-rs: such a panic is a broken invariant, and the
//! panic hook ends the process.
//!
//! There are two layers. [`driver::Driver`] is the state machine: it takes events, writes records
//! into a [`driver::Journal`] and returns effects. It is synchronous and is tested by text
//! scenarios. [`Groups`] does the I/O around it: it passes durable frames and clock ticks to the
//! driver, and carries out the effects.

mod archive;
mod catch_up;
pub mod driver;
mod entry;
mod groups;
mod head;
mod machine;
mod membership;
mod nonces;
mod snapshot;
mod spares;
mod staging;
mod terms;
pub mod transport;

pub use archive::{
    Archive, ArchiveRef, ArchivedEntry, EntriesRead, Offer, Prepared, TermsRead, Wanted,
};
pub use entry::{
    body_of, entry_of, head_of, payload_of, Descriptor, EntryKind, Proposal, DESCRIPTOR_BYTES,
};
pub use groups::{
    payload_max_bytes, AcceptsRecords, Groups, GroupsOptions, Outbound, TransferOutcome,
};
pub(crate) use head::META_REPLICAS_MAX;
pub use head::{decode_checkpoint, sole_voter, HeadError, RaftHead, HEAD_MAX_BYTES, REPLICAS_MAX};
pub use machine::{Committed, Installed, Leadership, Machine, Payload};
pub use membership::changes_to_sole_voter;
pub use raft_proto::eraftpb;
pub use staging::{
    edges_of, staged_entry, Appending, PayloadError, PayloadRead, Staged, StagedBytes, Staging,
    StagingRef, STAGED_HEAD_MIN_BYTES,
};
pub use terms::Terms;
