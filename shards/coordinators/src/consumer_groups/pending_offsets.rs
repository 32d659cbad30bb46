//! Offsets that belong to open transactions (KIP-447). Part of the coordinator; pure.
//!
//! Of the committed records of a key, the last one in the log counts, as it does for compaction. So a
//! plain commit or a tombstone drops all pending offsets of its key, and a transaction that commits
//! drops those that were written before its own.

use net::builder::Marker;

use super::coordinator::{check_group_id, Coordinator};
use super::offsets::checked_offset;
use super::records::{OffsetKey, Record};
use super::types::*;

impl Coordinator {
    /// Checks a TxnOffsetCommit without changing anything. Returns the record or the error of each offset.
    pub(crate) fn check_pending(
        &self,
        now: Now,
        topics: &TopicIds,
        request: Commit,
    ) -> Result<Vec<Result<Record, GroupError>>, GroupError> {
        check_group_id(&request.group)?;
        self.reject_share_group(&request.group)?;
        let is_member = request.generation >= 0
            || !request.member_id.is_empty()
            || request.instance_id.is_some();
        let allowed = match self.groups.get(request.group.as_str()) {
            None if request.generation >= 0 => Err(GroupError::GroupIdNotFound),
            Some(group) if is_member => group.check_committer(topics, &request),
            _ => Ok(()),
        };
        allowed?;
        self.check_capacity_for_commit(&request, true)?;
        let record = |offset: CommittedOffset| {
            let value = checked_offset(&self.config, now, topics, &offset)?;
            let key = OffsetKey {
                group: request.group.clone(),
                topic: offset.topic,
                partition: offset.partition,
            };
            Ok(Record::Offset(key, Some(value)))
        };
        Ok(request.offsets.into_iter().map(record).collect())
    }

    /// The log has this record in a transactional batch.
    pub(crate) fn add_pending(&mut self, producer_id: i64, record: Record) {
        let Record::Offset(key, Some(value)) = record else { return };
        let pending = self
            .group_or_new(&key.group)
            .pending_offsets
            .entry((key.topic.clone(), key.partition))
            .or_default();
        pending.retain(|(producer, _)| *producer != producer_id);
        pending.push((producer_id, value));
        self.touched.insert(key.group.as_str().into(), true);
        self.open_transactions.entry(producer_id).or_default().insert(key);
    }

    /// The log has a marker of this producer.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, marker: Marker) {
        for OffsetKey { group: id, topic, partition } in
            self.open_transactions.remove(&producer_id).unwrap_or_default()
        {
            let (Some(group), key) = (self.groups.get_mut(id.as_str()), (topic, partition)) else {
                continue;
            };
            let mut pending = group.pending_offsets.remove(&key).unwrap_or_default();
            if let Some(at) = pending.iter().position(|(producer, _)| *producer == producer_id) {
                let (_, value) = pending.remove(at);
                if marker == Marker::Commit {
                    pending.drain(..at);
                    group.set_offset(key.0.clone(), partition, value);
                }
            }
            if !pending.is_empty() {
                group.pending_offsets.insert(key, pending);
            }
            self.touched.insert(group.id.clone(), true);
            self.drop_if_vacant(&id);
        }
    }
}
