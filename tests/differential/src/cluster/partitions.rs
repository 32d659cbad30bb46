//! What a node says of partitions that it leads, follows or lacks, and of one that does not exist.

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::*;

use super::{ask_each, ends_of, metadata_of, Nodes, REPLICAS, TIMEOUT_MS, TOPIC};
use crate::message;
use crate::pair::Pair;

const NUMBERS: std::ops::Range<i32> = 0..REPLICAS.len() as i32 + 1;

pub(super) fn script(nodes: &mut Nodes) {
    ask_each(nodes, "metadata", 12, metadata_of(&[TOPIC]));
    let topics = vec![message!(describe_topic_partitions_request::TopicRequest { name: TOPIC })];
    ask_each(nodes, "partitions", 0, message!(DescribeTopicPartitionsRequest { topics: topics }));
    nodes.iter_mut().for_each(log_dirs);
    ask_each(nodes, "ends", 7, ends_of(TOPIC, NUMBERS));
    ask_each(nodes, "the largest timestamps", 7, with_timestamp(ends_of(TOPIC, NUMBERS), -3));

    let asked = message!(describe_producers_request::TopicRequest {
        name: TOPIC,
        partition_indexes: Vec::from_iter(NUMBERS),
    });
    ask_each(nodes, "producers", 0, message!(DescribeProducersRequest { topics: vec![asked] }));

    let epoch =
        |number: i32| message!(OffsetForLeaderPartition { partition: number, leader_epoch: -1 });
    for partitions in NUMBERS.map(|number| vec![epoch(number)]) {
        let topics = vec![message!(OffsetForLeaderTopic { topic: TOPIC, partitions: partitions })];
        ask_each(nodes, "epochs", 4, message!(OffsetForLeaderEpochRequest { topics: topics }));
    }

    for number in NUMBERS {
        let partitions =
            vec![message!(FetchPartition { partition: number, partition_max_bytes: 1 })];
        let topics = vec![message!(FetchTopic { topic: TOPIC, partitions: partitions })];
        let request = message!(FetchRequest { topics: topics });
        ask_each(nodes, &format!("fetch {number}"), 10, request.clone());
        ask_each(nodes, &format!("fetch {number}"), 11, request);
    }

    let cut = |number: i32| message!(DeleteRecordsPartition { partition_index: number });
    let partitions: Vec<_> = NUMBERS.map(cut).collect();
    let topics = vec![message!(DeleteRecordsTopic { name: TOPIC, partitions: partitions })];
    let request = message!(DeleteRecordsRequest { topics: topics, timeout_ms: TIMEOUT_MS });
    ask_each(nodes, "delete records", 2, request);

    for number in NUMBERS {
        let topics =
            vec![message!(WritableTxnMarkerTopic { name: TOPIC, partition_indexes: vec![number] })];
        let markers =
            vec![message!(WritableTxnMarker { producer_id: ProducerId(7), topics: topics })];
        ask_each(
            nodes,
            &format!("abort in {number}"),
            1,
            message!(WriteTxnMarkersRequest { markers: markers }),
        );
    }
}

fn with_timestamp(mut request: ListOffsetsRequest, timestamp: i64) -> ListOffsetsRequest {
    request.topics[0].partitions.iter_mut().for_each(|it| it.timestamp = timestamp);
    request
}

fn log_dirs(pair: &mut Pair) {
    let named =
        message!(DescribableLogDirTopic { topic: TOPIC, partitions: Vec::from_iter(NUMBERS) });
    pair.settle("some log dirs", 4, |_| {
        DescribeLogDirsRequest::default().with_topics(Some(vec![named.clone()]))
    });
    let all =
        pair.settle("all log dirs", 4, |_| DescribeLogDirsRequest::default().with_topics(None));
    let own = all.map(|response| response.expect("an answer").results[0].log_dir.to_string());
    let other = ["/elsewhere".to_owned(), "/elsewhere".to_owned()];
    for (what, paths) in [("its own folder", own), ("another folder", other)] {
        pair.ask_every(&format!("move to {what}"), |side, _| {
            let topic = |name: &str| {
                message!(AlterReplicaLogDirTopic {
                    name: name,
                    partitions: Vec::from_iter(NUMBERS)
                })
            };
            let topics = vec![topic(TOPIC), topic("unknown")];
            let dirs = vec![message!(AlterReplicaLogDir { path: &*paths[side], topics: topics })];
            message!(AlterReplicaLogDirsRequest { dirs: dirs })
        });
    }
}
