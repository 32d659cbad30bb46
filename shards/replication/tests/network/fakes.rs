//! The other side of a connection, written by hand: peers that misbehave.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use chronik_replication::frame::{self, Batch, Header, Kind, HEADER_BYTES};
use chronik_replication::hello::{Hello, Message, Purpose, Response, VERSION_MAX, VERSION_MIN};
use chronik_replication::Identity;
use rt::{Instant, ListenOptions, Shard, Stream};
use wal::NodeId;

use crate::support::{bind, identity, CLUSTER};

/// What a fake node has seen.
#[derive(Default)]
pub struct Fake {
    /// The commit index of each heartbeat, and when it came.
    pub beats: RefCell<Vec<(u64, Instant)>>,
}

/// A node that reads its connection for heartbeats, and no other one.
pub async fn serve(shard: Shard, node: i32, fake: Rc<Fake>) {
    let listener = shard.listen(ListenOptions::new(bind())).expect("a port");
    loop {
        let stream = shard.adopt(listener.accept().await.expect("a connection"));
        let (own, fake) = (shard.clone(), Rc::clone(&fake));
        let serving = async move {
            let hello = Hello::decode(&message(&stream, Message::Hello).await).expect("a hello");
            let identity = Identity { cluster: Some(CLUSTER), ..identity(node) };
            let response = Response {
                verdict: Ok(VERSION_MAX),
                demanded: 0,
                shards: 1,
                identity,
                incarnation: 0,
            };
            send(&stream, vec![response.encode()]).await;
            if hello.purpose == Purpose::Heartbeat {
                read_beats(&own, &stream, &fake).await;
            }
            std::future::pending::<()>().await;
        };
        shard.spawn(serving).detach();
    }
}

async fn read_beats(shard: &Shard, stream: &Stream, fake: &Fake) {
    let mut buffer = BytesMut::new();
    while let Some((kind, body)) = next_frame(stream, &mut buffer).await {
        match kind {
            Kind::Ping => {
                let mut batch = Batch::default();
                batch.push(Kind::Pong, &[body]);
                send(stream, batch.take()).await;
            }
            Kind::Raft => {
                for message in frame::split_raft(body).expect("messages") {
                    let incoming = raft::transport::decode(&message).expect("a message");
                    fake.beats.borrow_mut().push((incoming.message.commit, shard.now()));
                }
            }
            _ => {}
        }
    }
}

/// The next frame; none when the connection has ended.
pub async fn next_frame(stream: &Stream, buffer: &mut BytesMut) -> Option<(Kind, Bytes)> {
    loop {
        if let Some(header) = buffer.first_chunk::<HEADER_BYTES>() {
            let Header { kind, length } = Header::decode(header).expect("a header");
            if buffer.len() >= HEADER_BYTES + length {
                let frame = buffer.split_to(HEADER_BYTES + length).freeze();
                frame::verify(&frame).expect("a checksum");
                return Some((kind, frame.slice(HEADER_BYTES..)));
            }
        }
        if !matches!(stream.read_into(buffer).await, Ok(1..)) {
            return None;
        }
    }
}

/// A whole message of the handshake.
pub async fn message(stream: &Stream, message: Message) -> BytesMut {
    let mut buffer = BytesMut::new();
    while message.length(&buffer).expect("a handshake").is_none_or(|length| buffer.len() < length) {
        assert_ne!(stream.read_into(&mut buffer).await.expect("more"), 0, "an early end");
    }
    buffer
}

pub async fn send(stream: &Stream, mut parts: Vec<Bytes>) {
    stream.write_all(&mut parts).await.expect("a peer that listens");
}

/// What node 2 would say to node 1.
pub fn hello(purpose: Purpose) -> Hello {
    Hello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        purpose,
        shards: 1,
        source: 0,
        target: 0,
        target_shards: 1,
        identity: Identity { cluster: Some(CLUSTER), ..identity(2) },
        meant: Some(NodeId(1)),
        incarnation: 0,
    }
}
