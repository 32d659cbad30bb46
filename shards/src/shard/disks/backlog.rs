//! Measures what compaction still has to do on this shard, and enters it in the disks' ledgers.
//!
//! The ledgers turn that into compaction's debt (`shards/log/src/store/debt.rs`). If the highest debt
//! is not enough, this sets the rates at which producers may continue (`slowing`). Blocked work is
//! only reported. It reads no disk, so one that hangs does not stop it. One per shard.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use log::{Account, Ledger, Offset, Owed};
use rt::{Instant, Mutation};
use wal::GroupId;

use super::slowing::Slowing;
use crate::partition::PartitionRef;
use crate::shard::Broker;

/// The time between two measurements without and with a backlog. Each replica adds to it, so that the
/// measurements take a small part of the shard's time however many there are.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const BUSY_INTERVAL: Duration = Duration::from_millis(250);
const INTERVAL_PER_REPLICA: Duration = Duration::from_micros(100);
/// Compaction's speed is averaged over this time, and it counts as stopped if it has read nothing in
/// it. A shorter time would take the syncs between two segments for a stop.
const SPEED_WINDOW: Duration = Duration::from_secs(10);
/// Producers that leave the disk space for this long are never slowed down.
const SOON: Duration = Duration::from_secs(600);
/// Transactions and backups block compaction routinely. This exceeds the default limit of a transaction.
const BLOCKED_TOO_LONG: Duration = Duration::from_secs(20 * 60);

/// What the task that measures and the task that compacts tell each other.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Whether that task is working, and not in its pause.
    pub is_compacting: Cell<bool>,
    /// The replicas that it works on. There are several only after a disk has hung.
    pub running: RefCell<BTreeSet<GroupId>>,
    /// The replicas whose last compaction pass was due, but has failed or could not begin.
    pub refused: RefCell<BTreeSet<GroupId>>,
    /// Whether a disk has too little space for the pause between compaction passes.
    pub is_pressing: Cell<bool>,
    /// The replicas that have been blocked for long, or on a disk that lacks the headroom for that.
    pub blocked: RefCell<Vec<GroupId>>,
    pub slowing: Slowing,
}

/// A compacted replica, and its dirty bytes.
struct Replica {
    group: GroupId,
    disk: usize,
    ready_bytes: u64,
    blocked_bytes: u64,
}

/// This shard's view of a data directory.
struct Directory {
    ledger: Arc<Ledger>,
    /// In the order of [`Directory::ACCOUNTS`].
    owed: [Owed; 4],
    /// The least backlog of each replica since compaction began to work on it.
    least_bytes: BTreeMap<GroupId, u64>,
    blocked_since: BTreeMap<GroupId, Instant>,
    /// What compaction had read at recent measurements, from the last one before it ran.
    progress: VecDeque<(Instant, u64)>,
    /// The replicas that have had a backlog since compaction fell behind. Each is soon due again.
    behind: BTreeSet<GroupId>,
}

/// Runs for as long as the shard lives.
pub(crate) async fn measure_periodically(broker: Broker) {
    let (shard, table) = (broker.shard(), broker.partition_table());
    let backlog = &broker.stats().backlog;
    let ledgers = table.storage().context().ledgers();
    let mut directories = Vec::from_iter(ledgers.iter().map(Directory::new));
    while !shard.is_mutated(Mutation::CompactionIgnoresBacklog) {
        let mut count = 0;
        let visit = |partition| {
            count += 1;
            measure(&broker, &partition)
        };
        let replicas = table.walk(Duration::ZERO, visit).await;
        let (now, mut is_pressing) = (shard.now(), false);
        let (mut rates, mut blocked) = (BTreeMap::new(), Vec::new());
        for (disk, directory) in directories.iter_mut().enumerate() {
            let own = Vec::from_iter(replicas.iter().filter(|it| it.disk == disk));
            directory.enter(&own, backlog.is_compacting.get());
            is_pressing |= directory.is_pressing(&own, broker.stats().blocked_compactions().0 > 0);
            blocked.extend(directory.blocked(&own, now));
            rates.extend(directory.rates(&own, now));
        }
        backlog.is_pressing.set(is_pressing);
        backlog.blocked.replace(blocked);
        backlog.slowing.limit(shard, rates);
        backlog.refused.borrow_mut().retain(|group| broker.partition(*group).is_some());
        let is_busy = replicas.iter().any(|it| it.ready_bytes > 0);
        let interval = if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL };
        shard.sleep(interval + INTERVAL_PER_REPLICA * count).await;
    }
}

fn measure(broker: &Broker, partition: &PartitionRef) -> Option<Replica> {
    let partition = partition.borrow();
    if !partition.config().cleanup.compact {
        return None;
    }
    let (log, context) = (partition.log(), broker.partition_table().storage().context());
    let (group, disk) = (log.identity().owner.group, context.known_disk(log.identity()));
    let stable = Offset(partition.last_stable_offset());
    let [ready, blocked] = log.compaction_backlog(&partition.config().compaction, stable);
    let is_blocked = ready > 0
        && (broker.stats().backlog.refused.borrow().contains(&group)
            || broker.nodes().clock_ahead_ms(broker.shard()).is_some()
            || context.disk_hangs(disk));
    let ready_bytes = if is_blocked { 0 } else { ready };
    Some(Replica { group, disk, ready_bytes, blocked_bytes: ready + blocked - ready_bytes })
}

impl Directory {
    const ACCOUNTS: [Account; 4] =
        [Account::Compaction, Account::Overdue, Account::Replicas, Account::Blocked];

    fn new(ledger: &Arc<Ledger>) -> Directory {
        let (least_bytes, blocked_since, progress, behind) = Default::default();
        let owed = Directory::ACCOUNTS.map(|account| ledger.owe(account, 0));
        Directory { ledger: ledger.clone(), owed, least_bytes, blocked_since, progress, behind }
    }

    fn enter(&mut self, replicas: &[&Replica], is_compacting: bool) {
        let least = |replica: &&Replica| {
            let before = self.least_bytes.get(&replica.group).filter(|_| is_compacting);
            (replica.group, replica.ready_bytes.min(before.copied().unwrap_or(u64::MAX)))
        };
        self.least_bytes = replicas.iter().filter(|it| it.ready_bytes > 0).map(least).collect();
        let ready_bytes: u64 = replicas.iter().map(|it| it.ready_bytes).sum();
        let amounts = [
            ready_bytes,
            ready_bytes - self.least_bytes.values().sum::<u64>(),
            self.least_bytes.len() as u64,
            replicas.iter().map(|it| it.blocked_bytes).sum(),
        ];
        self.owed.iter_mut().zip(amounts).for_each(|(owed, amount)| owed.set(amount));
    }

    /// Blocked work is tried again without a pause too, since it may be free by now. After a failure it
    /// is not, because each attempt may read the whole replica.
    fn is_pressing(&self, replicas: &[&Replica], has_failed: bool) -> bool {
        let has_work = |it: &&Replica| it.ready_bytes > 0 || (it.blocked_bytes > 0 && !has_failed);
        let accounts = [Account::Compaction, Account::Blocked];
        let bytes = accounts.into_iter().map(|it| self.ledger.balance(it)).sum();
        replicas.iter().any(has_work) && self.ledger.is_pressing(bytes)
    }

    /// The replicas to report.
    fn blocked(&mut self, replicas: &[&Replica], now: Instant) -> Vec<GroupId> {
        // A replica that has other work is making progress.
        let stuck = replicas.iter().filter(|it| it.blocked_bytes > 0 && it.ready_bytes == 0);
        let since = |group| self.blocked_since.get(&group).copied().unwrap_or(now);
        self.blocked_since = stuck.map(|it| (it.group, since(it.group))).collect();
        let lacks_space = self.ledger.is_pressing(self.ledger.balance(Account::Blocked));
        let timeout = if lacks_space { SPEED_WINDOW } else { BLOCKED_TOO_LONG };
        let long = self.blocked_since.iter().filter(|(_, since)| now >= **since + timeout);
        long.map(|(group, _)| *group).collect()
    }

    /// The bytes a second that the producers of these replicas may write, if that is limited.
    ///
    /// Compaction is behind from when its backlog exceeds the headroom, and so has the highest debt, until
    /// it is half of the headroom. Producers may then use up the headroom in the time that the backlog takes.
    fn rates(&mut self, replicas: &[&Replica], now: Instant) -> Vec<(GroupId, f64)> {
        let (backlog, headroom) =
            (self.ledger.balance(Account::Compaction), self.ledger.headroom_bytes());
        let is_behind = backlog > if self.behind.is_empty() { headroom } else { headroom / 2 };
        let Some(speed) = self.speed(now).filter(|_| is_behind) else {
            self.behind.clear();
            return Vec::new();
        };
        let is_limited = |it: &&&Replica| {
            it.ready_bytes > 0 || (it.blocked_bytes == 0 && self.behind.contains(&it.group))
        };
        let limited = Vec::from_iter(replicas.iter().filter(is_limited));
        self.behind = limited.iter().map(|it| it.group).collect();
        let rate = headroom as f64 / (backlog as f64 / speed).min(SOON.as_secs_f64());
        // An even share spares a light producer whose partition only waits behind a busy one.
        let even = 1.0 / self.ledger.balance(Account::Replicas).max(1) as f64;
        let share = |replica: &Replica| even.max(replica.ready_bytes as f64 / backlog as f64);
        limited.into_iter().map(|it| (it.group, rate * share(it))).collect()
    }

    /// The bytes of backlog that all shards compact in a second; `None` if compaction does not run.
    fn speed(&mut self, now: Instant) -> Option<f64> {
        let read_bytes = self.ledger.compaction_read_bytes();
        self.progress.push_back((now, read_bytes));
        while self
            .progress
            .get(1)
            .is_some_and(|(at, bytes)| *bytes == self.progress[0].1 || *at + SPEED_WINDOW <= now)
        {
            self.progress.pop_front();
        }
        let (since, before) = self.progress[0];
        // A compaction pass reads each dirty byte twice: for its key, and for the copy.
        (read_bytes > before)
            .then(|| (read_bytes - before) as f64 / 2.0 / (now - since).as_secs_f64())
    }
}
