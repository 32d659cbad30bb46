//! A member of a consumer group, whose heartbeats never delay its fetches.
//!
//! The member commits only the offsets passed to [`Member::advance`]. It commits them with each
//! heartbeat, before a rejoin, and when it leaves. Only [`Member::beside`] starts heartbeats.

use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use rt::{Either, Instant, Shard, Task};

use super::membership::Membership;
use crate::metadata::{Metadata, Offsets, Partition};
use crate::Error;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a commit waits for the previous one, which must not overwrite it. After that, the
/// coordinator is probably paused.
const HEARTBEAT_WAIT: Duration = Duration::from_secs(2);

/// Call [`Member::join`] whenever it is not settled, and [`Member::leave`] at the end.
pub struct Member {
    shard: Shard,
    membership: Membership,
    /// It works on a copy of the membership, so that it can be abandoned.
    heartbeat: Option<Task<Result<Membership, Error>>>,
    next_heartbeat: Instant,
    /// The offsets since the start of the last heartbeat.
    advanced: Offsets,
    /// A heartbeat's error, for the next join to report.
    failure: Option<Error>,
}

impl Member {
    pub fn new(metadata: Rc<Metadata>, group: &str) -> Member {
        let shard = metadata.shard().clone();
        let membership = Membership::new(metadata, group);
        Member {
            shard,
            membership,
            heartbeat: None,
            next_heartbeat: Instant::ZERO,
            advanced: Offsets::new(),
            failure: None,
        }
    }

    /// Whether the partitions of its last join are still its own.
    pub fn is_settled(&self) -> bool {
        self.failure.is_none() && self.shard.now() < self.membership.settled_until
    }

    /// Joins the group. Returns the partitions of this member, with the group's offsets.
    pub async fn join(&mut self) -> Result<Vec<(Partition, Option<i64>)>, Error> {
        self.end_heartbeat().await;
        self.failure.take().map_or(Ok(()), Err)?;
        self.membership.join().await
    }

    /// Notes that the records of a partition before `offset` are written out.
    pub fn advance(&mut self, partition: Partition, offset: i64) {
        self.advanced.insert(partition, offset);
    }

    /// Awaits `work`, and sends the heartbeats that are due meanwhile.
    pub async fn beside<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            if let Either::Right(output) = rt::either(self.beat(), &mut work).await {
                return output;
            }
        }
    }

    /// Commits, and leaves the group so that others get the partitions at once. Only the commit
    /// can fail.
    pub async fn leave(mut self) -> Result<(), Error> {
        self.end_heartbeat().await;
        self.membership.leave().await
    }

    /// Awaits the heartbeat in flight, or starts the next one. The call may be dropped.
    async fn beat(&mut self) {
        let Some(heartbeat) = &mut self.heartbeat else {
            self.shard.sleep_until(self.next_heartbeat).await;
            self.next_heartbeat = self.shard.now() + HEARTBEAT_INTERVAL;
            self.membership.uncommitted.append(&mut self.advanced);
            self.heartbeat = Some(self.shard.spawn(self.membership.clone().beat()));
            return;
        };
        match heartbeat.await {
            Ok(membership) => self.membership = membership,
            Err(error) => self.failure = Some(error),
        }
        self.heartbeat = None;
    }

    async fn end_heartbeat(&mut self) {
        if self.heartbeat.is_some() {
            let _ = self.shard.clone().timeout(HEARTBEAT_WAIT, self.beat()).await;
            self.heartbeat = None;
        }
        self.membership.uncommitted.append(&mut self.advanced);
    }
}
