//! A program that uses the crates by the paths of earlier releases, which their `compat.rs` keep.

#![allow(deprecated)]

use std::net::SocketAddr;
use std::sync::Arc;

use kafka_protocol::messages::InitProducerIdRequest;
use net::builder::BatchBuilder;
use net::compress::{Codec, Folding};
use rt::ShardId;
use shards::broker::Broker;
use shards::config::{batches, ConfigError};
use shards::partition::producers::ProducerStates;
use shards::{api, census, meta, options};
use wal::format::{RecordHeader, RECORD_HEADER_BYTES};
use wal::Index;

use crate::node::talk::{connect, create, PORT};

/// The compiler checks these imports.
#[expect(unused_imports)]
mod released_paths {
    use net::{scan, software, unfold::Unfolding};
    use rt::cross::{channel, oneshot, CrossAnswer, CrossOneshot, CrossReceiver, CrossSender};
    use rt::{preflight::use_small_pages as _, use_small_pages, LockGuard};
    use shards::api::{
        admin::SubmitError as _, groups::answer, init_producer_id::IdBlock, produce::handle,
    };
    use shards::api::{
        alter_configs, api_versions, create_partitions, create_topics, delete_groups,
        delete_records, delete_topics, describe_cluster, describe_configs, describe_groups,
        describe_log_dirs, describe_producers, describe_quorum, describe_topic_partitions, fetch,
        find_coordinator, heartbeat, incremental_alter_configs, join_group, leave_group,
        list_config_resources, list_groups, list_offsets, metadata, offset_commit, offset_delete,
        offset_fetch, offset_for_leader_epoch, sasl, sync_group, unregister_broker,
        update_features, SubmitError,
    };
    use shards::broker::{shard_of, Parts, META_SHARD};
    use shards::census::{Admitted, ConnectionLimits, Refusal};
    use shards::fetch::{sessions::Told, Found};
    use shards::log::{EmptyEntry, Foreign};
    use shards::node::{start, stop, Start, StartError, META_OWNER};
    use shards::placement::{Change, Placement, FIRST_INDEX, FIRST_TERM};
    use shards::stats::{Stats, Traffic};
    use shards::storage::{retention_config, segment_config};
    use shards::{backlog, controller, groups, listen::open_admin, partition::staging, router};
}

#[test]
fn a_broker_works_through_its_deprecated_functions() {
    rt::sim::run(1, |shard| async move {
        let mut options = options::Options::new(meta::NodeId(1), "/data".into());
        options.wal_budget_bytes = 64 << 20;
        options.disk_reserve_bytes = 0;
        options.console = true;
        let broker: Broker = bootstrap::start(&shard, &Arc::new(options), |_| {}).await.unwrap();
        assert_eq!(broker.data_folder(), "/data");
        let console = broker.console().expect("the console is on");
        assert!(console.site(&broker, "/api/v1/topics").is_some());
        assert!(console.site(&broker, "/metrics").is_none());

        let address = SocketAddr::from(([127, 0, 0, 1], PORT + 100));
        shards::listen::open(&broker, address.port()).unwrap();
        let mut client = connect(&shard, address).await;
        create(&mut client).await;
        assert_eq!(census::Census::of(&broker).of_shard(ShardId(0)), 1);

        let (table, image) = (broker.placement(), broker.image());
        let change = table.prepare(&broker, &image, &image, &image).await;
        assert!(table.finish(&broker, change).is_empty());
        broker.lead_offsets(table.partitions().remove(0));
        broker.groups().wake_all();

        let id = init_producer_id(&broker, address).await;
        assert_eq!(broker.producer_ids().borrow().start, id + 1);
    });
}

async fn init_producer_id(broker: &Broker, address: SocketAddr) -> i64 {
    let body = InitProducerIdRequest::default().with_transactional_id(None);
    let request = net::Request {
        api_key: net::ApiKey::InitProducerId,
        version: 4,
        correlation_id: 0,
        client_id: None,
        body: body.clone().into(),
        size_bytes: 0,
        context: net::ConnectionContext::new(1, address, address, net::listener::PLAINTEXT.into())
            .into(),
    };
    let answer = api::init_producer_id::handle(broker.clone(), request, body).await;
    let net::Answer::Message(net::ResponseKind::InitProducerId(response)) = answer else {
        panic!("the response belongs to another API");
    };
    assert_eq!(response.error_code, 0);
    response.producer_id.0
}

#[test]
fn a_batch_limit_above_that_of_the_log_is_rejected() {
    let check = |name, value| batches::check(name, value, 100);
    assert!(check("max.message.bytes", "100").is_ok());
    assert!(check("segment.bytes", "101").is_ok());
    assert!(matches!(check("max.message.bytes", "101"), Err(ConfigError::Value { .. })));
    assert!(matches!(check("message.max.bytes", "101"), Err(ConfigError::BrokerValue { .. })));
}

#[test]
fn a_snapshot_of_producers_is_restored() {
    let states = ProducerStates::new(Index(5));
    let restored = ProducerStates::restore(&[states.snapshot(states.committed_index())]).unwrap();
    assert_eq!(restored.committed_index(), states.committed_index());
}

#[test]
fn compression_works_under_its_former_names() {
    let mut folding = Folding::new(Codec::Gzip, None, 100).unwrap();
    folding.write(b"value").unwrap();
    let folded = folding.finish().unwrap();
    assert_eq!(net::unfold::decompress(Codec::Gzip, &folded, 100).unwrap(), b"value");
    let batch = BatchBuilder::new().codec(Codec::Gzip).record(1, None, None).build().unwrap();
    let records = net::records::Unfolded::new(&batch, net::unfold::unfolded_max_bytes(&batch));
    assert_eq!(records.unwrap().iter().count(), 1);
}

#[test]
fn the_checksum_of_record_headers_is_continued() {
    let headers = [7; 2 * RECORD_HEADER_BYTES];
    let first = RecordHeader::checksum(&headers, 0);
    let both = RecordHeader::checksum(&headers[RECORD_HEADER_BYTES..], first);
    assert_eq!(both, rt::crc32c_append(0, &headers));
}
