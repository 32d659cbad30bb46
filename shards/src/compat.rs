//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.
//! This file lies above all directories of the crate. They name it only to re-export an item at its
//! released path.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::messages::UnregisterBrokerRequest;
use metadata::{Image, NodeId, ProducerIdBlock};
use net::{ConnectionContext, RequestKind, ResponseKind};
use rt::ShardId;
use wal::Index;

use crate::api::administration::answer_of_administration;
use crate::api::cluster::unregister_broker;
use crate::api::table::answer_of_metadata;
use crate::api::Admin;
use crate::config::ConfigError;
use crate::connections::limits::ConnectionCounts;
use crate::partition::producers::ProducerStates;
use crate::partition::PartitionRef;
use crate::shard::broker::{absolute, Broker};
use crate::shard::console::{Hooks, BULK_CALL, CALL};
use crate::shard::feature::{Call, Feature};
use crate::shard::partition_table::PartitionTable;
use crate::shard::placement::{changes, Change};

pub use crate::api::table::answer_of_groups;
pub use crate::config::{retention_config, segment_config};
pub use crate::fetch::{sessions::LastAnswer as Told, FetchedPartition as Found};
pub use crate::partition::log_staging as staging;

/// The former modules at the root of the crate.
pub mod root {
    pub use coordinators::consumer_groups as groups;
    pub use metadata as meta;

    pub use crate::config::options;
    pub use crate::partition::backlog;
    pub use crate::shard::{controller, router};

    pub mod broker {
        pub use crate::shard::broker::{Broker, Parts, META_SHARD};
        pub use wal::shard_of;
    }

    pub mod census {
        pub use crate::config::{ConnectionLimits, ConnectionRefusal as Refusal};
        pub use crate::connections::limits::{Admitted, ConnectionCounts as Census};
    }

    pub mod listen {
        pub use crate::connections::listener::open_admin;

        /// Binds this shard's listeners, with `port` in place of `Options::kafka_port`.
        #[deprecated(note = "use `connections::listener::open`")]
        pub fn open(broker: &crate::Broker, port: u16) -> std::io::Result<()> {
            crate::connections::listener::bind(broker, port)
        }
    }

    pub mod placement {
        pub use crate::shard::partition_table::PartitionTable as Placement;
        pub use crate::shard::placement::{Change, FIRST_INDEX};
        pub use metadata::FIRST_TERM;
    }

    pub mod stats {
        pub use crate::partition::Traffic;
        pub use crate::shard::stats::Stats;
    }
}

/// The former contents of `node`.
pub mod node {
    pub use crate::lifecycle::{start, stop, Start, StartError};
    pub use metadata::META_OWNER;
}

/// The former modules of `shard`.
pub mod shard {
    pub use crate::cluster::healing;
    pub use crate::cluster::membership::{draining, removal};
    pub use crate::node::lifecycle;

    /// The predecessor of [`crate::shard::feature`].
    pub mod console {
        use crate::Broker;
        use bytes::Bytes;

        /// The kinds of the console's calls between nodes: with short bodies, and with long ones.
        pub const CALL: u16 = 16;
        pub const BULK_CALL: u16 = 0x8006;

        pub trait Hooks: std::any::Any {
            /// None if the path is not one of the console's.
            fn site(&self, broker: &Broker, path: &str) -> Option<net::http::site::Site>;

            /// Answers a call of another node, on shard 0. None refuses it.
            fn call(&self, broker: Broker, question: Bytes) -> net::LocalFuture<Option<Bytes>>;
        }
    }
}

struct Hooked(Rc<dyn Hooks>);

impl Feature for Hooked {
    fn calls(&self) -> &'static [Call] {
        crate::calls! { broker, body;
            CALL, Meta => broker.feature::<Hooked>()?.0.call(broker, body).await;
            BULK_CALL, Meta => broker.feature::<Hooked>()?.0.call(broker, body).await;
        }
    }

    fn site(&self, broker: &Broker, path: &str) -> Option<net::http::site::Site> {
        self.0.site(broker, path)
    }
}

/// The feature that responds to the console's calls, with the interface of its predecessor.
struct Plugged {
    feature: Rc<dyn Feature>,
    call: Call,
}

impl Hooks for Plugged {
    fn site(&self, broker: &Broker, path: &str) -> Option<net::http::site::Site> {
        self.feature.site(broker, path)
    }

    fn call(&self, broker: Broker, question: Bytes) -> net::LocalFuture<Option<Bytes>> {
        (self.call.respond)(broker, question)
    }
}

/// The former contents of `api`, from before the handlers were grouped by subject.
pub mod handlers {
    pub use ::metadata::SubmitError;

    pub use crate::api::cluster::{
        api_versions, describe_cluster, describe_log_dirs, describe_quorum, unregister_broker,
        update_features,
    };
    pub use crate::api::configs::{
        alter_configs, describe_configs, incremental_alter_configs, list_config_resources,
    };
    pub use crate::api::groups::{
        delete_groups, describe_groups, find_coordinator, heartbeat, join_group, leave_group,
        list_groups, offset_commit, offset_delete, offset_fetch, sync_group,
    };
    pub use crate::api::records::{
        delete_records, describe_producers, fetch, list_offsets, offset_for_leader_epoch,
    };
    pub use crate::api::security::sasl;
    pub use crate::api::topics::{
        create_partitions, create_topics, delete_topics, describe_topic_partitions, metadata,
    };

    /// The responses to an unauthenticated client.
    #[deprecated(note = "use `api::security::delegation_tokens::refusal`")]
    pub mod delegation_tokens {
        use kafka_protocol::messages::{
            CreateDelegationTokenResponse, DescribeDelegationTokenResponse,
            ExpireDelegationTokenResponse, RenewDelegationTokenResponse,
        };
        use net::ErrorCode::DelegationTokenRequestNotAllowed as NotAllowed;

        pub fn create() -> CreateDelegationTokenResponse {
            CreateDelegationTokenResponse::default().with_error_code(NotAllowed.code())
        }

        pub fn renew() -> RenewDelegationTokenResponse {
            RenewDelegationTokenResponse::default()
                .with_error_code(NotAllowed.code())
                .with_expiry_timestamp_ms(-1)
        }

        pub fn expire() -> ExpireDelegationTokenResponse {
            ExpireDelegationTokenResponse::default().with_error_code(NotAllowed.code())
        }

        pub fn describe() -> DescribeDelegationTokenResponse {
            DescribeDelegationTokenResponse::default().with_error_code(NotAllowed.code())
        }
    }

    pub mod init_producer_id {
        use kafka_protocol::messages::InitProducerIdRequest;
        use net::{Answer, Request};

        use crate::api::transactions::init_producer_id;
        use crate::Broker;

        pub use metadata::ProducerIdBlock as IdBlock;

        #[deprecated(note = "use `api::transactions::init_producer_id::handle`")]
        pub async fn handle(
            broker: Broker,
            request: Request,
            body: InitProducerIdRequest,
        ) -> Answer {
            Answer::Message(init_producer_id::handle(&broker, request.version, body).await.into())
        }
    }

    pub mod produce {
        pub use crate::api::records::produce::handle;

        #[deprecated(note = "use `AppendError::code`")]
        pub fn code_of(error: &crate::partition::AppendError) -> net::ErrorCode {
            error.code()
        }
    }
}

/// Handles a request that reads or changes the metadata; returns the body if it is another one.
#[deprecated(note = "use `api::answer`, which also authorises the request")]
pub async fn answer_of_admin<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    version: i16,
    body: RequestKind,
) -> Result<ResponseKind, RequestKind> {
    match answer_of_metadata(admin, context, version, body).await {
        Ok(response) => Ok(response),
        Err(body) => answer_of_administration(admin, context, version, body).await,
    }
}

/// Unregisters a node that has lost its data. An error says what to change.
#[deprecated(note = "use `Admin::replace_node`")]
pub async fn replace_node<A: Admin>(admin: &A, node: NodeId) -> Result<(), String> {
    let request = UnregisterBrokerRequest::default().with_broker_id(node.0.into());
    let response = unregister_broker::handle(admin, &request).await;
    match (response.error_code, response.error_message) {
        (0, _) => Ok(()),
        (_, Some(message)) => Err(message.to_string()),
        (code, None) => Err(format!("unregistering node {node} failed with error code {code}")),
    }
}

/// Rejects a canonical value of `max.message.bytes` or `message.max.bytes` above `batch_max_bytes`.
/// Accepts all other keys.
#[deprecated(note = "the broker accepts any limit: use `beyond` to find the topics that exceed it")]
pub fn check_batch_limit(name: &str, value: &str, batch_max_bytes: u64) -> Result<(), ConfigError> {
    if value.parse::<u64>().is_ok_and(|bytes| bytes <= batch_max_bytes) {
        return Ok(());
    }
    let (name, value) = (name.to_owned(), value.to_owned());
    let why = format!(
        "the write-ahead logs of all brokers accept batches of up to {batch_max_bytes} bytes; \
         raise wal_budget_bytes for larger ones"
    );
    match name.as_str() {
        "max.message.bytes" => Err(ConfigError::Value { name, value, why }),
        "message.max.bytes" => Err(ConfigError::BrokerValue { name, value, why }),
        _ => Ok(()),
    }
}

impl Broker {
    /// The first hooks stay, and so does a console that is installed already.
    #[deprecated(note = "use `plug_in`")]
    pub fn set_console(&self, hooks: Rc<dyn Hooks>) {
        if self.features().call(CALL).is_none() {
            self.plug_in(Rc::new(Hooked(hooks)));
        }
    }

    /// What `set_console` was given, or else the installed console. None if there is neither.
    #[deprecated(note = "use `feature`")]
    pub fn console(&self) -> Option<Rc<dyn Hooks>> {
        if let Some(hooked) = self.feature::<Hooked>() {
            return Some(hooked.0.clone());
        }
        self.features().all().into_iter().find_map(|feature| {
            let call = *feature.calls().iter().find(|call| call.kind == CALL)?;
            Some(Rc::new(Plugged { feature, call }) as Rc<dyn Hooks>)
        })
    }

    /// The absolute path of the first data directory.
    #[deprecated(note = "use `Options::data_dir` and `Options::more_data_dirs`")]
    pub fn data_folder(&self) -> String {
        absolute(&self.options().data_dir)
    }

    #[deprecated(note = "use `partition_table`")]
    pub fn placement(&self) -> &PartitionTable {
        self.partition_table()
    }

    /// The producer ids that this shard has reserved and not yet assigned.
    #[deprecated(note = "use `new_producer_id`")]
    pub fn producer_ids(&self) -> &RefCell<ProducerIdBlock> {
        self.reserved_producer_ids()
    }

    #[deprecated(note = "use `lead_coordinator`")]
    pub fn lead_offsets(&self, partition: PartitionRef) {
        self.lead_coordinator(partition);
    }
}

impl PartitionTable {
    /// Opens or creates the partitions that `new` adds to this shard, and reconfigures those that
    /// it changes. `known` is the state of `__meta`'s checkpoint at the start of the node.
    #[deprecated(note = "use `Broker::install_everywhere`")]
    pub async fn prepare(
        &self,
        broker: &Broker,
        old: &Image,
        new: &Image,
        known: &Image,
    ) -> Change {
        self.follow(broker, &changes(old, new), new, known).await
    }
}

impl ConnectionCounts {
    /// The number of open connections of one shard.
    #[deprecated(note = "use the metrics, or `allows_move` to compare two shards")]
    pub fn of_shard(&self, shard: ShardId) -> u32 {
        self.counts().shards[usize::from(shard.0)]
    }
}

impl ProducerStates {
    /// The whole committed state as one piece, for a checkpoint at `up_to`.
    #[deprecated(note = "use `changes`")]
    pub fn snapshot(&self, up_to: Index) -> Vec<u8> {
        assert!(up_to <= self.committed_index(), "a checkpoint lies beyond the commit");
        self.changes(Index(0), usize::MAX).bytes
    }
}
