//! Moves a connection to the shard that does its work.
//!
//! A Produce for another shard wakes that shard, and its reply wakes this one. A short request
//! gains little from two shards. So a connection whose short Produce requests all go to one
//! other shard moves there, at a moment when no request is in flight. The client does not notice.
//!
//! Long requests stay, because two shards then share the copying and checking of their bytes. A
//! connection that has fetched stays too, because its fetch session belongs to this shard. The
//! broker refuses a move to a shard that has far more connections ([`crate::Service::allows_move`]).

use bytes::BytesMut;
use rt::ShardId;

use crate::login::Session;
use crate::service::Client;
use crate::tls::Detached;

/// A connection moves after this many requests in a row. A producer without keys changes its
/// partition sooner, unless its records are tiny, and a move costs no more than a few requests.
const STREAK_REQUESTS: u32 = 256;
/// Longer requests end a streak. This is a batch of the Java producer's default size for each of 16 partitions.
const SHORT_BYTES: u32 = 256 << 10;

/// Where the last Produce requests of a connection went.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Affinity {
    shard: Option<ShardId>,
    requests: u32,
    has_fetched: bool,
}

impl Affinity {
    /// Event: a Produce has started. `other` is set if all its partitions are on this other shard.
    pub(crate) fn produced(&mut self, other: Option<ShardId>, size_bytes: u32) {
        let shard = other.filter(|_| size_bytes <= SHORT_BYTES);
        self.requests = if shard == self.shard { self.requests.saturating_add(1) } else { 1 };
        self.shard = shard;
    }

    /// Event: a Fetch has arrived.
    pub(crate) fn fetched(&mut self) {
        self.has_fetched = true;
    }

    /// Event: the broker has refused the move, so the count begins again.
    pub(crate) fn refused(&mut self) {
        self.requests = 0;
    }

    /// Getter: the shard to which the connection should move.
    pub(crate) fn destination(&self) -> Option<ShardId> {
        self.shard.filter(|_| self.requests >= STREAK_REQUESTS && !self.has_fetched)
    }
}

/// What the reading half of a connection leaves behind for the next shard.
#[derive(Debug)]
pub(crate) struct Departure {
    pub to: ShardId,
    /// The beginning of the next request.
    pub unread: BytesMut,
    /// Set if the listener has SASL.
    pub session: Option<Session>,
}

/// A connection on its way to another shard, which passes it to [`crate::serve_moved`]. Dropping it
/// closes the connection.
pub struct Moving {
    pub(crate) departure: Departure,
    pub(crate) transport: Detached,
    pub(crate) client: Client,
}

impl Moving {
    pub fn destination(&self) -> ShardId {
        self.departure.to
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHER: Option<ShardId> = Some(ShardId(1));

    #[test]
    fn only_an_unbroken_streak_of_short_requests_moves_a_connection() {
        let streak = |affinity: &mut Affinity| {
            (1..STREAK_REQUESTS).for_each(|_| affinity.produced(OTHER, SHORT_BYTES));
            assert_eq!(affinity.destination(), None);
            affinity.produced(OTHER, SHORT_BYTES);
            affinity.destination()
        };
        let mut affinity = Affinity::default();
        for (shard, bytes) in [(None, 1), (Some(ShardId(2)), 1), (OTHER, SHORT_BYTES + 1)] {
            assert_eq!(streak(&mut affinity), OTHER);
            affinity.produced(shard, bytes);
        }
        affinity.fetched();
        assert_eq!(streak(&mut affinity), None);
    }
}
