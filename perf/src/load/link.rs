//! The non-blocking socket of one client.
//!
//! Its events are edge-triggered, so it writes until the socket is full and reads until it is empty.
//! It copies no request, and passes on each response where it lies in the buffer.

use std::io::{ErrorKind, IoSlice, Write};
use std::net::TcpStream;

use super::clock::Clock;
use super::driver::{Client, Next};
use crate::connection::connect;
use crate::error::PerfError;
use crate::frames::Frames;

/// A time that no clock reaches.
pub(super) const NEVER: u64 = u64::MAX;
/// Holds the Produce responses of a full window. It grows for larger responses.
const BUFFER_BYTES: usize = 16 << 10;
/// The copies of a request in one system call.
const COPIES_MAX: usize = 8;

pub(super) struct Link<C> {
    pub client: C,
    /// When the client is to be polled, even without an event.
    pub wake_ns: u64,
    pub is_done: bool,
    frames: Frames,
    /// Of all copies of the client's request.
    unsent_bytes: usize,
}

impl<C: Client> Link<C> {
    pub(super) fn open(broker: &str, client: C) -> Result<Link<C>, PerfError> {
        let stream = connect(broker)?;
        stream.set_nonblocking(true).map_err(PerfError::io(broker))?;
        let frames = Frames::with_capacity(stream, BUFFER_BYTES);
        Ok(Link { client, wake_ns: 0, is_done: false, frames, unsent_bytes: 0 })
    }

    pub(super) fn socket(&self) -> &TcpStream {
        self.frames.stream()
    }

    /// Writes requests until the socket is full, or the client waits.
    pub(super) fn send(&mut self, clock: &Clock) -> Result<(), PerfError> {
        self.wake_ns = NEVER;
        while self.flush()? {
            match self.client.poll(clock.now_ns())? {
                Next::Send { copies } => {
                    self.unsent_bytes = copies * self.client.request().len();
                    continue;
                }
                Next::WaitUntil(time_ns) => self.wake_ns = time_ns,
                Next::WaitForResponse => {}
                Next::Done => self.is_done = true,
            }
            break;
        }
        Ok(())
    }

    /// Returns whether everything is written.
    fn flush(&mut self) -> Result<bool, PerfError> {
        let request = self.client.request();
        while self.unsent_bytes > 0 {
            let copies = self.unsent_bytes.div_ceil(request.len());
            let mut slices = [IoSlice::new(request); COPIES_MAX];
            slices[0].advance(copies * request.len() - self.unsent_bytes);
            match self.frames.stream().write_vectored(&slices[..copies.min(COPIES_MAX)]) {
                Ok(written) => self.unsent_bytes -= written,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
                Err(error) => return Err(PerfError::io("sending a request")(error)),
            }
        }
        Ok(true)
    }

    /// Passes on the responses that have arrived. If the broker `has_closed` the connection, no
    /// further event will come, so this reads up to the end.
    pub(super) fn receive(
        &mut self,
        clock: &Clock,
        has_closed: bool,
        results: &mut C::Results,
    ) -> Result<(), PerfError> {
        loop {
            match self.frames.read_once() {
                Ok(0) => return Err(PerfError::Closed),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(PerfError::io("reading a response")(error)),
            }
            let now_ns = clock.now_ns();
            while let Some(response) = self.frames.take() {
                self.client.receive(response, now_ns, results)?;
            }
            // A short read has emptied the socket.
            if !self.frames.is_full() && !has_closed {
                return Ok(());
            }
        }
    }
}
