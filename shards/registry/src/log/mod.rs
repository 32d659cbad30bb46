//! The registry's way to `_schemas`: two RPCs to the leader of its one partition, and their messages.

pub(crate) mod follower;
pub(crate) mod leader;

use net::batch::Batch;
use shards::shard::leader_rpc::LeaderRpc;
use shards::shard::rpc::{Chunks, Malformed, Reader, Rpc, RpcId, Wire};

const READ: LeaderRpc<Position, Read> = Rpc::binary(RpcId::ReadSchemas);
const APPEND: LeaderRpc<Append, Appended> = Rpc::binary(RpcId::AppendSchemas);

const DONE: u8 = 0;
const MOVED: u8 = 1;
const REFUSED: u8 = 2;

/// How far a node has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    next: i64,
    /// Of the leader that has served it.
    term: u64,
}

enum Read {
    /// Committed batches, the leader's term and the high watermark.
    Batches { term: u64, end: i64, batches: Chunks },
    /// The log lacks that position.
    Moved,
}

struct Append {
    /// Where the log must end.
    position: Position,
    node: u32,
    /// For how long the node wants the next turn if it loses this one.
    turn_ms: u32,
    batch: Batch,
}

pub(crate) enum Appended {
    Committed,
    /// Another writer was faster.
    Overtaken,
    /// Nothing was appended.
    Refused(String),
    Unknown,
}

shards::wire_struct!(Position { next, term });
shards::wire_struct!(Append { position, node, turn_ms, batch });

impl Wire for Read {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Read::Batches { term, end, batches } => {
                (DONE, *term, *end).encode(out);
                batches.encode(out);
            }
            Read::Moved => out.push(MOVED),
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read() {
            Ok((DONE, term, end)) => Read::Batches { term, end, batches: reader.read()? },
            _ => Read::Moved,
        })
    }
}

impl Wire for Appended {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Appended::Committed => out.push(DONE),
            Appended::Overtaken => out.push(MOVED),
            Appended::Refused(why) => {
                out.push(REFUSED);
                out.extend_from_slice(why.as_bytes());
            }
            Appended::Unknown => {}
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match &reader.rest()[..] {
            [DONE] => Appended::Committed,
            [MOVED] => Appended::Overtaken,
            [_, why @ ..] => Appended::Refused(String::from_utf8_lossy(why).into_owned()),
            [] => Appended::Unknown,
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use net::builder::BatchBuilder;

    use super::*;

    fn bytes(hex: &str) -> Bytes {
        data_encoding::HEXLOWER.decode(hex.replace(' ', "").as_bytes()).unwrap().into()
    }

    fn read<T: Wire>(hex: &str) -> T {
        Reader::new(&bytes(hex)).read().unwrap()
    }

    #[test]
    fn a_read_keeps_its_bytes() {
        assert_eq!(
            Position { next: 9, term: 3 }.to_bytes(),
            bytes("0900000000000000 0300000000000000")
        );
        let response = "00 0300000000000000 0900000000000000 aabb";
        let batches = Chunks(vec![bytes("aa"), bytes("bb")]);
        assert_eq!(Read::Batches { term: 3, end: 9, batches }.to_bytes(), bytes(response));
        assert_eq!(read::<Read>(response).to_bytes(), bytes(response));
        assert_eq!(Read::Moved.to_bytes(), bytes("01"));
        for other in ["01", "", "00 03"] {
            assert!(matches!(read(other), Read::Moved));
        }
    }

    #[test]
    fn an_append_keeps_its_bytes() {
        let batch = BatchBuilder::new().record(0, Some(b"k"), None).build().unwrap();
        let expected =
            [bytes("0900000000000000 0300000000000000 02000000 32000000"), batch.bytes.clone()]
                .concat();
        let append =
            Append { position: Position { next: 9, term: 3 }, node: 2, turn_ms: 50, batch };
        assert_eq!(append.to_bytes(), expected);
        assert_eq!(Reader::new(&expected.into()).read::<Append>().unwrap().batch, append.batch);
        assert_eq!(Appended::Refused("no".to_owned()).to_bytes(), bytes("02 6e6f"));
        for response in ["00", "01", "02 6e6f"] {
            assert_eq!(read::<Appended>(response).to_bytes(), bytes(response));
        }
        assert!(matches!(read("00"), Appended::Committed));
        assert!(matches!(read(""), Appended::Unknown));
    }
}
