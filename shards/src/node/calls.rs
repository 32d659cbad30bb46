//! The calls between nodes: the table of the broker's own, and the numbers of all.
//!
//! ```text
//! call 1    propose   a metadata command; the answer comes when the leader's shards serve the outcome
//!                     answer: 0, index u64, term u64 | 1 not the leader | 2 too large | 3, text | 4 not trusted, text
//! call 2    decided   how far the log of `__meta` is decided, with the consent of a majority
//!                     answer: index u64; none if this node does not lead `__meta`
//! call 3, 4     for leaders that are to move (`leader_moves.rs`)
//! call 5        for the leader of `__meta`, which is to reach the others (`reach.rs`)
//! call 6, 7     for transactions (`leader_calls.rs`)
//! call 8        how far a replica is, for the compaction of another one (`compaction.rs`)
//! call 9        which release a node runs (`levels.rs`)
//! call 10       what the replicas of a node have (`survey.rs`)
//! call 11       whether a replica can read all its records (`source.rs`)
//! call 12       how far the replicas of `__meta` are (`quorum.rs`)
//! call 13, 14, 34, 35 and 0x8003 to 0x8005  for the backup (`backup/bucket/calls.rs`)
//! call 15       what the nodes lead that the asking one does not hear (`hearsay.rs`)
//! call 16 and 0x8006  for the console (its `nodes/mod.rs`)
//! call 17 to 25, 0x8007, 0x8012 and 0x8013  for share groups (`queues/calls.rs`)
//! call 0x8008 to 0x800b, 0x800e  for links (their `calls.rs`)
//! call 0x800c, 0x800d  for the schema registry (its `log/mod.rs`)
//! call 40       the log start offset of a partition, for a follower with a full disk (`log_starts.rs`)
//! call 41       a follower has consumers, and needs each commit at once (`follower_reads.rs`)
//! call 45       a snapshot for a corrupt replica of `__meta` (`rebuild.rs`)
//! call 50       the health problems that only the asked node can detect (`health/mod.rs`)
//! call 55       the addresses of the members that the asked node reaches (`addresses.rs`)
//! call 60       whether nodes may stop (`stops/mod.rs`)
//! call 61 to 63 and 0x800f to 0x8011  for monitoring (`metrics/monitoring.rs`)
//! call 64       what the balancer is doing (`balancer/mod.rs`)
//! call 65       whether a node has the strict profile (`profiles.rs`)
//! call 66       which users hold state on a node (`metrics/holdings.rs`)
//! call 67, 69   which clients violate a topic's schema rules (`metrics/violations.rs`)
//! call 68       how far a node has enabled TLS between nodes (`node_tls.rs`)
//! call 70, 0x8015  for the metrics of clients (`metrics/telemetry/mod.rs`)
//! call 71 to 73 how transactions have ended that may have lost their markers (`lost_markers.rs`, `outcomes.rs`)
//! call 74       what a node demands of its clients (`protection.rs`)
//! call 75       which leaders the replicas of a node follow (`confirmation.rs`)
//! call 0x8016   what a node knows of a client in trouble (`api/diagnosis/node.rs`)
//! call 0x8014   a node's part of a bug report (`metrics/report.rs`)
//! call 0x8000  piece  of the snapshot that the checkpoint of `__meta` at an index names: index u64, position u64
//!                     answer: bytes from there on; none if this node has another snapshot by now
//! call 0x8001, 0x8002  producers and compacted batches of a partition's replica on the node that is asked (`producer_calls.rs`)
//! ```
//! Numbers are little-endian. The outcome of a command is not sent, because the caller applies the same
//! entry and gets the same result. A node does not start if two calls have the same number.

use bytes::Bytes;
use metadata::META_GROUP;

use crate::api::diagnosis::node as diagnosis;
use crate::cluster::healing::outcomes;
use crate::cluster::membership::dead_nodes;
use crate::cluster::{node_tls, stops};
use crate::shard::controller::decided::DECIDED;
use crate::shard::controller::levels::{Release, RELEASE};
use crate::shard::controller::submission::{encode_placed, propose_here, Caller, PROPOSE};
use crate::shard::controller::{self, quorum, rebuild};
use crate::shard::coordination::leader_calls::{self, ADMIT, MARK};
use crate::shard::coordination::lost_markers;
use crate::shard::disks::log_starts;
use crate::shard::feature::{Call, Feature};
use crate::shard::health::{self, Problem};
use crate::shard::leaders::{confirmation, hearsay, leader_moves, reach};
use crate::shard::nodes::addresses;
use crate::shard::replicas::producer_calls::{self, BATCHES, PRODUCERS};
use crate::shard::replicas::{compaction, follower_reads, source, survey};
use crate::shard::Broker;

/// What every node has.
pub(super) struct Core;

impl Feature for Core {
    fn calls(&self) -> &'static [Call] {
        crate::calls! { broker, body;
            PROPOSE, Meta => Some(encode_placed(propose_here(&broker, body, Caller::Trusted).await));
            DECIDED, Meta => decided(&broker).await;
            leader_moves::HAND_OVER, Any => leader_moves::answer_hand_over(&broker, &body).await;
            leader_moves::KEEP, Any => leader_moves::answer_keep(&broker, &body);
            reach::REACH, Meta => reach::answer(&broker, &body).await;
            ADMIT, Any => leader_calls::answer(&broker, ADMIT, &body).await;
            MARK, Any => leader_calls::answer(&broker, MARK, &body).await;
            lost_markers::INQUIRE, Any => lost_markers::respond(&broker, &body).await;
            outcomes::DESCRIBE, Any => outcomes::describe(&broker, &body);
            outcomes::LEARN, Any => outcomes::learn(&broker, &body).await;
            compaction::PROGRESS, Any => compaction::answer(&broker, &body);
            RELEASE, Any => Some(Release::own().encode());
            survey::SURVEY, Any => survey::answer(&broker, &body).await;
            source::VERIFY, Any => source::answer(&broker, &body);
            quorum::QUORUM, Meta => quorum::answer(&broker);
            hearsay::HEARSAY, Any => hearsay::answer(&broker, &body);
            confirmation::WITNESS, Any => confirmation::respond(&broker, &body).await;
            log_starts::LOG_STARTS, Any => log_starts::respond(&broker, &body);
            follower_reads::FOLLOWER_READS, Any => follower_reads::respond(&broker, &body);
            rebuild::BARRIER, Meta => rebuild::answer(&broker, &body).await;
            health::PROBLEMS, Any => Some(health::respond(&broker).await);
            addresses::ADDRESSES, Meta => Some(addresses::respond(&broker));
            stops::STOP, Meta => stops::respond(&broker, &body).await;
            node_tls::NODE_TLS, Meta => node_tls::respond(&broker, &body).await;
            diagnosis::DIAGNOSIS, Meta => diagnosis::respond(&broker, &body).await;
            controller::PIECE, Meta => broker.controller().snapshot_piece(&body);
            PRODUCERS, Any => producer_calls::answer(&broker, PRODUCERS, &body).await;
            BATCHES, Any => producer_calls::answer(&broker, BATCHES, &body).await;
        }
    }

    fn distrusted_calls(&self) -> &'static [Call] {
        crate::calls! { broker, body;
            PROPOSE, Meta => Some(encode_placed(propose_here(&broker, body, Caller::Distrusted).await));
            diagnosis::DIAGNOSIS, Meta => diagnosis::refusal();
        }
    }

    fn problems(&self, broker: &Broker) -> Vec<Problem> {
        dead_nodes::problems(broker)
    }
}

async fn decided(broker: &Broker) -> Option<Bytes> {
    let index = broker.groups().read_index(META_GROUP).await.ok()?;
    Some(Bytes::copy_from_slice(&index.0.to_le_bytes()))
}
