//! Passes the messages of an iteration to the network, or leaves them in the iteration's effects.
//!
//! An ordinary append or acknowledgement is encoded at once, while its group is in the CPU's
//! caches. It never overtakes one that waits in the effects.

use std::rc::Rc;

use bytes::Bytes;
use raft_rs::eraftpb::{Message, MessageType};
use wal::GroupId;

use super::{Effects, Outgoing};
use crate::Outbound;

#[derive(Default)]
pub(crate) struct Sending {
    pub outbound: Option<Rc<dyn Outbound>>,
    /// The effects have a message that later ones must not overtake.
    pub has_waiting: bool,
}

impl Sending {
    /// Returns false if the caller must use [`Self::later`].
    pub(crate) fn at_once(&self, group: GroupId, message: &Message, payloads: &[&Bytes]) -> bool {
        let outbound = self.outbound.as_ref().filter(|_| !self.has_waiting && is_ordered(message));
        outbound.is_some_and(|outbound| outbound.send_at_once(group, message, payloads))
    }

    pub(crate) fn later(&mut self, outgoing: Outgoing, effects: &mut Effects) {
        self.has_waiting |= is_ordered(&outgoing.message);
        effects.messages.push(outgoing);
    }
}

fn is_ordered(message: &Message) -> bool {
    use MessageType::{MsgAppend, MsgAppendResponse, MsgSnapshot};
    matches!(message.msg_type(), MsgAppend | MsgAppendResponse | MsgSnapshot)
}
