//! Ends a connection whose peer's certificate has been revoked since the handshake.
//!
//! Each read and write compares the version of the port's files, and checks the certificate again
//! only after a reload. So no timer runs, and a connection can move between shards. An idle
//! connection ends with its next use. A certificate that has merely expired, or whose authority has
//! left the truststore, keeps its connection.

use std::cell::Cell;
use std::io;

use rustls::Connection;

use super::failure::Rejected;
use super::{Acceptor, NodeTls};
use crate::Reloadable;

/// The files of the port that a connection belongs to.
pub enum PortTls {
    OfClients(Reloadable<Acceptor>),
    OfNodes(Reloadable<NodeTls>),
}

pub(super) struct Watch {
    port: PortTls,
    /// The last version that has not revoked the certificate.
    accepted: Cell<u64>,
}

impl Watch {
    pub(crate) fn new(port: PortTls) -> Watch {
        Watch { port, accepted: Cell::new(0) }
    }

    pub(crate) fn check(&self, session: &Connection) -> io::Result<()> {
        let version = match &self.port {
            PortTls::OfClients(tls) => tls.version(),
            PortTls::OfNodes(tls) => tls.version(),
        };
        if version == self.accepted.get() {
            return Ok(());
        }
        let acceptor = match &self.port {
            PortTls::OfClients(tls) => tls.current(),
            PortTls::OfNodes(tls) => tls.current().acceptor,
        };
        match session.peer_certificates().unwrap_or_default() {
            [own, intermediates @ ..] if acceptor.verifier.revokes(own, intermediates) => {
                let subject = Rejected::subject_of(own);
                Err(io::Error::other(format!("the certificate of {subject:?} has been revoked")))
            }
            _ => {
                self.accepted.set(version);
                Ok(())
            }
        }
    }
}
