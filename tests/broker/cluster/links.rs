//! The links between the nodes of a cluster: each goes through a relay in this process, which can hold back what one
//! node sends to another. That needs neither root nor namespaces.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crate::support::ports;

/// Held directions: what the first node sends to the second does not arrive.
type Held = Arc<Mutex<BTreeSet<(usize, usize)>>>;

const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// The relays end with the process.
#[derive(Clone, Default)]
pub struct Links {
    held: Held,
}

impl Links {
    /// Opens a relay for the connections that `from` makes to `to`, which listens on `port`. Gives the port
    /// to which `from` must connect.
    pub fn relay(&self, from: usize, to: usize, port: u16) -> u16 {
        let own = ports::reserve();
        let mut listener = TcpListener::bind((Ipv4Addr::LOCALHOST, own)).ok();
        let held = self.held.clone();
        thread::spawn(move || {
            loop {
                if let Some(open) = listener.take() {
                    serve(&open, port, (from, to), &held);
                }
                // The node is down. Its peers recognise that by refused connections.
                thread::sleep(LOOK_AGAIN);
                if TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok() {
                    listener = TcpListener::bind((Ipv4Addr::LOCALHOST, own)).ok();
                }
            }
        });
        own
    }

    /// Nothing passes between a node and the others, as if a cable were pulled out.
    pub fn isolate(&self, node: usize) {
        let others = (1..=3).filter(|other| *other != node);
        self.held.lock().unwrap().extend(others.flat_map(|other| [(node, other), (other, node)]));
    }

    /// Nothing passes between two nodes. Both still reach the third.
    pub fn block(&self, one: usize, other: usize) {
        self.held.lock().unwrap().extend([(one, other), (other, one)]);
    }

    pub fn heal(&self) {
        self.held.lock().unwrap().clear();
    }
}

/// Relays connections until the target refuses one.
fn serve(listener: &TcpListener, port: u16, (from, to): (usize, usize), held: &Held) {
    for accepted in listener.incoming().flatten() {
        let Ok(target) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else { return };
        let (back, forth) = (target.try_clone().unwrap(), accepted.try_clone().unwrap());
        let (there, here) = (held.clone(), held.clone());
        thread::spawn(move || pass_on(accepted, target, (from, to), &there));
        thread::spawn(move || pass_on(back, forth, (to, from), &here));
    }
}

/// Copies from one connection to the other, unless that direction is held back.
fn pass_on(mut from: TcpStream, mut to: TcpStream, direction: (usize, usize), held: &Held) {
    let mut buffer = vec![0; 256 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        while held.lock().unwrap().contains(&direction) {
            thread::sleep(LOOK_AGAIN);
        }
        if to.write_all(&buffer[..count]).is_err() {
            break;
        }
    }
    // Both directions end, as with a process that has died.
    let _ = (from.shutdown(Shutdown::Both), to.shutdown(Shutdown::Both));
}
