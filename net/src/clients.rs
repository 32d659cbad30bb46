//! Counts what each client asks of one shard, by user, client id and client software.
//!
//! A connection looks its counters up only when its names change, so a request costs one comparison
//! and a few additions. Clients choose the names. The table therefore shortens them, and has at most
//! one entry for each connection and [`CLOSED_MAX`] more. The broker drains it regularly.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::rc::Rc;
use std::time::Duration;

use rt::Instant;

use crate::ConnectionContext;

/// Names that differ only after this length count as one.
const NAME_MAX_BYTES: usize = 128;
/// The entries that are kept without a connection until the next drain.
const CLOSED_MAX: usize = 1024;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The kinds of frequent requests whose last time the broker keeps.
#[derive(Clone, Copy, Debug)]
pub enum Sampled {
    Fetch,
    Lookup,
    Heartbeat,
    Commit,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientNames {
    pub user: String,
    pub client_id: String,
    /// The name and version, if the client has sent them (KIP-511).
    pub software: Option<(String, String)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub errors: u64,
    /// Those of the errors after which a producer does not send the same batch again.
    pub rejected_batches: u64,
    pub throttled: Duration,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Usage) {
        self.requests += other.requests;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.errors += other.errors;
        self.rejected_batches += other.rejected_batches;
        self.throttled += other.throttled;
    }
}

/// What the clients of a shard have used since the last drain.
pub struct Drained {
    /// Each with its number of open connections.
    pub named: Vec<(ClientNames, Usage, usize)>,
    pub unnamed: Usage,
}

/// The clients of one shard.
#[derive(Debug, Default)]
pub struct Clients {
    entries: RefCell<BTreeMap<ClientNames, Rc<Entry>>>,
    accounts: Cell<usize>,
    unnamed: Cell<Usage>,
}

/// Connections with the same names share it, so that it stays in the CPU's cache.
#[derive(Debug)]
struct Entry {
    names: ClientNames,
    usage: Cell<Usage>,
}

impl Clients {
    pub fn drain(&self) -> Drained {
        let mut named = Vec::new();
        self.entries.borrow_mut().retain(|names, entry| {
            let connections = Rc::strong_count(entry) - 1;
            named.push((names.clone(), entry.usage.take(), connections));
            connections > 0
        });
        Drained { named, unnamed: self.unnamed.take() }
    }

    #[cold]
    fn open(self: &Rc<Self>, context: &ConnectionContext, client_id: &str) -> Account {
        let software = context.software.borrow();
        let names = ClientNames {
            user: shortened(context.user()).into(),
            client_id: client_id.into(),
            software: software.as_ref().map(|software| {
                (shortened(&software.name).into(), shortened(&software.version).into())
            }),
        };
        let new =
            |names: &ClientNames| Rc::new(Entry { names: names.clone(), usage: Cell::default() });
        let entry = self.entries.borrow_mut().entry(names).or_insert_with_key(new).clone();
        self.accounts.update(|count| count + 1);
        Account { clients: self.clone(), entry, next_samples: [Instant::ZERO; 4] }
    }
}

/// A connection's hold on an entry.
#[derive(Debug)]
pub(crate) struct Account {
    clients: Rc<Clients>,
    entry: Rc<Entry>,
    /// By [`Sampled`].
    next_samples: [Instant; 4],
}

impl Drop for Account {
    fn drop(&mut self) {
        let Clients { entries, accounts, unnamed } = &*self.clients;
        accounts.update(|count| count - 1);
        let is_last = Rc::strong_count(&self.entry) == 2;
        if is_last && entries.borrow().len() > accounts.get() + CLOSED_MAX {
            entries.borrow_mut().remove(&self.entry.names);
            change(unnamed, |usage| *usage += self.entry.usage.take());
        }
    }
}

impl ConnectionContext {
    /// Later calls of [`ConnectionContext::count`] concern this request's client.
    pub(crate) fn count_request(&self, clients: &Rc<Clients>, client_id: &str, bytes: usize) {
        let client_id = shortened(client_id);
        let mut account = self.account.borrow_mut();
        account.take_if(|account| account.entry.names.client_id != client_id);
        let account = account.get_or_insert_with(|| clients.open(self, client_id));
        change(&account.entry.usage, |usage| {
            usage.requests += 1;
            usage.received_bytes += bytes as u64;
        });
    }

    /// That of the last request, shortened. None without a socket, and before the client has logged in.
    pub fn client_id(&self) -> Option<String> {
        self.account.borrow().as_ref().map(|account| account.entry.names.client_id.clone())
    }

    /// True at most once a second for each kind, and only if there is a [client id](Self::client_id).
    pub fn takes_sample(&self, kind: Sampled, now: Instant) -> bool {
        let mut account = self.account.borrow_mut();
        let next = account.as_mut().map(|account| &mut account.next_samples[kind as usize]);
        next.filter(|next| **next <= now).map(|next| *next = now + SAMPLE_INTERVAL).is_some()
    }

    /// Counts nothing before the client has logged in.
    pub fn count(&self, add: impl FnOnce(&mut Usage)) {
        if let Some(account) = &*self.account.borrow() {
            change(&account.entry.usage, add);
        }
    }
}

fn change(cell: &Cell<Usage>, add: impl FnOnce(&mut Usage)) {
    let mut usage = cell.get();
    add(&mut usage);
    cell.set(usage);
}

/// A name as the table has it.
pub fn shortened(name: &str) -> &str {
    crate::text::shortened(name, NAME_MAX_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_that_invents_names_is_bounded_and_fully_counted() {
        let address = ([127, 0, 0, 1], 1).into();
        let context = ConnectionContext::new(1, address, address, "PLAINTEXT".into());
        let clients = Rc::<Clients>::default();
        for number in 0..5_000 {
            context.count_request(&clients, &format!("{number}{}", "é".repeat(200)), 10);
        }
        let Drained { named, mut unnamed } = clients.drain();
        assert_eq!(named.len(), CLOSED_MAX + 1);
        assert!(named.iter().all(|(names, ..)| names.client_id.len() <= NAME_MAX_BYTES));
        named.iter().for_each(|(_, usage, _)| unnamed += *usage);
        assert_eq!((unnamed.requests, unnamed.received_bytes), (5_000, 50_000));
        assert_eq!(clients.drain().named.len(), 1);
    }
}
