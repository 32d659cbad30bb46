//! The handlers of earlier releases work at their released paths.

#![allow(deprecated)]

use kafka_protocol::messages::{ElectLeadersRequest, HeartbeatRequest, MetadataRequest};
use net::ErrorCode;

use super::*;
use crate::api::{self, delegation_tokens as tokens};

#[test]
fn one_function_handles_reads_and_changes_of_the_metadata() {
    let cluster = Cluster::of(1);
    let ask = |body: RequestKind| run(api::admin::answer(&cluster, &context(), 1, body)).ok();
    assert!(matches!(ask(MetadataRequest::default().into()), Some(ResponseKind::Metadata(_))));
    let elected = ask(ElectLeadersRequest::default().into());
    assert!(matches!(elected, Some(ResponseKind::ElectLeaders(_))));
    assert!(ask(HeartbeatRequest::default().into()).is_none());
}

#[test]
fn only_a_stopped_node_is_replaced() {
    let mut cluster = Cluster::of(3);
    cluster.dead.insert(NodeId(3));
    let replace = |node| run(api::cluster::unregister_broker::replace(&cluster, NodeId(node)));
    assert!(replace(2).unwrap_err().contains("is alive"));
    assert_eq!(replace(3), Ok(()));
    assert!(replace(3).unwrap_err().contains("not currently registered"));
}

#[test]
fn rejections_keep_their_codes() {
    let codes = [
        tokens::create().error_code,
        tokens::renew().error_code,
        tokens::expire().error_code,
        tokens::describe().error_code,
    ];
    assert_eq!(codes, [ErrorCode::DelegationTokenRequestNotAllowed.code(); 4]);
    let error = crate::partition::AppendError::NotLeader;
    assert_eq!(api::produce::code_of(&error), ErrorCode::NotLeaderOrFollower);
}
