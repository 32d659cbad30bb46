//! The handlers of the RPCs that every node has. Features bring their own.
//!
//! `shard/rpc/table.rs` has the numbers of all RPCs.

use metadata::META_GROUP;

use crate::api::diagnosis::node as diagnosis;
use crate::cluster::membership::dead_nodes;
use crate::cluster::replica_recovery::outcomes;
use crate::cluster::{node_tls, stops};
use crate::shard::controller::commit_index::COMMIT_INDEX;
use crate::shard::controller::levels::{Release, RELEASE};
use crate::shard::controller::submission::{propose_here, Caller, PROPOSE};
use crate::shard::controller::{self, quorum, rebuild};
use crate::shard::coordination::{lost_markers, markers, verification};
use crate::shard::disks::log_starts;
use crate::shard::feature::Feature;
use crate::shard::health::{self, Problem};
use crate::shard::leaders::{confirmation, leader_moves, reach, relayed_leaders};
use crate::shard::nodes::addresses;
use crate::shard::replicas::producer_rpcs::{self, BATCHES, PRODUCERS};
use crate::shard::replicas::{compaction, follower_reads, replica_states, source};
use crate::shard::rpc::RpcHandler;
use crate::shard::Broker;

/// What every node has.
pub(super) struct Core;

impl Feature for Core {
    fn rpcs(&self) -> &'static [RpcHandler] {
        crate::rpcs! { broker;
            PROPOSE, Meta, command => Some(propose_here(&broker, command, Caller::Trusted).await);
            COMMIT_INDEX, Meta, () => broker.groups().read_index(META_GROUP).await.ok();
            leader_moves::TRANSFER_LEADERSHIP, Any, wanted => Some(leader_moves::respond_to_transfer_leadership(&broker, wanted).await);
            leader_moves::KEEP, Any, group => leader_moves::respond_to_keep(&broker, group);
            reach::REACH, Meta, request => Some(reach::respond(&broker, request).await);
            verification::VERIFY_TRANSACTION, Any, (home, request) => Some(verification::respond(&broker, &home, request).await);
            markers::MARK, Any, (partition, request) => Some(markers::respond(&broker, &partition, request).await);
            lost_markers::INQUIRE, Any, (home, open) => lost_markers::respond(&broker, &home, open).await;
            outcomes::DESCRIBE, Any, group => outcomes::describe(&broker, group);
            outcomes::LEARN, Any, (group, description) => outcomes::learn(&broker, group, description).await;
            compaction::PROGRESS, Any, replica => compaction::respond(&broker, replica);
            RELEASE, Any, () => Some(Release::own());
            replica_states::REPLICA_STATES, Any, groups => replica_states::respond(&broker, groups).await;
            source::VERIFY, Any, replica => source::respond(&broker, replica);
            quorum::QUORUM, Meta, () => quorum::respond(&broker);
            relayed_leaders::RELAY_LEADERS, Any, nodes => relayed_leaders::respond(&broker, nodes);
            confirmation::WITNESS, Any, claims => confirmation::respond(&broker, claims).await;
            log_starts::LOG_STARTS, Any, (group, term) => log_starts::respond(&broker, group, term);
            follower_reads::FOLLOWER_READS, Any, group => follower_reads::respond(&broker, group);
            rebuild::BARRIER, Meta, replica => rebuild::respond(&broker, replica).await;
            health::PROBLEMS, Any, () => Some(health::respond(&broker).await);
            addresses::ADDRESSES, Meta, () => Some(addresses::respond(&broker));
            stops::STOP, Meta, request => stops::respond(&broker, &request).await;
            node_tls::NODE_TLS, Meta, tested => Some(node_tls::respond(&broker, &tested).await);
            diagnosis::DIAGNOSIS, Meta, request => Some(diagnosis::respond(&broker, request).await);
            controller::SNAPSHOT_CHUNK, Meta, (index, position) => broker.controller().snapshot_chunk(index, position);
            PRODUCERS, Any, (replica, after) => producer_rpcs::read_producers(&broker, replica, after);
            BATCHES, Any, request => producer_rpcs::read_batches(&broker, request).await;
        }
    }

    fn distrusted_rpcs(&self) -> &'static [RpcHandler] {
        crate::rpcs! { broker;
            PROPOSE, Meta, command => Some(propose_here(&broker, command, Caller::Distrusted).await);
            diagnosis::REFUSED_DIAGNOSIS, Meta, () => Some(diagnosis::Refusal);
        }
    }

    fn problems(&self, broker: &Broker) -> Vec<Problem> {
        dead_nodes::problems(broker)
    }
}
