//! The reasons for which a shard does not start, each with what the operator can do.

use thiserror::Error;

use crate::shard::controller::ControllerError;
use crate::shard::nodes::{replacement, Nodes};

/// Why a shard did not start.
#[derive(Debug, Error)]
pub enum StartError {
    #[error(transparent)]
    Metadata(#[from] ControllerError),
    #[error(
        "the metadata log is missing from the data folder of a node that belongs to a cluster; run \
         `chronik-server repair`, or restore the folder from a backup"
    )]
    MetadataMissing,
    #[error("the metadata log is damaged: {damage}; {remedy}")]
    MetadataDamaged { damage: String, remedy: String },
    #[error("{0}")]
    Log(String),
}

impl StartError {
    pub(super) fn metadata_damaged(damage: &dyn std::fmt::Display, nodes: &Nodes) -> StartError {
        let remedy = match nodes.network() {
            Some(_) => format!(
                "if the other nodes serve, {}. If none of them does, start one with `--force-bootstrap`",
                replacement(nodes.own())
            ),
            None => {
                "run `chronik-server repair`, or restore the data folder from a backup".to_owned()
            }
        };
        StartError::MetadataDamaged { damage: damage.to_string(), remedy }
    }
}
