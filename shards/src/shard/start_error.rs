//! The reasons for which a shard does not start, each with what the operator can do.

use std::fmt::Display;

use thiserror::Error;
use wal::Corruption;

use crate::shard::controller::rebuild::is_disk_corruption;
use crate::shard::controller::ControllerError;
use crate::shard::nodes::{replacement, Nodes};

/// Why a shard did not start.
#[derive(Debug, Error)]
pub enum StartError {
    #[error(transparent)]
    Metadata(#[from] ControllerError),
    #[error(
        "the metadata log is missing from the data directory of a node that belongs to a cluster; if its other \
         nodes serve, keep this directory and start the node with an empty one. A single node needs \
         `chronik-server repair`, or its directory from a backup"
    )]
    MetadataMissing,
    #[error("the metadata log is damaged: {corruption}; {remedy}")]
    MetadataCorrupt { corruption: String, remedy: String },
    #[error("{0}")]
    Log(String),
}

impl StartError {
    /// The replica of `__meta` is corrupt.
    pub(super) fn metadata_corrupt(corruption: &dyn Display, nodes: &Nodes) -> StartError {
        StartError::with_remedy(corruption, true, nodes)
    }

    /// The write-ahead log has fenced the replica, which is corrupt or comes from a copy.
    pub(super) fn metadata_fenced(corruption: &Corruption, nodes: &Nodes) -> StartError {
        StartError::with_remedy(corruption, is_disk_corruption(corruption), nodes)
    }

    fn with_remedy(corruption: &dyn Display, is_corrupt: bool, nodes: &Nodes) -> StartError {
        let remedy = match nodes.network() {
            Some(_) if is_corrupt => "start the other nodes, and then this one with heal.refill_replicas = true: it \
                                      fetches the metadata from them, and keeps its partitions. If they are lost for \
                                      good, start a node with `--force-bootstrap`"
                .to_owned(),
            Some(_) => format!(
                "if the original of this data directory still exists, start that instead. Otherwise, if the other nodes \
                 serve, {}. If none of them does, start one with `--force-bootstrap`",
                replacement(nodes.own())
            ),
            None => {
                "run `chronik-server repair`, or restore the data directory from a backup".to_owned()
            }
        };
        StartError::MetadataCorrupt { corruption: corruption.to_string(), remedy }
    }
}
