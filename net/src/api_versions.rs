//! The parts of ApiVersions that need only the protocol: client names, the table of versions, and
//! the response to an unknown version of ApiVersions (KIP-511). The broker adds the features. Pure;
//! on any shard.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};

use crate::error::ErrorCode;
use crate::registry;
use crate::service::Software;

/// So much of a client's name and version is kept. It sends them before it has logged in.
const SOFTWARE_MAX_CHARS: usize = 255;

/// Whether a client's name or version is well-formed:
/// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`. An ill-formed one gets error 42.
fn is_well_formed(text: &str) -> bool {
    let bytes = text.as_bytes();
    let inner = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    match (bytes.first(), bytes.last()) {
        (Some(first), Some(last)) => {
            first.is_ascii_alphanumeric() && last.is_ascii_alphanumeric() && bytes.iter().all(inner)
        }
        _ => false,
    }
}

/// The name and version of the client, from a well-formed request of version 3 or higher. Copied,
/// so that the frame is not kept in memory.
pub(crate) fn from_request(request: &ApiVersionsRequest, version: i16) -> Option<Software> {
    let (name, software) = (&request.client_software_name, &request.client_software_version);
    if version < 3 || !is_well_formed(name) || !is_well_formed(software) {
        return None;
    }
    let kept = |text: &str| text.chars().take(SOFTWARE_MAX_CHARS).collect();
    Some(Software { name: kept(name), version: kept(software) })
}

/// The entries of an ApiVersions response: the served and the refused APIs, by key.
pub fn api_versions() -> Vec<ApiVersion> {
    let entry = |key, min, max| {
        ApiVersion::default().with_api_key(key).with_min_version(min).with_max_version(max)
    };
    let served = registry::advertised().map(|api| entry(api.key as i16, api.min, api.max));
    let refused = crate::refused::REFUSED
        .iter()
        .map(|api| entry(api.key, *api.versions.start(), *api.versions.end()));
    let mut all: Vec<_> = served.chain(refused).collect();
    all.sort_by_key(|api| api.api_key);
    all
}

/// The response to an ApiVersions request of an unknown version, in version 0: error 35 and the
/// supported versions of ApiVersions, so that the client can repeat the request.
pub(crate) fn unknown_version_body() -> Bytes {
    let mut body = BytesMut::new();
    body.put_i16(ErrorCode::UnsupportedVersion.code());
    let own = registry::advertised().filter(|api| api.key == ApiKey::ApiVersions);
    body.put_i32(1);
    for api in own {
        body.put_i16(api.key as i16);
        body.put_i16(api.min);
        body.put_i16(api.max);
    }
    body.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::ApiVersionsResponse;
    use kafka_protocol::protocol::Decodable;

    #[test]
    fn names_follow_the_pattern() {
        for good in ["a", "apache-kafka-java", "4.1.1", "A9", "a..b"] {
            assert!(is_well_formed(good), "{good}");
        }
        for bad in ["", "-a", "a-", ".", "a b", "ü", "a_b"] {
            assert!(!is_well_formed(bad), "{bad}");
        }
    }

    #[test]
    fn an_unknown_version_gets_a_response_in_version_0() {
        let mut body = unknown_version_body();
        let response = ApiVersionsResponse::decode(&mut body, 0).expect("decodes");
        assert_eq!(response.error_code, 35);
        let keys: Vec<_> =
            response.api_keys.iter().map(|k| (k.api_key, k.min_version, k.max_version)).collect();
        assert_eq!(keys, vec![(18, 0, 5)]);
        assert!(body.is_empty());
    }

    #[test]
    fn all_advertised_versions_except_old_produce_are_served_or_refused() {
        for row in api_versions() {
            for version in row.min_version..=row.max_version {
                let refused = crate::refused::find(row.api_key, version);
                let api = registry::find(row.api_key);
                assert_ne!(api.is_some(), refused.is_some(), "{} {version}", row.api_key);
                let Some(api) = api else { continue };
                let old_produce = api.key == ApiKey::Produce && version < 3;
                assert_eq!(api.serves(version), !old_produce, "{} {version}", api.name());
            }
        }
    }
}
