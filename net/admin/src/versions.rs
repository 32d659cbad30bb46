//! Finds out which software a broker runs.
//!
//! ApiVersions belongs to a connection, so this needs a [`Session`].

use client::{text, ClusterError, Session};
use kafka_protocol::messages::ApiVersionsRequest;

/// Whether the broker that responds is Chronik. Only version 4 lists a feature whose levels begin at 0.
pub async fn is_chronik<E: ClusterError>(session: &Session<E>) -> Result<bool, E> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("chronik"))
        .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
    let features = session.exchange(None, &request, 4).await?.supported_features;
    Ok(features.iter().any(|it| it.name.as_str() == "chronik.version"))
}
