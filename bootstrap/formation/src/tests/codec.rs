//! The bytes of every message and of the file: golden, read back, and refused when they lie.

use std::collections::BTreeMap;

use uuid::Uuid;
use wal::{NodeId, ReplicaId};

use super::{config, directory, set};
use crate::codec::MESSAGE_BYTES_MAX;
use crate::{
    Address, Ballot, Body, Cluster, ClusterRef, DecodeError, Member, Message, Sender, Stored,
};

fn member(node: i32, host: &str) -> Member {
    let address = Address { host: host.into(), kafka_port: 9092, raft_port: 9093 };
    Member { node: NodeId(node), uuid: directory(NodeId(node), 0), address }
}

fn cluster() -> Cluster {
    Cluster { id: Uuid::from_u128(7), epoch: 1, members: vec![member(1, "a"), member(3, "c")] }
}

fn ballot() -> Ballot {
    Ballot { round: 5, node: NodeId(1), uuid: directory(NodeId(1), 0) }
}

fn uuids() -> BTreeMap<NodeId, Uuid> {
    [1, 3].map(|node| (NodeId(node), directory(NodeId(node), 0))).into()
}

fn bodies() -> Vec<Body> {
    let (ballot, cluster) = (ballot(), cluster());
    vec![
        Body::Hello,
        Body::Here { asked: NodeId(2) },
        Body::Prepare { ballot, electorate: uuids() },
        Body::Promise { ballot, accepted: None },
        Body::Promise { ballot, accepted: Some((ballot, cluster.clone())) },
        Body::Accept { ballot, cluster: cluster.clone() },
        Body::Accepted { ballot },
        Body::Behind { promised: ballot },
        Body::Formed { cluster, is_initial_member: true },
        Body::OtherUuid { node: NodeId(3), known: Uuid::from_u128(9) },
        Body::Admit,
        Body::Admitted { replica: ReplicaId(1 << 16), members: config(1, &[1, 3], 0, 0).peers },
        Body::Removed,
        Body::Invite { cluster: self::cluster() },
    ]
}

fn message(body: Body) -> Message {
    let from = Sender {
        cluster_name: "chronik".into(),
        node: NodeId(1),
        uuid: directory(NodeId(1), 0),
        address: member(1, "a").address,
        list: set(&[1, 2, 3]),
        expected: 3,
        cluster: Some(ClusterRef { id: Uuid::from_u128(7), epoch: 1 }),
    };
    Message { from, to: NodeId(2), body }
}

fn stored() -> Stored {
    Stored {
        promised: ballot(),
        accepted: Some((ballot(), cluster())),
        known: uuids(),
        cluster: Some(cluster()),
        ..Stored::new(&config(1, &[1, 2, 3], 0, 0))
    }
}

/// Every message and the file in hexadecimal, a line each. `UPDATE_GOLDEN=1` writes them.
#[test]
fn the_bytes_are_those_of_the_golden_file() {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let mut lines: Vec<_> = bodies()
        .into_iter()
        .map(|body| format!("{} {}\n", name(&body), hex(&message(body).encode())))
        .collect();
    lines.push(format!("file {}\n", hex(&stored().encode())));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/golden.txt");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, lines.concat()).unwrap();
    }
    assert_eq!(lines.concat(), std::fs::read_to_string(path).unwrap());
}

fn name(body: &Body) -> String {
    let text = format!("{body:?}");
    text.split([' ', '{']).next().unwrap_or_default().to_lowercase()
}

#[test]
fn what_is_written_is_read_back() {
    for body in bodies() {
        let message = message(body);
        assert_eq!(Message::decode(&message.encode()), Ok(message));
    }
    assert_eq!(Stored::decode(&stored().encode()), Ok(stored()));
}

#[test]
fn a_changed_or_missing_byte_is_noticed() {
    let messages = bodies().into_iter().map(|body| message(body).encode());
    for bytes in messages {
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 0x10;
            assert!(Message::decode(&changed).is_err());
            assert!(Message::decode(&bytes[..at]).is_err());
        }
    }
    let bytes = stored().encode();
    for at in 0..bytes.len() {
        let mut changed = bytes.to_vec();
        changed[at] ^= 0x10;
        assert!(Stored::decode(&changed).is_err());
        assert!(Stored::decode(&bytes[..at]).is_err());
    }
}

/// With a right checksum, the fields themselves must hold.
#[test]
fn lies_are_refused() {
    let sealed = |mut bytes: Vec<u8>, at: usize, value: u8| {
        bytes[at] = value;
        let end = bytes.len() - 4;
        let crc = crc32c::crc32c(&bytes[..end]).to_le_bytes();
        bytes[end..].copy_from_slice(&crc);
        bytes
    };
    let bytes = message(Body::Prepare { ballot: ballot(), electorate: uuids() }).encode().to_vec();
    let second = bytes.len() - 4 - 17;
    let order = Message::decode(&sealed(bytes.clone(), second, 1));
    assert_eq!(order, Err(DecodeError::Order));
    let count = Message::decode(&sealed(bytes.clone(), second - 17 - 1, 0xff));
    assert!(matches!(count, Err(DecodeError::Order | DecodeError::Field(_))), "{count:?}");
    let kind = Message::decode(&sealed(bytes.clone(), 1, 77));
    assert!(matches!(kind, Err(DecodeError::Value { found: 77, .. })), "{kind:?}");
    let newer = Message::decode(&sealed(bytes, 0, 3));
    assert_eq!(newer, Err(DecodeError::Version { found: 3, known: 2 }));
}

#[test]
fn the_longest_message_fits() {
    let host = "h".repeat(255);
    let members: Vec<_> = (0..=255).map(|node| member(node, &host)).collect();
    let cluster = Cluster { members, ..cluster() };
    let mut longest =
        message(Body::Promise { ballot: ballot(), accepted: Some((ballot(), cluster)) });
    longest.from.cluster_name = host.clone();
    longest.from.address.host = host;
    let bytes = longest.encode();
    assert!(bytes.len() <= MESSAGE_BYTES_MAX && bytes.len() > MESSAGE_BYTES_MAX - 3_000);
    assert_eq!(Message::decode(&bytes), Ok(longest));
    let long = Message::decode(&vec![1; MESSAGE_BYTES_MAX + 1]);
    assert_eq!(long, Err(DecodeError::Long(MESSAGE_BYTES_MAX + 1)));
}
