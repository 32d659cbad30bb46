//! The RPCs of share groups, and the layouts of their messages. `rpcs.rs` sends and serves most of them.
//!
//! They exist from format level 7 on, and those with notes and changes from level 12 on. A window has the form
//! of its record (`share_protocol/records.rs`).

use coordinators::consumer_groups::share_protocol::notes::Notes;
use coordinators::consumer_groups::share_protocol::{NamedWindow, WindowError};
use net::batch::Batch;
use wal::Term;

use crate::shard::coordination::leader_rpc::LeaderRpc;
use crate::shard::rpc::{Chunks, Malformed, Reader, Rpc, RpcId, Trailing, Uncounted, Wire};

/// To the coordinator. The request has the leader's term.
pub(super) const LOAD: LeaderRpc<NamedWindow, Loaded<NamedWindow>> = Rpc::binary(RpcId::LoadWindow);
pub(super) const LOAD_NOTES: LeaderRpc<NamedWindow, IfShort> =
    Rpc::binary(RpcId::LoadWindowWithNotes);
/// After [`Loaded::TooLong`].
pub(super) const LOAD_LONG: LeaderRpc<NamedWindow, Loaded<WithNotes>> =
    Rpc::binary(RpcId::LoadWindowBulk);
pub(super) const STORE: StoreRpc = Rpc::binary(RpcId::StoreWindows);
pub(super) const STORE_CHANGES: StoreRpc = Rpc::binary(RpcId::StoreWindowChanges);
/// For changes beyond [`SHORT_MAX_BYTES`].
pub(super) const STORE_LONG: StoreRpc = Rpc::binary(RpcId::StoreWindowChangesBulk);
/// To the leader of a partition. The group's name may be empty.
pub(super) const BOUNDS: LeaderRpc<GroupName, Bounds> = Rpc::binary(RpcId::QueueBounds);
/// To the leader of a partition.
pub(super) const OPEN: LeaderRpc<GroupName, ()> = Rpc::binary(RpcId::OpenQueue);
/// To the coordinator, which responds once it has sent [`OPEN`] to the group's leaders.
pub(super) const OPEN_ALL: LeaderRpc<GroupName, ()> = Rpc::binary(RpcId::OpenAllQueues);
/// The leader responds once the batch is committed.
pub(super) const DEAD_LETTERS: LeaderRpc<Batch, ()> = Rpc::binary(RpcId::DeadLetters);

pub(super) const SHORT_MAX_BYTES: usize = replication::RPC_MAX_BYTES - 1024;

/// To the coordinator. Each queue has encoded its window or change, and gets one outcome.
pub(super) type StoreRpc = LeaderRpc<Chunks, Uncounted<Stored>>;

pub(super) enum Loaded<T> {
    Found(T),
    /// The coordinator has sent a window that this node cannot decode.
    Unreadable,
    Refused(WindowError),
    TooLong,
}

pub(super) struct WithNotes {
    pub window: NamedWindow,
    pub notes: Notes,
}

/// It arrives as [`Loaded::TooLong`] if the window exceeds [`SHORT_MAX_BYTES`].
pub(super) struct IfShort(pub Loaded<WithNotes>);

pub(super) enum Stored {
    Yes,
    /// The coordinator has lost the state to which the change applies.
    WithoutBase,
    Refused(WindowError),
}

/// It is sent without a length.
pub(super) struct GroupName(pub String);

pub(super) struct Bounds {
    pub log_start: i64,
    pub high_watermark: i64,
    pub term: Trailing<Term>,
    /// Only if the group's records can wait.
    pub waiting: Trailing<Waiting>,
}

pub(super) struct Waiting {
    pub records: i64,
    /// -1 if no record blocks others.
    pub blocking_offset: i64,
    pub blocked_records: i64,
}

crate::wire_struct!(Bounds { log_start, high_watermark, term, waiting });
crate::wire_struct!(Waiting { records, blocking_offset, blocked_records });

impl<T> Loaded<T> {
    pub(super) fn map<U>(self, convert: impl FnOnce(T) -> U) -> Loaded<U> {
        match self {
            Loaded::Found(found) => Loaded::Found(convert(found)),
            Loaded::Unreadable => Loaded::Unreadable,
            Loaded::Refused(error) => Loaded::Refused(error),
            Loaded::TooLong => Loaded::TooLong,
        }
    }
}

/// Decoding never fails, because the sender would then repeat its request for ever.
impl<T: Wire> Wire for Loaded<T> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Loaded::Found(found) => {
                out.push(0);
                found.encode(out);
            }
            Loaded::Unreadable => out.push(0),
            Loaded::Refused(error) => out.push(*error as u8),
            Loaded::TooLong => out.push(3),
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read::<u8>() {
            Ok(0) => reader.read().map_or(Loaded::Unreadable, Loaded::Found),
            Ok(2) if reader.rest().is_empty() => Loaded::Refused(WindowError::Fenced),
            Ok(3) if reader.rest().is_empty() => Loaded::TooLong,
            _ => Loaded::Refused(WindowError::Missing),
        })
    }
}

impl Wire for IfShort {
    fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.0.encode(out);
        // The first byte is not part of the window.
        if out.len() - start - 1 > SHORT_MAX_BYTES {
            out.truncate(start);
            Loaded::<WithNotes>::TooLong.encode(out);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.read().map(IfShort)
    }
}

impl Wire for NamedWindow {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&NamedWindow::encode(self));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let windows = NamedWindow::decode_all(&reader.rest()).ok();
        windows.and_then(|mut all| all.pop()).ok_or(Malformed::Value)
    }
}

impl Wire for WithNotes {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.notes.encode_with(&self.window));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (window, notes) =
            Notes::decode_with_window(&reader.rest()).map_err(|_| Malformed::Value)?;
        Ok(WithNotes { window, notes })
    }
}

impl Wire for Stored {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(match self {
            Stored::Yes => 0,
            Stored::Refused(error) => *error as u8,
            Stored::WithoutBase => 3,
        });
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read::<u8>()? {
            0 => Stored::Yes,
            2 => Stored::Refused(WindowError::Fenced),
            3 => Stored::WithoutBase,
            _ => Stored::Refused(WindowError::Missing),
        })
    }
}

impl Wire for GroupName {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0.as_bytes());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        String::from_utf8(reader.rest().to_vec()).map(GroupName).map_err(|_| Malformed::Value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn window() -> NamedWindow {
        NamedWindow {
            group: "g".to_owned(),
            partition: (Default::default(), 1),
            fenced: Default::default(),
        }
    }

    fn hex(bytes: &[u8]) -> String {
        data_encoding::HEXLOWER.encode(bytes)
    }

    #[test]
    fn a_load_keeps_its_bytes() {
        let record = hex(&window().encode());
        LOAD.request.assert_bytes(&window(), &record);
        LOAD.response.assert_bytes(&Loaded::Found(window()), &format!("00 {record}"));
        LOAD.response.assert_bytes(&Loaded::Refused(WindowError::Missing), "01");
        LOAD.response.assert_bytes(&Loaded::Refused(WindowError::Fenced), "02");
        let with_notes = format!("00 {}", hex(&Notes::default().encode_with(&window())));
        let found = || Loaded::Found(WithNotes { window: window(), notes: Notes::default() });
        LOAD_NOTES.response.assert_bytes(&IfShort(found()), &with_notes);
        LOAD_NOTES.response.assert_bytes(&IfShort(Loaded::TooLong), "03");
        LOAD_LONG.response.assert_bytes(&found(), &with_notes);
    }

    #[test]
    fn any_response_to_a_load_has_a_meaning() {
        assert!(matches!(LOAD.response.read("00"), Ok(Loaded::Unreadable)));
        for unknown in ["", "09", "02 00", "03 00"] {
            assert!(matches!(
                LOAD.response.read(unknown),
                Ok(Loaded::Refused(WindowError::Missing))
            ));
        }
    }

    #[test]
    fn a_store_keeps_its_bytes() {
        let outcomes = vec![
            Stored::Yes,
            Stored::Refused(WindowError::Missing),
            Stored::Refused(WindowError::Fenced),
            Stored::WithoutBase,
        ];
        STORE.response.assert_bytes(&Uncounted(outcomes), "00 01 02 03");
        assert!(matches!(STORE.response.read("09").unwrap().0[..], [Stored::Refused(_)]));
    }

    #[test]
    fn bounds_keep_their_bytes() {
        BOUNDS.request.assert_bytes(&GroupName("ab".to_owned()), "6162");
        assert!(BOUNDS.request.read("ff").is_err());
        let mut bounds = Bounds {
            log_start: 4,
            high_watermark: 9,
            term: Trailing(Some(Term(3))),
            waiting: Trailing(None),
        };
        BOUNDS.response.assert_bytes(&bounds, "0400000000000000 0900000000000000 0300000000000000");
        bounds.waiting.0 = Some(Waiting { records: 5, blocking_offset: -1, blocked_records: 0 });
        BOUNDS.response.assert_bytes(
            &bounds,
            "0400000000000000 0900000000000000 0300000000000000 0500000000000000 \
             ffffffffffffffff 0000000000000000",
        );
        assert_eq!(
            BOUNDS.response.read("0400000000000000 0900000000000000").unwrap().term,
            Trailing(None)
        );
    }
}
