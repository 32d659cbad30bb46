//! Asks the consoles of other nodes for the positions of partitions. On shard 0.
//!
//! Unlike the broker's own RPC, this one tells why a position is missing.

use std::time::Duration;

use shards::metadata::{GroupId, NodeId};
use shards::shard::positions::{self, Positions};
pub(crate) use shards::shard::positions::{AboutOffsets, Asked, Position};

use crate::error::{Error, Result};
use crate::nodes::{self, Kind, NodeRequest};
use crate::Console;

/// How long a page waits for ages that need the bucket, or many reads.
pub(crate) const PAGE_TIMEOUT: Duration = Duration::from_millis(500);

/// The responses in the order of the requests, and why some are missing.
pub(crate) type Found = (Vec<Option<Position>>, Vec<Error>);

pub(crate) async fn at_leaders(console: &Console, asked: &[Asked]) -> Found {
    at(console, asked, |group| nodes::leader(&console.broker, group)).await
}

pub(crate) async fn with_ages(
    console: &Console,
    asked: &[Asked],
    timeout: Duration,
) -> Vec<Option<Position>> {
    let ask = async |asked: Vec<Asked>| at_leaders(console, &asked).await.0;
    positions::with_ages(console.shard(), asked, timeout, ask).await
}

pub(crate) async fn at(
    console: &Console,
    asked: &[Asked],
    node_of: impl Fn(GroupId) -> Option<NodeId>,
) -> Found {
    let ask = async |node, request| nodes::ask(console, node, request).await;
    positions::gather(console.shard(), asked, node_of, ask).await
}

impl NodeRequest for AboutOffsets {
    const KIND: Kind = Kind::Offsets;
    type Response = Positions;

    fn is_bulky(&self) -> bool {
        false
    }

    async fn respond(self, console: &Console) -> Result<Positions> {
        Ok(self.look_up(&console.broker).await)
    }
}
