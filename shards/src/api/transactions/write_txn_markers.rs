//! WriteTxnMarkers (key 27), versions 1 and 2. KIP-98, KIP-664, KIP-1228 (the transaction version, 2).
//!
//! Operators abort hanging transactions with it. Our coordinators do not use it (`shard/coordination/markers.rs`).

use std::time::Duration;

use coordinators::transactions::runtime::{Decision, MarkerError};
use coordinators::transactions::Producer;
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use net::builder::Marker;
use net::state_limits::Claimant;
use net::ErrorCode;
use wal::GroupId;

use crate::shard::coordination::markers;
use crate::shard::Broker;

/// How long the commit of a marker may take. The request has no time limit.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Further markers of a request are refused, since each one costs a durable write.
const MARKERS_MAX: usize = 1_000;

pub(crate) async fn handle(
    broker: &Broker,
    request: WriteTxnMarkersRequest,
) -> WriteTxnMarkersResponse {
    let (mut response, mut left) = (WriteTxnMarkersResponse::default(), MARKERS_MAX);
    for marker in request.markers {
        response.markers.push(one(broker, marker, &mut left).await);
    }
    response
}

async fn one(
    broker: &Broker,
    request: WritableTxnMarker,
    left: &mut usize,
) -> WritableTxnMarkerResult {
    let decision = Decision {
        producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
        marker: if request.transaction_result { Marker::Commit } else { Marker::Abort },
        coordinator_epoch: request.coordinator_epoch,
        serial: 0,
    };
    let must_bump = request.transaction_version >= 2;
    let mut result = WritableTxnMarkerResult::default().with_producer_id(request.producer_id);
    for topic in request.topics {
        let mut partitions = Vec::new();
        for number in topic.partition_indexes {
            let image = broker.image();
            let found = image.topic(&topic.name).and_then(|it| it.partition(number));
            let outcome = match found.filter(|it| it.is_on(broker.node_id())).map(|it| it.group) {
                None => Err(ErrorCode::UnknownTopicOrPartition),
                Some(_) if decision.producer.id < 0 => Err(ErrorCode::InvalidRequest),
                Some(_) if *left == 0 => Err(ErrorCode::InvalidRequest),
                Some(group) => {
                    *left -= 1;
                    broker
                        .call(broker.shard_of(group), move |broker| {
                            write(broker, group, decision, must_bump)
                        })
                        .await
                }
            };
            partitions.push(
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(number)
                    .with_error_code(outcome.err().map_or(0, ErrorCode::code)),
            );
        }
        result.topics.push(
            WritableTxnMarkerTopicResult::default()
                .with_name(topic.name)
                .with_partitions(partitions),
        );
    }
    result
}

/// Runs on the shard that owns the partition. With `must_bump` the epoch must be above that of an open transaction.
async fn write(
    broker: Broker,
    group: GroupId,
    decision: Decision,
    must_bump: bool,
) -> Result<(), ErrorCode> {
    let partition = broker.partition_table().find(group)?;
    let status = partition.borrow().producers().status(decision.producer.id);
    let lacks_space = status.is_none() && !broker.state_limits().producers.admits(1, Claimant::New);
    if lacks_space || partition.borrow().config().link.is_some() {
        return Err(ErrorCode::PolicyViolation);
    }
    if must_bump
        && status.is_some_and(|it| it.open_since.is_some() && it.epoch == decision.producer.epoch)
    {
        return Err(ErrorCode::InvalidProducerEpoch);
    }
    let written =
        broker.shard().timeout(TIMEOUT, markers::write(&broker, &partition, decision)).await;
    written.map_err(|_| ErrorCode::RequestTimedOut)?.map(drop).map_err(|error| match error {
        MarkerError::Unavailable => ErrorCode::NotLeaderOrFollower,
        MarkerError::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        MarkerError::CoordinatorFenced(_) => ErrorCode::TransactionCoordinatorFenced,
    })
}
