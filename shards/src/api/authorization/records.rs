//! What the handlers of Produce and Fetch ask. An unknown topic id passes, and they refuse it.

use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::ProduceRequest;
use metadata::access::Resource::{Topic, TransactionalId};
use metadata::TopicId;
use net::audit::{self, Event, Kind};
use net::batch::BatchHeader;
use net::{ApiKey, ErrorCode};
use uuid::Uuid;

use super::Caller;
use crate::fetch::sessions::TopicKey;

impl Caller {
    /// The batches say whether a request is transactional, whatever its header says.
    pub(crate) fn check_transaction(&self, request: &ProduceRequest) -> Result<(), ErrorCode> {
        let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
        let mut headers = partitions.filter_map(|it| BatchHeader::parse(it.records.as_ref()?).ok());
        let is_allowed = !headers.any(|header| header.is_transactional())
            || request.transactional_id.as_ref().is_some_and(|id| self.may(TransactionalId, id));
        is_allowed.then_some(()).ok_or(ErrorCode::TransactionalIdAuthorizationFailed)
    }

    pub(crate) fn check_write(
        &self,
        topic: &TopicProduceData,
        by_id: bool,
    ) -> Result<(), ErrorCode> {
        let is_allowed =
            if by_id { self.may_use_id(topic.topic_id) } else { self.may_use(&topic.name) };
        is_allowed.then_some(()).ok_or(ErrorCode::TopicAuthorizationFailed)
    }

    pub(crate) fn may_fetch(&self, topic: &TopicKey, is_replica: bool) -> bool {
        match topic {
            _ if is_replica && !self.may_use_cluster() => false,
            TopicKey::Name(name) => self.may_use(name),
            TopicKey::Id(id) => self.may_use_id(*id),
        }
    }

    fn may_use_id(&self, id: Uuid) -> bool {
        self.image.topic_by_id(TopicId(id)).is_none_or(|topic| self.may_use(&topic.name))
    }

    /// The audit log shows the first read and the first write of each topic on a connection.
    fn may_use(&self, name: &str) -> bool {
        let (is_allowed, writes) = (self.may(Topic, name), self.api == ApiKey::Produce);
        let topic = (is_allowed && audit::is_on()).then(|| self.image.topic(name)).flatten();
        if topic.is_some_and(|topic| self.context.is_first_use(&topic.name, writes)) {
            let action = if writes { "Write" } else { "Read" };
            audit::record(Kind::Access, || Event::new(action).by(&self.context).on("topic", name));
        }
        is_allowed
    }
}
