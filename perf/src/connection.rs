//! A blocking connection to a broker: one request and its answer at a time.
//!
//! For what surrounds a measurement (topics, offsets) and for fetching. The producers of the load
//! generator write frames of their own and share only the encoding of the header.

use std::io::{self, ErrorKind, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::ResponseHeader;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use net::client::encode_frame;

use crate::error::PerfError;
use crate::frames::Frames;

const CLIENT_ID: StrBytes = StrBytes::from_static_str("loadgen");
/// How long a watched call waits before it first asks whether to go on, and between later questions.
const PATIENCE: Duration = Duration::from_millis(250);
const ASK_AGAIN: Duration = Duration::from_millis(10);

/// Says whether an answer that is late is still wanted.
/// The mutex is never locked: it only keeps a connection `Sync`.
type Watch = Mutex<Box<dyn FnMut() -> bool + Send>>;

pub(crate) struct Connection {
    stream: TcpStream,
    frames: Frames,
    correlation_id: i32,
    /// With the longest wait for an answer.
    watch: Option<(Watch, Duration)>,
}

impl Connection {
    pub(crate) fn open(broker: &str) -> Result<Connection, PerfError> {
        let stream = connect(broker)?;
        let reading = stream.try_clone().map_err(PerfError::io(broker))?;
        Ok(Connection { stream, frames: Frames::new(reading), correlation_id: 0, watch: None })
    }

    /// The same, to a broker that may stop answering: a call that waits longer fails, and with it
    /// the connection.
    pub(crate) fn open_for(broker: &str, limit: Duration) -> Result<Connection, PerfError> {
        let connection = Connection::open(broker)?;
        connection.stream.set_read_timeout(Some(limit)).map_err(PerfError::io(broker))?;
        Ok(connection)
    }

    /// The same, but a call also fails as soon as its answer is late and no longer wanted.
    pub(crate) fn open_watched(
        broker: &str,
        limit: Duration,
        is_wanted: impl FnMut() -> bool + Send + 'static,
    ) -> Result<Connection, PerfError> {
        let connection = Connection::open(broker)?;
        Ok(Connection { watch: Some((Mutex::new(Box::new(is_wanted)), limit)), ..connection })
    }

    /// Sends a request and waits for its answer.
    pub(crate) fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, PerfError> {
        let mut frame = Bytes::copy_from_slice(self.exchange(request, version)?);
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version));
        header.map_err(|error| PerfError::Codec(error.to_string()))?;
        R::Response::decode(&mut frame, version).map_err(|e| PerfError::Codec(e.to_string()))
    }

    /// Sends a request and waits for the frame that answers it, header included.
    pub(crate) fn exchange<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<&[u8], PerfError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let frame = encode_frame(&CLIENT_ID, self.correlation_id, request, version)
            .map_err(|error| PerfError::Codec(error.to_string()))?;
        self.stream.write_all(&frame).map_err(PerfError::io("sending a request"))?;
        self.wait_while_wanted().map_err(PerfError::io("waiting for an answer"))?;
        let answer = self.frames.read().map_err(PerfError::io("reading an answer"))?;
        let answer = answer.ok_or(PerfError::Closed)?;
        match answer.first_chunk().map(|id| i32::from_be_bytes(*id)) {
            Some(id) if id == self.correlation_id => Ok(answer),
            _ => Err(PerfError::Malformed("a request: another one's answer")),
        }
    }

    /// Waits for the first byte of an answer, if the connection is watched.
    fn wait_while_wanted(&mut self) -> io::Result<()> {
        let Some((is_wanted, limit)) = &mut self.watch else { return Ok(()) };
        let is_wanted = is_wanted.get_mut().expect("the mutex is never locked");
        let begin = Instant::now();
        self.stream.set_read_timeout(Some(PATIENCE))?;
        while let Err(error) = self.stream.peek(&mut [0]) {
            let is_late = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted);
            if !is_late || begin.elapsed() > *limit || !is_wanted() {
                return Err(error);
            }
            self.stream.set_read_timeout(Some(ASK_AGAIN))?;
        }
        self.stream.set_read_timeout(Some(*limit))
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
