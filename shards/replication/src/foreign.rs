//! Finds out what listens at an address that was taken for the Raft port of a node.
//!
//! Most servers respond to the handshake of nodes with nothing: a Kafka broker and many TLS servers close the
//! connection, and an HTTP server waits for the end of a line. So they get one harmless request of each of these
//! protocols, on a connection of its own. The result is only for messages to operators. On any shard.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rt::{Shard, Stream};

use crate::dial::{split, ConnectError, Destination};
use crate::network::Network;
use crate::refusal::InvalidHandshake;

/// For a connection, and for the handshake of nodes.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A server with one thread may be busy with earlier handshakes, until this node gives them up.
const RESPONSE_LIMIT: Duration = Duration::from_secs(3);
/// The most addresses of one name that are tried.
const ADDRESSES_MAX: usize = 4;
/// A response is recognised by at most so many bytes.
const RESPONSE_MAX_BYTES: usize = 1024;

/// ApiVersions of version 0, with the correlation id `PING` and without a client id.
const KAFKA_REQUEST: &[u8] = b"\0\0\0\x0a\0\x12\0\0PING\xff\xff";
const HTTP_REQUEST: &[u8] =
    b"GET /health/live HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
/// A ClientHello of TLS 1.2 with one cipher suite. An alert is as good a response as any.
const TLS_REQUEST: &[u8] =
    b"\x16\x03\x01\0\x2d\x01\0\0\x29\x03\x03Which protocol does this speak? \0\0\x02\xc0\x2f\x01\0";
const _: () = assert!(TLS_REQUEST.len() == 5 + 0x2d);

/// A protocol that is not that of nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Foreign {
    Kafka,
    /// The HTTP of a Chronik node, which its Kafka port speaks too.
    ChronikHttp,
    Http,
    Tls,
    Ssh,
    Other,
}

/// What a response shows.
#[derive(Debug, PartialEq, Eq)]
enum Sign {
    Nothing,
    RaftPort,
    Of(Foreign),
}

impl Network {
    /// The protocol that responds at `HOST:PORT`. None if it is that of nodes, or if nothing responds.
    pub async fn identify(&self, address: &str) -> Option<Foreign> {
        let (net, (host, port)) = (&self.inner, split(address).ok()?);
        let addresses = net.shard.resolve(host, port).await.ok()?;
        for address in addresses.into_iter().take(ADDRESSES_MAX) {
            if connect(&net.shard, address).await.is_none() {
                continue;
            }
            // A node that has only been slow must not get requests about which it would warn.
            let to = Destination::ANY_NODE;
            return match net.shard.timeout(TIMEOUT, net.dial_one(address, to)).await {
                Ok(Ok(_) | Err(ConnectError::Refused { .. })) => None,
                _ => try_protocols(&net.shard, address).await,
            };
        }
        None
    }
}

async fn try_protocols(shard: &Shard, address: SocketAddr) -> Option<Foreign> {
    let mut found = None;
    for request in [HTTP_REQUEST, KAFKA_REQUEST, TLS_REQUEST] {
        let Some(stream) = connect(shard, address).await else { break };
        let mut response = BytesMut::with_capacity(RESPONSE_MAX_BYTES);
        // What has arrived until the time is over, or the connection is reset, counts too.
        let _ = shard.timeout(RESPONSE_LIMIT, exchange(&stream, request, &mut response)).await;
        match sign(&response) {
            Sign::Nothing => {}
            Sign::RaftPort => return None,
            // The next request may be one that it understands.
            Sign::Of(Foreign::Other) => found = Some(Foreign::Other),
            Sign::Of(foreign) => return Some(foreign),
        }
    }
    found
}

async fn connect(shard: &Shard, address: SocketAddr) -> Option<Stream> {
    shard.timeout(TIMEOUT, shard.connect(address)).await.ok()?.ok()
}

async fn exchange(
    stream: &Stream,
    request: &'static [u8],
    response: &mut BytesMut,
) -> std::io::Result<()> {
    stream.write_all(&mut vec![Bytes::from_static(request)]).await?;
    // Only the body tells the HTTP of a node from any other.
    let is_open = |response: &[u8]| response.len() < 8 || response.starts_with(b"HTTP/");
    while is_open(response) && response.len() < RESPONSE_MAX_BYTES {
        if stream.read_into(response).await? == 0 {
            break;
        }
    }
    Ok(())
}

fn sign(response: &[u8]) -> Sign {
    Sign::Of(match response {
        [] => return Sign::Nothing,
        _ if response == InvalidHandshake::Http.explanation() => return Sign::RaftPort,
        [_, _, _, _, b'P', b'I', b'N', b'G', ..] => Foreign::Kafka,
        [0x15 | 0x16, 0x03, ..] => Foreign::Tls,
        _ if response.starts_with(b"SSH-") => Foreign::Ssh,
        _ if !response.starts_with(b"HTTP/") => Foreign::Other,
        _ if response.ends_with(b"\r\n\r\nlive\n") => Foreign::ChronikHttp,
        _ => Foreign::Http,
    })
}

/// What follows the address in a sentence, and what to do.
impl fmt::Display for Foreign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, or) = match self {
            Foreign::Kafka => ("is a Kafka port", ""),
            Foreign::ChronikHttp => ("is the Kafka port of a node, or its admin port", ""),
            Foreign::Http => ("speaks HTTP", ""),
            Foreign::Tls => ("speaks TLS", ", and use TLS between all nodes or between none"),
            Foreign::Ssh => ("speaks SSH", ""),
            Foreign::Other => ("speaks another protocol than that of Chronik nodes", ""),
        };
        write!(f, "{what}: name the Raft port of a node, by default its Kafka port + 1{or}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_recognised_by_their_first_bytes() {
        let responses: [(&[u8], Foreign); 7] = [
            (b"\0\0\x01\0PING\0\0", Foreign::Kafka),
            (b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nlive\n", Foreign::ChronikHttp),
            (b"HTTP/1.0 404 Not Found\r\n\r\n", Foreign::Http),
            (b"\x15\x03\x03\0\x02\x02\x28", Foreign::Tls),
            (b"SSH-2.0-OpenSSH_9.6\r\n", Foreign::Ssh),
            (b"220 mail ESMTP\r\n", Foreign::Other),
            (b"?", Foreign::Other),
        ];
        for (response, foreign) in responses {
            assert_eq!(sign(response), Sign::Of(foreign));
        }
        assert_eq!(sign(b""), Sign::Nothing);
        assert_eq!(sign(InvalidHandshake::Http.explanation()), Sign::RaftPort);
    }
}
