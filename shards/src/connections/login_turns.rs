//! Lets the SASL logins that exceed the rate of failed logins take turns. Any shard.
//!
//! If they were refused, each free attempt would go to the client that reconnects fastest, and a few
//! clients with an old password would keep out those with the new one. A right password does not draw
//! on the rate, so a login waits only for the wrong ones before it.
//!
//! A login yields only to earlier logins that need the same bucket, so the first one never waits for
//! another. All shards share the queues, and a waiting login polls them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rt::{Instant, Shard};
use security::sasl::{Attempt, Turn};

use crate::http::login_rate::{Delays, LoginRate};
use crate::shard::Broker;

/// Clients give up a login after 30 seconds or more.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// At the default rate, a longer queue would not move up within [`WAIT_MAX`].
const OF_ADDRESS_MAX: usize = 60;
/// Each waiting login holds a connection.
const WAITING_MAX: usize = 1000;
/// While the logins before it are being checked.
const POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
struct Queues {
    /// The earliest comes first. No queue is empty.
    by_address: BTreeMap<IpAddr, Vec<Waiter>>,
    count: usize,
    last_ticket: u64,
}

struct Waiter {
    ticket: u64,
    name: Arc<str>,
    /// It waits for the bucket of its address, and not only for that of its name.
    needs_address: bool,
}

/// One check of a password. It keeps its place until it is dropped, so the next login sees its outcome.
pub(super) struct PasswordAttempt {
    shard: Shard,
    address: IpAddr,
    name: Arc<str>,
    rate: LoginRate,
    deadline: Instant,
    /// None until it has to wait.
    ticket: Option<u64>,
}

impl PasswordAttempt {
    pub(super) fn new(broker: &Broker, address: IpAddr, name: &str) -> PasswordAttempt {
        PasswordAttempt {
            shard: broker.shard().clone(),
            address: address.to_canonical(),
            name: name.into(),
            rate: LoginRate::of_sasl(broker, address, name),
            deadline: broker.shard().now() + WAIT_MAX,
            ticket: None,
        }
    }

    fn queues(&self) -> Arc<Mutex<Queues>> {
        self.shard.common(Arc::default)
    }
}

impl Attempt for PasswordAttempt {
    fn turn(&mut self) -> Turn {
        let queues = self.queues();
        let mut queues = queues.lock().unwrap_or_else(PoisonError::into_inner);
        // Asked under the lock: a login leaves its queue only after it has drawn on the rate.
        let Delays { of_address, of_credential } = self.rate.delays();
        let queue = queues.by_address.get(&self.address).map_or(&[][..], Vec::as_slice);
        let place = queue.iter().position(|it| Some(it.ticket) == self.ticket);
        assert_eq!(place.is_some(), self.ticket.is_some(), "only its drop takes a login out");
        let before = &queue[..place.unwrap_or(queue.len())];
        let needs_address = of_address
            .is_some_and(|delay| !delay.is_zero() || before.iter().any(|it| it.needs_address));
        let delay = of_credential.max(of_address.unwrap_or_default());
        if delay.is_zero() && !needs_address && before.iter().all(|it| it.name != self.name) {
            return Turn::Now;
        }
        let is_full = queue.len() >= OF_ADDRESS_MAX || queues.count >= WAITING_MAX;
        if self.shard.now() + delay > self.deadline || place.is_none() && is_full {
            return Turn::Never;
        }
        let Queues { by_address, count, last_ticket } = &mut *queues;
        let queue = by_address.entry(self.address).or_default();
        match place {
            Some(at) => queue[at].needs_address = needs_address,
            None => {
                (*count, *last_ticket) = (*count + 1, *last_ticket + 1);
                self.ticket = Some(*last_ticket);
                queue.push(Waiter { ticket: *last_ticket, name: self.name.clone(), needs_address });
            }
        }
        Turn::AskAgain(delay.max(POLL))
    }

    fn note(&self, was_right: bool) {
        match was_right {
            true => self.rate.note_success(),
            false => self.rate.note_failure(),
        }
    }
}

impl Drop for PasswordAttempt {
    fn drop(&mut self) {
        let Some(ticket) = self.ticket else { return };
        let queues = self.queues();
        let mut queues = queues.lock().unwrap_or_else(PoisonError::into_inner);
        queues.count -= 1;
        let queue = queues.by_address.get_mut(&self.address).expect("it has a place");
        queue.retain(|it| it.ticket != ticket);
        if queue.is_empty() {
            queues.by_address.remove(&self.address);
        }
    }
}
