//! Tells systemd how far the start is, with the protocol of sd_notify(3).
//!
//! A node that waits for its cluster counts as started. Otherwise a script that starts the nodes one
//! after another would hang at the first. Without `NOTIFY_SOCKET` nothing is sent. Any thread.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

const SEND_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) fn serving() {
    notify("READY=1\nSTATUS=serving clients");
}

pub(super) fn waiting() {
    notify("READY=1\nSTATUS=waiting for other nodes; see the log");
}

fn notify(message: &str) {
    let Ok(name) = std::env::var("NOTIFY_SOCKET") else { return };
    if let Err(error) = send(&name, message) {
        tracing::warn!("systemd cannot be notified at {name}: {error}");
    }
}

fn send(name: &str, message: &str) -> io::Result<usize> {
    let address = match name.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT))?;
    socket.send_to_addr(message.as_bytes(), &address)
}
