//! Keeps data entries that fail their checksum out of this replica's log.
//!
//! A follower verifies each payload before raft-rs sees it, cuts the append before a corrupt one,
//! and sends a *refusal*. The leader then replaces its own copy in memory if that is corrupt. It
//! repeats the entry after the next heartbeat, as it would after a lost message. A leader of an older
//! release ignores the refusal, so the heartbeats also limit the rate of its attempts. Nothing is verified
//! without [`crate::driver::DriverOptions::crc_from_bytes`]. On the group's shard.

use bytes::Bytes;
use raft_rs::eraftpb::{Entry, EntryType, Message, MessageType};
use wal::{FrameNumber, Index, Term};

use super::Group;
use crate::driver::log::SlotPayload;
use crate::entry::{self, Descriptor, EntryKind};

/// The `context` of a refusal.
const REFUSAL: &[u8] = &[2];

impl Group {
    /// Cuts an append before its first corrupt entry, and returns whether there was one.
    /// `payloads_crc` is the CRC-32C of all its payloads in a row, if the transport knows it.
    pub(crate) fn refuse_corrupt(
        &mut self,
        append: &mut Message,
        payloads: &mut Vec<Bytes>,
        payloads_crc: Option<u32>,
    ) -> bool {
        let entries = || append.entries.iter().zip(payloads.iter());
        let is_summed = payloads_crc.is_some() && payloads_crc == self.stated_crc(entries());
        let is_corrupt = |(entry, payload): (&Entry, &Bytes)| {
            let is_intact = data_of(entry).is_none_or(|descriptor| {
                self.describes(Term(entry.term), &descriptor, payload)
                    && (is_summed || self.has_crc(&descriptor, payload))
            });
            // raft-rs passes over an entry that the log has already.
            !is_intact && !self.has_entry(entry.index, entry.term)
        };
        let Some(at) = entries().position(is_corrupt) else { return false };
        let Entry { index, term, .. } = append.entries[at];
        append.entries.truncate(at);
        payloads.truncate(at);
        if self.refused.replace((index, term)) != Some((index, term)) {
            tracing::error!(
                owner = %self.owner,
                leader = append.from,
                index,
                "a record batch from the leader is corrupt, and is not stored; if this replica does not \
                 catch up, restart the leader's node, and test the memory of both nodes"
            );
        }
        self.raw.raft.msgs.push(Message {
            msg_type: MessageType::MsgAppendResponse as i32,
            from: self.owner.replica.0,
            to: append.from,
            term: append.term,
            reject_hint: index,
            context: Bytes::from_static(REFUSAL),
            ..Message::default()
        });
        true
    }

    /// Whether this replica still lacks the entry that it has refused last.
    pub(crate) fn lacks_refused(&self) -> bool {
        let is_lacking = |(index, term)| !self.has_entry(index, term);
        !self.is_leader() && self.refused.is_some_and(is_lacking)
    }

    /// The entry of a refusal, if its payload is corrupt in this replica's memory.
    pub(crate) fn corrupt_refused(&self, message: &Message) -> Option<(Index, Term)> {
        let is_refusal =
            message.context == REFUSAL && message.msg_type() == MessageType::MsgAppendResponse;
        let index = Index(message.reject_hint);
        let term = (is_refusal && self.holds_corrupt(index)).then(|| self.term_of(index))??;
        Some((index, term))
    }

    /// Puts a verified payload in the place of a corrupt one. False if that is gone.
    pub(crate) fn replace_corrupt(&mut self, index: Index, payload: Bytes) -> bool {
        let is_corrupt = self.holds_corrupt(index);
        if is_corrupt {
            self.raw.mut_store().replace_payload(index, payload);
        }
        is_corrupt
    }

    /// The first corrupt entry among those that this frame has made durable.
    pub(crate) fn first_corrupt_in(&mut self, frame: FrameNumber, bytes: &Bytes) -> Option<Index> {
        let before = self.log().last_durable();
        self.raw.mut_store().frame_durable(frame, bytes);
        (before.0 + 1..=self.log().last_durable().0).map(Index).find(|it| self.holds_corrupt(*it))
    }

    /// Whether these bytes contradict the descriptor of an entry above the checkpoint.
    pub(crate) fn is_corrupt(&self, index: Index, payload: &[u8]) -> bool {
        let slot = self.log().slot(index).filter(|slot| slot.kind == EntryKind::Data);
        slot.is_some_and(|slot| {
            !(self.describes(slot.term, &slot.descriptor, payload)
                && self.has_crc(&slot.descriptor, payload))
        })
    }

    /// For the simulator: changes the durable payloads that are in memory.
    pub(crate) fn edit_payloads(&mut self, edit: &dyn Fn(&mut [u8])) {
        for index in (self.log().checkpoint().0 + 1..=self.log().last().0).map(Index) {
            let Some(mut payload) = self.held_records(index).map(|it| it.to_vec()) else {
                continue;
            };
            edit(&mut payload);
            self.raw.mut_store().replace_payload(index, payload.into());
        }
    }

    fn holds_corrupt(&self, index: Index) -> bool {
        self.held_records(index).is_some_and(|payload| self.is_corrupt(index, payload))
    }

    fn held_records(&self, index: Index) -> Option<&Bytes> {
        let slot = self.log().slot(index).filter(|slot| slot.kind == EntryKind::Data)?;
        let SlotPayload::Durable(payload) = &slot.payload else { return None };
        Some(payload)
    }

    fn has_entry(&self, index: u64, term: u64) -> bool {
        let log = &self.raw.raft.raft_log;
        index <= log.committed || log.match_term(index, term)
    }

    fn describes(&self, term: Term, descriptor: &Descriptor, payload: &[u8]) -> bool {
        self.archive().is_none_or(|archive| archive.describes(term, descriptor, payload))
    }

    fn has_crc(&self, descriptor: &Descriptor, payload: &[u8]) -> bool {
        self.crc_from_bytes.is_none_or(|from| {
            payload.get(from..).is_some_and(|it| rt::crc32c_append(0, it) == descriptor.crc)
        })
    }

    /// The CRC-32C of all payloads in a row if each has the checksum of its descriptor. It reads only
    /// the bytes that those checksums do not cover.
    fn stated_crc<'a>(
        &self,
        mut entries: impl Iterator<Item = (&'a Entry, &'a Bytes)>,
    ) -> Option<u32> {
        entries.try_fold(0, |crc, (entry, payload)| {
            let Some(descriptor) = data_of(entry) else {
                return Some(rt::crc32c_append(crc, payload));
            };
            let (before, covered) = payload.split_at_checked(self.crc_from_bytes?)?;
            Some(rt::crc32c_join(rt::crc32c_append(crc, before), descriptor.crc, covered.len()))
        })
    }
}

fn data_of(entry: &Entry) -> Option<Descriptor> {
    let (kind, descriptor) = entry::decode(&entry.data)?;
    (entry.entry_type() == EntryType::EntryNormal && kind == EntryKind::Data).then_some(descriptor)
}
