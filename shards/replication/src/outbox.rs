//! The frames that wait to be written to one connection: an ordered queue with a limit in bytes.
//!
//! Invariant: `held_bytes` is the sum of all frames in the queue and of those that have space
//! reserved but are not queued yet, because their payload is still being read. A frame that does
//! not fit is refused at once: to Raft, a slow connection is one that loses messages, and it sends
//! them again. Belongs to one shard.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use bytes::Bytes;
use rt::Notify;
use wal::{GroupId, ReplicaId};

use crate::frame::{Batch, Kind};
use crate::raft_frame::{RaftFrame, RaftMessage};

/// Who is informed if a frame is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sender {
    Nobody,
    /// A message to this replica.
    Replica(GroupId, ReplicaId),
    /// The caller of the request with this number.
    Rpc(u64),
}

/// A frame that waits to be written.
#[derive(Debug, Clone)]
pub(crate) struct QueuedFrame {
    pub(crate) kind: Kind,
    pub(crate) body: Vec<Bytes>,
    /// The space that is reserved for it.
    pub(crate) bytes: usize,
    /// One for each of its messages.
    pub(crate) senders: Vec<Sender>,
}

impl QueuedFrame {
    pub(crate) fn new(kind: Kind, body: Vec<Bytes>, sender: Sender) -> QueuedFrame {
        let bytes = body.iter().map(Bytes::len).sum();
        QueuedFrame { kind, body, bytes, senders: vec![sender] }
    }
}

pub(crate) struct Outbox {
    queue: RefCell<VecDeque<QueuedFrame>>,
    /// It follows all frames of `queue`.
    open: RefCell<RaftFrame>,
    held_bytes: Cell<usize>,
    max_bytes: usize,
    /// The last ping that has had no response. The response is sent before all queued frames.
    pong: Cell<Option<[u8; 8]>>,
    /// Notified when there is something to write.
    filled: Notify,
    /// Notified when frames leave the queue.
    emptied: Notify,
}

impl Outbox {
    pub(crate) fn new(max_bytes: usize) -> Outbox {
        Outbox {
            queue: RefCell::default(),
            open: RefCell::default(),
            held_bytes: Cell::new(0),
            max_bytes,
            pong: Cell::new(None),
            filled: Notify::new(),
            emptied: Notify::new(),
        }
    }

    /// Reserves space for this many bytes. A message that is longer than the whole queue is accepted
    /// if the queue is empty.
    pub(crate) fn admit(&self, bytes: usize) -> bool {
        let held = self.held_bytes.get();
        let fits = held == 0 || held.saturating_add(bytes) <= self.max_bytes;
        if fits {
            self.held_bytes.set(held + bytes);
        }
        fits
    }

    /// Releases the space that [`Outbox::admit`] has reserved, for a message that will not be
    /// queued.
    pub(crate) fn release(&self, bytes: usize) {
        let held = self.held_bytes.get();
        self.held_bytes.set(held.checked_sub(bytes).expect("only what was admitted is released"));
        self.emptied.notify_all();
    }

    /// Queues a frame for which space was reserved.
    fn join(&self, frame: QueuedFrame) {
        self.close_frame();
        self.queue.borrow_mut().push_back(frame);
        self.filled.notify_one();
    }

    /// Queues a Raft message for which `bytes` were reserved.
    pub(crate) fn join_raft(&self, message: RaftMessage<'_>, bytes: usize, sender: Sender) {
        if !self.open.borrow().has_space(bytes) {
            self.close_frame();
        }
        let mut open = self.open.borrow_mut();
        if open.is_empty() {
            self.filled.notify_one();
        }
        open.add(message, bytes, sender);
    }

    fn close_frame(&self) {
        let mut open = self.open.borrow_mut();
        if !open.is_empty() {
            self.queue.borrow_mut().push_back(open.take());
        }
    }

    /// Queues a frame, or returns it if there is no space.
    pub(crate) fn push(&self, frame: QueuedFrame) -> Result<(), QueuedFrame> {
        if !self.admit(frame.bytes) {
            return Err(frame);
        }
        self.join(frame);
        Ok(())
    }

    /// Queues a frame as soon as there is space.
    pub(crate) async fn push_when_space_is_free(&self, frame: QueuedFrame) {
        loop {
            let emptied = self.emptied.notified();
            if self.admit(frame.bytes) {
                return self.join(frame);
            }
            emptied.await;
        }
    }

    pub(crate) fn respond_to_ping(&self, ping: [u8; 8]) {
        self.pong.set(Some(ping));
        self.filled.notify_one();
    }

    /// Moves frames into the batch until it has about `max_bytes`; `written` is called for each.
    pub(crate) fn fill(
        &self,
        batch: &mut Batch,
        max_bytes: usize,
        mut written: impl FnMut(Sender),
    ) {
        if let Some(ping) = self.pong.take() {
            batch.push(Kind::Pong, &[Bytes::copy_from_slice(&ping)]);
        }
        self.close_frame();
        while batch.bytes() < max_bytes {
            let Some(frame) = self.queue.borrow_mut().pop_front() else { return };
            self.release(frame.bytes);
            batch.push(frame.kind, &frame.body);
            frame.senders.into_iter().for_each(&mut written);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.borrow().is_empty() && self.open.borrow().is_empty() && self.pong.get().is_none()
    }

    /// Resolves when there may be something to write.
    pub(crate) async fn filled(&self) {
        if self.is_empty() {
            self.filled.notified().await;
        }
    }

    /// Removes a request for which nobody waits; false if it was already written.
    pub(crate) fn withdraw(&self, sender: Sender) -> bool {
        let mut queue = self.queue.borrow_mut();
        let found = queue.iter().position(|frame| frame.senders == [sender]);
        let Some(frame) = found.and_then(|at| queue.remove(at)) else { return false };
        drop(queue);
        self.release(frame.bytes);
        true
    }

    /// Empties the queue of a closed connection and returns the senders.
    pub(crate) fn clear(&self) -> Vec<Sender> {
        self.pong.set(None);
        self.close_frame();
        let frames = std::mem::take(&mut *self.queue.borrow_mut());
        let senders = frames.into_iter().flat_map(|frame| {
            self.release(frame.bytes);
            frame.senders
        });
        senders.collect()
    }

    #[cfg(test)]
    fn held_bytes(&self) -> usize {
        self.held_bytes.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(bytes: usize, rpc: u64) -> QueuedFrame {
        QueuedFrame::new(Kind::Request, vec![Bytes::from(vec![7; bytes])], Sender::Rpc(rpc))
    }

    #[test]
    fn the_queue_is_ordered_and_bounded() {
        let outbox = Outbox::new(100);
        outbox.push(frame(60, 1)).expect("room");
        outbox.push(frame(40, 2)).expect("room");
        assert_eq!(outbox.push(frame(1, 3)).expect_err("full").senders, [Sender::Rpc(3)]);
        let (mut batch, mut written) = (Batch::default(), Vec::new());
        outbox.fill(&mut batch, 1, |sender| written.push(sender));
        assert_eq!(written, [Sender::Rpc(1)], "as much as was asked for");
        assert!(!outbox.withdraw(Sender::Rpc(1)), "it has been written");
        outbox.push(frame(60, 4)).expect("room again");
        assert!(outbox.withdraw(Sender::Rpc(2)));
        assert_eq!(outbox.clear(), [Sender::Rpc(4)]);
        assert_eq!(outbox.held_bytes(), 0);
        outbox.push(frame(1000, 5)).expect("a long one passes when nothing else waits");
        assert!(outbox.push(frame(0, 6)).is_err(), "and nothing beside it");
    }

    #[test]
    fn raft_messages_share_a_frame_in_their_order_and_each_sender_hears_of_a_loss() {
        let (outbox, message) = (Outbox::new(1 << 20), raft::eraftpb::Message::default());
        let sender = |group| Sender::Replica(GroupId(group), ReplicaId(1));
        let join = |group, bytes| {
            assert!(outbox.admit(bytes));
            let message = RaftMessage { group: GroupId(group), message: &message, payloads: &[] };
            outbox.join_raft(message, bytes, sender(group));
        };
        (1..=3).for_each(|group| join(group, 1000));
        let mut batch = Batch::default();
        outbox.fill(&mut batch, usize::MAX, |_| {});
        assert_eq!(batch.frames(), 1);
        let body = Bytes::from(batch.take().concat()).split_off(crate::frame::HEADER_BYTES);
        let messages = crate::frame::split_raft(body).expect("whole messages");
        let groups = messages.iter().map(|it| raft::transport::route(it).expect("a route").group);
        assert!(groups.eq([1, 2, 3].map(GroupId)));
        (4..=6).for_each(|group| join(group, 15_000));
        assert_eq!(outbox.clear(), [4, 5, 6].map(sender));
        assert!(outbox.is_empty() && outbox.held_bytes() == 0);
    }
}
