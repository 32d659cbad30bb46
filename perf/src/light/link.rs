//! One non-blocking connection of the light load.

use std::collections::VecDeque;
use std::io::{ErrorKind, IoSlice, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use bytes::Bytes;

use super::{requests, Period};
use crate::connection::connect;
use crate::error::PerfError;

const PRODUCER_BUFFER_BYTES: usize = 4 << 10;
const CONSUMER_BUFFER_BYTES: usize = 4 << 20;

pub(crate) struct Link {
    pub stream: TcpStream,
    /// The one that is sent next.
    request: Bytes,
    in_flight_max: usize,
    /// When each request without a response began.
    in_flight: VecDeque<Instant>,
    /// Of the requests that have begun.
    unsent_bytes: usize,
    received: Vec<u8>,
    received_bytes: usize,
    position: Option<Position>,
}

/// Where a consumer reads.
struct Position {
    topic: String,
    partition: usize,
    offset: i64,
}

impl Link {
    pub(crate) fn producer(
        broker: &str,
        request: Bytes,
        in_flight_max: usize,
    ) -> Result<Link, PerfError> {
        let stream = connect(broker)?;
        stream.set_nonblocking(true).map_err(PerfError::io(broker))?;
        Ok(Link {
            stream,
            request,
            in_flight_max,
            in_flight: VecDeque::new(),
            unsent_bytes: 0,
            received: vec![0; PRODUCER_BUFFER_BYTES],
            received_bytes: 0,
            position: None,
        })
    }

    pub(crate) fn consumer(broker: &str, topic: &str, partition: usize) -> Result<Link, PerfError> {
        let link = Link::producer(broker, requests::fetch(topic, partition, 0)?, 1)?;
        let position = Some(Position { topic: topic.to_owned(), partition, offset: 0 });
        Ok(Link { position, received: vec![0; CONSUMER_BUFFER_BYTES], ..link })
    }

    /// Begins as many requests as may be in flight, and sends until the socket is full.
    pub(crate) fn send(&mut self) -> Result<(), PerfError> {
        let (length, free) = (self.request.len(), self.in_flight_max - self.in_flight.len());
        self.in_flight.resize(self.in_flight_max, Instant::now());
        self.unsent_bytes += free * length;
        while self.unsent_bytes > 0 {
            let begun = IoSlice::new(&self.request[length - self.unsent_bytes % length..]);
            let whole =
                std::iter::repeat_n(IoSlice::new(&self.request), self.unsent_bytes / length);
            match self.stream.write_vectored(&Vec::from_iter([begun].into_iter().chain(whole))) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                sent => self.unsent_bytes -= sent.map_err(PerfError::io("sending requests"))?,
            }
        }
        Ok(())
    }

    /// Takes all responses that have arrived.
    pub(crate) fn receive(&mut self, period: &mut Period) -> Result<(), PerfError> {
        loop {
            let room = &mut self.received[self.received_bytes..];
            self.received_bytes += match self.stream.read(room) {
                Ok(0) => return Err(PerfError::Closed),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                read => read.map_err(PerfError::io("reading responses"))?,
            };
            let is_drained = self.received_bytes < self.received.len();
            self.take_responses(period)?;
            if is_drained {
                return Ok(());
            }
        }
    }

    fn take_responses(&mut self, period: &mut Period) -> Result<(), PerfError> {
        let (now, mut rest) = (Instant::now(), &self.received[..self.received_bytes]);
        while let Some((response, later)) = split_frame(rest) {
            let began = self.in_flight.pop_front().ok_or(PerfError::Malformed("no request"))?;
            rest = later;
            let Some(position) = &mut self.position else {
                requests::check_acknowledgement(response)?;
                period.latency_us.saturating_record((now - began).as_micros() as u64);
                continue;
            };
            let end = requests::fetched_to(response)?.unwrap_or(position.offset);
            period.consumed_records += (end - std::mem::replace(&mut position.offset, end)) as u64;
            self.request = requests::fetch(&position.topic, position.partition, end)?;
        }
        let taken = self.received_bytes - rest.len();
        if taken > 0 {
            self.received.copy_within(taken..self.received_bytes, 0);
            self.received_bytes -= taken;
        }
        Ok(())
    }
}

fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_be_bytes(*length) as usize)
}
