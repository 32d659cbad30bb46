//! Sends single HTTP requests to other servers, such as the interface of a cloud.
//!
//! Each request has a connection of its own. Limits the time and the length of the response. Redirects are not
//! followed.

use std::fmt;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::header::{HeaderValue, HOST};
use hyper::Uri;

use crate::http::http_stream::HttpStream;
use crate::tls::{Transport, Trust};

const RESPONSE_MAX_BYTES: usize = 16 << 20;
const CONNECT_LIMIT: Duration = Duration::from_secs(3);

/// The response of a server.
#[derive(Clone, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: Bytes,
}

impl Response {
    /// The body, or an error with its beginning unless the status is one of success.
    pub fn success(self) -> io::Result<Bytes> {
        match self.status {
            200..=299 => Ok(self.body),
            _ => Err(io::Error::other(format!("{self:?}"))),
        }
    }
}

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text: String = String::from_utf8_lossy(&self.body).chars().take(300).collect();
        write!(f, "status {}: {}", self.status, text.trim())
    }
}

/// Sends a request to the first address of its host that can be reached. `trust` is asked for only if the URL
/// begins with `https`.
pub async fn send(
    shard: &rt::Shard,
    request: hyper::Request<Bytes>,
    trust: Option<&Trust>,
    limit: Duration,
) -> io::Result<Response> {
    let result = shard.timeout(limit, exchange(shard, request, trust)).await;
    result.unwrap_or_else(|_| Err(io::Error::other(format!("no response within {limit:?}"))))
}

/// Asks a server without TLS for a document.
pub async fn get(shard: &rt::Shard, url: &str, limit: Duration) -> io::Result<Response> {
    let request = hyper::Request::get(url).body(Bytes::new()).map_err(io::Error::other)?;
    send(shard, request, None, limit).await
}

async fn exchange(
    shard: &rt::Shard,
    request: hyper::Request<Bytes>,
    trust: Option<&Trust>,
) -> io::Result<Response> {
    let transport = connect(shard, request.uri(), trust).await?;
    let (head, body) = ask(transport, request).await?.into_parts();
    Ok(Response { status: head.status.as_u16(), body })
}

/// Sends a request over a connection that the caller has opened.
pub async fn ask(
    transport: Transport,
    mut request: hyper::Request<Bytes>,
) -> io::Result<hyper::Response<Bytes>> {
    let uri = request.uri().clone();
    if let (Some(authority), false) = (uri.authority(), request.headers().contains_key(HOST)) {
        let host = HeaderValue::from_str(authority.as_str()).map_err(io::Error::other)?;
        request.headers_mut().insert(HOST, host);
    }
    // A server expects the path alone.
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    *request.uri_mut() = path.parse().map_err(io::Error::other)?;
    let stream = HttpStream::new(transport, Bytes::new());
    let (mut sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
    let asking = async {
        let response = sender.send_request(request.map(Full::new)).await;
        let (head, body) = response.map_err(io::Error::other)?.into_parts();
        let body = Limited::new(body, RESPONSE_MAX_BYTES).collect().await;
        let body = body.map_err(io::Error::other)?.to_bytes();
        Ok(hyper::Response::from_parts(head, body))
    };
    let connection = async {
        // If it fails, so does the request.
        let _ = connection.await;
        std::future::pending::<()>().await;
    };
    match rt::either(asking, connection).await {
        rt::Either::Left(reply) => reply,
        rt::Either::Right(()) => unreachable!("it waits for ever"),
    }
}

pub(super) async fn connect(
    shard: &rt::Shard,
    uri: &Uri,
    trust: Option<&Trust>,
) -> io::Result<Transport> {
    let invalid = || io::Error::other(format!("{uri} is no URL that begins with http"));
    let host = uri.host().ok_or_else(invalid)?.trim_matches(['[', ']']);
    let is_secure = match uri.scheme_str() {
        Some("http") => false,
        Some("https") => true,
        _ => return Err(invalid()),
    };
    let port = uri.port_u16().unwrap_or(if is_secure { 443 } else { 80 });
    let mut failure = io::Error::other(format!("{host} has no address"));
    for address in shard.resolve(host, port).await? {
        match shard.timeout(CONNECT_LIMIT, shard.connect(address)).await {
            Ok(Ok(stream)) if is_secure => {
                let trust = trust.ok_or_else(|| io::Error::other("nobody is trusted"))?;

                return Transport::connect(stream, host, trust).await;
            }
            Ok(Ok(stream)) => return Ok(stream.into()),
            Ok(Err(error)) => failure = error,
            Err(elapsed) => failure = io::Error::other(format!("connect {address}: {elapsed}")),
        }
    }
    Err(failure)
}
