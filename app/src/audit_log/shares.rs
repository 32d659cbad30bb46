//! Divides the rate and the queue of one kind of event among its sources, so that a flood drops only
//! its own events. Pure.
//!
//! A source may hold as much of a pool as is still free. So one source gets half of the pool, `n`
//! busy ones approach one part in `n + 1` each, and the last part stays free for the next source.
//! An [`rt::RateLimiter`] for each source cannot do that, because its burst and rate depend on all others.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};

use net::audit::{Event, Origin};

/// Of one source. One request can make thousands of changes, and all clients log in after a restart.
pub(super) const BURST: f64 = 20_000.0;
/// A source has this burst, however many others have emptied the pool.
const BURST_MIN: f64 = 200.0;
/// Of all sources together.
const PER_SECOND: f64 = 500.0;
/// Of one source.
const QUEUED_MAX_BYTES: usize = 8 << 20;
/// Addresses can take only half of the places, because anybody can have many of them.
const SOURCES_MAX: usize = 40_000;
/// A line about dropped events names at most this many sources, with this many characters each.
const NAMED_MAX: usize = 20;
const NAME_MAX_CHARS: usize = 255;

/// Who causes an event: a user, the address of a client without a user, or a part of the broker.
pub(super) struct Source {
    name: String,
    is_address: bool,
    /// A restore ends by itself, and all of its changes come at once.
    has_rate: bool,
}

#[derive(Default)]
pub(super) struct Shares {
    /// By the hash of a source's name. An idle source has no entry.
    held: HashMap<u64, Held>,
    hasher: RandomState,
    /// The sum of `held`.
    all: Held,
    /// What no line reports yet.
    pub unreported: Dropped,
    pub dropped_total: u64,
}

#[derive(Clone, Copy, Default, PartialEq)]
struct Held {
    /// The events that the rate has not paid for yet.
    events: f64,
    queued_bytes: usize,
}

#[derive(Clone, Default)]
pub(super) struct Dropped {
    pub count: u64,
    pub by_source: BTreeMap<String, u64>,
}

impl Source {
    pub(crate) fn of(event: &Event) -> Source {
        let is_user = |name: &&String| !["User:ANONYMOUS", "anonymous"].contains(&name.as_str());
        let (user, address) = (event.principal.as_ref().filter(is_user), event.peer);
        let name = match (user, address.map(|it| it.ip().to_canonical())) {
            (Some(user), _) => user.clone(),
            // A host can choose any address of its network.
            (None, Some(IpAddr::V6(ip))) => format!("{}/64", ip & Ipv6Addr::from(u128::MAX << 64)),
            (None, Some(ip)) => ip.to_string(),
            (None, None) => event.origin.to_string(),
        };
        let has_rate = !matches!(event.origin, Origin::Restore(_));
        Source { name, is_address: user.is_none() && address.is_some(), has_rate }
    }
}

impl Shares {
    /// Charges an event to the rate, or counts it as dropped.
    pub(crate) fn admit(&mut self, source: &Source) -> bool {
        let key = self.hasher.hash_one(&source.name);
        let is_admitted = match self.held.get(&key) {
            _ if !source.has_rate => return true,
            Some(own) => own.events < BURST_MIN.max(2.0 * BURST - self.all.events),
            None => self.held.len() < SOURCES_MAX / if source.is_address { 2 } else { 1 },
        };
        if is_admitted {
            self.held.entry(key).or_default().events += 1.0;
            self.all.events += 1.0;
        } else {
            self.note_dropped(source);
        }
        is_admitted
    }

    /// Makes space for the line of an admitted event, or counts it as dropped.
    pub(crate) fn enqueue(&mut self, source: &Source, bytes: usize) -> bool {
        let own = self.held.entry(self.hasher.hash_one(&source.name)).or_default();
        let has_space =
            own.queued_bytes + self.all.queued_bytes + 2 * bytes <= 2 * QUEUED_MAX_BYTES;
        if has_space {
            own.queued_bytes += bytes;
            self.all.queued_bytes += bytes;
        } else {
            self.note_dropped(source);
        }
        has_space
    }

    pub(crate) fn dequeue(&mut self, source: &Source, bytes: usize, is_written: bool) {
        let own = self.held.get_mut(&self.hasher.hash_one(&source.name));
        own.expect("a source with a queued line has an entry").queued_bytes -= bytes;
        self.all.queued_bytes -= bytes;
        if !is_written {
            self.note_dropped(source);
        }
    }

    /// Divides the rate of one second equally. What a source does not need goes to the busier ones.
    pub(crate) fn pass_second(&mut self) {
        let mut owing = Vec::from_iter(self.held.values_mut().map(|it| &mut it.events));
        owing.sort_unstable_by(|a, b| a.total_cmp(b));
        let mut left = PER_SECOND;
        for (sharers, events) in (1..=owing.len()).rev().zip(owing) {
            let paid = events.min(left / sharers as f64);
            (*events, left) = (*events - paid, left - paid);
        }
        self.held.retain(|_, it| *it != Held::default());
        self.all.events = self.held.values().map(|it| it.events).sum();
    }

    /// A line with these counts has been written.
    pub(crate) fn note_reported(&mut self, reported: &Dropped) {
        self.unreported.count -= reported.count;
        self.unreported.by_source.retain(|name, count| {
            *count -= reported.by_source.get(name).unwrap_or(&0);
            *count > 0
        });
    }

    fn note_dropped(&mut self, source: &Source) {
        let Dropped { count, by_source } = &mut self.unreported;
        (*count, self.dropped_total) = (*count + 1, self.dropped_total + 1);
        let name = String::from_iter(source.name.chars().take(NAME_MAX_CHARS));
        if by_source.len() < NAMED_MAX || by_source.contains_key(&name) {
            *by_source.entry(name).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: impl ToString) -> Source {
        Source::of(&Event { principal: Some(name.to_string()), ..Event::default() })
    }

    fn address(ip: impl Into<IpAddr>) -> Source {
        Source::of(&Event::default().from((ip.into(), 1).into()))
    }

    fn admitted(shares: &mut Shares, source: &Source, count: usize) -> usize {
        (0..count).filter(|_| shares.admit(source)).count()
    }

    #[test]
    fn a_flood_keeps_the_rate_that_others_leave() {
        let (shares, tenant, admin) = (&mut Shares::default(), user("tenant"), user("admin"));
        assert_eq!(admitted(shares, &tenant, 30_000), BURST as usize);
        let mut flooded = 0;
        for _ in 0..10 {
            assert_eq!(admitted(shares, &admin, 20), 20);
            shares.pass_second();
            flooded += admitted(shares, &tenant, 1000);
        }
        assert_eq!(flooded, 10 * 480);
        assert_eq!(Vec::from_iter(shares.unreported.by_source.keys()), ["tenant"]);
    }

    #[test]
    fn many_floods_leave_space_for_users_and_links_in_bounded_memory() {
        let shares = &mut Shares::default();
        for number in 0..300 {
            assert!(admitted(shares, &user(number), 1000) >= 200);
        }
        (0..50_000u32).for_each(|number| _ = shares.admit(&address(number.to_be_bytes())));
        assert_eq!(shares.held.len(), SOURCES_MAX / 2);
        assert_eq!(shares.unreported.by_source.len(), NAMED_MAX);
        let link = Source::of(&Event { origin: Origin::Link("l".into()), ..Event::default() });
        assert_eq!([&user("admin"), &link].map(|it| admitted(shares, it, 200)), [200; 2]);
        let restore = Source::of(&Event { origin: Origin::Restore(1), ..Event::default() });
        assert_eq!(admitted(shares, &restore, 30_000), 30_000);
    }

    #[test]
    fn the_addresses_of_one_ipv6_network_are_one_source() {
        assert_eq!(address([1, 2, 3, 4, 5, 6, 7, 8u16]).name, "1:2:3:4::/64");
    }

    #[test]
    fn a_full_queue_has_space_for_another_source_and_all_is_returned() {
        let (shares, tenant, admin) = (&mut Shares::default(), user("tenant"), user("admin"));
        let queued = (0..100).filter(|_| shares.admit(&tenant) && shares.enqueue(&tenant, 1 << 20));
        assert_eq!(queued.count() << 20, QUEUED_MAX_BYTES);
        assert!(shares.admit(&admin) && shares.enqueue(&admin, 1 << 20));
        // The entries must outlast their rate.
        shares.pass_second();
        [&tenant; 8].into_iter().chain([&admin]).for_each(|it| shares.dequeue(it, 1 << 20, true));
        shares.pass_second();
        assert!(shares.held.is_empty() && shares.all == Held::default());
    }
}
