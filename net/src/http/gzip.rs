//! Compresses the metrics for a client that asks for it, as Prometheus does.
//!
//! Other responses are short. A plain thread does the work, so that the shard keeps serving.

use std::io::Write;

use bytes::Bytes;
use flate2::write::GzEncoder;
use flate2::Compression;
use hyper::header::{HeaderValue, ACCEPT_ENCODING, CONTENT_ENCODING, VARY};

pub(super) fn is_wanted<B>(request: &hyper::Request<B>) -> bool {
    let headers = request.headers().get_all(ACCEPT_ENCODING).into_iter();
    let mut codings =
        headers.filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(','));
    request.uri().path().starts_with("/metrics") && codings.any(is_gzip)
}

/// A weight of zero refuses the coding (RFC 9110, section 12.4.2).
fn is_gzip(coding: &str) -> bool {
    let (name, parameter) = coding.split_once(';').unwrap_or((coding, ""));
    let weight = parameter.split_once('=').and_then(|(_, weight)| weight.trim().parse().ok());
    name.trim().eq_ignore_ascii_case("gzip") && weight != Some(0.0)
}

/// Leaves the response as it is if the process is ending.
pub(super) async fn compress(shard: &rt::Shard, response: &mut hyper::Response<Bytes>) {
    let plain = response.body().clone();
    let compressed = shard.blocking(move || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&plain)?;
        encoder.finish()
    });
    if let Ok(Ok(body)) = compressed.await {
        *response.body_mut() = body.into();
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        response.headers_mut().insert(VARY, HeaderValue::from_static("accept-encoding"));
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_weight_of_zero_refuses_gzip() {
        let codings = [" GZip", "gzip; q=0.5", "gzip;q=0", "gzip;q=0.000", "identity"];
        assert_eq!(codings.map(super::is_gzip), [true, true, false, false, false]);
    }
}
