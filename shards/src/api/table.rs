//! The one table of the APIs that this broker serves: which handler serves which request.
//!
//! To add an API, add a line here, its versions in `net::registry`, what it needs in
//! `authorization/table.rs`, and its file in one of the directories beside this one.
//! There is one table for each kind of access that a handler needs: the
//! whole broker, its consumer groups ([`Groups`]), or its metadata ([`Admin`]). Runs on the shard
//! of the connection. `administration.rs` has the table of rare requests.

use std::future::Future;
use std::rc::Rc;

use kafka_protocol::messages::{RequestKind, ResponseKind};
use net::{ApiKey, ConnectionContext, LocalFuture, Request, Response, StrBytes};

use super::groups::Groups;
use super::{
    audit, cluster, configs, diagnosis, error_codes, groups, records, share, streams, topics,
    transactions, Admin,
};
use crate::shard::Broker;

/// Starts to handle a request. The order of Produce requests is fixed as [`net::Service::call`] describes.
pub(crate) fn respond(broker: Broker, mut request: Request) -> LocalFuture<Response> {
    let body = std::mem::replace(&mut request.body, RequestKind::ApiVersions(Default::default()));
    diagnosis::samples::note_request(broker.shard(), &request.context, &body);
    match body {
        RequestKind::Produce(body) => records::produce::handle(broker, request, body),
        RequestKind::Fetch(body) => Box::pin(records::fetch::handle(broker, request, body)),
        body @ (RequestKind::ShareFetch(_) | RequestKind::ShareAcknowledge(_)) => {
            Box::pin(share::fetch::handle(broker, request, body))
        }
        body => match audit::Changes::of(&broker, &request, &body) {
            None => respond_with_message(broker, request, body),
            Some(changes) => {
                let responding = respond_with_message(broker, request, body);
                Box::pin(async move {
                    let reply = responding.await;
                    if let Response::Message(response) = &reply {
                        changes.settle(response);
                    }
                    reply
                })
            }
        },
    }
}

fn respond_with_message(
    broker: Broker,
    request: Request,
    body: RequestKind,
) -> LocalFuture<Response> {
    let key = (request.api_key, request.context.clone());
    match body {
        RequestKind::ListOffsets(body) => {
            counted(broker.clone(), key, records::list_offsets::handle(broker, request, body))
        }
        RequestKind::OffsetForLeaderEpoch(body) => counted(
            broker.clone(),
            key,
            records::offset_for_leader_epoch::handle(broker, request, body),
        ),
        RequestKind::DeleteRecords(body) => {
            counted(broker.clone(), key, records::delete_records::handle(broker, request, body))
        }
        RequestKind::DescribeProducers(body) => {
            counted(broker.clone(), key, records::describe_producers::handle(broker, request, body))
        }
        RequestKind::DescribeLogDirs(body) => {
            counted(broker.clone(), key, cluster::describe_log_dirs::handle(broker, body))
        }
        RequestKind::StreamsGroupHeartbeat(body) => {
            counted(broker.clone(), key, streams::heartbeat(broker, request, body))
        }
        RequestKind::StreamsGroupDescribe(body) => {
            counted(broker.clone(), key, streams::describe(broker, request, body))
        }
        other => counted(broker.clone(), key, groups_and_admin(broker, request, other)),
    }
}

/// Counts the errors in the response for the metrics.
fn counted(
    broker: Broker,
    (api, context): (ApiKey, Rc<ConnectionContext>),
    responding: impl Future<Output = Response> + 'static,
) -> LocalFuture<Response> {
    Box::pin(async move {
        let reply = responding.await;
        if let Response::Message(response) = &reply {
            let mut note = |code| broker.stats().count_error(&context, api, code);
            error_codes::each(response, &mut note);
        }
        reply
    })
}

/// Everything else: groups, transactions, metadata and administration.
async fn groups_and_admin(broker: Broker, request: Request, body: RequestKind) -> Response {
    let (context, version) = (&request.context, request.version);
    let client_id = request.client_id.as_ref();
    let body = match respond_to_groups(&broker, context, client_id, version, body).await {
        Ok(response) => return Response::Message(response),
        Err(body) => body,
    };
    let body = match respond_to_transactions(&broker, context, version, body).await {
        Ok(response) => return Response::Message(response),
        Err(body) => body,
    };
    let body = match respond_to_metadata(&broker, context, version, body).await {
        Ok(response) => return Response::Message(response),
        Err(body) => body,
    };
    match Box::pin(share::respond(&broker, &request, body)).await {
        Ok(response) => Response::Message(response),
        Err(body) => super::administration::respond(broker, request, body).await,
    }
}

/// Handles a request for consumer groups; returns the body if it is another one. Heartbeats, joins
/// and syncs take effect in the order of the requests.
pub(crate) async fn respond_to_groups<G: Groups>(
    broker: &G,
    context: &ConnectionContext,
    client_id: Option<&StrBytes>,
    version: i16,
    body: RequestKind,
) -> Result<ResponseKind, RequestKind> {
    use RequestKind as Q;
    use ResponseKind as R;
    Ok(match body {
        Q::FindCoordinator(q) => {
            R::FindCoordinator(groups::find_coordinator::handle(broker, context, version, q).await)
        }
        Q::JoinGroup(q) => {
            R::JoinGroup(groups::join_group::handle(broker, context, client_id, version, q).await)
        }
        Q::ConsumerGroupHeartbeat(q) => R::ConsumerGroupHeartbeat(
            groups::consumer_group_heartbeat::handle(broker, context, client_id, version, q).await,
        ),
        Q::ConsumerGroupDescribe(q) => {
            R::ConsumerGroupDescribe(groups::consumer_group_describe::handle(broker, q).await)
        }
        Q::SyncGroup(q) => R::SyncGroup(groups::sync_group::handle(broker, version, q).await),
        Q::Heartbeat(q) => R::Heartbeat(groups::heartbeat::handle(broker, q).await),
        Q::LeaveGroup(q) => R::LeaveGroup(groups::leave_group::handle(broker, version, q).await),
        Q::OffsetCommit(q) => R::OffsetCommit(
            groups::offset_commit::handle(broker, broker.holder(context), version, q).await,
        ),
        Q::OffsetFetch(q) => R::OffsetFetch(groups::offset_fetch::handle(broker, version, q).await),
        Q::OffsetDelete(q) => R::OffsetDelete(groups::offset_delete::handle(broker, q).await),
        Q::ListGroups(q) => R::ListGroups(groups::list_groups::handle(broker, q).await),
        Q::DescribeGroups(q) => {
            R::DescribeGroups(groups::describe_groups::handle(broker, version, q).await)
        }
        Q::DeleteGroups(q) => R::DeleteGroups(groups::delete_groups::handle(broker, q).await),
        other => return Err(other),
    })
}

/// Handles a request for transactions; returns the body if it is another one.
async fn respond_to_transactions(
    broker: &Broker,
    context: &ConnectionContext,
    version: i16,
    body: RequestKind,
) -> Result<ResponseKind, RequestKind> {
    use transactions::*;
    use RequestKind as Q;
    use ResponseKind as R;
    Ok(match body {
        Q::InitProducerId(q) => R::InitProducerId(
            init_producer_id::handle(broker, context.principal(), version, q).await,
        ),
        Q::AddPartitionsToTxn(q) => {
            R::AddPartitionsToTxn(add_partitions_to_txn::handle(broker, version, q).await)
        }
        Q::AddOffsetsToTxn(q) => {
            R::AddOffsetsToTxn(add_offsets_to_txn::handle(broker, version, q).await)
        }
        Q::TxnOffsetCommit(q) => R::TxnOffsetCommit(
            txn_offset_commit::handle(broker, broker.holder(context), version, q).await,
        ),
        Q::EndTxn(q) => R::EndTxn(end_txn::handle(broker, version, q).await),
        Q::WriteTxnMarkers(q) => R::WriteTxnMarkers(write_txn_markers::handle(broker, q).await),
        Q::ListTransactions(q) => R::ListTransactions(list_transactions::handle(broker, q).await),
        Q::DescribeTransactions(q) => {
            R::DescribeTransactions(describe_transactions::handle(broker, q).await)
        }
        other => return Err(other),
    })
}

/// Handles a request that reads the metadata; returns the body if it is another one.
pub(crate) async fn respond_to_metadata<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    version: i16,
    body: RequestKind,
) -> Result<ResponseKind, RequestKind> {
    use RequestKind as Q;
    use ResponseKind as R;
    Ok(match body {
        Q::ApiVersions(q) => R::ApiVersions(cluster::api_versions::handle(admin, version, &q)),
        Q::Metadata(q) => R::Metadata(topics::metadata::handle(admin, context, version, q).await),
        Q::DescribeConfigs(q) => {
            R::DescribeConfigs(configs::describe_configs::handle(admin, version, &q).await)
        }
        Q::DescribeCluster(q) => {
            R::DescribeCluster(cluster::describe_cluster::handle(admin, context, version, &q))
        }
        Q::DescribeTopicPartitions(q) => {
            R::DescribeTopicPartitions(topics::describe_topic_partitions::handle(admin, q))
        }
        other => return Err(other),
    })
}
