//! TxnOffsetCommit (key 28), versions 0 to 6. KIP-98, KIP-447 (member and generation, 3), KIP-890 (it
//! adds the group to the transaction, 5), KIP-1319 (topic ids, and the errors of OffsetCommit, 6).
//!
//! It goes to the coordinator of the group, whose partition asks that of the transaction.

use coordinators::consumer_groups::types::{Commit, CommittedOffset, GroupError};
use coordinators::transactions::Producer;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use net::holders::Holder;
use net::ErrorCode;

use super::verification_error_code;
use crate::api::groups::offset_commit::{commit_topics, Outcomes};
use crate::api::groups::{self, code_of, home_of_members, owned, owned_option};
use crate::api::names::topic_in;
use crate::shard::coordination::verification::{verify, Claim};
use crate::shard::Broker;

const ABORTABLE_SINCE: i16 = 4;
const ADDS_GROUP_SINCE: i16 = 5;
const TOPIC_IDS_SINCE: i16 = 6;

pub(crate) async fn handle(
    broker: &Broker,
    user: Option<Holder>,
    version: i16,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let topics = commit_topics!(
        broker.image(),
        request,
        version >= TOPIC_IDS_SINCE,
        TxnOffsetCommitResponseTopic,
        TxnOffsetCommitResponsePartition,
        |offsets| commit(broker, user, version, &request, offsets)
    );
    TxnOffsetCommitResponse::default().with_topics(topics)
}

async fn commit(
    broker: &Broker,
    user: Option<Holder>,
    version: i16,
    request: &TxnOffsetCommitRequest,
    offsets: Vec<CommittedOffset>,
) -> Outcomes {
    let commit = Commit {
        group: owned(&request.group_id),
        generation: request.generation_id_or_member_epoch,
        member_id: owned(&request.member_id),
        instance_id: owned_option(&request.group_instance_id),
        retention_ms: None,
        knows_group_id_not_found: true,
        offsets,
    };
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let claim = Claim {
        transactional_id: request.transactional_id.as_str().into(),
        adds: version >= ADDS_GROUP_SINCE,
    };
    let (group, number) = home_of_members(broker, &commit.group).map_err(groups::code)?;
    let committing = async move |broker: Broker| {
        let partition = broker.partition(group).ok_or(ErrorCode::NotCoordinator.code())?;
        verify(&broker, &partition, &claim, producer).await.map_err(|error| {
            match verification_error_code(&error, version >= ABORTABLE_SINCE) {
                code @ ErrorCode::ConcurrentTransactions if claim.adds => code.code(),
                _ if error.is_undecided() => code(GroupError::CoordinatorLoadInProgress, version),
                code => code.code(),
            }
        })?;
        let committing = broker.coordinators().commit_in_transaction(number, producer, commit);
        broker
            .coordinators()
            .for_user(number, user, committing)
            .await
            .map_err(|error| code(error, version))
    };
    broker.call(broker.shard_of(group), committing).await
}

fn code(error: GroupError, version: i16) -> i16 {
    groups::code(match error {
        GroupError::CoordinatorLoadInProgress if version < 2 => GroupError::CoordinatorNotAvailable,
        GroupError::GroupIdNotFound | GroupError::StaleMemberEpoch if version < TOPIC_IDS_SINCE => {
            GroupError::IllegalGeneration
        }
        error => error,
    })
}
