//! Why the last rebalances of a coordinator's groups happened. Part of the coordinator; pure.
//!
//! It decides nothing, and is not written to the log: a new coordinator begins without it. Its size
//! is fixed, so it never makes a node refuse a group. A rebalance lasts from its first cause until
//! the group is stable or empty.

use std::collections::VecDeque;

use super::coordinator::Turn;
use super::group::State;
use super::rebalance::cut;

/// Of a coordinator, and of one of its groups. One more replaces the oldest.
const REBALANCES_MAX: usize = 256;
const REBALANCES_OF_GROUP_MAX: usize = 10;
const CAUSES_MAX: usize = 4;
/// Longer texts of clients are cut.
const TEXT_MAX_BYTES: usize = 160;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    Joined,
    Left,
    /// By its instance id, which only administrators do.
    Removed,
    /// A static member came back, and could not just take its old place.
    Returned,
    /// A member joined again with the same topics.
    Rejoined,
    SessionTimeout,
    RebalanceTimeout,
    SubscriptionChanged,
    AssignorChanged,
    TopicsChanged,
    TooLarge,
}

#[derive(Clone, Debug)]
pub struct Rebalance {
    pub time_ms: i64,
    /// The first one began it.
    pub causes: Vec<Cause>,
    pub more_causes: usize,
    pub end: Option<End>,
}

#[derive(Clone, Debug)]
pub struct Cause {
    pub why: Why,
    pub member: Option<Who>,
    /// KIP-800.
    pub client_reason: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Who {
    pub member_id: String,
    pub client_id: String,
    pub host: String,
}

#[derive(Clone, Copy, Debug)]
pub struct End {
    pub time_ms: i64,
    /// The group epoch in the consumer protocol.
    pub generation: i32,
    pub members: usize,
}

#[derive(Default)]
pub(super) struct History {
    /// With the numbers of their groups, oldest first.
    rebalances: VecDeque<(u64, Rebalance)>,
    groups: u64,
    /// What the client of the present event has given as its reason.
    client_reason: Option<String>,
}

/// What a group keeps. A later group of the same name gets another number.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Trace {
    /// 0 before its first rebalance.
    number: u64,
    is_rebalancing: bool,
    pub last_ms: Option<i64>,
}

impl History {
    /// The newest comes first.
    pub(super) fn of(&self, trace: Trace) -> Vec<Rebalance> {
        let own = self.rebalances.iter().rev().filter(|(number, _)| *number == trace.number);
        own.map(|(_, rebalance)| rebalance.clone()).collect()
    }

    pub(super) fn set_client_reason(&mut self, reason: Option<&str>) {
        self.client_reason = reason.filter(|it| !it.is_empty()).map(kept);
    }

    fn running(&mut self, trace: Trace) -> Option<&mut Rebalance> {
        let last = self.rebalances.iter_mut().rev().find(|(number, _)| *number == trace.number);
        last.map(|(_, rebalance)| rebalance).filter(|rebalance| rebalance.end.is_none())
    }

    fn begin(&mut self, trace: &mut Trace, time_ms: i64, cause: Cause) {
        if trace.number == 0 {
            self.groups += 1;
            trace.number = self.groups;
        }
        (trace.is_rebalancing, trace.last_ms) = (true, Some(time_ms));
        let all = &mut self.rebalances;
        let own = Vec::from_iter((0..all.len()).filter(|at| all[*at].0 == trace.number));
        if own.len() >= REBALANCES_OF_GROUP_MAX {
            all.remove(own[0]);
        } else if all.len() >= REBALANCES_MAX {
            all.pop_front();
        }
        let rebalance = Rebalance { time_ms, causes: vec![cause], more_causes: 0, end: None };
        all.push_back((trace.number, rebalance));
    }
}

impl Turn<'_> {
    /// Notes what begins a rebalance or prolongs it. The member must still be in the group.
    pub(super) fn because(&mut self, why: Why, member_id: Option<&str>) {
        let member = member_id.and_then(|id| self.who(id));
        let is_its_wish =
            matches!(why, Why::Left | Why::Removed | Why::Rejoined | Why::SubscriptionChanged);
        let client_reason = self.history.client_reason.clone().filter(|_| is_its_wish);
        let cause = Cause { why, member, client_reason };
        match self.history.running(self.group.trace) {
            Some(running) if running.causes.len() < CAUSES_MAX => running.causes.push(cause),
            Some(running) => running.more_causes += 1,
            None => self.history.begin(&mut self.group.trace, self.now.wall_ms, cause),
        }
    }

    /// To be called where a rebalance may have ended.
    pub(super) fn note_progress(&mut self) {
        if !self.group.trace.is_rebalancing {
            return;
        }
        let generation = match (&self.group.consumers, &self.group.share_group, &self.group.streams)
        {
            (Some(consumers), ..) => consumers.stable_epoch(),
            (_, Some(group), _) => Some(group.epoch()),
            (.., Some(group)) => group.stable_epoch(),
            _ => {
                let rests = matches!(self.group.state(), State::Stable | State::Empty);
                rests.then_some(self.group.generation)
            }
        };
        let Some(generation) = generation else { return };
        self.group.trace.is_rebalancing = false;
        if let Some(running) = self.history.running(self.group.trace) {
            let (time_ms, members) = (self.now.wall_ms, self.group.size());
            running.end = Some(End { time_ms, generation, members });
        }
    }

    fn who(&self, id: &str) -> Option<Who> {
        let (client_id, host) =
            match (&self.group.consumers, &self.group.share_group, &self.group.streams) {
                (.., Some(group)) => group.client(id)?,
                (Some(consumers), ..) => {
                    consumers.subscriber(id).map(|it| (&it.client_id, &it.client_host))?
                }
                (_, Some(group), _) => {
                    group.subscription(id).map(|it| (&it.client_id, &it.client_host))?
                }
                _ => self.group.members().get(id).map(|it| (&it.client_id, &it.client_host))?,
            };
        Some(Who { member_id: kept(id), client_id: kept(client_id), host: kept(host) })
    }
}

fn kept(text: &str) -> String {
    cut(text, TEXT_MAX_BYTES).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restless_group_displaces_no_other_and_the_whole_is_bounded() {
        let (mut history, [mut calm, mut restless]) = (History::default(), [Trace::default(); 2]);
        let cause = || Cause { why: Why::Joined, member: None, client_reason: None };
        history.begin(&mut calm, 0, cause());
        (1..=1000).for_each(|time_ms| history.begin(&mut restless, time_ms, cause()));
        assert!(history.of(restless).iter().map(|it| it.time_ms).eq((991..=1000).rev()));
        assert_eq!(history.of(calm).len(), 1);
        (0..1000).for_each(|_| history.begin(&mut Trace::default(), 0, cause()));
        assert_eq!(history.rebalances.len(), REBALANCES_MAX);
        assert!(history.of(Trace::default()).is_empty());
    }
}
