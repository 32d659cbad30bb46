//! Decides when a partition forgets idempotent producers that send nothing any more.
//!
//! The leader decides, with its own clock, and commits the decision, so that all replicas forget
//! the same producers and a restart does not forget others ([`Expiry`]). The clock of a term starts
//! with the later of two times: that of this host, and the last one that was committed. Within the
//! term it only counts up, so a change of the host's time has no effect.
//!
//! A producer may have sent nothing because there was no leader, and the time of this host may be
//! wrong by years. So no producer expires until a new leader has had time to hear from all active
//! ones ([`GRACE`]).
//!
//! A producer whose transaction has ended has nothing left to retry. When the node is about to
//! refuse new producers, such producers give way much sooner ([`FINISHED_MS`]).

use std::time::Duration;

use net::state_limits::StateLimit;
use rt::{Instant, Mutation};
use wal::{Index, Term};

use super::control::Control;
use super::producers::Expiry;
use super::{AppendError, Leadership, Partition};

/// No producer expires before its leader has been the leader for this time. By default, clients
/// give up a batch after two minutes.
pub(super) const GRACE: Duration = Duration::from_secs(600);
/// How long a producer stays at least after its marker. A copy of a batch that the network delays for longer
/// may enter the next transaction of a client without KIP-890. A node takes at most `producers_max` new
/// producers in this time.
const FINISHED_MS: i64 = 10_000;

/// Whether 95% of `producers_max` are used, although idle producers expire sooner from 90% on.
pub(crate) fn is_nearly_full(producers: &StateLimit) -> bool {
    producers.excess() > producers.max() / 20
}

/// The leader's clock in one term.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderClock {
    term: Term,
    since: Instant,
    /// The leader's clock at that time.
    since_ms: i64,
    /// The last expiry that was proposed.
    proposed: Index,
}

impl Partition {
    /// Proposes an expiry, or the leader's current time, if that is due; producers expire after
    /// `expiration_ms`. To be called regularly. Does nothing on a replica that is not the leader,
    /// for a partition without producers, or while no producer of the partition is active and none
    /// can expire yet.
    pub(crate) fn expire_producers(
        &mut self,
        now: Instant,
        wall_ms: i64,
        expiration_ms: i64,
    ) -> Result<(), AppendError> {
        self.forget_decisions(now);
        let Leadership::Leader { term } = self.leadership else { return Ok(()) };
        let clock = match self.clock {
            Some(clock) if clock.term == term => clock,
            _ => {
                let since_ms = wall_ms.max(self.producers.last_mark_ms().unwrap_or(i64::MIN));
                LeaderClock { term, since: now, since_ms, proposed: Index(0) }
            }
        };
        self.clock = Some(clock);
        if clock.proposed > self.committed_index {
            return Ok(());
        }
        let led = now.saturating_since(clock.since);
        let led_ms = i64::try_from(led.as_millis()).unwrap_or(i64::MAX);
        let now_ms = clock.since_ms.saturating_add(led_ms);
        let is_new = led < GRACE && led_ms < expiration_ms;
        let due = self.producers.expiry_due(now_ms, expiration_ms, is_new);
        let gives_way = is_nearly_full(self.producers_share.borrow().state_limit())
            && !self.groups.shard().is_mutated(Mutation::KeepEndedIds);
        let finished = gives_way.then(|| self.producers.finished_up_to(wall_ms - FINISHED_MS));
        let Some(up_to) = due.map(|due| due.up_to).max(finished.flatten()) else { return Ok(()) };
        let expiry = Expiry { leader_ms: now_ms, up_to };
        let proposed = self.propose_control(Control::Expiry(expiry))?;
        self.clock = Some(LeaderClock { proposed, ..clock });
        Ok(())
    }
}
