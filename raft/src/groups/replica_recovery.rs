//! What the groups of a shard offer for replicas that are reassigned, re-replicated or recovered.

use std::collections::BTreeSet;

use wal::{GroupId, Owner, ReplicaId, Term};

use super::Groups;

impl Groups {
    /// See [`crate::driver::Driver::enable_term_nonces`].
    pub fn enable_term_nonces(&self) {
        self.inner.driver.borrow_mut().enable_term_nonces();
    }

    /// See [`crate::driver::Driver::rule_alone`].
    pub fn rule_alone(&self, owner: Owner, term: Term) {
        self.inner.driver.borrow_mut().rule_alone(owner, term);
        self.wake();
    }

    /// See [`crate::driver::Driver::release`].
    pub fn release(&self, owner: Owner) {
        self.inner.driver.borrow_mut().release(owner);
        self.wake();
    }

    /// See [`crate::driver::Driver::is_current`].
    pub fn is_current(&self, group: GroupId, follower: ReplicaId) -> bool {
        self.inner.driver.borrow().is_current(group, follower)
    }

    /// See [`crate::driver::Driver::standing`].
    pub fn standing(&self, group: GroupId) -> Option<(Term, Option<&'static str>)> {
        self.inner.driver.borrow().standing(group)
    }

    /// Gives these groups a shared budget of `bytes` for reads from their archives, until the next call with this key.
    pub fn limit_reads(&self, key: u32, groups: BTreeSet<GroupId>, bytes: u64) {
        self.inner.driver.borrow_mut().limit_reads(key, groups, bytes);
        self.wake();
    }

    /// Adds to one of those budgets, which keeps its groups and its unused bytes.
    pub fn raise_read_budget(&self, key: u32, bytes: u64) {
        self.inner.driver.borrow_mut().raise_read_budget(key, bytes);
        self.wake();
    }

    /// What the budgets of a group let it read now; `u64::MAX` without a limit.
    pub fn read_budget(&self, group: GroupId) -> u64 {
        self.inner.driver.borrow().allowed_bytes(group)
    }

    /// Counts bytes that a follower has got beside the entries, as part of a snapshot.
    pub fn charge_read_budgets(&self, group: GroupId, bytes: u64) {
        self.inner.driver.borrow_mut().charge_budgets(group, bytes);
    }
}
