//! Counters of one shard's connections to other nodes, for metrics.

use std::cell::Cell;
use std::collections::BTreeMap;

use crate::hello::Purpose;
use crate::refusal::{InvalidHandshake, Refusal};

/// Why a message was dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Loss {
    /// The queue of the connection is full.
    QueueFull,
    /// The connection could not be opened, or was closed while the message waited.
    Disconnected,
    /// The node of the replica is not known, or is not a peer.
    NoRoute,
    /// The payload of an entry could not be read back.
    NoPayload,
    /// A message of a peer cannot be decoded, or comes from the wrong node.
    Malformed,
}

impl Loss {
    const ALL: [Loss; 5] =
        [Loss::QueueFull, Loss::Disconnected, Loss::NoRoute, Loss::NoPayload, Loss::Malformed];

    const fn name(self) -> &'static str {
        match self {
            Loss::QueueFull => "queue_full",
            Loss::Disconnected => "disconnected",
            Loss::NoRoute => "no_route",
            Loss::NoPayload => "no_payload",
            Loss::Malformed => "malformed",
        }
    }
}

#[derive(Default)]
pub(crate) struct Stats {
    /// Indexed by the number of the [`Purpose`].
    traffic: [Cell<Traffic>; Purpose::ALL.len() + 1],
    drops: [Cell<u64>; Loss::ALL.len()],
    /// Handshakes that this node has refused, by reason.
    refused: [Cell<u64>; Refusal::ALL.len() + 1],
    invalid_handshakes: [Cell<u64>; InvalidHandshake::ALL.len()],
    pub(crate) connected: Cell<u64>,
    pub(crate) accepted: Cell<u64>,
    pub(crate) failed: Cell<u64>,
    pub(crate) open: Cell<u64>,
}

/// Frames and bytes of one kind of connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Traffic {
    pub frames_in: u64,
    pub bytes_in: u64,
    pub frames_out: u64,
    pub bytes_out: u64,
}

pub(crate) fn add(counter: &Cell<u64>, by: u64) {
    counter.set(counter.get() + by);
}

impl Stats {
    /// Counts a connection as open until the guard is dropped.
    pub(crate) fn open(&self) -> Open<'_> {
        add(&self.open, 1);
        Open(self)
    }

    pub(crate) fn received(&self, purpose: Purpose, bytes: usize) {
        let cell = &self.traffic[purpose as usize];
        let mut traffic = cell.get();
        traffic.frames_in += 1;
        traffic.bytes_in += bytes as u64;
        cell.set(traffic);
    }

    pub(crate) fn sent(&self, purpose: Purpose, frames: u64, bytes: usize) {
        let cell = &self.traffic[purpose as usize];
        let mut traffic = cell.get();
        traffic.frames_out += frames;
        traffic.bytes_out += bytes as u64;
        cell.set(traffic);
    }

    pub(crate) fn dropped(&self, why: Loss) {
        add(&self.drops[why as usize], 1);
    }

    pub(crate) fn refused(&self, why: Refusal) {
        add(&self.refused[why as usize], 1);
    }

    pub(crate) fn count_invalid_handshake(&self, who: InvalidHandshake) {
        add(&self.invalid_handshakes[who as usize], 1);
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        let traffic =
            Purpose::ALL.map(|purpose| (purpose.name(), self.traffic[purpose as usize].get()));
        let drops = Loss::ALL.map(|why| (why.name(), self.drops[why as usize].get()));
        let refusals = Refusal::ALL.map(|why| (why.name(), self.refused[why as usize].get()));
        let invalid_handshakes = InvalidHandshake::ALL
            .map(|who| (who.name(), self.invalid_handshakes[who as usize].get()));
        Snapshot {
            traffic: traffic.into(),
            messages_dropped: drops.into(),
            handshakes_refused: refusals.into_iter().chain(invalid_handshakes).collect(),
            connections_made: self.connected.get(),
            connections_accepted: self.accepted.get(),
            connections_failed: self.failed.get(),
            connections_open: self.open.get(),
        }
    }
}

pub(crate) struct Open<'a>(&'a Stats);

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.0.open.set(self.0.open.get() - 1);
    }
}

/// The counters of one shard, or the sums of several. The keys are the values of metric labels; all
/// of them are present, even if their counter is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// By purpose of the connection.
    pub traffic: BTreeMap<&'static str, Traffic>,
    /// By reason.
    pub messages_dropped: BTreeMap<&'static str, u64>,
    /// By reason. Only refusals by this node are counted.
    pub handshakes_refused: BTreeMap<&'static str, u64>,
    /// Connections that this node has opened, including reconnects.
    pub connections_made: u64,
    pub connections_accepted: u64,
    /// Attempts that failed.
    pub connections_failed: u64,
    pub connections_open: u64,
}

impl Snapshot {
    /// The counters of a node without peers: all are 0.
    pub fn of_nobody() -> Snapshot {
        Stats::default().snapshot()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_has_a_name_and_a_counter_of_its_own() {
        let stats = Stats::default();
        Refusal::ALL.into_iter().for_each(|why| stats.refused(why));
        InvalidHandshake::ALL.into_iter().for_each(|who| stats.count_invalid_handshake(who));
        Loss::ALL.into_iter().for_each(|why| stats.dropped(why));
        Purpose::ALL.into_iter().for_each(|purpose| stats.received(purpose, 7));
        let sum = stats.snapshot();
        assert_eq!(sum.handshakes_refused.len(), Refusal::ALL.len() + InvalidHandshake::ALL.len());
        assert!(sum.handshakes_refused.values().all(|count| *count == 1));
        assert!(sum.messages_dropped.values().all(|count| *count == 1));
        assert!(sum.traffic.values().all(|traffic| traffic.bytes_in == 7));
        assert_eq!(sum.traffic.len(), Purpose::ALL.len());
    }
}
