//! The readiness of sockets through epoll, edge-triggered.
//!
//! A watch behaves like a multishot poll of io_uring: it reports a socket that is ready already, and
//! then every change. epoll takes each descriptor only once, so the watches for reading and for
//! writing share one registration. Used only on its shard's thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};

use super::checked;
use crate::linux::Completion;

/// The most events that one turn of the shard takes. The next turn takes the others.
const EVENTS_MAX: usize = 256;
/// epoll reports these to every watch. Its event bits are those of `poll(2)`.
const ALWAYS: u32 = (libc::EPOLLERR | libc::EPOLLHUP) as u32;

pub(crate) struct Sockets {
    epoll: OwnedFd,
    watches: RefCell<BTreeMap<RawFd, Vec<Watch>>>,
}

struct Watch {
    key: u64,
    mask: u32,
}

impl Sockets {
    pub(super) fn new() -> io::Result<Sockets> {
        // SAFETY: no pointers; the result is checked.
        let fd = unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor is new, and nothing else owns it.
        Ok(Sockets { epoll: unsafe { OwnedFd::from_raw_fd(fd) }, watches: RefCell::default() })
    }

    /// Reports the events of `mask` as completions with the number `key`. The descriptor must stay
    /// open until [`Sockets::unwatch`].
    pub(crate) fn watch(&self, fd: RawFd, mask: u32, key: u64) -> io::Result<()> {
        let mut watches = self.watches.borrow_mut();
        match watches.get(&fd) {
            None => self.control(libc::EPOLL_CTL_ADD, fd, mask)?,
            Some(others) => self.control(libc::EPOLL_CTL_MOD, fd, mask | mask_of(others))?,
        }
        watches.entry(fd).or_default().push(Watch { key, mask });
        Ok(())
    }

    /// Ends a watch at once: no later completion has its number.
    pub(crate) fn unwatch(&self, fd: RawFd, key: u64) {
        let mut watches = self.watches.borrow_mut();
        let Some(of_socket) = watches.get_mut(&fd) else { return };
        of_socket.retain(|watch| watch.key != key);
        // The two watches of a socket end together, so the mask is not narrowed in between.
        if of_socket.is_empty() {
            watches.remove(&fd);
            // This cannot fail for an open descriptor that is registered.
            let _ = self.control(libc::EPOLL_CTL_DEL, fd, 0);
        }
    }

    /// A descriptor that is readable while there are events.
    pub(super) fn fd(&self) -> RawFd {
        self.epoll.as_raw_fd()
    }

    pub(super) fn collect(&self, taken: &mut Vec<Completion>) -> io::Result<()> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; EVENTS_MAX];
        // SAFETY: the array has space for this many events.
        let count = unsafe { libc::epoll_wait(self.fd(), events.as_mut_ptr(), EVENTS_MAX as _, 0) };
        let count = checked(count)?;
        let watches = self.watches.borrow();
        for event in &events[..count] {
            for watch in watches.get(&(event.u64 as RawFd)).into_iter().flatten() {
                let found = event.events & (watch.mask | ALWAYS);
                if found != 0 {
                    taken.push((watch.key, found as i32, true));
                }
            }
        }
        Ok(())
    }

    fn control(&self, operation: libc::c_int, fd: RawFd, mask: u32) -> io::Result<()> {
        let mut event = libc::epoll_event { events: mask | libc::EPOLLET as u32, u64: fd as u64 };
        // SAFETY: `event` is valid for the call.
        match unsafe { libc::epoll_ctl(self.fd(), operation, fd, &mut event) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

fn mask_of(watches: &[Watch]) -> u32 {
    watches.iter().fold(0, |mask, watch| mask | watch.mask)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn two_watches_of_one_socket_get_their_own_events_once() {
        let (sockets, (near, mut far)) = (Sockets::new().unwrap(), UnixStream::pair().unwrap());
        let events = || {
            let mut taken = Vec::new();
            sockets.collect(&mut taken).unwrap();
            taken.into_iter().map(|(key, mask, _)| (key, mask)).collect::<Vec<_>>()
        };
        let fd = near.as_raw_fd();
        sockets.watch(fd, libc::EPOLLIN as u32, 1).unwrap();
        assert_eq!(events(), []);
        sockets.watch(fd, libc::EPOLLOUT as u32, 2).unwrap();
        assert_eq!(events(), [(2, libc::EPOLLOUT)]);
        assert_eq!(events(), []);
        sockets.unwatch(fd, 2);
        far.write_all(b"a").unwrap();
        assert_eq!(events(), [(1, libc::EPOLLIN)]);
        sockets.unwatch(fd, 1);
        far.write_all(b"b").unwrap();
        assert_eq!(events(), []);
        // After a move to another shard and back, the unread bytes are reported again.
        sockets.watch(fd, libc::EPOLLIN as u32, 3).unwrap();
        assert_eq!(events(), [(3, libc::EPOLLIN)]);
    }
}
