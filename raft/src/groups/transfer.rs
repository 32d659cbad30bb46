//! Starts a leadership transfer, and lets the caller await its outcome.
//!
//! The transfer never depends on the future. It runs on the shard of its [`Groups`].

use std::future::Future;
use std::pin::Pin;
use std::task::{ready, Context, Poll};

use rt::local::oneshot::Receiver;
use wal::{GroupId, ReplicaId};

use super::Groups;
use crate::driver::{ProposeError, TransferError};

/// Resolves when the other replica leads, or when the transfer has failed. Dropping it does not
/// cancel the transfer.
pub struct TransferOutcome(Receiver<Result<(), TransferError>>);

impl Groups {
    /// Starts to transfer the leadership of a group to another replica.
    pub fn transfer_leader(&self, group: GroupId, to: ReplicaId) -> TransferOutcome {
        TransferOutcome(self.start_transfer(group, to).unwrap_or_else(|error| {
            let (sender, outcome) = rt::oneshot();
            let _ = sender.send(Err(error));
            outcome
        }))
    }

    fn start_transfer(
        &self,
        group: GroupId,
        to: ReplicaId,
    ) -> Result<Receiver<Result<(), TransferError>>, TransferError> {
        self.inner.check_open()?;
        let outcome = self.inner.driver.borrow_mut().transfer_leader(group, to)?;
        self.wake();
        Ok(outcome)
    }
}

impl Future for TransferOutcome {
    type Output = Result<(), TransferError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let outcome = ready!(Pin::new(&mut self.0).poll(context));
        // The sender is dropped if the replica is removed or the groups end.
        Poll::Ready(outcome.unwrap_or(Err(TransferError::Refused(ProposeError::Closed))))
    }
}
