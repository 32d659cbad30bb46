//! DescribeProducers (key 61), version 0. KIP-664. Shows the idempotent producers that a replica
//! remembers, also if it follows.
//!
//! Departure: a partition that is named twice has one response.

use indexmap::IndexSet;

use kafka_protocol::messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, ProducerId, ResponseKind, TopicName};
use net::{ErrorCode, Request, Response};

use crate::api::errors::Refusal;
use crate::api::names::check_topic_name;
use crate::api::scatter::{Ask, Scatter};
use crate::partition::producers::ActiveProducer;
use crate::shard::Broker;

type ProducersResponse = Result<Vec<ActiveProducer>, Refusal>;

pub(crate) async fn handle(
    broker: Broker,
    _: Request,
    mut body: DescribeProducersRequest,
) -> Response {
    // The response may be far larger than the request, so a partition that is named many times has one.
    let mut known = IndexSet::new();
    for topic in &mut body.topics {
        topic.partition_indexes.retain(|number| known.insert((topic.name.clone(), *number)));
    }
    let image = broker.image();
    let mut scatter = Scatter::default();
    for topic in &body.topics {
        let known = image.topic(&topic.name.0);
        let legal = check_topic_name(&topic.name.0);
        for number in &topic.partition_indexes {
            match (&legal, known.and_then(|topic| topic.partition(*number))) {
                (Err(refusal), _) => scatter.add_response(Err(refusal.clone())),
                (Ok(()), None) => scatter.add_response(Err(unknown())),
                (Ok(()), Some(located)) => scatter.ask(&broker, located.group, ()),
            }
        }
    }
    let mut found = scatter.send(&broker, look_up).await.into_iter();
    let mut response = DescribeProducersResponse::default();
    for topic in &body.topics {
        let mut topic_response = TopicResponse::default();
        topic_response.name = TopicName(topic.name.0.clone());
        for (number, found) in topic.partition_indexes.iter().zip(&mut found) {
            let partition = PartitionResponse::default().with_partition_index(*number);
            topic_response.partitions.push(match found {
                Ok(producers) => {
                    partition.with_active_producers(producers.iter().map(shown).collect())
                }
                Err(refusal) => partition
                    .with_error_code(refusal.code.code())
                    .with_error_message(refusal.text()),
            });
        }
        response.topics.push(topic_response);
    }
    Response::Message(ResponseKind::DescribeProducers(response))
}

fn unknown() -> Refusal {
    let message = "This server does not host this topic-partition.";
    Refusal::new(ErrorCode::UnknownTopicOrPartition, message)
}

fn shown(producer: &ActiveProducer) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(producer.producer_id))
        .with_producer_epoch(i32::from(producer.epoch))
        .with_last_sequence(producer.last_sequence)
        .with_last_timestamp(producer.last_timestamp)
        .with_coordinator_epoch(producer.coordinator_epoch)
        .with_current_txn_start_offset(producer.txn_start_offset)
}

async fn look_up(broker: Broker, asks: Vec<Ask<()>>) -> Vec<(usize, ProducersResponse)> {
    let look = |ask: Ask<()>| match broker.partition(ask.group) {
        Some(partition) => (ask.slot, Ok(partition.borrow().producers().active().collect())),
        None => (ask.slot, Err(Refusal::bare(broker.partition_table().absent(ask.group)))),
    };
    asks.into_iter().map(look).collect()
}
