//! Addresses with the gossip port, where a Raft port was asked for: `--join node1:7946`.
//!
//! Each of them is a gossip address unless a Raft port responds there. Until one of the two responds, the driver of the
//! formation takes it for a Raft address at which nobody is, and so forms no cluster. This node gossips only while it
//! may have to: the nodes of a cluster whose Raft port is 7946 keep no port for gossip open. On shard 0.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use gossip::Options;
use replication::Network;
use rt::{Notify, Shard};
use shards::config::GossipOptions;

use super::gossip::{self as talk, Talk};
use super::{Own, RETRY_PAUSE};
use crate::formation_driver::{Inbox, Input};
use crate::places::Places;

/// A firewall may drop TCP to a gossip port, and gossip must not wait long for that. A Raft port that is slower still
/// responds to the hellos of the formation.
const ASK_LIMIT: Duration = Duration::from_millis(500);
/// Between two requests of a member to an address at which nothing has responded.
const MEMBER_PAUSE: Duration = Duration::from_secs(5);

/// Addresses whose protocol is not known yet.
pub(crate) struct Undecided {
    addresses: Vec<String>,
    bind: SocketAddr,
    options: Options,
}

impl Undecided {
    pub(crate) fn new(shard: &Shard, gossip: &GossipOptions, own: &Own<'_>) -> Undecided {
        let options = talk::options(shard, gossip, own);
        Undecided { addresses: gossip.join.clone(), bind: gossip.bind, options }
    }

    pub(crate) fn announce(&self, places: &mut Places) {
        places.note_undecided(self.addresses.iter().cloned());
    }

    pub(crate) async fn watch(self, shard: Shard, network: Network, inbox: Inbox) {
        let Undecided { addresses, bind, options } = self;
        let mut undecided = without_raft(&network, addresses).await;
        if undecided.is_empty() {
            return;
        }
        let Some(talk) = open(&shard, bind, options) else { return };
        let (silent, changed) = (Rc::new(RefCell::new(undecided.clone())), Notify::new());
        let (noted, notify) = (silent.clone(), changed.clone());
        let note_silent = move |now: Vec<String>| {
            if noted.replace(now.clone()) != now {
                notify.notify_one();
            }
        };
        let gossiping = shard.spawn(talk.run(shard.clone(), inbox.clone(), note_silent));
        let mut uses_gossip = false;
        while !undecided.is_empty() {
            let pause = if inbox.is_member() { MEMBER_PAUSE } else { RETRY_PAUSE };
            let _ = shard.timeout(pause, changed.notified()).await;
            // Raft is asked after gossip has responded, since a node may have both at this port.
            let silent = silent.borrow().clone();
            let is_silent = |address: &String| silent.iter().any(|it| talk::is_same(it, address));
            let (left, gossips): (Vec<_>, Vec<_>) =
                without_raft(&network, undecided).await.into_iter().partition(is_silent);
            uses_gossip |= !gossips.is_empty();
            gossips.into_iter().for_each(|address| inbox.send(Input::Gossips(address)));
            undecided = left;
        }
        if uses_gossip {
            gossiping.await;
        }
    }
}

/// The addresses at which no Raft port responds. A node refuses an empty request, and nothing else happens there.
async fn without_raft(network: &Network, addresses: Vec<String>) -> Vec<String> {
    let ask = |address: String| async move {
        let response = network.ask(&address, Bytes::new(), ASK_LIMIT).await;
        response.is_err_and(|error| !error.is_of_node()).then_some(address)
    };
    rt::join_all(addresses.into_iter().map(ask)).await.into_iter().flatten().collect()
}

/// Nobody has asked for this port, so the node starts also if another program has it.
fn open(shard: &Shard, bind: SocketAddr, options: Options) -> Option<Talk> {
    let socket = talk::bind(shard, bind).or_else(|error| {
        tracing::warn!(
            "the gossip address {bind} (UDP) cannot be bound: {error}; this node gossips at a free port, so \
             others cannot name it in `join` unless gossip.bind is set"
        );
        talk::bind(shard, SocketAddr::new(bind.ip(), 0))
    });
    let socket = socket.inspect_err(|error| tracing::warn!("this node cannot gossip: {error}"));
    Some(Talk::new(socket.ok()?, options))
}
