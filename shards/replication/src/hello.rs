//! The messages of the handshake: a hello and its response.
//!
//! Owns their layout (FORMAT.md, "Handshake") and recognises other protocols on the port. Both
//! messages begin with a magic, a length and a checksum, and later versions may only append fields,
//! so that nodes of any two versions can tell each other why they do not connect. Pure, on any
//! shard. Nothing is allocated from a number that was received.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use wal::NodeId;

use crate::ids::{ClusterId, Identity, NodeUuid};
use crate::refusal::{InvalidHandshake, Refusal};

/// The protocol versions that this build supports. Version n is that of format level n - 1, and a
/// release offers all up to that of its highest level. A node demands the version of its cluster's
/// level, and at least that of the release before the last.
pub const VERSION_MIN: u16 = 12;
pub const VERSION_MAX: u16 = 14;

/// The release that has introduced [`VERSION_MIN`].
pub(crate) const OLDEST_PEER_RELEASE: &str = "0.6.0";
/// The newest release that runs beside those before it.
pub(crate) const LAST_RELEASE_FOR_OLDER_PEERS: &str = "0.7.0";

/// The longest cluster name.
pub(crate) const CLUSTER_NAME_MAX_BYTES: usize = 200;

const HELLO_MAGIC: &[u8; 8] = b"CHRONODE";
const RESPONSE_MAGIC: &[u8; 8] = b"CHRONACK";
/// Magic, length of the body, checksum.
pub(crate) const PREAMBLE_BYTES: usize = 16;
/// The longest body of a hello or a response, of any version.
pub(crate) const BODY_MAX_BYTES: usize = 1024;

const HELLO_FIXED_BYTES: usize = 57;
const RESPONSE_FIXED_BYTES: usize = 45;
// Every version must be able to read what this version writes.
const _: () = assert!(HELLO_FIXED_BYTES + CLUSTER_NAME_MAX_BYTES + 8 <= BODY_MAX_BYTES);
const _: () = assert!(CLUSTER_NAME_MAX_BYTES <= u8::MAX as usize);

const FLAG_HAS_CLUSTER: u8 = 1;

/// What a connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// Requests of nodes that may not belong to a cluster yet.
    Formation = 1,
    /// Appends in one direction, their responses in the other.
    Raft = 2,
    /// Heartbeats, votes, one-way messages.
    Heartbeat = 3,
    Rpc = 4,
    /// RPCs that transfer much data.
    Bulk = 5,
}

impl Purpose {
    pub const ALL: [Purpose; 5] =
        [Purpose::Formation, Purpose::Raft, Purpose::Heartbeat, Purpose::Rpc, Purpose::Bulk];

    fn of(code: u8) -> Option<Purpose> {
        Purpose::ALL.into_iter().find(|purpose| *purpose as u8 == code)
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Purpose::Formation => "founding",
            Purpose::Raft => "raft",
            Purpose::Heartbeat => "heartbeat",
            Purpose::Rpc => "call",
            Purpose::Bulk => "bulk",
        }
    }
}

/// The first message of a connection, from the node that opens it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    pub version_min: u16,
    pub version_max: u16,
    pub purpose: Purpose,
    /// The number of shards of the sender.
    pub shards: u16,
    /// The shard that opens the connection.
    pub source: u16,
    /// The shard that must serve the connection; 0 if `target_shards` is 0.
    pub target: u16,
    pub target_shards: u16,
    pub identity: Identity,
    /// The node that is meant; `None` if the sender knows only an address.
    pub meant: Option<NodeId>,
    /// A random number that identifies the sender's process. Releases before 0.3.0 lack it, and are read
    /// only so that their refusal names the cause.
    pub incarnation: u64,
}

/// The response to a hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    /// The protocol version to use, or the reason of the refusal.
    pub verdict: Result<u16, Refusal>,
    /// With [`Refusal::Version`], the lowest version that the sender accepts; 0 from release 26be897.
    pub demanded: u16,
    pub shards: u16,
    pub identity: Identity,
    /// See [`Hello::incarnation`].
    pub incarnation: u64,
}

/// Why a message of the handshake is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    #[error("{0}")]
    InvalidHandshake(InvalidHandshake),
    #[error("its handshake is damaged or malformed")]
    Malformed,
}

/// Which of the two messages is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Message {
    Hello,
    Response,
}

impl Message {
    const fn magic(self) -> &'static [u8; 8] {
        match self {
            Message::Hello => HELLO_MAGIC,
            Message::Response => RESPONSE_MAGIC,
        }
    }

    /// The length of the message that begins with these bytes; `None` if more bytes are needed.
    pub fn length(self, start: &[u8]) -> Result<Option<usize>, HelloError> {
        let magic = self.magic();
        if start.len() < magic.len() {
            return Ok(None);
        }
        if !start.starts_with(magic) {
            return Err(HelloError::InvalidHandshake(InvalidHandshake::of(start)));
        }
        let Some(length) = start.get(8..12) else { return Ok(None) };
        let length = u32::from_le_bytes([length[0], length[1], length[2], length[3]]);
        match usize::try_from(length) {
            Ok(length) if length <= BODY_MAX_BYTES => Ok(Some(PREAMBLE_BYTES + length)),
            _ => Err(HelloError::Malformed),
        }
    }

    fn seal(self, body: &[u8]) -> Bytes {
        let mut bytes = BytesMut::with_capacity(PREAMBLE_BYTES + body.len());
        bytes.put_slice(self.magic());
        bytes.put_u32_le(body.len() as u32);
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes), body);
        bytes.put_u32_le(crc);
        bytes.put_slice(body);
        bytes.freeze()
    }

    /// The body of a complete message.
    fn open(self, message: &[u8]) -> Result<Bytes, HelloError> {
        if self.length(message)? != Some(message.len()) {
            return Err(HelloError::Malformed);
        }
        let (preamble, body) = message.split_at(PREAMBLE_BYTES);
        let stated = u32::from_le_bytes([preamble[12], preamble[13], preamble[14], preamble[15]]);
        let computed = crc32c::crc32c_append(crc32c::crc32c(&preamble[..12]), body);
        if stated != computed {
            return Err(HelloError::Malformed);
        }
        Ok(Bytes::copy_from_slice(body))
    }
}

impl Hello {
    pub fn encode(&self) -> Bytes {
        let mut body = BytesMut::with_capacity(HELLO_FIXED_BYTES + CLUSTER_NAME_MAX_BYTES);
        body.put_u16_le(self.version_min);
        body.put_u16_le(self.version_max);
        body.put_u8(self.purpose as u8);
        body.put_u8(flags(&self.identity));
        for number in [self.shards, self.source, self.target, self.target_shards, 0] {
            body.put_u16_le(number);
        }
        body.put_i32_le(self.identity.node.0);
        body.put_i32_le(self.meant.map_or(-1, |node| node.0));
        put_identity(&mut body, &self.identity);
        body.put_u64_le(self.incarnation);
        Message::Hello.seal(&body)
    }

    pub fn decode(message: &[u8]) -> Result<Hello, HelloError> {
        let mut body = Message::Hello.open(message)?;
        if body.len() < HELLO_FIXED_BYTES {
            return Err(HelloError::Malformed);
        }
        let (version_min, version_max) = (body.get_u16_le(), body.get_u16_le());
        let (purpose, flags) = (Purpose::of(body.get_u8()), body.get_u8());
        let [shards, source, target, target_shards, _] = std::array::from_fn(|_| body.get_u16_le());
        let (node, meant) = (body.get_i32_le(), body.get_i32_le());
        let identity = take_identity(&mut body, NodeId(node), flags)?;
        if version_min > version_max || shards == 0 || source >= shards {
            return Err(HelloError::Malformed);
        }
        Ok(Hello {
            version_min,
            version_max,
            purpose: purpose.ok_or(HelloError::Malformed)?,
            shards,
            source,
            target,
            target_shards,
            identity,
            meant: (meant >= 0).then_some(NodeId(meant)),
            incarnation: body.try_get_u64_le().unwrap_or(0),
        })
    }
}

impl Response {
    pub fn encode(&self) -> Bytes {
        let mut body = BytesMut::with_capacity(RESPONSE_FIXED_BYTES + CLUSTER_NAME_MAX_BYTES);
        body.put_u16_le(self.verdict.unwrap_or(self.demanded));
        body.put_u16_le(self.verdict.err().map_or(0, |refusal| refusal as u16));
        body.put_u8(0);
        body.put_u8(flags(&self.identity));
        body.put_u16_le(self.shards);
        body.put_i32_le(self.identity.node.0);
        put_identity(&mut body, &self.identity);
        body.put_u64_le(self.incarnation);
        Message::Response.seal(&body)
    }

    pub fn decode(message: &[u8]) -> Result<Response, HelloError> {
        let mut body = Message::Response.open(message)?;
        if body.len() < RESPONSE_FIXED_BYTES {
            return Err(HelloError::Malformed);
        }
        let (version, refusal) = (body.get_u16_le(), body.get_u16_le());
        let (_, flags) = (body.get_u8(), body.get_u8());
        let (shards, node) = (body.get_u16_le(), body.get_i32_le());
        let identity = take_identity(&mut body, NodeId(node), flags)?;
        let verdict = match refusal {
            0 if !(VERSION_MIN..=VERSION_MAX).contains(&version) => {
                return Err(HelloError::Malformed);
            }
            0 => Ok(version),
            code => Err(Refusal::of(code)),
        };
        if shards == 0 {
            return Err(HelloError::Malformed);
        }
        let demanded = if verdict.is_err() { version } else { 0 };
        let incarnation = body.try_get_u64_le().unwrap_or(0);
        Ok(Response { verdict, demanded, shards, identity, incarnation })
    }
}

fn flags(identity: &Identity) -> u8 {
    if identity.cluster.is_some() {
        FLAG_HAS_CLUSTER
    } else {
        0
    }
}

/// UUID, cluster id, cluster name.
fn put_identity(body: &mut BytesMut, identity: &Identity) {
    body.put_slice(&identity.uuid.0);
    body.put_slice(&identity.cluster.map_or([0; 16], |cluster| cluster.0));
    let name = identity.cluster_name.as_bytes();
    assert!(is_name(&identity.cluster_name), "the configuration checks the name");
    body.put_u8(name.len() as u8);
    body.put_slice(name);
}

fn take_identity(body: &mut Bytes, node: NodeId, flags: u8) -> Result<Identity, HelloError> {
    let mut uuids = [[0; 16]; 2];
    uuids.iter_mut().for_each(|uuid| body.copy_to_slice(uuid));
    let name_bytes = usize::from(body.get_u8());
    if body.len() < name_bytes {
        return Err(HelloError::Malformed);
    }
    let name = body.split_to(name_bytes);
    let name = std::str::from_utf8(&name).map_err(|_| HelloError::Malformed)?;
    if node.0 < 0 || !is_name(name) {
        return Err(HelloError::Malformed);
    }
    Ok(Identity {
        node,
        uuid: NodeUuid(uuids[0]),
        cluster: (flags & FLAG_HAS_CLUSTER != 0).then_some(ClusterId(uuids[1])),
        cluster_name: name.to_owned(),
    })
}

/// Whether this is a valid cluster name. Other nodes show it in their logs.
pub(crate) fn is_name(name: &str) -> bool {
    name.len() <= CLUSTER_NAME_MAX_BYTES && !name.chars().any(char::is_control)
}

#[cfg(test)]
mod tests;
