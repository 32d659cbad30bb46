//! Frames of one connection, read into one buffer that is kept.
//!
//! As much as fits is read at once, so small requests share a system call, and a frame larger than
//! the buffer makes it grow for good. Yields each frame without its length field.

use std::io::{self, Read};
use std::net::TcpStream;

use net::registry::FRAME_MAX_BYTES;

/// Holds a few requests of the size that Kafka's producer sends (`max.request.size`, 1 MiB).
const START_BYTES: usize = 2 << 20;

pub(crate) struct Frames {
    stream: TcpStream,
    buffer: Vec<u8>,
    /// What is read and not yet handed out: `start <= end <= buffer.len()`.
    start: usize,
    end: usize,
}

impl Frames {
    pub(crate) fn new(stream: TcpStream) -> Frames {
        Frames::with_capacity(stream, START_BYTES)
    }

    pub(crate) fn with_capacity(stream: TcpStream, bytes: usize) -> Frames {
        Frames { stream, buffer: vec![0; bytes], start: 0, end: 0 }
    }

    pub(crate) fn stream(&self) -> &TcpStream {
        &self.stream
    }

    /// Waits for the next frame; nothing when the peer has closed between frames.
    pub(crate) fn read(&mut self) -> io::Result<Option<&[u8]>> {
        while !self.has_another() {
            match self.read_once()? {
                0 if self.start == self.end => return Ok(None),
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                _ => {}
            }
        }
        Ok(self.take())
    }

    /// Makes space for the next frame, which must be incomplete, and reads from the socket once.
    /// Returns the number of bytes, which is 0 at the end of the stream.
    pub(crate) fn read_once(&mut self) -> io::Result<usize> {
        let length = self.length().unwrap_or_default();
        if length > FRAME_MAX_BYTES as usize {
            let message = format!("a frame of {length} bytes");
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        if self.start == self.end || self.buffer.len() - self.start < 4 + length {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= std::mem::take(&mut self.start);
            self.buffer.resize(self.buffer.len().max(4 + length), 0);
        }
        let read = self.stream.read(&mut self.buffer[self.end..])?;
        self.end += read;
        Ok(read)
    }

    /// The next frame, if all of it has been read.
    pub(crate) fn take(&mut self) -> Option<&[u8]> {
        let length = self.length().filter(|_| self.has_another())?;
        self.start += 4 + length;
        Some(&self.buffer[self.start - length..self.start])
    }

    /// Whether the next frame has been read already, all of it.
    pub(crate) fn has_another(&self) -> bool {
        self.length().is_some_and(|length| self.end - self.start - 4 >= length)
    }

    /// Whether the last read has filled the buffer, so that the socket may hold more.
    pub(crate) fn is_full(&self) -> bool {
        self.end == self.buffer.len()
    }

    /// The length field of the next frame, if that has been read.
    fn length(&self) -> Option<usize> {
        let field = self.buffer[self.start..self.end].first_chunk()?;
        Some(u32::from_be_bytes(*field) as usize)
    }
}
