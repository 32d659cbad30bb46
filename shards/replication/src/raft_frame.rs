//! The frame in which the Raft messages for one connection accumulate until it can write again.
//!
//! They share its header, its checksum and its place in the queue. Every release reads such frames.

use bytes::{Bytes, BytesMut};
use raft::eraftpb::Message;
use raft::transport;
use wal::GroupId;

use crate::frame::Kind;
use crate::outbox::{QueuedFrame, Sender};

/// A frame takes no further message at this size. The receiver handles none of its messages before it has
/// all, and copies a frame that crosses the end of its buffer.
const FULL_BYTES: usize = 32 << 10;
/// Shorter payloads are copied, which is cheaper than two more slices in the vectored write.
const COPY_MAX_BYTES: usize = 2048;

#[derive(Default)]
pub(crate) struct RaftFrame {
    body: Vec<Bytes>,
    /// The bytes that follow `body`.
    copied: BytesMut,
    head: Vec<u8>,
    /// The space that is reserved for the messages.
    bytes: usize,
    senders: Vec<Sender>,
}

/// A message, and the slices of all its payloads.
#[derive(Clone, Copy)]
pub(crate) struct RaftMessage<'a> {
    pub(crate) group: GroupId,
    pub(crate) message: &'a Message,
    pub(crate) payloads: &'a [&'a Bytes],
}

impl RaftMessage<'_> {
    pub(crate) fn payload_bytes(&self) -> usize {
        self.payloads.iter().map(|slice| slice.len()).sum()
    }
}

/// The approximate memory of a message with payloads of this size.
pub(crate) fn size_bytes(message: &Message, payload_bytes: usize) -> usize {
    let snapshot_bytes = message.snapshot.as_ref().map_or(0, |offer| offer.data.len());
    64 * (1 + message.entries.len()) + snapshot_bytes + payload_bytes
}

impl RaftFrame {
    pub(crate) fn is_empty(&self) -> bool {
        self.senders.is_empty()
    }

    pub(crate) fn has_space(&self, bytes: usize) -> bool {
        self.bytes + bytes <= FULL_BYTES
    }

    pub(crate) fn add(&mut self, added: RaftMessage<'_>, bytes: usize, sender: Sender) {
        let RaftFrame { body, copied, head, .. } = self;
        if self.senders.is_empty() {
            // The memory of the last frame is probably in the CPU's caches.
            let _ = copied.try_reclaim(FULL_BYTES);
        }
        transport::encode_head(added.group, added.message, added.payload_bytes(), head);
        if head.len() <= COPY_MAX_BYTES {
            copy(head, copied, body);
            head.clear();
        } else {
            close(copied, body);
            body.push(std::mem::take(head).into());
        }
        for &slice in added.payloads {
            if slice.len() <= COPY_MAX_BYTES {
                copy(slice, copied, body);
            } else {
                close(copied, body);
                body.push(slice.clone());
            }
        }
        self.bytes += bytes;
        self.senders.push(sender);
    }

    #[expect(clippy::drain_collect, reason = "the list keeps its capacity for the next frame")]
    pub(crate) fn take(&mut self) -> QueuedFrame {
        close(&mut self.copied, &mut self.body);
        let (body, bytes) = (std::mem::take(&mut self.body), std::mem::take(&mut self.bytes));
        QueuedFrame { kind: Kind::Raft, body, bytes, senders: self.senders.drain(..).collect() }
    }
}

/// A full buffer is followed by another one, instead of being copied into a larger one.
fn copy(bytes: &[u8], copied: &mut BytesMut, body: &mut Vec<Bytes>) {
    if copied.capacity() - copied.len() < bytes.len() {
        close(copied, body);
        *copied = BytesMut::with_capacity(FULL_BYTES);
    }
    copied.extend_from_slice(bytes);
}

fn close(copied: &mut BytesMut, body: &mut Vec<Bytes>) {
    if !copied.is_empty() {
        body.push(copied.split().freeze());
    }
}
