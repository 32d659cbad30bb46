//! Keeps nodes without the strict security profile out of a strict cluster.
//!
//! A member of such a cluster tells a new node [`REASON`]. If that node is strict, it asks again with
//! [`MARK`] before its question. So no older release ever gets a question that it cannot read.

use std::io;

use bytes::Bytes;
use shards::metadata::policy::Strictness;
use shards::Broker;

use crate::StartError;

/// A new node compares this text, so it must stay as it is.
pub const REASON: &str =
    "the cluster is strict, and this node is not: set security_profile = \"strict\", \
                          or run `chronik-server security profile --relax`";
/// No message of the founding begins with this.
pub const MARK: &[u8] = b"\xffstrict\xff";

/// The cause of a [`StartError::Port`] that is a mistake in the settings.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("{REASON}")]
pub struct NotStrict;

impl NotStrict {
    pub fn is_in(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<NotStrict>())
    }
}

pub fn is_demanded(broker: &Broker) -> bool {
    broker.controller().image().policy().strictness == Strictness::Strict
}

/// Fails if this node must not open its ports.
pub fn check(broker: &Broker) -> Result<(), StartError> {
    match is_demanded(broker) && !broker.profile().fits_strict_cluster {
        true => Err(StartError::Port(io::Error::other(NotStrict))),
        false => Ok(()),
    }
}

pub fn marked(question: Bytes, is_marked: bool) -> Bytes {
    if is_marked {
        [MARK, &question].concat().into()
    } else {
        question
    }
}
