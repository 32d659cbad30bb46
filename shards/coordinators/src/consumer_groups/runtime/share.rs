//! The requests to share groups. As for all groups, a result is returned only after its records are committed.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::Coordinators;
use crate::consumer_groups::consumer_protocol::{PartitionId, Partitions};
use crate::consumer_groups::share_protocol::changes::NamedChange;
use crate::consumer_groups::share_protocol::notes::Notes;
use crate::consumer_groups::share_protocol::{
    NamedWindow, ShareDescription, ShareHeartbeat, Window, WindowError,
};
use crate::consumer_groups::types::GroupError;

impl Coordinators {
    /// The groups and partitions whose leaders must load them, even without a worker: they have dead
    /// letters to write, records that wait, or a delay that the leader in `term_of` does not follow yet.
    pub fn windows_with_work(
        &self,
        has_delay: &dyn Fn(&str) -> bool,
        term_of: &dyn Fn(PartitionId) -> Option<u64>,
    ) -> Vec<(String, PartitionId)> {
        let mut windows = BTreeSet::new();
        for groups in self.ready().iter() {
            groups.look(|it| {
                windows.extend(it.windows_with_work());
                windows.extend(it.unfollowed_windows(has_delay, term_of));
            });
        }
        Vec::from_iter(windows)
    }

    /// Returns the member's epoch, and its partitions unless it knows them.
    pub async fn share_heartbeat(
        &self,
        partition: i32,
        request: ShareHeartbeat,
    ) -> Result<(i32, Option<Partitions>), GroupError> {
        let groups = self.groups_of(partition)?;
        if groups.journal.is_behind() {
            groups.event_now(|it, now| it.share_heartbeat_refused(now, &request));
            return Err(GroupError::CoordinatorNotAvailable);
        }
        groups.confirmed(groups.event_now(|it, now| it.share_heartbeat(now, request))).await
    }

    pub async fn describe_share_group(
        &self,
        partition: i32,
        group: String,
    ) -> Result<ShareDescription, GroupError> {
        self.groups_of(partition)?.event(|it, _| it.describe_share_group(&group)).await?
    }

    pub async fn load_with_notes(
        &self,
        partition: i32,
        asked: NamedWindow,
    ) -> Result<Result<(NamedWindow, Notes), WindowError>, GroupError> {
        let groups = self.inner.led.wait_for(partition).await?;
        if groups.journal.is_behind() {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        groups.event(|it, now| it.load_with_notes(now, asked)).await
    }

    /// The outcome for each window, in order.
    pub async fn store_windows(
        &self,
        partition: i32,
        windows: Vec<NamedWindow>,
    ) -> Result<Vec<Result<(), WindowError>>, GroupError> {
        let groups = self.inner.led.wait_for(partition).await?;
        groups
            .event(|it, now| windows.into_iter().map(|new| it.store_window(now, new)).collect())
            .await
    }

    /// The same for changes. The outcome is false if the state to which one applies was lost.
    pub async fn store_changes(
        &self,
        partition: i32,
        changes: Vec<NamedChange>,
    ) -> Result<Vec<Result<bool, WindowError>>, GroupError> {
        let groups = self.inner.led.wait_for(partition).await?;
        groups
            .event(|it, now| changes.into_iter().map(|new| it.store_change(now, new)).collect())
            .await
    }

    pub async fn windows(
        &self,
        partition: i32,
        group: String,
    ) -> Result<Vec<(PartitionId, Window)>, GroupError> {
        let groups = self.inner.led.wait_for(partition).await?;
        if !groups.journal.log().is_leader().await {
            return Err(GroupError::NotCoordinator);
        }
        groups.event(|it, _| it.windows(&group)).await?
    }

    pub async fn started_windows(
        &self,
        partition: i32,
        group: String,
    ) -> Result<Vec<PartitionId>, GroupError> {
        self.inner.led.wait_for(partition).await?.event(|it, _| it.started_windows(&group)).await
    }

    pub async fn reset_windows(
        &self,
        partition: i32,
        group: String,
        windows: Vec<(String, Vec<(i32, Window)>)>,
    ) -> Result<(), GroupError> {
        let groups = self.groups_of(partition)?;
        if groups.journal.is_behind() {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        groups.confirmed(groups.event_now(|it, now| it.reset_windows(now, &group, windows))).await
    }

    /// Returns for each topic whether the group had windows in it.
    pub async fn delete_windows(
        &self,
        partition: i32,
        group: String,
        topics: Vec<Uuid>,
    ) -> Result<Vec<bool>, GroupError> {
        let groups = self.groups_of(partition)?;
        groups.confirmed(groups.event_now(|it, now| it.delete_windows(now, &group, &topics))).await
    }
}
