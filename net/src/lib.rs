//! The Kafka wire protocol: decodes requests and encodes responses, without the broker itself.
//!
//! Owns the API registry, error codes, framing and header formats, record batches and their
//! compression, and the connection loop. Does I/O only through `rt`, and knows nothing of logs,
//! groups or topics: it passes a decoded [`Request`] to the [`Service`] of its shard. Everything
//! runs on the shard that owns the connection.

pub mod api_versions;
pub mod audit;
pub mod batch;
pub mod client;
pub mod clients;
pub mod connection;
pub mod error;
mod frames;
pub mod header;
pub mod holders;
pub mod http;
pub mod limits;
pub mod listener;
mod login;
pub mod logins;
mod moving;
pub mod phases;
mod pipeline;
pub mod pool;
pub mod produce;
mod put;
pub mod reader;
pub mod refused;
pub mod registry;
pub mod request_log;
mod responses;
pub mod retry_order;
pub mod schema;
pub mod service;
pub mod state_limits;
pub mod stats;
pub mod text;
mod unsent;
mod unserved;
pub mod wire;

pub use batch::{builder, compress, decompress, record_scan, record_summary, records, rewrite};
pub use connection::backpressure::PRODUCE_LINGERS_AFTER;
pub use connection::{serve_connection, serve_moved, serve_on_listener};
pub use error::ErrorCode;
pub use http::http_client;
pub use kafka_protocol::messages::{ApiKey, RequestKind, ResponseKind};
pub use kafka_protocol::protocol::StrBytes;
pub use limits::{Limits, Network};
pub use login::log_in;
pub use moving::Moving;
pub use security::tls;
pub use service::{
    ConnectionContext, HttpRequest, HttpResponse, LocalFuture, Request, Response, Service, Software,
};
pub use stats::Stats;

/// A tagged field of our DescribeUserScramCredentials response: the minimum length of a password, as one byte.
pub const PASSWORD_MIN_TAG: i32 = 11_001;
/// An empty tagged field of our DescribeAcls response: ACLs for groups are off.
pub const GROUP_ACLS_OFF_TAG: i32 = 11_002;
/// An empty tagged field of a user in our DescribeUserScramCredentials response: it is a super user.
pub const SUPER_USER_TAG: i32 = 11_003;
/// An empty tagged field of our DescribeAcls response: anonymous clients connect as super users.
pub const ANONYMOUS_SUPER_USER_TAG: i32 = 11_004;
/// A tagged field of a partition in our DescribeShareGroupOffsets response, as three big-endian `i64`: the records that
/// wait, the offset that blocks most of them, and how many it blocks.
pub const SHARE_WAITS_TAG: i32 = 10_000;
