//! The bytes of a connection, plain or under TLS, with the interface of `rt::Stream`.
//!
//! One task may read while another writes, and dropping a future loses no bytes. Only the writer
//! sends: what rustls has to say after a read goes out with the next write. Callers set time limits.

use std::cell::{Cell, OnceCell, RefCell};
use std::io::{self, BufRead, IoSlice, Write};
use std::rc::Rc;
use std::task::Poll;

use bytes::{Buf, Bytes, BytesMut};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConnection, Connection, ProtocolVersion, ServerConnection};

use super::feed::Feed;
use super::watch::{PortTls, Watch};
use super::{principal, Acceptor, Trust};

/// The smallest buffer for a read from the socket, and the only one for unauthenticated peers.
const READ_MIN_BYTES: usize = 2 << 10;
/// So much is encrypted at a time. It stays in memory for as long as the peer does not read.
const SEALED_MAX_BYTES: usize = 64 << 10;
/// So much is decrypted at a time.
const CHUNK_MAX_BYTES: usize = 256 << 10;
/// What a peer may send for the handshake. With a certificate, rustls keeps four times as much.
const HANDSHAKE_MAX_BYTES: usize = 10 << 10;
/// What it may send from then until [`Transport::lift_limit`]. With more, the input buffer of
/// rustls would grow from 16 to 32 KiB.
const UNAUTHENTICATED_MAX_BYTES: usize = 12 << 10;

/// A connection. Clones are the same connection.
#[derive(Clone)]
pub struct Transport {
    socket: rt::Stream,
    tls: Option<Rc<Tls>>,
}

/// A connection on its way to another shard.
pub struct Detached(rt::AcceptedStream, Option<Box<Tls>>);

struct Tls {
    session: RefCell<Connection>,
    /// Encrypted bytes that the session has not taken yet.
    arrived: RefCell<BytesMut>,
    feed: RefCell<Feed>,
    /// Encrypted bytes that the socket has not taken yet.
    unsent: RefCell<Vec<Bytes>>,
    /// What an unauthenticated peer may still send.
    allowed_bytes: Cell<Option<usize>>,
    watch: OnceCell<Watch>,
}

impl From<rt::Stream> for Transport {
    fn from(socket: rt::Stream) -> Transport {
        Transport { socket, tls: None }
    }
}

impl Transport {
    /// Proves that the other side is `host`, a name or an IP address.
    pub async fn connect(socket: rt::Stream, host: &str, trust: &Trust) -> io::Result<Transport> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let session = ClientConnection::new(trust.0.clone(), name).map_err(io::Error::other)?;
        Tls::new(session.into(), None).handshake(socket).await
    }

    /// The peer can send only a few KiB until [`Transport::lift_limit`] is called.
    pub async fn accept(socket: rt::Stream, acceptor: &Acceptor) -> io::Result<Transport> {
        Transport::accept_after(socket, acceptor, BytesMut::new()).await
    }

    /// The same if the caller has read the first bytes already, to see whether they are TLS.
    pub(super) async fn accept_after(
        socket: rt::Stream,
        acceptor: &Acceptor,
        first: BytesMut,
    ) -> io::Result<Transport> {
        let session = ServerConnection::new(acceptor.config.clone()).map_err(io::Error::other)?;
        let tls = Tls::new(session.into(), Some(HANDSHAKE_MAX_BYTES));
        if !first.is_empty() {
            tls.note_arrival(first)?;
        }
        tls.handshake(socket).await
    }

    pub fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Reads and writes fail once the files of this port revoke the peer's certificate.
    pub fn watching(self, port: PortTls) -> Transport {
        if let Some(tls) = &self.tls {
            tls.watch.get_or_init(|| Watch::new(port));
        }
        self
    }

    /// The peer has authenticated, or does not need to.
    pub fn lift_limit(&self) {
        self.tls.iter().for_each(|tls| tls.allowed_bytes.set(None));
    }

    /// A peer that has not authenticated may send this many more bytes.
    pub fn raise_limit(&self, bytes: usize) {
        self.tls.iter().for_each(|tls| tls.allowed_bytes.update(|left| left.map(|it| it + bytes)));
    }

    /// For addresses and for closing. Reading from it or writing to it would break TLS.
    pub fn socket(&self) -> &rt::Stream {
        &self.socket
    }

    /// The subject of the peer's verified certificate, if it has shown one.
    pub fn peer_subject(&self) -> io::Result<Option<String>> {
        let unreadable = || io::Error::other("the subject of its certificate is malformed");
        let shown = self.peer_certificate();
        shown.map(|shown| principal::subject(&shown).ok_or_else(unreadable)).transpose()
    }

    #[cfg(test)]
    pub(super) fn key_exchange(&self) -> Option<rustls::NamedGroup> {
        Some(self.tls.as_ref()?.session.borrow().negotiated_key_exchange_group()?.name())
    }

    #[cfg(test)]
    pub(super) fn update_keys(&self) {
        self.tls.as_ref().unwrap().session.borrow_mut().refresh_traffic_keys().unwrap();
    }

    pub(super) fn peer_certificate(&self) -> Option<CertificateDer<'static>> {
        self.tls.as_ref()?.session.borrow().peer_certificates()?.first().cloned()
    }

    /// See `rt::Stream::read_into`. Under TLS, an end without the peer's notice is an error.
    #[inline]
    pub async fn read_into(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        match &self.tls {
            None => self.socket.read_into(buffer).await,
            Some(tls) => tls.read_into(&self.socket, buffer).await,
        }
    }

    /// See `rt::Stream::write_all`. A dropped call must be repeated, even if no parts are left.
    #[inline]
    pub async fn write_all(&self, parts: &mut Vec<Bytes>) -> io::Result<()> {
        match &self.tls {
            None => self.socket.write_all(parts).await,
            Some(tls) => tls.write_all(&self.socket, parts).await,
        }
    }

    /// Shuts the connection down. TLS tells the peer so, if that needs no waiting.
    pub async fn close(&self) {
        if let Some(tls) = &self.tls {
            tls.session.borrow_mut().send_close_notify();
            rt::either(tls.flush(&self.socket), std::future::ready(())).await;
        }
        self.socket.shutdown();
    }

    /// # Panics
    /// If the connection has other clones.
    pub fn detach(self) -> io::Result<Detached> {
        let sole = |tls| Box::new(Rc::into_inner(tls).expect("the connection has no other clones"));
        Ok(Detached(self.socket.detach()?, self.tls.map(sole)))
    }

    pub fn adopt(shard: &rt::Shard, Detached(socket, tls): Detached) -> Transport {
        Transport { socket: shard.adopt(socket), tls: tls.map(Rc::from) }
    }
}

impl Tls {
    fn new(mut session: Connection, allowed_bytes: Option<usize>) -> Rc<Tls> {
        // `write_all` sends each chunk before it encrypts the next one.
        session.set_buffer_limit(None);
        let (arrived, feed, unsent) = Default::default();
        Rc::new(Tls {
            session: session.into(),
            arrived,
            feed,
            unsent,
            allowed_bytes: allowed_bytes.into(),
            watch: OnceCell::new(),
        })
    }

    fn check_certificate(&self) -> io::Result<()> {
        self.watch.get().map_or(Ok(()), |watch| watch.check(&self.session.borrow()))
    }

    async fn handshake(self: Rc<Tls>, socket: rt::Stream) -> io::Result<Transport> {
        let mut last_read_bytes = 0;
        loop {
            // The last part of the handshake may be one that this side sends.
            self.flush(&socket).await?;
            if !self.session.borrow().is_handshaking() {
                // The last read may contain the beginning of what follows the handshake.
                self.allowed_bytes
                    .update(|it| it.map(|_| UNAUTHENTICATED_MAX_BYTES - last_read_bytes));
                return Ok(Transport { socket, tls: Some(self) });
            }
            self.receive(&socket, 0).await?;
            last_read_bytes = self.arrived.borrow().len();
            if let Err(error) = self.decrypt() {
                // A Kafka client without TLS would take an alert for a frame of 352 MB.
                let reason = error.get_ref().and_then(|inner| inner.downcast_ref());
                if !matches!(reason, Some(rustls::Error::InvalidMessage(_))) {
                    let _ = self.flush(&socket).await;
                }
                return Err(error);
            }
        }
    }

    async fn read_into(&self, socket: &rt::Stream, buffer: &mut BytesMut) -> io::Result<usize> {
        if buffer.capacity() == buffer.len() {
            buffer.reserve(4096);
        }
        let before = buffer.len();
        while buffer.len() < buffer.capacity() {
            match self.take_plaintext(buffer) {
                Ok(0) => break,
                Ok(_) => continue,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            if buffer.len() > before && self.arrived.borrow().is_empty() {
                break;
            }
            self.receive(socket, buffer.capacity() - buffer.len()).await?;
            self.decrypt()?;
        }
        self.check_certificate().inspect_err(|_| buffer.truncate(before))?;
        Ok(buffer.len() - before)
    }

    fn take_plaintext(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        let mut session = self.session.borrow_mut();
        let mut reader = session.reader();
        let chunk = reader.fill_buf()?;
        let count = chunk.len().min(buffer.capacity() - buffer.len());
        buffer.extend_from_slice(&chunk[..count]);
        reader.consume(count);
        Ok(count)
    }

    /// Reads from the socket unless `arrived` has bytes. Its size follows that of the caller's buffer.
    async fn receive(&self, socket: &rt::Stream, wanted_bytes: usize) -> io::Result<()> {
        if !self.arrived.borrow().is_empty() {
            return Ok(());
        }
        let mut arrived = self.arrived.take();
        arrived.reserve(match self.allowed_bytes.get() {
            Some(_) => READ_MIN_BYTES,
            // Without space for the records' headers and tags, the last one would need another read.
            None => (wanted_bytes + wanted_bytes / 256 + 64).clamp(READ_MIN_BYTES, CHUNK_MAX_BYTES),
        });
        if socket.read_into(&mut arrived).await? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "it has closed the connection",
            ));
        }
        self.note_arrival(arrived)
    }

    fn note_arrival(&self, mut arrived: BytesMut) -> io::Result<()> {
        if let Some(allowed) = self.allowed_bytes.get() {
            let too_much = || io::Error::other("it has sent too much before it authenticated");
            self.allowed_bytes.set(Some(allowed.checked_sub(arrived.len()).ok_or_else(too_much)?));
        }
        self.feed.borrow_mut().received(&mut arrived)?;
        self.arrived.replace(arrived);
        Ok(())
    }

    /// Gives the session a part of what has arrived.
    fn decrypt(&self) -> io::Result<()> {
        let (mut session, mut arrived) = (self.session.borrow_mut(), self.arrived.borrow_mut());
        if arrived.is_empty() {
            // The read had only the byte that the session got in advance.
            return Ok(());
        }
        let may_run_ahead = session.protocol_version() == Some(ProtocolVersion::TLSv1_3)
            && !session.is_handshaking()
            && self.allowed_bytes.get().is_none();
        let take = |mut chunk: &[u8]| session.read_tls(&mut chunk);
        if self.feed.borrow_mut().pass(&mut arrived, may_run_ahead, take)? == 0 {
            // It takes nothing after the peer's notice of the end.
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        session.process_new_packets().map(drop).map_err(io::Error::other)
    }

    async fn write_all(&self, socket: &rt::Stream, parts: &mut Vec<Bytes>) -> io::Result<()> {
        self.flush(socket).await?;
        loop {
            self.check_certificate()?;
            self.encrypt(parts)?;
            self.flush(socket).await?;
            if parts.is_empty() {
                return Ok(());
            }
            let_others_run().await;
        }
    }

    /// Moves a chunk from the front of `parts` into the session. Short parts share a record.
    fn encrypt(&self, parts: &mut Vec<Bytes>) -> io::Result<()> {
        let (whole, rest_bytes) = locate(parts, SEALED_MAX_BYTES);
        let last = parts.get(whole).map(|part| &part[..rest_bytes]);
        let slices = parts[..whole].iter().map(|part| &part[..]).chain(last).map(IoSlice::new);
        let taken = self.session.borrow_mut().writer().write_vectored(&Vec::from_iter(slices))?;
        let (whole, rest_bytes) = locate(parts, taken);
        parts.drain(..whole);
        match parts.first_mut() {
            Some(_) if taken == 0 => return Err(io::ErrorKind::WriteZero.into()),
            Some(part) => part.advance(rest_bytes),
            None => {}
        }
        Ok(())
    }

    /// Sends what the session has to say.
    async fn flush(&self, socket: &rt::Stream) -> io::Result<()> {
        let mut sending = Sending { parts: self.unsent.take(), home: &self.unsent };
        if self.session.borrow().wants_write() {
            // One vectored write allocates the exact size, which `Bytes` takes without an allocation.
            let mut sealed = Vec::new();
            while self.session.borrow_mut().write_tls(&mut sealed)? > 0 {}
            sending.parts.push(sealed.into());
        }
        match sending.parts.is_empty() {
            true => Ok(()),
            false => socket.write_all(&mut sending.parts).await,
        }
    }
}

/// How many parts lie completely within the first `bytes`, and how many of those bytes remain.
fn locate(parts: &[Bytes], mut bytes: usize) -> (usize, usize) {
    let mut whole = 0;
    while let Some(rest) = parts.get(whole).and_then(|part| bytes.checked_sub(part.len())) {
        (whole, bytes) = (whole + 1, rest);
    }
    (whole, bytes)
}

/// Keeps what a dropped write has not sent.
struct Sending<'a> {
    parts: Vec<Bytes>,
    home: &'a RefCell<Vec<Bytes>>,
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        self.home.replace(std::mem::take(&mut self.parts));
    }
}

async fn let_others_run() {
    let mut has_waited = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await
}
