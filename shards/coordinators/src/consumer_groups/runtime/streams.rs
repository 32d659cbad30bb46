//! The requests to streams groups. As for all groups, a result is returned only after its records are committed.

use kafka_protocol::messages::streams_group_describe_response::DescribedGroup;

use super::Coordinators;
use crate::consumer_groups::streams_protocol::{StreamsError, StreamsHeartbeat, StreamsOutcome};
use crate::consumer_groups::types::GroupError;

impl Coordinators {
    pub async fn streams_heartbeat(
        &self,
        partition: i32,
        beat: StreamsHeartbeat,
    ) -> Result<StreamsOutcome, StreamsError> {
        let groups = self.groups_of(partition)?;
        if groups.journal.is_behind() {
            groups.event_now(|it, now| it.streams_heartbeat_refused(now, &beat.request));
            return Err(GroupError::CoordinatorNotAvailable.into());
        }
        groups.confirmed(groups.event_now(|it, now| it.streams_heartbeat(now, beat))).await
    }

    pub async fn describe_streams_group(
        &self,
        partition: i32,
        group: String,
    ) -> Result<DescribedGroup, GroupError> {
        self.groups_of(partition)?.event(|it, _| it.describe_streams_group(&group)).await?
    }
}
