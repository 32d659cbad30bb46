//! The event loop of every load: one thread, epoll, and a timer for the next due request.
//!
//! A [`Client`] decides what one connection sends and when, and checks the responses. The driver
//! does all the I/O, and never looks into a request or a response. Any error ends it.

use std::time::Duration;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::time::{
    timerfd_create, timerfd_settime, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags,
    Timespec,
};

use super::clock::Clock;
use super::link::{Link, NEVER};
use crate::error::PerfError;

/// The key of the timer's events. Those of a link have its index.
const TIMER: u64 = u64::MAX;

/// The protocol of one connection. Times are nanoseconds on the clock of the load.
///
/// `poll` is called at the start, whenever the previous request is written completely, after
/// responses, and at the time that it has asked for. It may also be called earlier.
pub trait Client {
    /// What the clients of one driver count together.
    type Results;

    fn poll(&mut self, now_ns: u64) -> Result<Next, PerfError>;

    /// The frame to write after [`Next::Send`]. It must not change until all of it is written.
    fn request(&self) -> &[u8];

    /// Takes the response to the oldest request, from its correlation id on.
    fn receive(
        &mut self,
        response: &[u8],
        now_ns: u64,
        results: &mut Self::Results,
    ) -> Result<(), PerfError>;
}

/// What a client wants to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Write [`Client::request`] this many times.
    Send {
        copies: usize,
    },
    /// Wait for a response, or at most until this time.
    WaitUntil(u64),
    WaitForResponse,
    /// It has all its responses, and sends nothing more.
    Done,
}

/// Connects one client, and runs it on this thread until it is done.
pub(crate) fn run<C: Client>(
    broker: &str,
    clock: Clock,
    client: C,
    results: &mut C::Results,
) -> Result<(), PerfError> {
    let mut driver = Driver::new(clock)?;
    driver.connect(broker, client)?;
    while !driver.links[0].is_done {
        driver.step(None, results)?;
    }
    Ok(())
}

pub(crate) struct Driver<C> {
    pub clock: Clock,
    links: Vec<Link<C>>,
    epoll: OwnedFd,
    events: Vec<epoll::Event>,
    /// The timeout of epoll has only milliseconds, and the kernel may extend it.
    timer: OwnedFd,
    timer_ns: u64,
    /// `wake_ns <= link.wake_ns` for every link.
    wake_ns: u64,
}

impl<C: Client> Driver<C> {
    pub(crate) fn new(clock: Clock) -> Result<Driver<C>, PerfError> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC).map_err(failed)?;
        let timer =
            timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC).map_err(failed)?;
        // Each expiry is a new edge, so the timer is never read.
        epoll::add(&epoll, &timer, EventData::new_u64(TIMER), EventFlags::IN | EventFlags::ET)
            .map_err(failed)?;
        let events = Vec::with_capacity(1);
        Ok(Driver { clock, links: Vec::new(), epoll, events, timer, timer_ns: NEVER, wake_ns: 0 })
    }

    pub(crate) fn connect(&mut self, broker: &str, client: C) -> Result<(), PerfError> {
        let link = Link::open(broker, client)?;
        let key = EventData::new_u64(self.links.len() as u64);
        let interest = EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP | EventFlags::ET;
        epoll::add(&self.epoll, link.socket(), key, interest).map_err(failed)?;
        self.wake_ns = self.wake_ns.min(link.wake_ns);
        self.links.push(link);
        self.events.reserve(self.links.len() + 1);
        Ok(())
    }

    pub(crate) fn clients(&self) -> impl Iterator<Item = &C> {
        self.links.iter().map(|link| &link.client)
    }

    /// The next step polls all of them.
    pub(crate) fn clients_mut(&mut self) -> impl Iterator<Item = &mut C> {
        self.wake_ns = 0;
        self.links.iter_mut().map(|link| {
            link.wake_ns = 0;
            &mut link.client
        })
    }

    /// Waits once for a socket or a due time, then takes the responses and sends what is due.
    pub(crate) fn step(
        &mut self,
        timeout: Option<Duration>,
        results: &mut C::Results,
    ) -> Result<(), PerfError> {
        self.wait(timeout).map_err(failed)?;
        // A client that asks for the present time from here on is polled after the next wait.
        let woken_ns = self.clock.now_ns();
        for event in self.events.iter().filter(|event| event.data.u64() != TIMER) {
            let link = &mut self.links[event.data.u64() as usize];
            let flags = event.flags;
            if flags != EventFlags::OUT {
                link.receive(&self.clock, flags.contains(EventFlags::RDHUP), results)?;
            }
            link.send(&self.clock)?;
            self.wake_ns = self.wake_ns.min(link.wake_ns);
        }
        if self.wake_ns <= woken_ns {
            self.wake_ns = NEVER;
            for link in &mut self.links {
                if link.wake_ns <= woken_ns {
                    link.send(&self.clock)?;
                }
                self.wake_ns = self.wake_ns.min(link.wake_ns);
            }
        }
        Ok(())
    }

    fn wait(&mut self, mut timeout: Option<Duration>) -> Result<(), Errno> {
        if self.wake_ns != NEVER {
            let left = Duration::from_nanos(self.wake_ns.saturating_sub(self.clock.now_ns()));
            if left.is_zero() {
                timeout = Some(left);
            } else if self.timer_ns != self.wake_ns {
                let once =
                    Itimerspec { it_interval: Timespec::default(), it_value: timespec(left) };
                timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
                self.timer_ns = self.wake_ns;
            }
        }
        self.events.clear();
        let timeout = timeout.map(timespec);
        match epoll::wait(&self.epoll, spare_capacity(&mut self.events), timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

fn timespec(time: Duration) -> Timespec {
    time.try_into().expect("the nanoseconds of a u64 fit")
}

fn failed(error: Errno) -> PerfError {
    PerfError::io("waiting for the sockets of the load")(error.into())
}

/// Lets a client outlive its connection.
impl<C: Client> Client for &mut C {
    type Results = C::Results;

    fn poll(&mut self, now_ns: u64) -> Result<Next, PerfError> {
        C::poll(self, now_ns)
    }

    fn request(&self) -> &[u8] {
        C::request(self)
    }

    fn receive(
        &mut self,
        response: &[u8],
        now_ns: u64,
        results: &mut C::Results,
    ) -> Result<(), PerfError> {
        C::receive(self, response, now_ns, results)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;
    use std::thread::{self, JoinHandle};

    use bytes::Bytes;

    use super::super::clock::Schedule;
    use super::super::period::Period;
    use super::super::replay::Replay;
    use super::*;
    use crate::frames::Frames;

    fn frame(bytes: usize) -> Bytes {
        let body = Vec::from_iter((0..bytes).map(|at| (at % 251) as u8));
        [&(bytes as u32).to_be_bytes()[..], &body].concat().into()
    }

    /// Returns this many requests as their responses, and then closes the connection.
    fn echo(request: Bytes, count: usize) -> (String, JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = thread::spawn(move || {
            let mut frames = Frames::new(listener.accept().unwrap().0);
            for _ in 0..count {
                assert!(frames.read().unwrap().unwrap() == &request[4..]);
                frames.stream().write_all(&request).unwrap();
            }
        });
        (address, server)
    }

    /// Sends 20 requests, and returns when the server has closed the connection.
    fn replay(request_bytes: usize, rate: f64) -> (Period, Duration) {
        let request = frame(request_bytes);
        let (address, server) = echo(request.clone(), 20);
        let schedule = Schedule::share(0, rate, Some(20), 0, 1);
        let client = Replay::new(vec![request], 5, schedule, |_| Ok(()));
        let clock = Clock::start();
        let mut period = Period::default();
        let outcome = run(&address, clock, client, &mut period);
        assert!(matches!(outcome, Err(PerfError::Closed)), "{outcome:?}");
        server.join().unwrap();
        (period, Duration::from_nanos(clock.now_ns()))
    }

    #[test]
    fn frames_larger_than_the_buffers_arrive_intact_and_a_closed_connection_is_an_error() {
        for request_bytes in [4, 3 << 20] {
            assert_eq!(replay(request_bytes, 0.0).0.latency_us.len(), 20);
        }
    }

    #[test]
    fn paced_requests_wait_for_their_time() {
        let (period, took) = replay(100, 1_000.0);
        assert_eq!(period.latency_us.len(), 20);
        assert!(took >= Duration::from_millis(19), "{took:?}");
    }
}
