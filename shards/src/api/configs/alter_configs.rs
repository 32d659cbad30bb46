//! AlterConfigs (key 33), versions 0 to 2. KIP-133. Replaces everything that was set on a resource.
//!
//! Departure: DescribeConfigs shows the change as soon as this request gets a response (in Kafka, a
//! moment later).

use kafka_protocol::messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use kafka_protocol::messages::alter_configs_response::{
    AlterConfigsResourceResponse, AlterConfigsResponse,
};

use super::incremental_alter_configs::{alter_all, responses, Asked, Changes};
use crate::api::admin::Admin;

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    request: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let resources = request.resources.iter().map(asked).collect();
    let results = alter_all(admin, resources, request.validate_only).await;
    let responses = responses!(AlterConfigsResourceResponse, request.resources, results);
    AlterConfigsResponse::default().with_responses(responses)
}

fn asked(resource: &AlterConfigsResource) -> Asked {
    let configs = resource.configs.iter().map(|config| {
        (config.name.to_string(), config.value.as_ref().map(|value| value.to_string()))
    });
    Asked {
        kind: resource.resource_type,
        name: resource.resource_name.to_string(),
        changes: Changes::Replacing(configs.collect()),
    }
}
