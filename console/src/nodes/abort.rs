//! Has the coordinator of a transaction abort it.
//!
//! The asking node has checked the ACLs. The coordinator compares the start and decides in one
//! step, so a late request hits no later transaction, and a refused one fences nobody.

use std::time::Duration;

use net::ErrorCode;

use super::{Kind, NodeRequest};
use crate::error::{Error, Result};
use crate::Console;

#[derive(Clone, prost::Message)]
pub(crate) struct Abort {
    #[prost(string, tag = 1)]
    pub id: String,
    /// Without it, whichever transaction is open.
    #[prost(int64, optional, tag = 2)]
    pub started_ms: Option<i64>,
}

impl NodeRequest for Abort {
    const KIND: Kind = Kind::Abort;
    const TIMEOUT: Duration = Duration::from_secs(10);
    type Response = ();

    async fn respond(self, console: &Console) -> Result<()> {
        let aborting = shards::api::transactions::abort(&console.broker, &self.id, self.started_ms);
        let outcome = console.shard().timeout(Self::TIMEOUT, aborting).await;
        outcome.unwrap_or(Err(ErrorCode::RequestTimedOut)).map_err(|code| match code {
            ErrorCode::InvalidTxnState => {
                let text = "The transaction is not open any more, so nothing was aborted.";
                Error::new(409, code.name(), text)
            }
            _ => code.into(),
        })
    }
}
