//! Decides whether a peer is up, from what arrives from it: a state machine without I/O.
//!
//! A peer is [`State::Stopped`] if it has closed its connections and refuses new ones, which takes
//! milliseconds, and [`State::Silent`] if nothing has arrived from it for the time limit. Each method is an event and
//! returns the resulting change, if any; [`State`] shows the possible transitions.

use std::time::Duration;

use rt::Instant;

use crate::handlers::PeerChange;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    /// Nothing has arrived yet. -> Up, Silent, Stopped
    New,
    /// -> Closed, Silent
    Up,
    /// Its connection was closed. -> Up, Silent, Stopped
    Closed,
    /// -> Up, Stopped
    Silent,
    /// Certain only while every new attempt to connect is refused. -> Up, Silent
    Stopped,
}

pub(crate) struct Liveness {
    state: State,
    /// When something last arrived, or when the peer was added.
    heard: Instant,
    silent_after: Duration,
}

impl Liveness {
    pub(crate) fn new(now: Instant, silent_after: Duration) -> Liveness {
        Liveness { state: State::New, heard: now, silent_after }
    }

    pub(crate) fn heard(&mut self, now: Instant) -> Option<PeerChange> {
        self.heard = now;
        self.turn(State::Up, PeerChange::Up)
    }

    /// A heartbeat connection was closed; either node may have opened it.
    pub(crate) fn closed(&mut self) -> Option<PeerChange> {
        match self.state {
            State::Up => self.turn(State::Closed, PeerChange::Closed),
            _ => None,
        }
    }

    /// No process listens at the peer's address. This is ignored as long as the peer's own
    /// connection is open.
    pub(crate) fn refused(&mut self) -> Option<PeerChange> {
        match self.state {
            State::Up => None,
            _ => self.turn(State::Stopped, PeerChange::Refused),
        }
    }

    /// An attempt to connect has failed in another way than by a refusal. A process that had ended may run again.
    pub(crate) fn connect_failed(&mut self) -> Option<PeerChange> {
        match self.state {
            State::Stopped => self.turn(State::Silent, PeerChange::Silent),
            _ => None,
        }
    }

    /// Checks the time limit. If this shard itself did not run for a while, it could not receive
    /// anything, so the time starts again.
    pub(crate) fn look(&mut self, now: Instant, was_still: bool) -> Option<PeerChange> {
        if was_still {
            self.heard = now;
        }
        match self.state != State::Stopped && now >= self.deadline() {
            true => self.turn(State::Silent, PeerChange::Silent),
            false => None,
        }
    }

    /// When the time limit must be checked next.
    pub(crate) fn deadline(&self) -> Instant {
        self.heard + self.silent_after
    }

    fn turn(&mut self, state: State, change: PeerChange) -> Option<PeerChange> {
        let before = std::mem::replace(&mut self.state, state);
        (before != state).then_some(change)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_killed_process_is_dead_at_once_and_a_silent_one_after_the_limit() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let mut peer = Liveness::new(at(0), Duration::from_millis(1500));
        assert_eq!(peer.look(at(1499), false), None);
        assert_eq!(peer.heard(at(1499)), Some(PeerChange::Up));
        assert_eq!(peer.heard(at(1600)), None);
        assert_eq!(peer.refused(), None, "it is heard on its own connection");
        assert_eq!(peer.closed(), Some(PeerChange::Closed));
        assert_eq!(peer.closed(), None, "the other direction");
        assert_eq!(peer.refused(), Some(PeerChange::Refused));
        assert_eq!(peer.refused(), None);
        assert_eq!(peer.look(at(9000), false), None, "it is known to be dead");
        assert_eq!(peer.heard(at(9000)), Some(PeerChange::Up));
        assert_eq!(peer.look(at(10_499), false), None);
        assert_eq!(peer.look(at(20_000), true), None, "this shard was deaf");
        assert_eq!(peer.look(at(21_499), false), None);
        assert_eq!(peer.look(at(21_500), false), Some(PeerChange::Silent));
        assert_eq!(peer.refused(), Some(PeerChange::Refused), "its process has ended now");
        assert_eq!(peer.look(at(30_000), false), None);
        assert_eq!(peer.connect_failed(), Some(PeerChange::Silent), "it may have started again");
        assert_eq!(peer.connect_failed(), None);
        let mut never = Liveness::new(at(0), Duration::from_millis(1500));
        assert_eq!(never.refused(), Some(PeerChange::Refused));
    }
}
