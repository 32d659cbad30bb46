//! The screens of requests about configurations, and the denials of requests about the cluster.

use kafka_protocol::messages::*;
use metadata::access::Resource::{Group, Topic};
use net::{ErrorCode, StrBytes};

use super::caller::{CLUSTER_DENIED, GROUP_DENIED, TOPIC_DENIED};
use super::{Caller, Verdict};
use crate::api::cluster::alter_replica_log_dirs;
use crate::api::configs::describe_configs::resource_type::{GROUP, TOPIC};
use crate::api::security::{quotas, users};

const CLUSTER_TEXT: &str = "Cluster authorization failed.";

/// Removes the resources that are denied from a request, and returns a result for each.
macro_rules! denied_resources {
    ($caller:ident, $request:ident, $result:ty $(, $changes:ident)?) => {{
        let mut denied = Vec::new();
        $request.resources.retain(|asked| {
            let found = denial(&$caller, asked.resource_type, &asked.resource_name);
            $(let found = found.or_else(|| {
                let changes = asked.$changes.iter().filter(|_| asked.resource_type == GROUP);
                let changes = changes.filter_map(|it| Some((&*it.name, it.value.as_deref()?)));
                super::share::dead_letter_denial(&$caller, &asked.resource_name, changes)
            });)?
            denied.extend(found.map(|(code, text)| {
                <$result>::default()
                    .with_resource_type(asked.resource_type)
                    .with_resource_name(asked.resource_name.clone())
                    .with_error_code(code)
                    .with_error_message(Some(text.into()))
            }));
            found.is_none()
        });
        denied
    }};
}

/// A denial with a message.
macro_rules! refused {
    ($kind:ty) => {
        <$kind>::default()
            .with_error_code(CLUSTER_DENIED)
            .with_error_message(Some(StrBytes::from_static_str(CLUSTER_TEXT)))
    };
}

pub(super) fn describe_configs(caller: Caller, request: &mut DescribeConfigsRequest) -> Verdict {
    use describe_configs_response::DescribeConfigsResult;
    let denied = denied_resources!(caller, request, DescribeConfigsResult);
    amend!(DescribeConfigs, |response| response.results.extend(denied))
}

pub(super) fn alter_configs(caller: Caller, request: &mut AlterConfigsRequest) -> Verdict {
    use alter_configs_response::AlterConfigsResourceResponse;
    let denied = denied_resources!(caller, request, AlterConfigsResourceResponse, configs);
    amend!(AlterConfigs, |response| response.responses.extend(denied))
}

pub(super) fn alter_configs_incrementally(
    caller: Caller,
    request: &mut IncrementalAlterConfigsRequest,
) -> Verdict {
    use incremental_alter_configs_response::AlterConfigsResourceResponse;
    let denied = denied_resources!(caller, request, AlterConfigsResourceResponse, configs);
    amend!(IncrementalAlterConfigs, |response| response.responses.extend(denied))
}

fn denial(caller: &Caller, kind: i8, name: &str) -> Option<(i16, &'static str)> {
    let (is_allowed, code, text) = match kind {
        TOPIC => (caller.may(Topic, name), TOPIC_DENIED, "Topic authorization failed."),
        GROUP => (caller.may(Group, name), GROUP_DENIED, "Group authorization failed."),
        _ => (caller.may_use_cluster(), CLUSTER_DENIED, CLUSTER_TEXT),
    };
    (!is_allowed).then_some((code, text))
}

pub(super) fn describe(caller: Caller) -> Verdict {
    amend!(DescribeCluster, |response| caller
        .mask_cluster(&mut response.cluster_authorized_operations))
}

/// The response to a request that needs a permission on the cluster and nothing else.
pub(super) fn refusal(body: &RequestKind) -> Verdict {
    use RequestKind as Q;
    let response: ResponseKind = match body {
        Q::DescribeAcls(_) => refused!(DescribeAclsResponse).into(),
        Q::DescribeClientQuotas(_) => refused!(DescribeClientQuotasResponse).into(),
        Q::DescribeUserScramCredentials(_) => refused!(DescribeUserScramCredentialsResponse).into(),
        Q::DescribeQuorum(_) => refused!(DescribeQuorumResponse).into(),
        Q::ListPartitionReassignments(_) => refused!(ListPartitionReassignmentsResponse).into(),
        Q::AlterPartitionReassignments(_) => refused!(AlterPartitionReassignmentsResponse).into(),
        Q::UpdateFeatures(_) => refused!(UpdateFeaturesResponse).into(),
        Q::UnregisterBroker(_) => refused!(UnregisterBrokerResponse).into(),
        Q::DescribeLogDirs(_) => {
            message!(DescribeLogDirsResponse { error_code: CLUSTER_DENIED }).into()
        }
        Q::AlterReplicaLogDirs(q) => {
            alter_replica_log_dirs::respond(q, |_, _, _| ErrorCode::ClusterAuthorizationFailed)
                .into()
        }
        Q::ListConfigResources(_) => {
            message!(ListConfigResourcesResponse { error_code: CLUSTER_DENIED }).into()
        }
        Q::CreateAcls(q) => {
            let result = refused!(create_acls_response::AclCreationResult);
            message!(CreateAclsResponse { results: vec![result; q.creations.len()] }).into()
        }
        Q::DeleteAcls(q) => {
            let result = refused!(delete_acls_response::DeleteAclsFilterResult);
            message!(DeleteAclsResponse { filter_results: vec![result; q.filters.len()] }).into()
        }
        Q::AlterUserScramCredentials(q) => {
            use alter_user_scram_credentials_response::AlterUserScramCredentialsResult as Result;
            let results = users::altered(q).into_keys().map(|it| refused!(Result).with_user(it));
            message!(AlterUserScramCredentialsResponse { results: results.collect() }).into()
        }
        Q::AlterClientQuotas(q) => {
            use alter_client_quotas_response::EntryData;
            let entries =
                q.entries.iter().map(|it| refused!(EntryData).with_entity(quotas::echo(it)));
            message!(AlterClientQuotasResponse { entries: entries.collect() }).into()
        }
        _ => return Verdict::Close,
    };
    Verdict::refuse(response)
}

pub(super) fn elect_leaders(caller: Caller, request: &ElectLeadersRequest) -> Verdict {
    use elect_leaders_response::*;
    if caller.may_use_cluster() {
        return Verdict::Pass;
    }
    let results = request.topic_partitions.iter().flatten().map(|asked| {
        let partitions =
            asked.partitions.iter().map(|it| refused!(PartitionResult).with_partition_id(*it));
        message!(ReplicaElectionResult {
            topic: asked.topic.clone(),
            partition_result: partitions.collect()
        })
    });
    let code = if caller.version >= 1 { CLUSTER_DENIED } else { 0 };
    Verdict::refuse(message!(ElectLeadersResponse {
        error_code: code,
        replica_election_results: results.collect()
    }))
}
