//! Brings committed offsets back: reads the batches of the old `__consumer_offsets`, and commits what they add up to.
//!
//! Members and generations are not restored, so consumers join anew. Offsets of open transactions are left out.

use std::collections::BTreeMap;

use backup::Catalog;
use coordinators::consumer_groups::records::{OffsetKey, OffsetValue, Record};
use coordinators::consumer_groups::types::{Commit, CommittedOffset, GroupError};
use metadata::Restore;
use net::batch::Batch;
use net::builder::Marker;
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::DecompressedRecords;

use crate::shard::Broker;

/// The offsets of one commit.
const COMMITTED_AT_ONCE: usize = 100;

/// The offsets of one partition of the old topic. Of the committed records of a key, the last one in the log counts.
#[derive(Default)]
pub(super) struct Offsets {
    /// With the place of the record in the log.
    committed: BTreeMap<OffsetKey, (i64, Option<OffsetValue>)>,
    /// By producer.
    pending: BTreeMap<i64, Vec<(OffsetKey, i64, Option<OffsetValue>)>>,
}

impl Offsets {
    /// As a coordinator does, it skips what it cannot decode.
    pub fn replay(&mut self, batch: &Batch) {
        let producer = batch.header.producer_id;
        if batch.header.is_control() {
            let pending = self.pending.remove(&producer).unwrap_or_default();
            if matches!(Marker::read(&batch.header, &batch.bytes), Some((Marker::Commit, _))) {
                pending.into_iter().for_each(|(key, place, value)| self.set(key, place, value));
            }
            return;
        }
        let Ok(records) = DecompressedRecords::new(batch, DECOMPRESSED_MAX_BYTES) else { return };
        for record in records.iter().flatten() {
            match Record::decode(record.key.unwrap_or_default(), record.value) {
                Ok(Record::Offset(key, value)) if batch.header.is_transactional() => {
                    self.pending.entry(producer).or_default().push((key, record.offset, value));
                }
                Ok(Record::Offset(key, value)) => self.set(key, record.offset, value),
                _ => {}
            }
        }
    }

    /// The markers of the open transactions may be among records that are lost.
    pub fn forget_pending(&mut self) {
        self.pending.clear();
    }

    fn set(&mut self, key: OffsetKey, place: i64, value: Option<OffsetValue>) {
        if self.committed.get(&key).is_none_or(|(known, _)| *known < place) {
            self.committed.insert(key, (place, value));
        }
    }

    /// The offsets that a restore brings back, by group. One beyond the end of its partition is lowered.
    pub fn restored(
        &self,
        restore: &Restore,
        source: &Catalog,
        notes: &mut Vec<String>,
    ) -> BTreeMap<&str, Vec<CommittedOffset>> {
        let by_name: BTreeMap<&str, _> =
            source.topics.iter().map(|(id, topic)| (&*topic.name, *id)).collect();
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (OffsetKey { group, topic, partition }, (_, value)) in &self.committed {
            let Some((value, id)) = value.as_ref().zip(by_name.get(&**topic)) else { continue };
            let state = source
                .partition((*id, *partition))
                .filter(|_| value.topic_id.is_nil() || value.topic_id == id.0);
            let (name, end) = match (&restore.topic, state) {
                (None, Some(state)) => (topic, state.end),
                (Some(one), Some(state)) if one.source == *id => (&one.name, state.end),
                _ => continue,
            };
            if value.offset > end {
                notes.push(format!("the offset of group {group:?} in {name}-{partition} is lowered from {} to {end}", value.offset));
            }
            groups.entry(&**group).or_default().push(CommittedOffset {
                topic: name.clone(),
                topic_id: None,
                partition: *partition,
                offset: value.offset.min(end),
                // Restored records may have other epochs.
                leader_epoch: -1,
                metadata: Some(value.metadata.clone()),
            });
        }
        groups
    }
}

/// Commits the offsets of a group as long as `goes_on`. False if that must be tried again.
pub(super) async fn commit(
    broker: &Broker,
    partition: i32,
    (group, offsets): (&str, &[CommittedOffset]),
    goes_on: impl Fn() -> bool,
    notes: &mut Vec<String>,
) -> bool {
    for some in offsets.chunks(COMMITTED_AT_ONCE) {
        if !goes_on() {
            return false;
        }
        let request = Commit {
            group: group.to_owned(),
            generation: -1,
            member_id: String::new(),
            instance_id: None,
            retention_ms: None,
            knows_group_id_not_found: true,
            offsets: some.to_vec(),
        };
        let outcome = broker.coordinators().commit(partition, request).await;
        let why = match outcome.and_then(|each| each.into_iter().collect::<Result<(), _>>()) {
            Ok(()) => continue,
            Err(
                GroupError::NotCoordinator
                | GroupError::CoordinatorLoadInProgress
                | GroupError::CoordinatorNotAvailable,
            ) => return false,
            Err(GroupError::UnknownMemberId) => "it has members".to_owned(),
            Err(error) => format!("{error:?}"),
        };
        notes.push(format!("group {group:?} does not get all its offsets back: {why}"));
    }
    true
}
