//! The screens of requests about producers and transactions.
//!
//! The transactional id is checked first, then the group, then the topics.

use kafka_protocol::messages::*;
use metadata::access::Resource::{Group, Topic, TransactionalId};
use net::ErrorCode;

use super::caller::{CLUSTER_DENIED, GROUP_DENIED, TOPIC_DENIED, TRANSACTION_DENIED};
use super::groups::may_use_topic;
use super::{take_denied, Caller, Verdict};

pub(super) fn init(caller: Caller, request: &InitProducerIdRequest) -> Verdict {
    let code = match &request.transactional_id {
        Some(id) if !caller.may(TransactionalId, id) => TRANSACTION_DENIED,
        None if !caller.has_substitute() && !caller.may_use_cluster() => CLUSTER_DENIED,
        _ => return Verdict::Pass,
    };
    Verdict::refuse(message!(InitProducerIdResponse { error_code: code, producer_epoch: -1 }))
}

/// All partitions are added, or none.
pub(super) fn add_partitions(caller: Caller, request: &AddPartitionsToTxnRequest) -> Verdict {
    use add_partitions_to_txn_response::*;
    let response = AddPartitionsToTxnResponse::default();
    if caller.version >= 4 {
        return match caller.may_use_cluster() {
            true => Verdict::Pass,
            false => Verdict::refuse(response.with_error_code(CLUSTER_DENIED)),
        };
    }
    let has_id = caller.may(TransactionalId, &request.v3_and_below_transactional_id);
    let topics = &request.v3_and_below_topics;
    if has_id && topics.iter().all(|topic| caller.may(Topic, &topic.name)) {
        return Verdict::Pass;
    }
    let results = topics.iter().map(|topic| {
        let code = match has_id {
            false => TRANSACTION_DENIED,
            true if caller.sees(Topic, &topic.name) => ErrorCode::OperationNotAttempted.code(),
            true => TOPIC_DENIED,
        };
        let partitions = topic.partitions.iter().map(|index| {
            message!(AddPartitionsToTxnPartitionResult {
                partition_index: *index,
                partition_error_code: code
            })
        });
        message!(AddPartitionsToTxnTopicResult {
            name: topic.name.clone(),
            results_by_partition: partitions.collect()
        })
    });
    Verdict::refuse(response.with_results_by_topic_v3_and_below(results.collect()))
}

pub(super) fn add_offsets(caller: Caller, request: &AddOffsetsToTxnRequest) -> Verdict {
    match denial(&caller, &request.transactional_id, &request.group_id) {
        Some(code) => Verdict::refuse(message!(AddOffsetsToTxnResponse { error_code: code })),
        None => Verdict::Pass,
    }
}

pub(super) fn commit(caller: Caller, request: &mut TxnOffsetCommitRequest) -> Verdict {
    use txn_offset_commit_response::*;
    let of_all = denial(&caller, &request.transactional_id, &request.group_id);
    let (code, by_id) = (of_all.unwrap_or(TOPIC_DENIED), caller.version >= 6);
    let denied = take_denied(&mut request.topics, |it| {
        of_all.is_none() && may_use_topic(&caller, &it.name, it.topic_id, by_id)
    });
    let denied = denied.map(move |topic| {
        let partitions = topic.partitions.iter().map(|it| {
            message!(TxnOffsetCommitResponsePartition {
                partition_index: it.partition_index,
                error_code: code
            })
        });
        message!(TxnOffsetCommitResponseTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: partitions.collect()
        })
    });
    match request.topics.is_empty() {
        true => Verdict::refuse(message!(TxnOffsetCommitResponse { topics: denied.collect() })),
        false => amend!(TxnOffsetCommit, |response| response.topics.extend(denied)),
    }
}

pub(super) fn end(caller: Caller, request: &EndTxnRequest) -> Verdict {
    match caller.may(TransactionalId, &request.transactional_id) {
        true => Verdict::Pass,
        false => Verdict::refuse(message!(EndTxnResponse { error_code: TRANSACTION_DENIED })),
    }
}

pub(super) fn write_markers(caller: Caller, request: &WriteTxnMarkersRequest) -> Verdict {
    use write_txn_markers_response::*;
    if caller.may_use_cluster() {
        return Verdict::Pass;
    }
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|index| {
                message!(WritableTxnMarkerPartitionResult {
                    partition_index: *index,
                    error_code: CLUSTER_DENIED
                })
            });
            message!(WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                partitions: partitions.collect()
            })
        });
        message!(WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: topics.collect()
        })
    });
    Verdict::refuse(message!(WriteTxnMarkersResponse { markers: markers.collect() }))
}

pub(super) fn describe(caller: Caller, request: &mut DescribeTransactionsRequest) -> Verdict {
    use describe_transactions_response::TransactionState;
    let denied = take_denied(&mut request.transactional_ids, |id| caller.may(TransactionalId, id));
    let denied = denied.map(|id| {
        message!(TransactionState { transactional_id: id, error_code: TRANSACTION_DENIED })
    });
    amend!(DescribeTransactions, |response| {
        for state in &mut response.transaction_states {
            state.topics.retain(|topic| caller.sees(Topic, &topic.topic));
        }
        response.transaction_states.extend(denied);
    })
}

pub(super) fn list(caller: Caller) -> Verdict {
    amend!(ListTransactions, |response| {
        response.transaction_states.retain(|it| caller.sees(TransactionalId, &it.transactional_id));
    })
}

fn denial(caller: &Caller, id: &str, group: &str) -> Option<i16> {
    match caller.may(TransactionalId, id) {
        true => (!caller.may(Group, group)).then_some(GROUP_DENIED),
        false => Some(TRANSACTION_DENIED),
    }
}
