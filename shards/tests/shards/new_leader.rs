//! What a consumer is told by a replica that does not know yet how much is committed.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use chronik_shards::config::{BrokerView, Options, Settings, TopicConfig};
use chronik_shards::fetch::sessions::Ask;
use chronik_shards::fetch::{self, Item};
use chronik_shards::log::{PartitionIdentity, PartitionLog, SegmentConfig};
use chronik_shards::metadata::{Image, NodeId, TopicId};
use chronik_shards::partition::producers::ProducerStates;
use chronik_shards::partition::{Identity, Partition, PartitionRef};
use chronik_shards::storage::Storage;
use net::ErrorCode;
use raft::{Committed, Descriptor, EntryKind, Groups, GroupsOptions, Leadership, Machine, Payload};
use rt::{Notify, Shard, ShardId};
use wal::{FileSequence, Flush, GroupId, Index, Location, Owner, ReplicaId, Term, Wal};

const GROUP: GroupId = GroupId(7);
const TOPIC: uuid::Uuid = uuid::Uuid::from_u128(0x77);
const TERM: Term = Term(9);

/// A replica without records, whose group does not run: the test says who leads.
async fn replica(shard: &Shard) -> PartitionRef {
    let data = shard.create_dir("/data").await.expect("the folder");
    let directory = data.make_subdir("wal").await.expect("the folder");
    let options = Options::new(NodeId(1), "/data".into());
    let identity = wal::Identity { node: [1; 16], shard: ShardId(0), generation: 1 };
    let wal_options = options.wal_options(1, Flush::Fdatasync);
    let (wal, _) = Wal::open(shard, directory, wal_options, identity).await.expect("the log");
    let groups = Groups::new(shard, wal.clone(), GroupsOptions::default());
    let storage = Storage::open(shard, &data, &groups, &wal, &options).await.expect("segments");
    let owner = Owner { group: GROUP, replica: ReplicaId(1) };
    let identity = PartitionIdentity::new(*TOPIC.as_bytes(), 0, owner);
    let (context, config) = (storage.context(), SegmentConfig::default());
    let log = PartitionLog::create(context, identity, config, Index(5), Term(5), &[]);
    let (settings, image) = (Settings::new(NodeId(1)), Image::empty());
    let config = TopicConfig::resolve(&Default::default(), &BrokerView::new(&settings, &image));
    let identity =
        Identity { topic_id: TopicId(TOPIC), topic: Arc::from("topic"), partition: 0, owner };
    let (producers, alarm) = (ProducerStates::new(Index(5)), Notify::new());
    let partition =
        Partition::new(&groups, identity, Arc::new(config), log, producers, alarm, None);
    Rc::new(RefCell::new(partition))
}

/// The response to a consumer that has read up to `offset` at an earlier leader.
async fn fetch_from(partition: &PartitionRef, offset: i64, from_follower: bool) -> ErrorCode {
    let ask = Ask {
        fetch_offset: offset,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        max_bytes: 1 << 20,
    };
    let item = Item {
        slot: 0,
        group: GROUP,
        ask,
        read_committed: false,
        from_follower,
        may_be_outdated: false,
    };
    let found = fetch::read(&|_| Ok(partition.clone()), vec![item], 1 << 20).await;
    assert!(found[0].records.is_empty());
    found[0].error
}

#[test]
fn a_replica_denies_an_offset_only_if_it_knows_all_that_is_committed() {
    rt::sim::run(1, |shard| async move {
        let partition = replica(&shard).await;
        let become_leader = |first_index: Option<Index>| {
            let (is_leader, leader) = (first_index.is_some(), first_index.map(|_| ReplicaId(1)));
            let leadership = Leadership { term: TERM, leader, is_leader, first_index };
            partition.borrow_mut().leadership(leadership);
        };
        become_leader(Some(Index(12)));
        assert_eq!(fetch_from(&partition, 3, true).await, ErrorCode::None, "it was just elected");
        become_leader(None);
        assert_eq!(fetch_from(&partition, 3, true).await, ErrorCode::NotLeaderOrFollower);
        assert_eq!(fetch_from(&partition, 0, true).await, ErrorCode::None);
        assert_eq!(fetch_from(&partition, 0, false).await, ErrorCode::NotLeaderOrFollower);
        become_leader(Some(Index(6)));
        let first = Committed {
            index: Index(6),
            term: TERM,
            kind: EntryKind::Empty,
            descriptor: Descriptor::default(),
            payload: Payload::Bytes(Bytes::new()),
            pointer: None,
            location: Location { file: FileSequence(1), position: 0, length: 0 },
        };
        partition.borrow_mut().committed(&mut vec![first]);
        assert_eq!(fetch_from(&partition, 3, true).await, ErrorCode::OffsetOutOfRange);
    });
}
