//! The progress of `replay --new`, stored as the committed offsets of a consumer group.
//!
//! Each pair of a share group and a source topic has its own consumer group, because they may
//! share a dead-letter topic. The offsets only advance, and only past letters that are handled.

use admin::groups::{self, coordinator, Committed, Coordinated};
use admin::offsets::Offsets;
use client::with_retries;

use super::log::Log;
use crate::failure::Failure;

pub(super) struct Mark {
    group: String,
    /// The first offset that is not handled, in each partition of the dead-letter topic.
    pub offsets: Offsets,
}

impl Mark {
    pub(super) async fn load(log: &Log, share_group: &str, topic: &str) -> Result<Mark, Failure> {
        let (session, group) = (&log.metadata.session, format!("{share_group}.replay.{topic}"));
        let attempt = async || {
            let node = coordinator(session, Coordinated::Group, &group).await?;
            groups::committed(session, node, &group).await
        };
        let stored = with_retries(session, attempt).await?.remove(&log.topic).unwrap_or_default();
        let offsets = log.bounds.iter().map(|(number, bounds)| {
            let offset = stored.get(number).copied().unwrap_or(0);
            (*number, offset.max(bounds.readable.start))
        });
        Ok(Mark { group, offsets: offsets.collect() })
    }

    pub(super) async fn advance(&mut self, log: &Log, passed: Offsets) -> Result<(), Failure> {
        for (number, offset) in passed {
            self.offsets.entry(number).and_modify(|it| *it = offset.max(*it));
        }
        let session = &log.metadata.session;
        let offsets = Committed::from([(log.topic.clone(), self.offsets.clone())]);
        let attempt = async || {
            let node = coordinator(session, Coordinated::Group, &self.group).await?;
            groups::commit(session, node, &self.group, &offsets).await?.into_iter().collect()
        };
        Ok(with_retries(session, attempt).await?)
    }
}
