//! ListConfigResources (key 74), versions 0 and 1. KIP-714 (as ListClientMetricsResources), KIP-1142.

use std::borrow::Cow;

use kafka_protocol::messages::list_config_resources_request::ListConfigResourcesRequest;
use kafka_protocol::messages::list_config_resources_response::{
    ConfigResource as Listed, ListConfigResourcesResponse,
};
use metadata::{ConfigResource, Image};
use net::ErrorCode;

use super::describe_configs::resource_type;
use crate::api::admin::Admin;
use crate::api::names::text;
use crate::api::steps;

/// What an empty list of version 1 means.
const ALL: [i8; 5] = [
    resource_type::TOPIC,
    resource_type::BROKER,
    resource_type::BROKER_LOGGER,
    resource_type::CLIENT_METRICS,
    resource_type::GROUP,
];

pub(in crate::api) async fn handle<A: Admin>(
    admin: &A,
    version: i16,
    request: &ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let image = admin.image();
    let mut types = match version {
        0 => vec![resource_type::CLIENT_METRICS],
        _ if request.resource_types.is_empty() => ALL.to_vec(),
        _ => request.resource_types.clone(),
    };
    types.sort_unstable();
    types.dedup();
    let response = ListConfigResourcesResponse::default();
    if types.iter().any(|kind| !ALL.contains(kind)) {
        return response.with_error_code(ErrorCode::UnsupportedVersion.code());
    }
    let listed = types.into_iter().flat_map(|kind| {
        names(&image, kind).into_iter().map(move |name| {
            let listed = Listed::default().with_resource_name(text(&name));
            // Version 0 lists client metrics only and has no field for the type.
            if version == 0 {
                listed
            } else {
                listed.with_resource_type(kind)
            }
        })
    });
    response.with_config_resources(steps::collect(admin, listed, |_| 1).await)
}

fn names(image: &Image, kind: i8) -> Vec<Cow<'_, str>> {
    match kind {
        resource_type::TOPIC => image.topics().map(|topic| Cow::from(&*topic.name)).collect(),
        resource_type::BROKER | resource_type::BROKER_LOGGER => {
            image.brokers().map(|broker| broker.id.to_string().into()).collect()
        }
        _ => image
            .configured()
            .filter_map(|(resource, _)| match (kind, resource) {
                (resource_type::GROUP, ConfigResource::Group(name))
                | (resource_type::CLIENT_METRICS, ConfigResource::ClientMetrics(name)) => {
                    // The group without a name has the notes of links.
                    (!name.is_empty()).then(|| name.into())
                }
                _ => None,
            })
            .collect(),
    }
}
