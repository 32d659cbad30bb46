//! RPCs to the leader of a partition, on whichever node and shard that is. Transactions, share groups, links and the
//! schema registry use them.
//!
//! A request begins with the group and the term in which its sender believes it to be led. A leader of another term
//! rejects it, so a request that was delayed has no effect there.

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use coordinators::partition_of;
use metadata::Image;
use net::LocalFuture;
use replication::Place;
use wal::{GroupId, Term};

use crate::partition::PartitionRef;
use crate::shard::rpc::{serve_here, Reader, Rpc, RpcId, Serve, Wire};
use crate::shard::Broker;

const TIMEOUT: Duration = Duration::from_secs(2);

/// Its handler gets the partition and the request, and runs on the shard that leads the partition.
pub type LeaderRpc<Q, R> = Rpc<Q, R, ToLeader>;

pub struct ToLeader;

/// The partition of an internal topic that keeps a group or a transactional id: its Raft group and its number.
pub fn home_of(image: &Image, topic: &str, id: &str) -> Option<(GroupId, i32)> {
    let partitions = &image.topic(topic)?.partitions;
    let number = partition_of(id, partitions.len() as i32);
    Some((partitions[number as usize].group, number))
}

impl<Q, R> LeaderRpc<Q, R> {
    /// The request is for the leader and term that are known now, and is sent when the future is polled.
    /// `None` if the leader is not known or does not respond; the request may have had its effect.
    pub fn send(
        &self,
        broker: &Broker,
        group: GroupId,
        request: &Q,
    ) -> impl Future<Output = Option<R>> + use<Q, R> {
        let request = (self.request.encode)(request).ok();
        let sending = request.map(|request| send(broker, group, self.id, &request));
        let decode = self.response.decode;
        async move { decode(sending?.await?).ok() }
    }
}

impl<Q, R> Serve for LeaderRpc<Q, R> {
    type Request = (PartitionRef, Q);
    type Response = R;

    fn decode_request(&self, broker: &Broker, request: Bytes) -> Option<(PartitionRef, Q)> {
        let (group, term, rest): (GroupId, Term, Bytes) = Reader::new(&request).read().ok()?;
        let partition =
            broker.partition(group).filter(|it| it.borrow().check_open() == Ok(term))?;
        Some((partition, (self.request.decode)(rest).ok()?))
    }

    fn encode_response(&self, response: &R) -> Option<Bytes> {
        (self.response.encode)(response).ok()
    }
}

fn send(broker: &Broker, group: GroupId, id: RpcId, request: &Bytes) -> LocalFuture<Option<Bytes>> {
    let broker = broker.clone();
    if let Some(term) = broker.cluster().led_in(group) {
        let request = addressed(group, term, request);
        return Box::pin(async move {
            let responding = serve_here(&broker, broker.shard_of(group), id, request);
            broker.shard().timeout(TIMEOUT, responding).await.ok()?
        });
    }
    let leader = broker.nodes().leader_of(group);
    let remote = leader.map(|leader| (leader.node, addressed(group, leader.term, request)));
    Box::pin(async move {
        let (node, request) = remote?;
        let network = broker.nodes().network()?;
        network.send_rpc(node, Place::Group(group), id as u16, request, TIMEOUT).await.ok()
    })
}

fn addressed(group: GroupId, term: Term, request: &Bytes) -> Bytes {
    let mut out = Vec::with_capacity(size_of::<(GroupId, Term)>() + request.len());
    (group, term).encode(&mut out);
    request.encode(&mut out);
    out.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_begins_with_the_group_and_the_term() {
        let request = addressed(GroupId(7), Term(3), &Bytes::from_static(b"ab"));
        assert_eq!(request[..], *b"\x07\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0ab");
    }
}
