//! The backlog of the work that returns disk space, and the debt with which it asks the scheduler.
//!
//! Each data directory has one [`Ledger`], which all shards share, because they share its free space.
//! A debt follows from the ledger alone. Filling has limits that stop its backlog from growing, so
//! its debt is derived with those (`shards/src/shard/replicas/keeping.rs`). Nothing here does I/O.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};

use rt::Shard;

/// Work without a backlog gets about a sixth of the disk's time beside producers.
const LEAST: f64 = 0.25;
/// Work that is late gets all of that time, but a commit still waits for only one short operation.
/// Only a lack of space justifies more.
const LATE: f64 = 0.5;
/// Freeing a byte takes a disk at most this part of the time of writing it.
pub(super) const FREEING_SPEEDUP: u64 = 4;

/// What a [`Ledger`] counts, in bytes unless stated.
#[derive(Clone, Copy)]
pub enum Account {
    /// Segments that are due for compaction, and that nothing blocks.
    Compaction,
    /// The part of those that has arrived while compaction was working on the rest.
    Overdue,
    /// The number of replicas that have such segments.
    Replicas,
    /// Segments that would be due, but wait for a transaction, a replica, the backup or a repair.
    Blocked,
    /// Deleted files that are still to be freed.
    Freeing,
}

pub struct Ledger {
    accounts: [AtomicU64; 5],
    /// The free space above the reserve; unlimited until it has been measured.
    headroom_bytes: AtomicU64,
    compaction_read_bytes: AtomicU64,
}

/// One party's part of an account. Dropping it takes that part out.
pub struct Owed {
    ledger: Arc<Ledger>,
    account: Account,
    amount: u64,
}

impl Ledger {
    /// The ledgers of the node's first `disks` data directories.
    pub(super) fn of_node(shard: &Shard, disks: usize) -> Vec<Arc<Ledger>> {
        let shared = shard.common(Arc::<Mutex<Vec<Arc<Ledger>>>>::default);
        let mut all = shared.lock().unwrap_or_else(PoisonError::into_inner);
        let missing = all.len()..disks;
        all.extend(missing.map(|_| Ledger::new()));
        all[..disks].to_vec()
    }

    fn new() -> Arc<Ledger> {
        let (accounts, compaction_read_bytes) = Default::default();
        Arc::new(Ledger { accounts, headroom_bytes: u64::MAX.into(), compaction_read_bytes })
    }

    pub fn owe(self: &Arc<Self>, account: Account, amount: u64) -> Owed {
        let mut owed = Owed { ledger: Arc::clone(self), account, amount: 0 };
        owed.set(amount);
        owed
    }

    pub fn balance(&self, account: Account) -> u64 {
        self.accounts[account as usize].load(Relaxed)
    }

    pub fn note_headroom(&self, bytes: u64) {
        self.headroom_bytes.store(bytes, Relaxed);
    }

    pub fn headroom_bytes(&self) -> u64 {
        self.headroom_bytes.load(Relaxed)
    }

    pub(crate) fn note_compaction_read(&self, bytes: u64) {
        self.compaction_read_bytes.fetch_add(bytes, Relaxed);
    }

    /// What compaction has read from this directory since the start.
    pub fn compaction_read_bytes(&self) -> u64 {
        self.compaction_read_bytes.load(Relaxed)
    }

    /// Compaction is late once its backlog has doubled while it ran. `lateness`, from 0 to 1, is
    /// that of the asking compaction pass by its age.
    pub(crate) fn compaction_debt(&self, lateness: f64) -> f64 {
        let backlog = self.balance(Account::Compaction);
        let growth = 2.0 * self.balance(Account::Overdue) as f64 / backlog.max(1) as f64;
        late_debt(lateness.max(growth)).max(self.debt_for_space(backlog))
    }

    /// Compaction returns space only by freeing files, so that is as urgent as compaction is.
    pub(super) fn freeing_debt(&self) -> f64 {
        let backlog = self.balance(Account::Freeing) / FREEING_SPEEDUP;
        self.debt_for_space(backlog).max(self.compaction_debt(0.0))
    }

    /// Whether a backlog of this size needs more of the disk than lateness would give it.
    pub fn is_pressing(&self, backlog_bytes: u64) -> bool {
        self.debt_for_space(backlog_bytes) > LATE
    }

    /// It passes [`LATE`] when the backlog is a third of the headroom, and is 1 when they are equal. A
    /// steeper rise would cost producers latency on disks that are far from full.
    fn debt_for_space(&self, backlog_bytes: u64) -> f64 {
        let pressure = backlog_bytes as f64 / self.headroom_bytes().max(1) as f64;
        LEAST + (1.0 - LEAST) * pressure.min(1.0)
    }
}

/// The debt of work that is late, from 0 for not at all to 1.
pub(crate) fn late_debt(lateness: f64) -> f64 {
    LEAST + (LATE - LEAST) * lateness.min(1.0)
}

impl Owed {
    pub fn set(&mut self, amount: u64) {
        let before = std::mem::replace(&mut self.amount, amount);
        let account = &self.ledger.accounts[self.account as usize];
        let balance = account.fetch_add(amount.wrapping_sub(before), Relaxed);
        assert!(balance >= before, "an account holds each of its parts");
    }
}

impl Drop for Owed {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debts_follow_the_backlog_of_all_shards_and_the_headroom() {
        let ledger = Ledger::new();
        let debts = || [ledger.compaction_debt(0.0), ledger.freeing_debt()];
        let [first, second] = [100, 200].map(|bytes| ledger.owe(Account::Compaction, bytes));
        let _blocked = ledger.owe(Account::Blocked, 1 << 40);
        assert_eq!(debts(), [0.25; 2], "there is room");
        let overdue = ledger.owe(Account::Overdue, 200);
        assert_eq!(debts(), [0.5; 2], "lateness alone delays no producer further");
        ledger.note_headroom(300);
        assert_eq!(debts(), [1.0; 2]);
        drop((first, second, overdue));
        assert_eq!(debts(), [0.25; 2]);
        let _deleted = ledger.owe(Account::Freeing, 600);
        assert_eq!(debts(), [0.25, 0.625]);
    }
}
