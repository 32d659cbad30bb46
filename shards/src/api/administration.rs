//! The table of the APIs with which operators change the cluster, and of those for security.
//!
//! These requests are rare. Their future is boxed, so that it does not enlarge those of frequent
//! requests. Runs on the shard of the connection.

use kafka_protocol::messages::{RequestKind, ResponseKind};
use net::{ConnectionContext, LocalFuture, Request, Response};

use super::security::delegation_tokens as tokens;
use super::{cluster, configs, security, topics, Admin};
use crate::shard::Broker;

/// Handles a request that no other table has.
pub(super) fn respond(
    broker: Broker,
    request: Request,
    body: RequestKind,
) -> LocalFuture<Response> {
    Box::pin(async move {
        if tokens::is_served(request.api_key) && request.context.is_authenticated() {
            return tokens::handle(broker, request, body).await;
        }
        let response = match &body {
            RequestKind::AlterReplicaLogDirs(body) => {
                Some(cluster::alter_replica_log_dirs::handle(&broker, body).await.into())
            }
            RequestKind::GetTelemetrySubscriptions(body) => {
                Some(cluster::telemetry::subscriptions(&broker, &request, body).await.into())
            }
            RequestKind::PushTelemetry(body) => {
                Some(cluster::telemetry::push(&broker, &request, body).await.into())
            }
            _ => None,
        };
        if let Some(response) = response {
            return Response::Message(response);
        }
        match respond_to_administration(&broker, &request.context, request.version, body).await {
            Ok(response) => Response::Message(response),
            Err(_) => Response::Close { reason: "every API in the registry has a handler" },
        }
    })
}

/// Returns the body if the request is not one of this table.
pub(crate) async fn respond_to_administration<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    version: i16,
    body: RequestKind,
) -> Result<ResponseKind, RequestKind> {
    use RequestKind as Q;
    use ResponseKind as R;
    Ok(match body {
        Q::CreateTopics(q) => R::CreateTopics(
            topics::create_topics::handle(admin, super::audit::Origin::Request, version, q).await,
        ),
        Q::DeleteTopics(q) => {
            R::DeleteTopics(topics::delete_topics::handle(admin, version, q).await)
        }
        Q::CreatePartitions(q) => {
            R::CreatePartitions(topics::create_partitions::handle(admin, q).await)
        }
        Q::AlterConfigs(q) => R::AlterConfigs(configs::alter_configs::handle(admin, q).await),
        Q::IncrementalAlterConfigs(q) => {
            R::IncrementalAlterConfigs(configs::incremental_alter_configs::handle(admin, q).await)
        }
        Q::ListConfigResources(q) => {
            R::ListConfigResources(configs::list_config_resources::handle(admin, version, &q).await)
        }
        Q::DescribeQuorum(q) => {
            R::DescribeQuorum(cluster::describe_quorum::handle(admin, context, version, q).await)
        }
        Q::ElectLeaders(q) => R::ElectLeaders(topics::elect_leaders::handle(admin, q).await),
        Q::AlterPartitionReassignments(q) => R::AlterPartitionReassignments(
            topics::alter_partition_reassignments::handle_alter(admin, version, q).await,
        ),
        Q::ListPartitionReassignments(q) => R::ListPartitionReassignments(
            topics::alter_partition_reassignments::handle_list(admin, &q),
        ),
        Q::UnregisterBroker(q) => {
            R::UnregisterBroker(cluster::unregister_broker::handle(admin, &q).await)
        }
        Q::UpdateFeatures(q) => {
            R::UpdateFeatures(cluster::update_features::carry_out(admin, version, &q).await)
        }
        other => match Box::pin(security::respond(admin, context, &other)).await {
            Some(response) => response,
            None => return Err(other),
        },
    })
}
