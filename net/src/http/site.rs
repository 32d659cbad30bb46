//! HTTP for the console, which needs more than [`crate::HttpRequest`] has.
//!
//! A site sees all headers, sets those of its response, and decides whether the body is read at all.
//! Everything here stays on the shard of the connection.

use std::net::SocketAddr;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::http::request::Parts;

use crate::limits::Charge;
use crate::service::LocalFuture;

/// Responds to one request.
pub type Site = Box<dyn FnOnce(Visit) -> LocalFuture<Page>>;

/// A request whose body has not been read yet.
pub struct Visit {
    pub head: Parts,
    /// As in [`crate::HttpRequest`].
    pub host: Option<String>,
    pub peer: SocketAddr,
    /// Otherwise it has come to a plaintext Kafka listener.
    pub is_admin_port: bool,
    pub body: Body,
}

impl Visit {
    /// The first header of this name. It is empty if it is not ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        Some(self.head.headers.get(name)?.to_str().unwrap_or_default())
    }
}

pub struct Page {
    pub response: hyper::Response<Bytes>,
    /// For a long response. The connection keeps it, and closes after the response to free its buffers.
    /// While the budget is used up, the client has [`crate::Limits::stall_when_short`] to read it.
    pub charge: Option<Charge>,
}

pub struct Body(pub(super) Incoming);

#[derive(Debug)]
pub enum BodyError {
    /// The client must send less.
    TooLarge,
    /// The connection has ended, or its chunks are malformed.
    Broken,
}

impl Body {
    /// What the client has announced, if anything.
    pub fn length(&self) -> Option<usize> {
        self.0.size_hint().exact().and_then(|bytes| bytes.try_into().ok())
    }

    /// Copies each chunk, since one byte of a chunked body would keep a whole buffer in memory.
    pub async fn read(self, max_bytes: usize) -> Result<Bytes, BodyError> {
        let (mut body, mut all) = (Limited::new(self.0, max_bytes), BytesMut::new());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| match error.is::<LengthLimitError>() {
                true => BodyError::TooLarge,
                false => BodyError::Broken,
            })?;
            all.extend_from_slice(&frame.into_data().unwrap_or_default());
        }
        Ok(all.freeze())
    }
}
