//! ApiVersions (key 18), versions 0 to 5. KIP-35, KIP-511 (client software), KIP-584 (features),
//! KIP-1242 (the client names the broker that it expects).
//!
//! Features of protocols that this broker does not support are left out, because Java clients would
//! use them. Requests of an unknown version get their responses in `net/src/api_versions.rs`.

use kafka_protocol::messages::api_versions_request::ApiVersionsRequest;
use kafka_protocol::messages::api_versions_response::{
    ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::protocol::StrBytes;
use metadata::{FEATURE_LEVEL, FORMAT_LEVEL, QUEUES_LEVEL};
use net::ErrorCode;

use crate::api::admin::Admin;

pub(super) const METADATA_VERSION: &str = "metadata.version";
/// Kafka 3.3-IV3, the oldest that Kafka 4 still knows. Not 0, so old Java clients can read it.
pub(super) const METADATA_VERSION_MIN: i16 = 7;

/// The format level. Kafka's clients ignore features that they do not know.
pub(super) const CHRONIK_VERSION: &str = "chronik.version";

/// Features that are always at their highest level: KIP-848, and KIP-890.
pub(super) const FIXED_FEATURES: [(&str, i16); 2] =
    [("group.version", 1), ("transaction.version", 2)];

/// Features that come with a format level: share groups with dead letters, and streams groups.
pub(super) const QUEUE_FEATURES: [(&str, i16); 2] = [("share.version", 2), ("streams.version", 1)];

/// The level of one of these, of which `max` is the highest.
pub(super) fn queue_feature_level(image: &metadata::Image, max: i16) -> i16 {
    max * i16::from(image.format_level() >= QUEUES_LEVEL)
}

pub(crate) fn handle<A: Admin>(
    admin: &A,
    version: i16,
    request: &ApiVersionsRequest,
) -> ApiVersionsResponse {
    let named = |text: &StrBytes| is_software_name(text);
    if version >= 3
        && !(named(&request.client_software_name) && named(&request.client_software_version))
    {
        return ApiVersionsResponse::default().with_error_code(ErrorCode::InvalidRequest.code());
    }
    if let Some(error) = misdirected(admin, request).filter(|_| version >= 5) {
        return ApiVersionsResponse::default().with_error_code(error.code());
    }
    let response = ApiVersionsResponse::default().with_api_keys(net::api_versions::api_versions());
    if version < 3 {
        return response;
    }
    let image = admin.image();
    let features = [(METADATA_VERSION, METADATA_VERSION_MIN, FEATURE_LEVEL, image.feature_level())]
        .into_iter()
        .chain(FIXED_FEATURES.map(|(name, level)| (name, level, level, level)));
    let own = (CHRONIK_VERSION, 0, FORMAT_LEVEL as i16, image.format_level() as i16);
    let (mut supported, mut finalized): (Vec<_>, Vec<_>) = features
        .chain(QUEUE_FEATURES.map(|(name, max)| (name, 0, max, queue_feature_level(&image, max))))
        .chain([own])
        .map(|(name, min, max, level)| {
            let name = StrBytes::from_static_str(name);
            (
                SupportedFeatureKey::default()
                    .with_name(name.clone())
                    .with_min_version(min)
                    .with_max_version(max),
                FinalizedFeatureKey::default()
                    .with_name(name)
                    .with_min_version_level(level)
                    .with_max_version_level(level),
            )
        })
        .unzip();
    // As in Kafka: clients before version 4 fail at a minimum of 0, and level 0 is not listed.
    supported.retain(|feature| version >= 4 || feature.min_version > 0);
    finalized.retain(|feature| feature.max_version_level > 0);
    response
        .with_supported_features(supported)
        .with_finalized_features_epoch(i64::try_from(image.version()).unwrap_or(i64::MAX))
        .with_finalized_features(finalized)
}

/// The error if the client expects another cluster or node at this address.
fn misdirected<A: Admin>(admin: &A, request: &ApiVersionsRequest) -> Option<ErrorCode> {
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => None,
        (None, _) | (_, -1) => Some(ErrorCode::InvalidRequest),
        (Some(cluster), node) => {
            let is_here =
                cluster == admin.image().cluster_id() && node == admin.settings().node().0;
            (!is_here).then_some(ErrorCode::RebootstrapRequired)
        }
    }
}

/// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`
fn is_software_name(text: &str) -> bool {
    let edge = |b: Option<u8>| b.is_some_and(|b| b.is_ascii_alphanumeric());
    let inner = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.');
    edge(text.bytes().next()) && edge(text.bytes().last()) && text.bytes().all(inner)
}
