//! Tells systemd whether the node serves clients, with the protocol of sd_notify(3).
//!
//! A node that waits for its cluster or a restore counts as started. Otherwise a script that starts
//! the nodes one after another would hang at the first.
//! Without `NOTIFY_SOCKET` nothing is sent. Any thread.

use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use shards::http::why_not_ready;
use shards::Broker;

const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// The status is at most this old. A shorter interval would wake an idle shard more often.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Keeps the status equal to `/health/ready`, and logs each change, until it is dropped.
pub(super) async fn follow(broker: Broker) {
    let status = || why_not_ready(&broker).unwrap_or("serving clients");
    let mut told = status();
    notify(&format!("READY=1\nSTATUS={told}"));
    loop {
        broker.shard().sleep(POLL_INTERVAL).await;
        if std::mem::replace(&mut told, status()) != told {
            tracing::info!("the node's status is now: {told}");
            notify(&format!("STATUS={told}"));
        }
    }
}

pub(super) fn stopping() {
    notify("STATUS=the broker is stopping");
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
