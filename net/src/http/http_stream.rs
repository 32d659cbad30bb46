//! The adapter between hyper and `rt` streams, plain or under TLS. Not made for speed: all bytes are copied once.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use hyper::rt::ReadBufCursor;

use crate::service::LocalFuture;
use crate::tls::Transport;

const READ_BYTES: usize = 8 * 1024;

/// A transport with hyper's traits. At most one read and one write are in progress.
pub(crate) struct HttpStream {
    transport: Transport,
    /// Bytes that were read from the stream and that hyper has not taken yet.
    unread: Bytes,
    reading: Option<LocalFuture<io::Result<Bytes>>>,
    /// The write in progress. It is shared, because hyper may end before a response is completely
    /// written.
    writing: Writing,
}

impl hyper::rt::Read for HttpStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        mut buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.is_empty() {
            let transport = &self.transport.clone();
            let reading = self.reading.get_or_insert_with(|| {
                let transport = transport.clone();
                Box::pin(async move {
                    let mut read = BytesMut::with_capacity(READ_BYTES);
                    transport.read_into(&mut read).await?;
                    Ok(read.freeze())
                })
            });
            let read = std::task::ready!(reading.as_mut().poll(context));
            self.reading = None;
            self.unread = read?;
        }
        let taken = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread[..taken]);
        self.unread.advance(taken);
        Poll::Ready(Ok(()))
    }
}

/// A write in progress, if there is one.
pub(crate) type Writing = Rc<RefCell<Option<LocalFuture<io::Result<()>>>>>;

impl HttpStream {
    /// `first` contains the bytes that were already read from the transport.
    pub(crate) fn new(transport: Transport, first: Bytes) -> HttpStream {
        HttpStream { transport, unread: first, reading: None, writing: Writing::default() }
    }

    pub(crate) fn writing(&self) -> Writing {
        self.writing.clone()
    }

    fn poll_written(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(mut writing) = self.writing.borrow_mut().take() else {
            return Poll::Ready(Ok(()));
        };
        let written = writing.as_mut().poll(context);
        if written.is_pending() {
            self.writing.replace(Some(writing));
        }
        written
    }
}

impl hyper::rt::Write for HttpStream {
    /// Accepts all bytes when the previous write is complete. A later poll or flush completes the
    /// new write.
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_written(context))?;
        let transport = self.transport.clone();
        let mut parts = vec![Bytes::copy_from_slice(bytes)];
        let writing: LocalFuture<_> =
            Box::pin(async move { transport.write_all(&mut parts).await });
        self.writing.replace(Some(writing));
        match self.poll_written(context) {
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            _ => Poll::Ready(Ok(bytes.len())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_written(context)
    }

    /// Whoever uses hyper shuts the stream down when hyper has finished.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_written(context)
    }
}
