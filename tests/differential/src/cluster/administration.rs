//! Changes of the cluster. Each node makes one of each kind, and all of them describe the result.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::*;

use super::{ask_each, await_replicas, brokers, create, metadata_of, Nodes, TIMEOUT_MS, TOPIC};
use crate::message;
use crate::message::text;

pub(super) fn script(nodes: &mut Nodes) {
    descriptions(nodes);
    refusals(nodes);
    for asked in 0..nodes.len() {
        topic(nodes, asked);
        quota(nodes, asked);
        user(nodes, asked);
    }
}

fn descriptions(nodes: &mut Nodes) {
    ask_each(nodes, "describe the cluster", 2, DescribeClusterRequest::default());
    ask_each(nodes, "resources", 1, ListConfigResourcesRequest::default());
    ask_each(nodes, "moves", 0, ListPartitionReassignmentsRequest::default().with_topics(None));
    let any = message!(DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1
    });
    ask_each(nodes, "ACLs", 3, any);
    ask_each(nodes, "tokens", 3, DescribeDelegationTokenRequest::default());
    let partitions = vec![describe_quorum_request::PartitionData::default()];
    let log = message!(describe_quorum_request::TopicData {
        topic_name: "__cluster_metadata",
        partitions: partitions,
    });
    let request = message!(DescribeQuorumRequest { topics: vec![log] });
    for pair in nodes {
        // Who leads the metadata, and how long its log is, differs.
        let [kafka, here] = pair.ports().map(|port| {
            let quorum = &crate::pair::alone(port, 1, &request).topics[0].partitions[0];
            let mut voters = Vec::from_iter(
                quorum.current_voters.iter().map(|it| (it.replica_id.0, it.log_end_offset > 0)),
            );
            voters.sort_unstable();
            format!("{} {} {voters:?}", quorum.error_code, quorum.leader_id.0 > 0)
        });
        pair.compare_values("quorum", "voters", kafka, here);
    }
}

fn refusals(nodes: &mut Nodes) {
    let wide =
        message!(CreatableTopic { name: "wide", num_partitions: 1, replication_factor: 4i16 });
    let request = message!(CreateTopicsRequest { topics: vec![wide], timeout_ms: TIMEOUT_MS });
    ask_each(nodes, "four replicas", 7, request);
    for (what, replicas) in
        [("no node", &[][..]), ("an unknown node", &[1, 9]), ("a node twice", &[1, 1])]
    {
        ask_each(nodes, &format!("move to {what}"), 1, reassignment(TOPIC, Some(replicas)));
    }
    ask_each(nodes, "cancel no move", 1, reassignment(TOPIC, None));
    ask_each(nodes, "unregister nobody", 0, message!(UnregisterBrokerRequest { broker_id: 9 }));
    for election_type in [0i8, 1] {
        let asked = message!(elect_leaders_request::TopicPartitions {
            topic: TOPIC,
            partitions: vec![0, 1, 2, 9]
        });
        let request =
            message!(ElectLeadersRequest { election_type: election_type, timeout_ms: TIMEOUT_MS });
        ask_each(
            nodes,
            &format!("election {election_type}"),
            2,
            request.with_topic_partitions(Some(vec![asked])),
        );
    }
}

fn reassignment(topic: &str, replicas: Option<&[i32]>) -> AlterPartitionReassignmentsRequest {
    let partitions = vec![ReassignablePartition::default().with_replicas(replicas.map(brokers))];
    let topics = vec![message!(ReassignableTopic { name: topic, partitions: partitions })];
    message!(AlterPartitionReassignmentsRequest { topics: topics, timeout_ms: TIMEOUT_MS })
}

fn topic(nodes: &mut Nodes, asked: usize) {
    let name = &*format!("moved-{asked}");
    create(nodes, name, &[&[1, 2]]);
    let more = vec![message!(CreatePartitionsAssignment { broker_ids: brokers(&[3, 1]) })];
    let grown =
        message!(CreatePartitionsTopic { name: name, count: 2 }).with_assignments(Some(more));
    nodes[asked].ask("add a partition", 3, |_| {
        message!(CreatePartitionsRequest { topics: vec![grown.clone()], timeout_ms: TIMEOUT_MS })
    });
    nodes[asked].ask("move", 1, |_| reassignment(name, Some(&[2, 3])));
    await_replicas(nodes, name, &[&[2, 3], &[3, 1]]);
    let named = message!(describe_log_dirs_request::DescribableLogDirTopic {
        topic: name,
        partitions: vec![0, 1]
    });
    ask_each(
        nodes,
        "log dirs after a move",
        4,
        DescribeLogDirsRequest::default().with_topics(Some(vec![named])),
    );
    nodes[asked].ask("delete a topic", 5, |_| {
        message!(DeleteTopicsRequest {
            topic_names: vec![TopicName(text(name))],
            timeout_ms: TIMEOUT_MS
        })
    });
    ask_each(nodes, "a deleted topic", 12, metadata_of(&[name]));
}

fn quota(nodes: &mut Nodes, asked: usize) {
    for remove in [false, true] {
        let entity = vec![message!(EntityData { entity_type: "client-id", entity_name: "slow" })];
        let ops =
            vec![message!(OpData { key: "producer_byte_rate", remove: remove }).with_value(1e6)];
        let entries = vec![message!(EntryData { entity: entity, ops: ops })];
        nodes[asked].ask("alter a quota", 1, |_| {
            message!(AlterClientQuotasRequest { entries: entries.clone() })
        });
        ask_each(nodes, "quotas", 1, DescribeClientQuotasRequest::default());
    }
}

fn user(nodes: &mut Nodes, asked: usize) {
    let new = message!(ScramCredentialUpsertion { name: "al", mechanism: 1, iterations: 4096 })
        .with_salt(vec![1; 16].into())
        .with_salted_password(vec![2; 32].into());
    let old = message!(ScramCredentialDeletion { name: "al", mechanism: 1 });
    let none = AlterUserScramCredentialsRequest::default;
    for request in [none().with_upsertions(vec![new]), none().with_deletions(vec![old])] {
        nodes[asked].ask("alter a user", 0, |_| request.clone());
        ask_each(nodes, "users", 0, DescribeUserScramCredentialsRequest::default());
    }
}
