//! Collects the response frames that a connection sends together.
//!
//! Consecutive small responses lie in one buffer. Encoded bodies are added as slices, without a copy.

use std::task::Poll;

use bytes::{BufMut, Bytes, BytesMut};

use crate::header;
use crate::pipeline::Entry;
use crate::produce::Reply;
use crate::service::Response;

/// A longer buffer is not used again, because no budget counts it while the connection is idle.
const KEPT_MAX_BYTES: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct Responses {
    parts: Vec<Bytes>,
    parts_bytes: usize,
    /// What follows the parts.
    tail: BytesMut,
}

impl Responses {
    pub(crate) fn bytes(&self) -> usize {
        self.parts_bytes + self.tail.len()
    }

    /// All frames. The caller must empty the list before it adds another response.
    pub(crate) fn take(&mut self) -> &mut Vec<Bytes> {
        self.cut();
        self.parts_bytes = 0;
        &mut self.parts
    }

    /// Adds the frame of a response. An error is the reason to close the connection.
    pub(crate) fn add(&mut self, entry: &Entry, response: Response) -> Result<(), &'static str> {
        match response {
            Response::None => {}
            Response::Close { reason } => return Err(reason),
            Response::Encoded(body) => {
                let (start, body_bytes) = (self.begin(entry), body.iter().map(Bytes::len).sum());
                self.end(start, body_bytes);
                self.cut();
                self.parts.extend(body.into_iter().filter(|part| !part.is_empty()));
                self.parts_bytes += body_bytes;
            }
            Response::Message(message) => {
                let (start, api, version) = (self.begin(entry), entry.api, entry.version);
                if let Err(error) = message.encode(&mut self.tail, version) {
                    // A handler has set a field that does not exist in this version. This is a bug, not a
                    // client's mistake.
                    let key = api.key;
                    tracing::error!(
                        "response to {key:?} version {version} cannot be encoded: {error}"
                    );
                    self.tail.truncate(start);
                    return Err("a response could not be encoded");
                }
                self.end(start, 0);
            }
        }
        Ok(())
    }

    /// The same for a body that `poll` writes in place.
    pub(crate) fn poll_add(
        &mut self,
        entry: &Entry,
        poll: impl FnOnce(&mut BytesMut) -> Poll<Reply>,
    ) -> Poll<Result<(), &'static str>> {
        let start = self.begin(entry);
        let polled = poll(&mut self.tail);
        match polled {
            Poll::Ready(Reply::Written) => self.end(start, 0),
            _ => self.tail.truncate(start),
        }
        polled.map(|reply| match reply {
            Reply::Written | Reply::None => Ok(()),
            Reply::Close { reason } => Err(reason),
        })
    }

    /// Writes the header of a frame, and returns the position of its length field.
    fn begin(&mut self, entry: &Entry) -> usize {
        let Entry { api, version, correlation_id, .. } = *entry;
        let start = self.tail.len();
        self.tail.put_i32(0);
        header::encode_response_header(&mut self.tail, api, version, correlation_id);
        start
    }

    /// Sets the length of the last frame, of which `more_bytes` follow as slices.
    fn end(&mut self, start: usize, more_bytes: usize) {
        let length = self.tail.len() - start - 4 + more_bytes;
        self.tail[start..start + 4].copy_from_slice(&(length as u32).to_be_bytes());
    }

    fn cut(&mut self) {
        let part = match self.tail.len() {
            0 => return,
            1..=KEPT_MAX_BYTES => self.tail.split(),
            _ => std::mem::take(&mut self.tail),
        };
        self.parts_bytes += part.len();
        self.parts.push(part.freeze());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_short_buffer_is_kept_after_its_responses() {
        for (bytes, is_kept) in [(100, true), (1 << 20, false)] {
            let mut responses = Responses::default();
            responses.tail.resize(bytes, 0);
            assert_eq!(responses.take()[0].is_unique(), !is_kept);
        }
    }
}
