//! [`Gossip`]: foca with its timers, its datagrams, and the addresses of the other nodes.
//!
//! Call [`Gossip::call`] for each address at which a node may be, [`Gossip::receive`] for each datagram, and
//! [`Gossip::tick`] when [`Gossip::due`] has come. What they return must be sent.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::{NonZeroU8, NonZeroUsize};
use std::rc::Rc;
use std::time::Duration;

use foca::{AccumulatingRuntime, Config, Foca, NoCustomBroadcast, OwnedNotification};
use foca::{PeriodicParams, Timer};
use rand::rngs::SmallRng;
use rand::SeedableRng;
use rt::Instant;
use uuid::Uuid;

use crate::codec::{Codec, CodecError, Limits, UPDATE_BYTES_MIN};
use crate::envelope::{Envelope, Received, Refusal};
use crate::member::Member;

/// With its frame, a datagram fits into the smallest packet of IPv6.
const CONTENT_BYTES_MAX: usize = 1150;
/// The latest calls to configured addresses that wait for a response; older ones are forgotten.
const CALLS_MAX: usize = 1000;
/// More nodes, lost ones included, are not accepted: a cluster has at most 256. Without a key anybody can invent some.
pub const NODES_MAX: usize = 300;
/// The most nodes that one datagram can name.
const NAMED_MAX: usize = CONTENT_BYTES_MAX / UPDATE_BYTES_MIN;

const fn count(number: usize) -> NonZeroUsize {
    NonZeroUsize::new(number).unwrap()
}

/// How long gossip waits for other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// For the response to a probe, before other nodes are asked to try.
    pub probe_wait: Duration,
    /// Between two probes. A node that has not responded by then is suspect, and has four periods to object.
    pub probe_period: Duration,
    /// For the nodes at the configured addresses.
    pub response_wait: Duration,
}

impl Timing {
    /// In one datacentre. A node that is gone is noticed within two seconds: each node probes another one every 200 ms,
    /// and four in a cluster of five find the one that does not respond within 600 ms as a rule. It has 800 ms to object.
    pub const NEAR: Timing = Timing {
        probe_wait: Duration::from_millis(70),
        probe_period: Duration::from_millis(200),
        response_wait: Duration::from_millis(50),
    };
}

fn config(timing: Timing) -> Config {
    Config {
        probe_period: timing.probe_period,
        probe_rtt: timing.probe_wait,
        num_indirect_probes: count(3),
        max_transmissions: const { NonZeroU8::new(10).unwrap() },
        suspect_to_down_after: timing.probe_period * 4,
        remove_down_after: Some(Duration::from_secs(3600)),
        max_packet_size: count(CONTENT_BYTES_MAX),
        notify_down_members: true,
        periodic_announce: Some(PeriodicParams {
            frequency: Duration::from_secs(5),
            num_members: count(1),
        }),
        periodic_announce_to_down_members: Some(PeriodicParams {
            frequency: Duration::from_secs(1),
            num_members: count(2),
        }),
        periodic_gossip: Some(PeriodicParams {
            frequency: Duration::from_millis(100),
            num_members: count(3),
        }),
    }
}

/// Where a datagram goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Address(SocketAddr),
    /// Nothing has come from this node yet, so its host name must be resolved.
    Host(String, u16),
}

/// What must happen after an event.
#[derive(Debug, Default)]
pub struct Effects {
    pub send: Vec<(Target, Vec<u8>)>,
    pub found: Vec<Member>,
    pub lost: Vec<Member>,
    /// The others had lost this node, which has begun another generation: call them again.
    pub is_renewed: bool,
}

pub struct Gossip {
    foca: Foca<Member, Codec, SmallRng, NoCustomBroadcast>,
    out: AccumulatingRuntime<Member>,
    /// By time and order.
    timers: BTreeMap<(Instant, u64), Timer<Member>>,
    timers_set: u64,
    /// When each lost node is forgotten. A node that comes and goes has one such timer, not one for each time.
    removals: BTreeMap<Uuid, (Instant, u64)>,
    /// What the codec accepts from the next datagram.
    limits: Rc<RefCell<Limits>>,
    envelope: Envelope,
    /// Where the latest datagram of each node has come from.
    senders: BTreeMap<Uuid, SocketAddr>,
    /// The latest calls, by the numbers of their datagrams.
    calls: BTreeMap<u64, SocketAddr>,
    /// Called addresses from which a response has come. That may have another sender, if its node has several.
    responded: BTreeSet<SocketAddr>,
}

impl Gossip {
    /// `key` is what the nodes of the cluster share, if they do. `seed` must be random.
    pub fn new(own: Member, key: Option<&[u8]>, cluster_name: &str, seed: u64) -> Gossip {
        Gossip::with_timing(own, key, cluster_name, seed, Timing::NEAR)
    }

    /// The same for nodes that may be far apart.
    pub(crate) fn with_timing(
        own: Member,
        key: Option<&[u8]>,
        cluster_name: &str,
        seed: u64,
        timing: Timing,
    ) -> Gossip {
        let envelope = Envelope::new(key, cluster_name, own.uuid, own.generation);
        let limits = Rc::<RefCell<Limits>>::default();
        let codec = Codec::new(own.uuid, limits.clone());
        Gossip {
            foca: Foca::new(own, config(timing), SmallRng::seed_from_u64(seed), codec),
            out: AccumulatingRuntime::new(),
            timers: BTreeMap::new(),
            timers_set: 0,
            removals: BTreeMap::new(),
            limits,
            envelope,
            senders: BTreeMap::new(),
            calls: BTreeMap::new(),
            responded: BTreeSet::new(),
        }
    }

    /// Announces this node to an address. The response of the node there names the others.
    pub fn call(&mut self, address: SocketAddr, now: Instant) -> Effects {
        let anyone = Member::anyone(address.ip().to_string(), address.port());
        let called = self.foca.announce(anyone, &mut self.out);
        called.expect("the codec encodes every member");
        let effects = self.effects(now, None);
        self.calls.insert(self.envelope.sent(), address);
        if self.calls.len() > CALLS_MAX {
            self.calls.pop_first();
        }
        effects
    }

    /// Takes a datagram.
    pub(crate) fn receive(
        &mut self,
        datagram: &[u8],
        from: SocketAddr,
        now: Instant,
    ) -> Result<Effects, Refusal> {
        let Received { sender, number, in_response_to, content } =
            self.envelope.unwrap(datagram, now)?;
        // If this node's own address is configured too, the node calls itself.
        let is_own = sender == self.foca.identity().uuid;
        self.responded.extend(self.calls.remove(if is_own { &number } else { &in_response_to }));
        if is_own {
            return Ok(Effects::default());
        }
        let known = self.known_if_full();
        if known.as_ref().is_some_and(|known| !known.contains(&sender)) {
            return Err(Refusal::Full);
        }
        self.limits.replace(Limits { sender, known });
        match self.foca.handle_data(content, &mut self.out) {
            Err(foca::Error::Decode(error)) => {
                let error = error.downcast::<CodecError>().map_or(CodecError::Full, |it| *it);
                return Err(Refusal::Malformed(error));
            }
            // Whatever else is wrong with it, it has no effect.
            Err(error) => tracing::debug!("gossip from {from}: {error}"),
            Ok(()) if self.knows(sender) => drop(self.senders.insert(sender, from)),
            // It was meant for somebody else.
            Ok(()) => {}
        }
        Ok(self.effects(now, Some((sender, number))))
    }

    /// When [`Gossip::tick`] must be called, if nothing else happens before.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.timers.keys().next().map(|(at, _)| *at)
    }

    /// Does what is due.
    pub(crate) fn tick(&mut self, now: Instant) -> Effects {
        while let Some(entry) = self.timers.first_entry().filter(|entry| entry.key().0 <= now) {
            let timer = entry.remove();
            if let Timer::RemoveDown(member) = &timer {
                self.removals.remove(&member.uuid);
                self.senders.remove(&member.uuid);
            }
            if let Err(error) = self.foca.handle_timer(timer, &mut self.out) {
                // After a pause of the process, for example. The next probe is in order again.
                tracing::debug!("gossip: {error}");
            }
        }
        self.effects(now, None)
    }

    /// Whether somebody has ever responded to a call to this address.
    pub(crate) fn has_responded(&self, address: &SocketAddr) -> bool {
        self.responded.contains(address)
    }

    /// The other nodes that are there.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.foca.iter_members().map(foca::Member::id)
    }

    #[cfg(test)]
    pub(crate) fn timers(&self) -> usize {
        self.timers.len()
    }

    fn knows(&self, node: Uuid) -> bool {
        self.foca.iter_membership_state().any(|member| member.id().uuid == node)
    }

    /// All nodes, lost ones included, if one more datagram could name too many.
    fn known_if_full(&self) -> Option<BTreeSet<Uuid>> {
        let known = self.foca.iter_membership_state();
        let is_full = known.len() + NAMED_MAX > NODES_MAX;
        is_full.then(|| known.map(|member| member.id().uuid).collect())
    }

    fn schedule(&mut self, at: Instant, timer: Timer<Member>) {
        self.timers_set += 1;
        let key = (at, self.timers_set);
        if let Timer::RemoveDown(member) = &timer
            && let Some(former) = self.removals.insert(member.uuid, key)
        {
            self.timers.remove(&former);
        }
        self.timers.insert(key, timer);
    }

    /// `received` is the sender and the number of the datagram that gets this response.
    fn effects(&mut self, now: Instant, received: Option<(Uuid, u64)>) -> Effects {
        while let Some((delay, timer)) = self.out.to_schedule() {
            self.schedule(now + delay, timer);
        }
        let mut effects = Effects::default();
        while let Some(notification) = self.out.to_notify() {
            match notification {
                OwnedNotification::MemberUp(member) => effects.found.push(member),
                OwnedNotification::MemberDown(member) => {
                    // It may come back elsewhere, and its host name is asked for then.
                    self.senders.remove(&member.uuid);
                    effects.lost.push(member);
                }
                OwnedNotification::Rename(before, after) if before.host != after.host => {
                    self.senders.remove(&before.uuid);
                    effects.found.push(after);
                }
                OwnedNotification::Rejoin(_) => effects.is_renewed = true,
                _ => {}
            }
        }
        while let Some((to, content)) = self.out.to_send() {
            let in_response_to = received.filter(|(sender, _)| *sender == to.uuid);
            let datagram =
                self.envelope.wrap(&content, in_response_to.map_or(0, |(_, number)| number));
            effects.send.push((self.target(to), datagram));
        }
        effects
    }

    fn target(&self, to: Member) -> Target {
        let sender = self.senders.get(&to.uuid).copied();
        let address =
            || to.host.parse::<IpAddr>().ok().map(|ip| SocketAddr::new(ip, to.gossip_port));
        let address = sender.or_else(address);
        address.map_or_else(|| Target::Host(to.host, to.gossip_port), Target::Address)
    }
}
