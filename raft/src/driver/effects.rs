//! The effects of an iteration: calls of machines, messages to other replicas, I/O to start, and responses.
//!
//! [`crate::Groups`] carries them out in order, after the iteration that produced them, while the driver
//! is not borrowed.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use raft_rs::eraftpb::Message;
use rt::local::oneshot::Sender;
use wal::{DiskError, Index, Owner, PayloadDurable, Term};

use super::{ReadError, TransferError};
use crate::{spares, Committed, EntriesRead, Installed, Leadership, Machine, Prepared, TermsRead};

/// A machine, as the driver refers to it.
pub type MachineRef = Rc<RefCell<dyn Machine>>;

/// A call of a machine.
#[derive(Debug)]
pub enum Call {
    Leadership(Leadership),
    Truncated(Index),
    Committed(Vec<Committed>),
    Persisted(Index),
    Installed(Installed),
}

/// The payload of an entry that a message carries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OutgoingPayload {
    Memory(Vec<Bytes>),
    /// The payload of the entry with this index and term. It must be read before the message is
    /// sent ([`crate::Groups::read_to_send`]).
    Wal(Index, Term),
}

/// A message to another replica of the group. Everything that it promises is durable.
#[derive(Debug, Clone)]
pub struct Outgoing {
    /// The group and the sending replica. `message.from` is the same replica, `message.to` the
    /// receiving one.
    pub from: Owner,
    pub message: Message,
    /// One per entry of the message, in order.
    pub payloads: Vec<OutgoingPayload>,
}

/// A staged payload that an entry waits for. When `payload` resolves, send its result to `told`,
/// and then call [`super::Driver::payload_arrived`]. Call it also if `payload` ends without a
/// result.
pub struct Awaited {
    pub owner: Owner,
    pub index: Index,
    pub payload: PayloadDurable,
    pub told: rt::local::oneshot::Sender<Result<(), DiskError>>,
}

/// Entries that are being read from an archive. Pass the result to [`super::Driver::fetched`].
pub struct Fetch {
    pub owner: Owner,
    pub from: Index,
    pub entries: EntriesRead,
}

/// Terms that are being read from an archive. Pass the result to [`super::Driver::terms_read`].
pub struct TermsFetch {
    pub owner: Owner,
    pub terms: TermsRead,
}

/// Data of another replica that an archive is preparing. Pass the result to
/// [`super::Driver::taken_over`].
pub struct TakeOver {
    pub owner: Owner,
    pub index: Index,
    pub prepared: Prepared,
}

/// A response to a waiting caller. Send responses after all calls of machines.
pub enum Response {
    Read(Sender<Result<Index, ReadError>>, Result<Index, ReadError>),
    Transfer(Sender<Result<(), TransferError>>, Result<(), TransferError>),
}

/// The effects of an iteration.
#[derive(Default)]
pub struct Effects {
    pub calls: Vec<(MachineRef, Call)>,
    pub messages: Vec<Outgoing>,
    pub payloads: Vec<Awaited>,
    pub fetches: Vec<Fetch>,
    pub terms: Vec<TermsFetch>,
    pub take_overs: Vec<TakeOver>,
    pub responses: Vec<Response>,
}

impl Effects {
    pub fn is_empty(&self) -> bool {
        let Effects { calls, messages, payloads, fetches, terms, take_overs, responses } = self;
        let nothing_is_read = payloads.is_empty() && fetches.is_empty() && terms.is_empty();
        nothing_is_read
            && take_overs.is_empty()
            && calls.is_empty()
            && messages.is_empty()
            && responses.is_empty()
    }
}

impl Response {
    /// Sends the response. It is dropped if the caller no longer waits.
    pub fn give(self) {
        match self {
            Response::Read(asker, response) => drop(asker.send(response)),
            Response::Transfer(asker, response) => drop(asker.send(response)),
        }
    }
}

impl Call {
    /// Makes the call.
    pub fn make(self, machine: &MachineRef) {
        let mut machine = machine.borrow_mut();
        match self {
            Call::Leadership(leadership) => machine.leadership(leadership),
            Call::Truncated(from) => machine.truncated(from),
            Call::Committed(mut entries) => {
                machine.committed(&mut entries);
                spares::COMMITTED.with(|spares| spares.keep(entries));
            }
            Call::Persisted(index) => machine.persisted(index),
            Call::Installed(installed) => machine.installed(installed),
        }
    }
}
