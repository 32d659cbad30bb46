//! Applies the rate of failed logins to sign-ins. On shard 0.
//!
//! The logins of one address are checked one after the other. Otherwise many connections could all
//! pass the limit before the first failure is counted. Other addresses do not wait for them.
//! Repetitions of a wrong credential have their own queue, so that they delay no valid login.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::rc::Rc;

use rt::Semaphore;

use super::{Proof, Refusal};
use crate::http::login_rate::LoginRate;
use crate::shard::Broker;

/// The queues with a login in progress, by address and by whether they are for repetitions.
#[derive(Default)]
pub(super) struct Attempts(RefCell<BTreeMap<(IpAddr, bool), Rc<Semaphore>>>);

impl Attempts {
    /// The future must run to its end, as every HTTP request does.
    pub(super) async fn limited<T>(
        &self,
        broker: &Broker,
        address: IpAddr,
        proof: &Proof,
        check: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let rate = LoginRate::of(broker, address);
        let rate = match proof {
            Proof::Password(user, password) => rate.for_credential((user, password.reveal())),
            Proof::Token(token) => rate.for_credential(token.reveal()),
        };
        let (all, queue) = (&self.0, (address.to_canonical(), rate.is_repetition()));
        let turns =
            all.borrow_mut().entry(queue).or_insert_with(|| Rc::new(Semaphore::new(1))).clone();
        let _turn = turns.acquire(1).await;
        let result = match rate.delay_seconds() {
            None => check.await,
            Some(seconds) => {
                broker.network().stats.denials.update(|count| count + 1);
                if broker.network().refusal_lines.allows(broker.shard().now()) {
                    tracing::warn!(target: "audit", peer = %address, "login over HTTP failed: its address has too many failed logins, so it is not checked");
                }
                Err(Refusal::Limited { seconds })
            }
        };
        if matches!(result, Err(Refusal::Wrong(_))) {
            rate.note_failure();
        }
        // The map has one reference, and this login the other.
        if Rc::strong_count(&turns) == 2 {
            all.borrow_mut().remove(&queue);
        }
        result
    }
}
