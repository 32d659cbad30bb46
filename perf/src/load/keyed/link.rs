//! A non-blocking connection that pairs each response with the due time of its request.
//!
//! It buffers one request, and never looks into a request or a response.

use std::collections::VecDeque;
use std::io::{ErrorKind, Write};
use std::net::TcpStream;

use rustix::event::{PollFd, PollFlags};

use crate::connection::connect;
use crate::error::PerfError;
use crate::frames::Frames;

pub(crate) struct Link {
    stream: TcpStream,
    frames: Frames,
    unsent: Vec<u8>,
    /// Of the requests without a response.
    due_ns: VecDeque<u64>,
}

impl Link {
    pub(crate) fn open(broker: &str) -> Result<Link, PerfError> {
        let stream = connect(broker)?;
        stream.set_nonblocking(true).map_err(PerfError::io(broker))?;
        let frames = Frames::new(stream.try_clone().map_err(PerfError::io(broker))?);
        Ok(Link { stream, frames, unsent: Vec::new(), due_ns: VecDeque::new() })
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.due_ns.len()
    }

    pub(crate) fn interest(&self) -> PollFd<'_> {
        let out = if self.unsent.is_empty() { PollFlags::empty() } else { PollFlags::OUT };
        PollFd::new(&self.stream, PollFlags::IN | out)
    }

    /// Returns the buffer for a new request.
    pub(crate) fn begin(&mut self, due_ns: u64) -> &mut Vec<u8> {
        assert!(self.unsent.is_empty(), "the previous request must be flushed");
        self.due_ns.push_back(due_ns);
        &mut self.unsent
    }

    /// Sends until the socket is full. Returns whether the whole request is sent.
    pub(crate) fn flush(&mut self) -> Result<bool, PerfError> {
        while !self.unsent.is_empty() {
            match self.stream.write(&self.unsent) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                sent => self.unsent.drain(..sent.map_err(PerfError::io("sending a request"))?),
            };
        }
        Ok(true)
    }

    /// Passes on the responses that have arrived, without their correlation ids.
    pub(crate) fn receive(
        &mut self,
        mut take: impl FnMut(&[u8], u64) -> Result<(), PerfError>,
    ) -> Result<(), PerfError> {
        loop {
            let frame = match self.frames.read() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                read => read.map_err(PerfError::io("reading a response"))?,
            };
            let body = frame.ok_or(PerfError::Closed)?.get(4..).unwrap_or_default();
            take(body, self.due_ns.pop_front().ok_or(PerfError::Malformed("no request"))?)?;
            if !self.frames.has_another() {
                return Ok(());
            }
        }
    }
}
