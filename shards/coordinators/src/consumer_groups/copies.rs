//! Committed offsets that a link copies from another cluster. Part of the coordinator; pure.
//!
//! A copy never replaces what a client has committed here, so a group that has moved is not set back.

use super::coordinator::Coordinator;
use super::records::OffsetValue;
use super::types::{Commit, CommittedOffset, GroupError, Now, TopicIds};

/// The stored leader epoch of a copy. Clients see -1, because the source's epochs mean nothing here.
const COPIED: i32 = i32::MIN;
/// An unchanged copy is written again after this time, or after half the retention, so that it does not expire.
const REFRESH_MS: i64 = 24 * 3_600_000;

pub struct CopiedOffset {
    pub offset: CommittedOffset,
    /// An offset that was committed here before this time is replaced too. Unless it is 0, the start offset of a share
    /// group is raised, whoever has set it.
    pub replaces_before_ms: i64,
}

impl Coordinator {
    /// Returns false if the group is in use here: it has members, or has committed one of these offsets itself.
    pub(crate) fn copy_offsets(
        &mut self,
        now: Now,
        topics: &TopicIds,
        group: String,
        copies: Vec<CopiedOffset>,
    ) -> Result<bool, GroupError> {
        let known = self.groups.get(group.as_str());
        if known.is_some_and(|group| !group.is_empty()) {
            return Ok(false);
        }
        let refresh_ms = REFRESH_MS.min(self.config.offsets_retention_ms / 2);
        let (mut offsets, mut is_unused) = (Vec::new(), true);
        for CopiedOffset { offset: new, replaces_before_ms } in copies {
            let old = known.and_then(|group| group.offsets.get(&new.topic)?.get(&new.partition));
            let is_taken = match old.filter(|old| old.is_of(topics(&new.topic))) {
                None => true,
                Some(old) if old.leader_epoch == COPIED => {
                    (old.offset, old.metadata.as_str())
                        != (new.offset, new.metadata.as_deref().unwrap_or(""))
                        || now.wall_ms.saturating_sub(old.commit_timestamp) >= refresh_ms
                }
                Some(old) => {
                    is_unused &= old.commit_timestamp < replaces_before_ms;
                    old.commit_timestamp < replaces_before_ms
                }
            };
            offsets.extend(is_taken.then_some(CommittedOffset { leader_epoch: COPIED, ..new }));
        }
        if offsets.is_empty() {
            return Ok(is_unused);
        }
        let request = Commit {
            group,
            generation: -1,
            member_id: String::new(),
            instance_id: None,
            retention_ms: None,
            knows_group_id_not_found: true,
            offsets,
        };
        self.commit(now, topics, request)?
            .into_iter()
            .collect::<Result<(), _>>()
            .map(|()| is_unused)
    }
}

impl OffsetValue {
    /// The value as clients see it.
    pub(super) fn shown(&self) -> OffsetValue {
        let leader_epoch = if self.leader_epoch == COPIED { -1 } else { self.leader_epoch };
        OffsetValue { leader_epoch, ..self.clone() }
    }
}
