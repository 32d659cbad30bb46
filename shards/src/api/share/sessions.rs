//! Share sessions: which partitions a member fetches from this node, and the epoch of its next request.
//!
//! A session belongs to its connection, and ends with it. Its end releases the records that were acquired through it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::Arc;

use coordinators::consumer_groups::consumer_protocol::PartitionId;
use indexmap::IndexSet;
use net::state_limits::{Claimant, Share};
use net::{ConnectionContext, ErrorCode};
use rt::ShardId;

use crate::api::errors::Refusal;
use crate::queues::window::Holder;
use crate::queues::Queues;
use crate::shard::Broker;

/// The epochs that open and close a session.
pub(crate) const OPEN: i32 = 0;
pub(crate) const CLOSE: i32 = -1;

const SESSION_BYTES: usize = 1024;
const PARTITION_BYTES: usize = 128;

/// Those of one connection, by group and member.
#[derive(Default)]
struct Sessions(RefCell<BTreeMap<Names, Rc<RefCell<Session>>>>);

type Names = (Arc<str>, Arc<str>);

/// What the shards of a node share.
#[derive(Default)]
struct NodeSessions {
    open: AtomicUsize,
    opened: AtomicU64,
}

pub(crate) struct Session {
    pub holder: Holder,
    pub partitions: IndexSet<PartitionId>,
    /// The shards on which it may hold records.
    pub shards: BTreeSet<ShardId>,
    /// Unlike the epoch, this does not count ShareAcknowledge requests.
    pub fetches: usize,
    next_epoch: i32,
    broker: Broker,
    node: Arc<NodeSessions>,
    memory: Share,
}

/// Finds, opens or closes the session of a request. A closed one ends when the caller drops it.
pub(crate) fn enter(
    broker: &Broker,
    context: &ConnectionContext,
    (group, member): (&str, &str),
    epoch: i32,
    sessions_max: usize,
) -> Result<Rc<RefCell<Session>>, Refusal> {
    let key = (Arc::<str>::from(group), Arc::<str>::from(member));
    let mut sessions = context.sessions::<Sessions>().0.borrow_mut();
    if epoch == OPEN && !sessions.contains_key(&key) {
        let session = Session::open(broker, context, key.clone(), sessions_max)?;
        sessions.insert(key.clone(), Rc::new(session.into()));
    }
    let found = if epoch == CLOSE { sessions.remove(&key) } else { sessions.get(&key).cloned() };
    let unknown = || {
        Refusal::new(ErrorCode::ShareSessionNotFound, "This connection has no such share session.")
    };
    let found = found.ok_or_else(unknown)?;
    let mut session = found.borrow_mut();
    match epoch {
        // The member keeps its records.
        OPEN => session.partitions.clear(),
        _ if epoch == CLOSE || epoch == session.next_epoch => {}
        _ => {
            let message = format!("The share session expects epoch {}.", session.next_epoch);
            return Err(Refusal::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
    }
    session.next_epoch = epoch.checked_add(1).unwrap_or(1);
    drop(session);
    Ok(found)
}

impl Session {
    fn open(
        broker: &Broker,
        context: &ConnectionContext,
        (group, member): Names,
        most: usize,
    ) -> Result<Session, Refusal> {
        let (node, state_limit) =
            (broker.shard().common(Arc::<NodeSessions>::default), &broker.state_limits().groups);
        let user = context.holder(state_limit.holders());
        if !state_limit.admits_for(SESSION_BYTES + group.len(), Claimant::Known, user) {
            return Err(no_space(state_limit.setting()));
        }
        let counted =
            node.open.try_update(Relaxed, Relaxed, |open| (open < most).then_some(open + 1));
        counted.map_err(|_| no_space("group.share.max.share.sessions"))?;
        let mut memory = state_limit.share(0);
        user.into_iter().for_each(|user| memory.grow_for(user));
        memory.set(SESSION_BYTES + group.len());
        Ok(Session {
            memory,
            holder: Holder { group, member, session: node.opened.fetch_add(1, Relaxed) },
            partitions: IndexSet::new(),
            shards: BTreeSet::new(),
            fetches: 0,
            next_epoch: OPEN,
            broker: broker.clone(),
            node,
        })
    }

    /// Returns the partitions that are new in the session.
    pub(crate) fn update(
        &mut self,
        named: &[PartitionId],
        forgotten: &BTreeSet<PartitionId>,
    ) -> Result<Vec<PartitionId>, Refusal> {
        let is_new = |it: &&PartitionId| !self.partitions.contains(*it) && !forgotten.contains(it);
        let (new, state_limit) =
            (Vec::from_iter(named.iter().filter(is_new).copied()), self.memory.state_limit());
        if !state_limit.admits_for(
            new.len() * PARTITION_BYTES,
            Claimant::Known,
            self.memory.holder(),
        ) {
            return Err(no_space(state_limit.setting()));
        }
        self.partitions.retain(|partition| !forgotten.contains(partition));
        self.partitions.extend(&new);
        self.partitions.shrink_to(2 * self.partitions.len());
        self.memory
            .set(SESSION_BYTES + self.holder.group.len() + self.partitions.len() * PARTITION_BYTES);
        Ok(new)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.node.open.fetch_sub(1, Relaxed);
        for shard in &self.shards {
            let holder = self.holder.clone();
            // The synchronous part of a call runs even if nobody awaits it.
            drop(self.broker.call(*shard, move |broker| {
                Queues::of(&broker).release(&holder);
                ready(())
            }));
        }
    }
}

fn no_space(setting: &str) -> Refusal {
    let message =
        format!("The broker has reached {setting}; raise that setting, or run fewer consumers.");
    Refusal::new(ErrorCode::ShareSessionLimitReached, message)
}
