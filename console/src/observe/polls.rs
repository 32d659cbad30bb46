//! Polls the ends of partitions for all waiting consumers of a node together. On shard 0.
//!
//! Each leader gets one request per interval, however many consumers wait, so they cannot use up
//! the RPCs between two nodes. A leader that does not respond delays only its own consumers.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use rt::{Instant, Notify};
use shards::metadata::{GroupId, NodeId};

use super::positions::{self, Asked, Found, Position};
use crate::error::Error;
use crate::{nodes, Console};

const INTERVAL: Duration = Duration::from_millis(200);

/// The polls that have not begun yet, by leader.
#[derive(Default)]
pub(crate) struct Polls(RefCell<BTreeMap<Option<NodeId>, Rc<Poll>>>);

#[derive(Default)]
struct Poll {
    groups: RefCell<BTreeSet<u64>>,
    result: OnceCell<(BTreeMap<u64, Position>, Vec<Error>)>,
    done: Notify,
}

/// The positions at the next poll, which begins after this call, and no later than `until`.
pub(crate) async fn next(console: &Console, asked: &[Asked], until: Instant) -> Found {
    if until < console.shard().now() + INTERVAL {
        console.shard().sleep_until(until).await;
        return positions::at_leaders(console, asked).await;
    }
    let leaders = asked.iter().map(|it| nodes::leader(&console.broker, GroupId(it.group)));
    let (leaders, mut polls) = (Vec::from_iter(leaders), BTreeMap::new());
    for (one, leader) in asked.iter().zip(&leaders) {
        let poll = polls.entry(*leader).or_insert_with(|| join(console, *leader));
        poll.groups.borrow_mut().insert(one.group);
    }
    let mut failures = Vec::new();
    for poll in polls.values() {
        while poll.result.get().is_none() {
            poll.done.notified().await;
        }
        failures.extend(poll.result.get().into_iter().flat_map(|(_, errors)| errors.clone()));
    }
    let position = |(one, leader): (&Asked, &Option<NodeId>)| {
        polls[leader].result.get()?.0.get(&one.group).copied()
    };
    (asked.iter().zip(&leaders).map(position).collect(), failures)
}

fn join(console: &Console, leader: Option<NodeId>) -> Rc<Poll> {
    let schedule = || {
        let poll = Rc::<Poll>::default();
        console.shard().spawn(run(console.clone(), leader, poll.clone())).detach();
        poll
    };
    console.polls.0.borrow_mut().entry(leader).or_insert_with(schedule).clone()
}

async fn run(console: Console, leader: Option<NodeId>, poll: Rc<Poll>) {
    console.shard().sleep(INTERVAL).await;
    console.polls.0.borrow_mut().remove(&leader);
    let asked = Vec::from_iter(poll.groups.take().into_iter().map(|it| Asked::from(GroupId(it))));
    let (found, failures) = positions::at(&console, &asked, |_| leader).await;
    let found = asked.iter().zip(found).filter_map(|(one, found)| Some((one.group, found?)));
    let _ = poll.result.set((found.collect(), failures));
    poll.done.notify_all();
}
