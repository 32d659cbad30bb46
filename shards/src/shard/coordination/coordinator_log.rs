//! Connects the coordinators of a shard to their partitions of the internal topics, and to the metadata.
//!
//! Such a partition is like any other, except that the broker itself appends to it, on the shard that
//! owns it.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use coordinators::consumer_groups::consumer_protocol::Catalog;
use coordinators::consumer_groups::OFFSETS_TOPIC;
use coordinators::journal::{AppendError, Committing, CoordinatorLog};
use coordinators::transactions::TRANSACTIONS_TOPIC;
use log::{Offset, ReadRequest};
use metadata::{ConfigResource, Image, TopicId, FIRST_TERM};
use net::batch::Batch;
use net::builder::Marker;
use net::LocalFuture;
use rt::Shard;
use uuid::Uuid;
use wal::{Term, Wal};

use crate::config::group_settings::{DeadLetterTarget, GroupSettings};
use crate::config::Settings;
use crate::partition::{self, confirm_leader, epoch_of, Identity, Outcome, PartitionRef, Wait};
use crate::shard::controller::commit_index::await_committed_metadata;
use crate::shard::coordination::markers::Markers;
use crate::shard::nodes::Nodes;
use crate::shard::Broker;

/// A partition of an internal topic that this shard leads.
struct InternalPartition {
    partition: PartitionRef,
    /// The term in which the coordinator was loaded. In a later one other nodes may have written to the log.
    term: Term,
    wal: Wal,
    nodes: Nodes,
    shard: Shard,
    /// See [`CoordinatorLog::topics_are_known`]; it has the broker, which has the coordinators, so it ends with the wait.
    topics_are_known: Cell<Option<LocalFuture<()>>>,
    /// The largest record of this node's write-ahead log.
    own_batch_max_bytes: usize,
}

impl InternalPartition {
    fn is_current(&self) -> bool {
        self.partition.borrow().term() == self.term
    }
}

/// Records for which no client waits are written only if the log has this much space.
const SPACE_BYTES: u64 = 64 << 10;

impl CoordinatorLog for InternalPartition {
    fn topics_are_known(&self) -> LocalFuture<()> {
        self.topics_are_known.take().unwrap_or_else(|| Box::pin(std::future::ready(())))
    }

    fn append(&self, batch: Batch) -> Result<Committing, AppendError> {
        if !self.is_current() {
            return Err(AppendError::Lost("leadership was lost".to_owned()));
        }
        let mut partition = self.partition.borrow_mut();
        let appended =
            partition.append(&batch).map_err(|error| refused(error, partition.is_leader()))?;
        Ok(Box::pin(committed(partition.wait_for_commit(appended.index))))
    }

    fn read(&self, offset: i64, max_bytes: usize) -> LocalFuture<Result<Vec<Bytes>, String>> {
        let partition = self.partition.clone();
        let appended = partition.borrow_mut().wait_for_appended();
        Box::pin(async move {
            // If the leadership is lost meanwhile, the coordinator that reads ends too.
            appended.await;
            let log = partition.borrow().log().clone();
            let request = ReadRequest {
                from: Offset(offset),
                up_to: log.log_end(),
                max_bytes: max_bytes as u64,
                at_least_one: true,
            };
            let response = log.read(request).await.map_err(|error| {
                partition.borrow_mut().note_unreadable(&error);
                error.to_string()
            })?;
            Ok(response.batches)
        })
    }

    fn is_leader(&self) -> LocalFuture<bool> {
        let (partition, term) = (self.partition.clone(), self.term);
        Box::pin(
            async move { confirm_leader(&partition).await && partition.borrow().term() == term },
        )
    }

    fn outcome(&self, producer_id: i64, offset: i64) -> Option<Marker> {
        self.partition.borrow().producers().outcome(producer_id, offset)
    }

    fn log_start(&self) -> i64 {
        self.partition.borrow().log_start()
    }

    fn has_space(&self) -> bool {
        self.wal.has_data_space(SPACE_BYTES)
    }

    fn trusts_clock(&self) -> bool {
        self.nodes.clock_ahead_ms(&self.shard).is_none()
    }

    fn batch_max_bytes(&self) -> usize {
        let lowest = self.nodes.batch_limits().lowest_bytes();
        lowest.map_or(self.own_batch_max_bytes, |bytes| bytes as usize)
    }

    fn message_max_bytes(&self) -> usize {
        self.partition.borrow().config().max_message_bytes as usize
    }
}

fn refused(error: partition::AppendError, leads: bool) -> AppendError {
    use partition::AppendError as E;
    let why = error.to_string();
    match error {
        E::Full(_)
        | E::NoSpace
        | E::Restoring
        | E::Mirror(_)
        | E::TooManyProducers
        | E::NodeHasTooManyProducers
        | E::TooManyAborted
        | E::AheadOfRetry => AppendError::Busy(why),
        // The leadership is being transferred, or the disk hangs. If this replica keeps leading, there is no
        // election after which the groups would be loaded again.
        E::NotLeader if leads => AppendError::Busy(why),
        E::TooLarge | E::OutOfOrderSequence | E::TransactionIsOpen => AppendError::Refused(why),
        E::FencedProducer => AppendError::Fenced,
        E::NotInTransaction => AppendError::NotInTransaction,
        // If the log has failed, the process ends.
        E::NotLeader | E::NoMajority | E::Deleted | E::Failed(_) => AppendError::Lost(why),
    }
}

pub(crate) async fn committed(commit: Wait) -> Result<(), AppendError> {
    match commit.await {
        Outcome::Done => Ok(()),
        Outcome::LeadershipLost => Err(AppendError::Lost("leadership was lost".to_owned())),
        Outcome::MajorityLost => {
            Err(AppendError::Lost("a majority of replicas was lost".to_owned()))
        }
        Outcome::Deleted => Err(AppendError::Lost("the topic was deleted".to_owned())),
    }
}

impl Broker {
    /// Passes a partition that this shard now leads to the coordinators, if it belongs to
    /// an internal topic. A leader that was elected again meanwhile may not know all offsets yet: it comes here
    /// when it does.
    pub fn lead_coordinator(&self, partition: PartitionRef) {
        if !partition.borrow().is_leader() {
            return;
        }
        let identity = partition.borrow().identity().clone();
        if identity.is_internal() {
            let (term, wal) = (partition.borrow().term(), self.wal().clone());
            let broker = self.clone();
            let waiting: LocalFuture<()> =
                Box::pin(async move { await_committed_metadata(&broker).await });
            let log = InternalPartition {
                partition,
                term,
                wal,
                nodes: self.nodes().clone(),
                shard: self.shard().clone(),
                topics_are_known: Cell::new(Some(waiting)),
                own_batch_max_bytes: self.own_batch_max_bytes() as usize,
            };
            match &*identity.topic {
                OFFSETS_TOPIC => self.coordinators().lead(identity.partition, Rc::new(log)),
                _ => self.transactions().lead(
                    identity.partition,
                    epoch_of(term),
                    Rc::new(log),
                    Rc::new(Markers::new(self)),
                ),
            }
        }
    }

    /// Takes the same partition back from them.
    pub(crate) fn cease_coordinator(&self, identity: &Identity) {
        match &*identity.topic {
            OFFSETS_TOPIC => self.coordinators().cease(identity.partition),
            TRANSACTIONS_TOPIC => self.transactions().cease(identity.partition),
            _ => {}
        }
    }
}

/// Shows the coordinators the image that its function returns.
pub(crate) struct ImageCatalog {
    pub image: Box<dyn Fn() -> Arc<Image>>,
    pub settings: Settings,
}

impl Catalog for ImageCatalog {
    fn topic(&self, name: &str) -> Option<(Uuid, i32)> {
        (self.image)().topic(name).map(|topic| (topic.id.0, topic.partitions.len() as i32))
    }

    /// A migration gives its topics the first term, and every deletion raises that of later ones.
    fn first_topic(&self, name: &str) -> Option<Uuid> {
        let image = (self.image)();
        image
            .topic(name)
            .filter(|topic| topic.partitions[0].first_term == FIRST_TERM)
            .map(|topic| topic.id.0)
    }

    fn name(&self, id: Uuid) -> Option<String> {
        (self.image)().topic_by_id(TopicId(id)).map(|topic| topic.name.to_string())
    }

    fn names(&self) -> Vec<String> {
        (self.image)().topics().map(|topic| topic.name.to_string()).collect()
    }

    fn names_since(&self, mark: u64) -> (Vec<String>, u64) {
        let image = (self.image)();
        let new = image.topics_since(metadata::GroupId(mark));
        (new.map(|topic| topic.name.to_string()).collect(), image.next_group().0)
    }

    fn may_pack_windows(&self) -> bool {
        (self.image)().format_level() >= metadata::POLICY_LEVEL
    }

    fn keeps_all_waits(&self) -> bool {
        (self.image)().format_level() >= metadata::SAFE_DEFAULTS_LEVEL
    }

    fn takes_dead_letters(&self, group: &str, source: &str) -> bool {
        let image = (self.image)();
        match GroupSettings::of(&self.settings, &image, group).dead_letter_target(group, source) {
            DeadLetterTarget::Ready { .. } | DeadLetterTarget::Missing(_) => true,
            DeadLetterTarget::Unset | DeadLetterTarget::Unsuitable(_) => false,
        }
    }

    fn version(&self) -> u64 {
        (self.image)().version()
    }

    fn setting(&self, group: &str, name: &str) -> Option<i32> {
        (self.image)().configs(&ConfigResource::Group(group.to_owned()))?.get(name)?.parse().ok()
    }
}
