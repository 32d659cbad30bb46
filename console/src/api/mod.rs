//! The operations of `/api/v1`, a file or directory for each page of the console. On shard 0.
//!
//! An operation has no state: it reads its call, asks the broker or the snapshot, and writes JSON.

mod cluster;
mod diagnosis;
mod groups;
mod paging;
pub(crate) mod records;
pub(crate) mod routes;
mod schemas;
mod security;
mod session;
mod topic_changes;
mod topics;
mod transactions;

use std::ops::Deref;

use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::access::{Identity, Visitor};
use crate::error::{Error, Result};
use crate::http::json::parse;
use crate::http::query::Query;
use crate::kafka::Client;

/// A request that has been read.
pub(crate) struct Input {
    pub visitor: Visitor,
    /// None only on the paths that need no sign-in.
    pub identity: Option<Identity>,
    /// From the path.
    pub name: String,
    pub query: Query,
    pub body: Bytes,
}

/// A request of somebody who may use the interface.
pub(crate) struct Call {
    client: Client,
    /// By which the caller has reached this node.
    host: Option<String>,
    name: String,
    query: Query,
    body: Bytes,
}

impl Deref for Call {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Call {
    /// A long body would block the shard, so another thread reads it.
    async fn json<T: DeserializeOwned + Send + 'static>(&self) -> Result<T> {
        let body = self.body.clone();
        self.console.aside(move || parse(&body)).await?
    }

    /// For a change that no Kafka handler audits. Its outcome is not known yet.
    fn note_change(&self, mut event: net::audit::Event) {
        event.details["confirmed"] = false.into();
        net::audit::record(net::audit::Kind::Change, || event.by(&self.context));
    }

    /// A deletion asks for the name.
    fn confirm(&self) -> Result<()> {
        match self.query.text("confirm") == Some(&self.name) {
            true => Ok(()),
            false => Err(Error::invalid("Nothing was changed. Repeat the name as ?confirm=NAME.")),
        }
    }
}
