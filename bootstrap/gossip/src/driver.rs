//! Runs [`Gossip`] over a UDP socket.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use rt::{DatagramSocket, Instant, Notify, Shard};

use crate::envelope::Refusal;
use crate::gossip::{Effects, Gossip, Target, Timing};
use crate::member::Member;

/// The longest datagram that the kernel delivers.
const DATAGRAM_BYTES_MAX: usize = 1 << 16;
/// How often the configured addresses are called while nobody is known, while some of them do not respond, and later:
/// two groups of nodes that do not know of each other find each other in this way.
const CALL_INTERVAL_ALONE: Duration = Duration::from_millis(250);
const CALL_INTERVAL_SILENT: Duration = Duration::from_secs(1);
const CALL_INTERVAL: Duration = Duration::from_secs(5);
/// Between two reports of refused datagrams.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// The most log lines about found and lost nodes in that time. A cluster has fewer nodes.
const LINES_MAX: u32 = 600;
const ERROR_PAUSE: Duration = Duration::from_secs(1);
/// The most host names that are resolved at the same time.
const LOOKUPS_MAX: usize = 100;

/// The settings of a node.
#[derive(Clone, Debug)]
pub struct Options {
    pub own: Member,
    pub cluster_name: String,
    /// What the nodes of the cluster share, if they do.
    pub key: Option<Vec<u8>>,
    /// Hosts and ports where other nodes may be. Every address of a host is called.
    pub join: Vec<(String, u16)>,
    pub timing: Timing,
}

/// What gossip knows.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The other nodes that are there.
    pub members: Vec<Member>,
    /// Configured hosts, as `HOST:PORT`, where nobody has ever responded. There may be nodes that this one does
    /// not know of.
    pub silent: Vec<String>,
}

/// Reports every change of the view, until the future is dropped.
pub async fn run(
    shard: Shard,
    socket: DatagramSocket,
    options: Options,
    report: impl Fn(View) + 'static,
) {
    let Options { own, cluster_name, key, join, timing } = options;
    let gossip = Gossip::with_timing(own, key.as_deref(), &cluster_name, shard.random(), timing);
    let driver = Rc::new(Driver {
        shard: shard.clone(),
        socket,
        gossip: RefCell::new(gossip),
        silent: RefCell::new(join.iter().map(|(host, port)| format!("{host}:{port}")).collect()),
        report: Box::new(report),
        call_again: Notify::new(),
        report_at: Cell::new(shard.now()),
        lines: Cell::new((shard.now(), 0)),
        looked_up: RefCell::default(),
    });
    // It ends with this future, and the socket is closed then.
    let _calling = shard.spawn(driver.clone().call(join, timing.response_wait));
    let mut buffer = BytesMut::with_capacity(DATAGRAM_BYTES_MAX);
    loop {
        // Not only when nothing has arrived: in a flood there is always another datagram.
        driver.tick();
        let due = driver.gossip.borrow().due().unwrap_or(Instant::FAR);
        buffer.clear();
        let received = driver.socket.receive_into(&mut buffer);
        match rt::either(received, shard.sleep_until(due)).await {
            rt::Either::Left(Ok(from)) => {
                driver.receive(&buffer, from);
                // The shard has more to do than to gossip.
                shard.yield_now().await;
            }
            rt::Either::Left(Err(error)) => {
                tracing::warn!("gossip cannot be received: {error}");
                shard.sleep(ERROR_PAUSE).await;
            }
            rt::Either::Right(()) => {}
        }
    }
}

struct Driver {
    shard: Shard,
    socket: DatagramSocket,
    gossip: RefCell<Gossip>,
    silent: RefCell<Vec<String>>,
    report: Box<dyn Fn(View)>,
    /// Another node has been found, or this one has begun another generation: others may respond now.
    call_again: Notify,
    /// When the next refused datagram is worth a line in the log.
    report_at: Cell<Instant>,
    /// Until when the log takes how many more lines about nodes.
    lines: Cell<(Instant, u32)>,
    /// Host names that are being resolved. Until then, other datagrams to them are lost.
    looked_up: RefCell<BTreeSet<String>>,
}

impl Driver {
    fn receive(self: &Rc<Self>, datagram: &[u8], from: SocketAddr) {
        let now = self.shard.now();
        let received = self.gossip.borrow_mut().receive(datagram, from, now);
        match received {
            Ok(effects) => self.carry_out(effects),
            Err(Refusal::Repeated) => {}
            Err(refusal) if now >= self.report_at.get() => {
                self.report_at.set(now + REPORT_INTERVAL);
                tracing::warn!("gossip from {from} has no effect: {refusal}");
            }
            Err(_) => {}
        }
    }

    fn tick(self: &Rc<Self>) {
        let effects = self.gossip.borrow_mut().tick(self.shard.now());
        self.carry_out(effects);
    }

    /// Calls the configured addresses again and again.
    async fn call(self: Rc<Self>, join: Vec<(String, u16)>, response_wait: Duration) {
        loop {
            let mut called = Vec::new();
            for (host, port) in &join {
                // A name that does not resolve yet may do so later.
                let addresses = self.shard.resolve(host, *port).await.unwrap_or_default();
                for address in &addresses {
                    let effects = self.gossip.borrow_mut().call(*address, self.shard.now());
                    self.carry_out(effects);
                }
                called.push((format!("{host}:{port}"), addresses));
            }
            self.shard.sleep(response_wait).await;
            self.note_silent(called);
            let is_alone = self.gossip.borrow().members().next().is_none();
            let pause = match self.silent.borrow().is_empty() {
                _ if is_alone => CALL_INTERVAL_ALONE,
                true => CALL_INTERVAL,
                false => CALL_INTERVAL_SILENT,
            };
            let _ = self.shard.timeout(pause, self.call_again.notified()).await;
        }
    }

    /// Notes where nobody has ever responded. A host may have addresses of IPv4 and IPv6, and use one kind only;
    /// there may be a node at each address of that kind.
    fn note_silent(&self, called: Vec<(String, Vec<SocketAddr>)>) {
        let has_responded = |addresses: &[SocketAddr], is_ipv6: bool| {
            let gossip = self.gossip.borrow();
            let mut kind = addresses.iter().filter(|it| it.is_ipv6() == is_ipv6).peekable();
            kind.peek().is_some() && kind.all(|address| gossip.has_responded(address))
        };
        let is_silent = |addresses: &[SocketAddr]| {
            !has_responded(addresses, false) && !has_responded(addresses, true)
        };
        // Who has responded once is known, whatever its name resolves to later.
        let is_silent = |host: &String| {
            called.iter().any(|(name, addresses)| name == host && is_silent(addresses))
        };
        let before = self.silent.borrow().len();
        self.silent.borrow_mut().retain(is_silent);
        if self.silent.borrow().len() != before {
            self.report();
        }
    }

    fn report(&self) {
        let members = self.gossip.borrow().members().cloned().collect();
        (self.report)(View { members, silent: self.silent.borrow().clone() });
    }

    fn carry_out(self: &Rc<Self>, effects: Effects) {
        let Effects { send, found, lost, is_renewed } = effects;
        for Member { node, host, .. } in found.iter().filter(|_| self.has_line()) {
            tracing::info!("Node {node} is there: found by gossip at {host}");
        }
        for Member { node, host, .. } in lost.iter().filter(|_| self.has_line()) {
            tracing::info!("Node {node} at {host} does not respond to gossip any more");
        }
        for (target, datagram) in send {
            match target {
                Target::Address(address) => self.send(&datagram, address),
                Target::Host(host, port) => self.look_up(host, port, datagram),
            }
        }
        if !found.is_empty() || is_renewed {
            self.call_again.notify_one();
        }
        if !found.is_empty() || !lost.is_empty() {
            self.report();
        }
    }

    /// Whether the log takes another line about a node. Without a key, anybody can let thousands come and go.
    fn has_line(&self) -> bool {
        let now = self.shard.now();
        let (until, left) = match self.lines.get() {
            (until, _) if now >= until => (now + REPORT_INTERVAL, LINES_MAX),
            lines => lines,
        };
        self.lines.set((until, left.saturating_sub(1)));
        left > 0
    }

    fn send(&self, datagram: &[u8], address: SocketAddr) {
        if let Err(error) = self.socket.send_to(datagram, address) {
            tracing::debug!("gossip cannot be sent to {address}: {error}");
        }
    }

    fn look_up(self: &Rc<Self>, host: String, port: u16, datagram: Vec<u8>) {
        let mut looked_up = self.looked_up.borrow_mut();
        if looked_up.len() >= LOOKUPS_MAX || !looked_up.insert(host.clone()) {
            return;
        }
        drop(looked_up);
        let driver = self.clone();
        let sending = async move {
            let resolved = driver.shard.resolve(&host, port).await.unwrap_or_default();
            // Either node may listen on only one version of IP, as on `localhost`.
            for is_version in [SocketAddr::is_ipv4, SocketAddr::is_ipv6] {
                if let Some(address) = resolved.iter().find(|it| is_version(it)) {
                    driver.send(&datagram, *address);
                }
            }
            driver.looked_up.borrow_mut().remove(&host);
        };
        self.shard.spawn(sending).detach();
    }
}
