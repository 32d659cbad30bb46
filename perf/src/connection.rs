//! A blocking connection to a broker: one request and its response at a time.
//!
//! For what surrounds a measurement, such as topics and offsets. The load itself goes through
//! `load::driver`.

use std::io::Write;
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::ResponseHeader;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use net::client::encode_frame;

use crate::error::PerfError;
use crate::frames::Frames;

const CLIENT_ID: StrBytes = StrBytes::from_static_str("loadgen");

pub(crate) struct Connection {
    frames: Frames,
    correlation_id: i32,
}

impl Connection {
    pub(crate) fn open(broker: &str) -> Result<Connection, PerfError> {
        Ok(Connection { frames: Frames::new(connect(broker)?), correlation_id: 0 })
    }

    /// The same, to a broker that may stop responding: a call that waits longer fails, and with it
    /// the connection.
    pub(crate) fn open_for(broker: &str, limit: Duration) -> Result<Connection, PerfError> {
        let connection = Connection::open(broker)?;
        connection.frames.stream().set_read_timeout(Some(limit)).map_err(PerfError::io(broker))?;
        Ok(connection)
    }

    /// Sends a request and waits for its response.
    pub(crate) fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, PerfError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let request = frame(self.correlation_id, request, version)?;
        self.frames.stream().write_all(&request).map_err(PerfError::io("sending a request"))?;
        let response = self.frames.read().map_err(PerfError::io("reading an answer"))?;
        let response = response.ok_or(PerfError::Closed)?;
        check_correlation(response, self.correlation_id)?;
        let mut response = Bytes::copy_from_slice(response);
        ResponseHeader::decode(&mut response, R::Response::header_version(version))
            .and_then(|_| R::Response::decode(&mut response, version))
            .map_err(|error| PerfError::Codec(error.to_string()))
    }
}

/// Encodes a request with its length and header.
pub(crate) fn frame(
    correlation_id: i32,
    request: &impl Request,
    version: i16,
) -> Result<Bytes, PerfError> {
    encode_frame(&CLIENT_ID, correlation_id, request, version)
        .map_err(|error| PerfError::Codec(error.to_string()))
}

/// Fails unless the response begins with this correlation id.
pub(crate) fn check_correlation(response: &[u8], correlation_id: i32) -> Result<(), PerfError> {
    match response.starts_with(&correlation_id.to_be_bytes()) {
        true => Ok(()),
        false => Err(PerfError::Malformed("a request: another one's answer")),
    }
}

/// A socket without delay.
pub(crate) fn connect(broker: &str) -> Result<TcpStream, PerfError> {
    let address = broker.to_socket_addrs().map_err(PerfError::io(broker))?.next();
    let address = address.ok_or_else(|| PerfError::Unfit(format!("{broker} has no address")))?;
    let stream = TcpStream::connect(address).map_err(PerfError::io(broker))?;
    stream.set_nodelay(true).map_err(PerfError::io(broker))?;
    Ok(stream)
}
