//! Transfers a group's leadership to another replica, and reports the outcome.
//!
//! raft-rs lets the other replica catch up, refuses proposals meanwhile, and gives up after an
//! election timeout. The outcome is known when a replica leads a later term.

use raft_rs::StateRole;
use rt::local::oneshot::{Receiver, Sender};
use wal::{ReplicaId, Term};

use super::Group;
use crate::driver::effects::{Effects, Response};
use crate::driver::TransferError;

/// A transfer in progress.
pub(super) struct Transfer {
    to: ReplicaId,
    term: Term,
    told: Sender<Result<(), TransferError>>,
}

impl Group {
    /// Starts a transfer.
    pub(crate) fn transfer_leader(
        &mut self,
        to: ReplicaId,
    ) -> Result<Receiver<Result<(), TransferError>>, TransferError> {
        if self.transfer.is_some() {
            return Err(TransferError::UnderWay);
        }
        self.check_leads()?;
        if !self.membership().voters.contains(&to.0) {
            return Err(TransferError::NoVoter(to));
        }
        let (told, outcome) = rt::oneshot();
        if to == self.owner.replica {
            let _ = told.send(Ok(()));
            return Ok(outcome);
        }
        self.raw.transfer_leader(to.0);
        self.transfer = Some(Transfer { to, term: self.announced.term, told });
        Ok(outcome)
    }

    /// Reports the outcome of a transfer to its caller, if it is known.
    pub(super) fn end_transfer(&mut self, effects: &mut Effects) {
        let Some(Transfer { to, term, .. }) = &self.transfer else { return };
        let raft = &self.raw.raft;
        let outcome = if raft.state == StateRole::Leader && raft.term == term.0 {
            if raft.lead_transferee.is_some() {
                return;
            }
            Err(TransferError::TimedOut)
        } else {
            match self.announced.leader.filter(|_| self.announced.term > *term) {
                Some(leader) if leader == *to => Ok(()),
                Some(leader) => Err(TransferError::AnotherLeads(leader)),
                None => return,
            }
        };
        let transfer = self.transfer.take();
        effects
            .responses
            .extend(transfer.map(|transfer| Response::Transfer(transfer.told, outcome)));
    }
}
