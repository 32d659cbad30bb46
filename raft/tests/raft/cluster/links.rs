//! Connections between the simulated nodes of a test: one per peer in each direction.
//!
//! For `cluster.rs`, and for the replicas of partitions in `shards/tests/shards/replicas.rs`. Either brings the
//! names of the Raft crate into scope, which has another name there.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rt::local::channel::{channel, Sender};
use rt::{ListenOptions, Shard};

use super::{transport, Groups, Outbound, Outgoing, OutgoingPayload};

const PORT: u16 = 7000;

/// Sends the groups' messages over one connection per peer, and drops what it cannot send.
struct Links {
    peers: BTreeMap<u64, Sender<Bytes>>,
    groups: Groups,
    shard: Shard,
}

impl Outbound for Links {
    fn send(&self, messages: Vec<Outgoing>) {
        let (groups, peers) = (self.groups.clone(), self.peers.clone());
        let sending = async move {
            for outgoing in messages {
                let to = outgoing.message.to;
                let Some(frame) = encode(&groups, outgoing).await else { continue };
                if let Some(peer) = peers.get(&to) {
                    let _ = peer.send_now(frame);
                }
            }
        };
        self.shard.spawn(sending).detach();
    }
}

async fn encode(groups: &Groups, outgoing: Outgoing) -> Option<Bytes> {
    let mut payloads = Vec::new();
    for payload in outgoing.payloads {
        payloads.push(match payload {
            OutgoingPayload::Memory(slices) => slices,
            OutgoingPayload::Wal(index, term) => {
                vec![groups.read_to_send(outgoing.from, index, term).await.ok()??]
            }
        });
    }
    Some(transport::encode(outgoing.from.group, &outgoing.message, &payloads).concat().into())
}

/// Starts a task per peer that keeps a connection to it.
pub fn connect(
    shard: &Shard,
    number: u64,
    groups: &Groups,
    addresses: &[IpAddr],
) -> Rc<dyn Outbound> {
    let mut senders = BTreeMap::new();
    for (peer, ip) in (1..).zip(addresses.iter().copied()).filter(|(peer, _)| *peer != number) {
        let (sender, mut receiver) = channel::<Bytes>();
        senders.insert(peer, sender);
        let own = shard.clone();
        let sending = async move {
            loop {
                let Ok(stream) = own.connect(SocketAddr::new(ip, PORT)).await else {
                    own.sleep(Duration::from_millis(5)).await;
                    continue;
                };
                while let Some(frame) = receiver.recv().await {
                    if stream.write_all(&mut vec![frame]).await.is_err() {
                        break;
                    }
                }
            }
        };
        shard.spawn(sending).detach();
    }
    Rc::new(Links { peers: senders, groups: groups.clone(), shard: shard.clone() })
}

/// Gives the groups what the other nodes send.
pub async fn listen(shard: Shard, groups: Groups) {
    let any = SocketAddr::new(IpAddr::from([0, 0, 0, 0]), PORT);
    let listener = shard.listen(ListenOptions::new(any)).expect("listen");
    loop {
        let accepted = listener.accept().await.expect("accept");
        let (stream, groups) = (shard.adopt(accepted), groups.clone());
        let reading = async move {
            let mut buffer = BytesMut::with_capacity(64 << 10);
            while let Ok(1..) = stream.read_into(&mut buffer).await {
                while let Some(start) = buffer.get(..4) {
                    let start = start.try_into().expect("four bytes");
                    let length = transport::frame_bytes(start);
                    if buffer.len() < length {
                        break;
                    }
                    let frame = buffer.split_to(length).freeze();
                    groups.receive(transport::decode(&frame).expect("a peer's frame"), None);
                }
                buffer.reserve(64 << 10);
            }
        };
        shard.spawn(reading).detach();
    }
}
