//! What the handlers of Produce and Fetch ask. An unknown topic id passes, and they refuse it.

use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::ProduceRequest;
use metadata::access::Resource::{Topic, TransactionalId};
use metadata::TopicId;
use net::batch::BatchHeader;
use net::ErrorCode;
use uuid::Uuid;

use super::Caller;
use crate::fetch::sessions::TopicKey;

impl Caller {
    /// The batches say whether a request is transactional, whatever its header says.
    pub fn check_transaction(&self, request: &ProduceRequest) -> Result<(), ErrorCode> {
        let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
        let mut headers = partitions.filter_map(|it| BatchHeader::parse(it.records.as_ref()?).ok());
        let is_allowed = !headers.any(|header| header.is_transactional())
            || request.transactional_id.as_ref().is_some_and(|id| self.may(TransactionalId, id));
        is_allowed.then_some(()).ok_or(ErrorCode::TransactionalIdAuthorizationFailed)
    }

    pub fn check_write(&self, topic: &TopicProduceData, by_id: bool) -> Result<(), ErrorCode> {
        let is_allowed =
            if by_id { self.may_use_id(topic.topic_id) } else { self.may(Topic, &topic.name) };
        is_allowed.then_some(()).ok_or(ErrorCode::TopicAuthorizationFailed)
    }

    pub fn may_fetch(&self, topic: &TopicKey, is_replica: bool) -> bool {
        match topic {
            _ if is_replica && !self.may_use_cluster() => false,
            TopicKey::Name(name) => self.may(Topic, name),
            TopicKey::Id(id) => self.may_use_id(*id),
        }
    }

    fn may_use_id(&self, id: Uuid) -> bool {
        self.image.topic_by_id(TopicId(id)).is_none_or(|topic| self.may(Topic, &topic.name))
    }
}
