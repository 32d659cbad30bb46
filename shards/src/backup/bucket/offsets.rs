//! Brings committed offsets back: reads the batches of the old `__consumer_offsets`, and commits what they add up to.
//!
//! Members and generations are not restored, so consumers join anew. Offsets of open transactions are left out.
//! A share group gets its windows back, so it does not deliver finished records again.

use std::collections::BTreeMap;

use backup::Catalog;
use coordinators::consumer_groups::consumer_protocol::PartitionId;
use coordinators::consumer_groups::records::{OffsetKey, OffsetValue, Record};
use coordinators::consumer_groups::share_protocol::change_records::ChangeRecord;
use coordinators::consumer_groups::share_protocol::changes::StoredWindow;
use coordinators::consumer_groups::share_protocol::records::ShareRecord;
use coordinators::consumer_groups::share_protocol::Window;
use coordinators::consumer_groups::types::{Commit, CommittedOffset, GroupError};
use coordinators::{by_topic, follows_recovery};
use log::repair::may_hide_markers;
use metadata::{Restore, TopicId, QUEUES_LEVEL};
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
    /// By producer, the leader epoch of a repair's placeholder that may stand for its marker.
    interrupted: BTreeMap<i64, i32>,
    /// By share group. They are never part of a transaction.
    windows: BTreeMap<(String, PartitionId), StoredWindow>,
}

/// What one group gets back.
pub(super) enum Restored {
    Offsets(Vec<CommittedOffset>),
    /// Each with its topic and partition.
    Windows(Vec<(String, (i32, Window))>),
}

impl Offsets {
    /// As a coordinator does, it skips what it cannot decode.
    pub(crate) fn replay(&mut self, batch: &Batch) {
        let (producer, epoch) = (batch.header.producer_id, batch.header.partition_leader_epoch);
        if may_hide_markers(&batch.header) {
            return self.interrupted.extend(self.pending.keys().map(|producer| (*producer, epoch)));
        }
        // After the repair, the leader has asked the coordinator. An earlier batch may be of the next transaction.
        if self.interrupted.remove(&producer).is_some_and(|lost| !follows_recovery(lost, epoch)) {
            self.pending.remove(&producer);
        }
        if batch.header.is_control() {
            let pending = self.pending.remove(&producer).unwrap_or_default();
            if matches!(Marker::read(&batch.header, &batch.bytes), Some((Marker::Commit, _))) {
                pending.into_iter().for_each(|(key, place, value)| self.set(key, place, value));
            }
            return;
        }
        let Ok(records) = DecompressedRecords::new(batch, DECOMPRESSED_MAX_BYTES) else { return };
        for record in records.iter().flatten() {
            let key = record.key.unwrap_or_default();
            self.replay_window(key, record.value);
            match Record::decode(key, record.value) {
                Ok(Record::Offset(key, value)) if batch.header.is_transactional() => {
                    self.pending.entry(producer).or_default().push((key, record.offset, value));
                }
                Ok(Record::Offset(key, value)) => self.set(key, record.offset, value),
                _ => {}
            }
        }
    }

    fn replay_window(&mut self, key: &[u8], value: Option<&[u8]>) {
        if let Ok((group, ShareRecord::Window(partition, it))) = ShareRecord::decode(key, value) {
            match it {
                Some(it) => self.windows.insert((group, partition), StoredWindow::new(it)),
                None => self.windows.remove(&(group, partition)),
            };
        } else if let Ok((group, record)) = ChangeRecord::decode(key, value) {
            let window = self.windows.get_mut(&(group, record.partition));
            window.zip(record.change).map(|(window, change)| window.apply(change));
        }
    }

    /// The markers of the open transactions may be among records that are lost.
    pub(crate) fn forget_pending(&mut self) {
        self.pending.clear();
    }

    fn set(&mut self, key: OffsetKey, place: i64, value: Option<OffsetValue>) {
        if self.committed.get(&key).is_none_or(|(known, _)| *known < place) {
            self.committed.insert(key, (place, value));
        }
    }

    /// The offsets that a restore brings back, by group. One beyond the end of its partition is lowered.
    pub(crate) fn restored(
        &self,
        restore: &Restore,
        source: &Catalog,
        notes: &mut Vec<String>,
    ) -> Vec<(&str, Restored)> {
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
        let offsets = groups.into_iter().map(|(group, it)| (group, Restored::Offsets(it)));
        offsets.chain(self.restored_windows(restore, source)).collect()
    }

    fn restored_windows(&self, restore: &Restore, source: &Catalog) -> Vec<(&str, Restored)> {
        let mut topics =
            Vec::from_iter(self.windows.keys().map(|(group, (id, _))| (group, TopicId(*id))));
        topics.dedup();
        let mut windows = Vec::new();
        for (group, id) in topics {
            let name = match &restore.topic {
                None => source.topics.get(&id).map(|it| &it.name),
                Some(one) => (one.source == id).then_some(&one.name),
            };
            let Some(name) = name else { continue };
            for (number, state) in (0..).map_while(|it| Some((it, source.partition((id, it))?))) {
                // A partition without a window was added since the group's last heartbeat.
                let stored = self.windows.get(&(group.clone(), (id.0, number)));
                let mut window =
                    stored.map_or(Window::starting_at(0), |it| it.window().into_owned());
                window.truncate(state.end);
                windows.push((&**group, (name.clone(), (number, window))));
            }
        }
        by_topic(windows).into_iter().map(|(group, it)| (group, Restored::Windows(it))).collect()
    }
}

/// Commits the offsets of a group as long as `goes_on`. False if that must be tried again.
pub(super) async fn commit(
    broker: &Broker,
    partition: i32,
    (group, restored): &(&str, Restored),
    goes_on: impl Fn() -> bool,
    notes: &mut Vec<String>,
) -> bool {
    let mut is_final = |outcome: Result<(), GroupError>| {
        let why = match outcome {
            Ok(()) => return true,
            Err(
                GroupError::NotCoordinator
                | GroupError::CoordinatorLoadInProgress
                | GroupError::CoordinatorNotAvailable,
            ) => return false,
            Err(GroupError::UnknownMemberId | GroupError::NonEmptyGroup) => {
                "it has members".to_owned()
            }
            Err(GroupError::GroupIdNotFound) => "it has another type now".to_owned(),
            Err(GroupError::InvalidRequest(why)) => why.to_owned(),
            Err(error) => format!("{error:?}"),
        };
        notes.push(format!("group {group:?} does not get all its offsets back: {why}"));
        true
    };
    let offsets = match restored {
        Restored::Offsets(offsets) => offsets,
        Restored::Windows(_) if broker.image().format_level() < QUEUES_LEVEL => {
            return is_final(Err(GroupError::InvalidRequest(
                "a share group needs a higher format level",
            )))
        }
        Restored::Windows(windows) => {
            let (group, windows) = ((*group).to_owned(), by_topic(windows.iter().cloned()));
            return goes_on()
                && is_final(broker.coordinators().reset_windows(partition, group, windows).await);
        }
    };
    for some in offsets.chunks(COMMITTED_AT_ONCE) {
        if !goes_on() {
            return false;
        }
        let request = Commit {
            group: (*group).to_owned(),
            generation: -1,
            member_id: String::new(),
            instance_id: None,
            retention_ms: None,
            knows_group_id_not_found: true,
            offsets: some.to_vec(),
        };
        let outcome = broker.coordinators().commit(partition, request).await;
        if !is_final(outcome.and_then(|each| each.into_iter().collect())) {
            return false;
        }
    }
    true
}
