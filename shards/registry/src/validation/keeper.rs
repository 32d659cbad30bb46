//! Brings this node's copy of the registry up to date for the batches that name an unknown schema.
//!
//! One task reads for all of them, and pauses after each round, so clients cannot flood the leader of
//! `_schemas`. It starts with the first such batch. On a node without the registry's port, it then
//! follows the topic too. On shard 0.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::Notify;
use shards::shard::validators::Confirmation;
use shards::Broker;

use crate::log::follower::Follower;
use crate::service::FOLLOW_INTERVAL;
use crate::Registry;

/// A waiting request holds up its connection, also for other topics. This covers a read in another
/// region; during an election, the client retries instead.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Allows 50 reads in a second, and adds at most this much to the first use of a new schema.
const PAUSE: Duration = Duration::from_millis(20);

pub(crate) struct Keeper {
    follower: Rc<Follower>,
    /// The number of rounds that have begun.
    begun: Cell<u64>,
    /// The last round that has succeeded, and the number of the copy that it has completed.
    succeeded: Cell<(u64, u64)>,
    is_running: Cell<bool>,
    /// A batch has waited in vain since the last success, so others do not hold up their connections too.
    is_failing: Cell<bool>,
    wanted: Notify,
    finished: Notify,
}

impl Keeper {
    pub(crate) fn new(follower: Rc<Follower>) -> Keeper {
        let (begun, succeeded, is_running, is_failing) = Default::default();
        let (wanted, finished) = (Notify::new(), Notify::new());
        Keeper { follower, begun, succeeded, is_running, is_failing, wanted, finished }
    }

    async fn run(self: Rc<Self>, broker: Broker) {
        let shard = broker.shard();
        loop {
            self.begun.update(|it| it + 1);
            if self.follower.catch_up(&broker).await.is_ok() {
                self.succeeded.set((self.begun.get(), self.follower.progress.copy()));
                self.is_failing.set(false);
                self.finished.notify_all();
            }
            shard.sleep(PAUSE).await;
            match broker.options().schema_registry {
                Some(_) => self.wanted.notified().await,
                None => drop(shard.timeout(FOLLOW_INTERVAL, self.wanted.notified()).await),
            }
        }
    }
}

/// Waits for a round that begins after this call.
pub(super) async fn confirm(broker: Broker) -> Confirmation {
    let keeper = broker.feature::<Registry>().and_then(|it| it.keeper.clone());
    let keeper = keeper.expect("shard 0 has the keeper");
    let earlier = keeper.begun.get();
    match keeper.is_running.replace(true) {
        true => keeper.wanted.notify_one(),
        false => broker.shard().spawn(keeper.clone().run(broker.clone())).detach(),
    }
    if keeper.is_failing.get() {
        return Confirmation::Failed;
    }
    let waiting = async {
        while keeper.succeeded.get().0 <= earlier {
            keeper.finished.notified().await;
        }
        Confirmation::Given(keeper.succeeded.get().1)
    };
    let confirmation = broker.shard().timeout(TIMEOUT, waiting).await;
    keeper.is_failing.set(confirmation.is_err());
    confirmation.unwrap_or(Confirmation::Failed)
}
