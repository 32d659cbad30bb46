//! Applies the rate of failed logins to the console. On shard 0.
//!
//! The logins of one address are checked one after the other. Otherwise many connections could all
//! pass the limit before the first failure is counted. Other addresses do not wait for them.
//! Repetitions of a wrong credential have their own queue, so that they delay no valid login.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::rc::Rc;

use net::ErrorCode;
use rt::Semaphore;
use shards::http::login_rate::LoginRate;

use super::Proof;
use crate::error::{Error, Result};
use crate::Console;

/// The queues with a login in progress, by address and by whether they are for repetitions.
#[derive(Default)]
pub struct Attempts(RefCell<BTreeMap<(IpAddr, bool), Rc<Semaphore>>>);

/// The future must run to its end, as every request of the console does.
pub(super) async fn limited<T>(
    console: &Console,
    address: IpAddr,
    proof: &Proof,
    check: impl Future<Output = Result<T>>,
) -> Result<T> {
    let rate = LoginRate::of(&console.broker, address);
    let rate = match proof {
        Proof::Password(user, password) => rate.for_credential((user, password.reveal())),
        Proof::Token(token) => rate.for_credential(token.reveal()),
    };
    let all = &console.attempts.0;
    let queue = (address.to_canonical(), rate.is_repetition());
    let turns = all.borrow_mut().entry(queue).or_insert_with(|| Rc::new(Semaphore::new(1))).clone();
    let _turn = turns.acquire(1).await;
    let result = match rate.delay_seconds() {
        None => check.await,
        Some(seconds) => {
            console.broker.network().stats.denials.update(|count| count + 1);
            let text =
                format!("Too many failed logins from your address. Try again in {seconds} s.");
            let error = Error::new(429, "TOO_MANY_FAILED_LOGINS", text);
            Err(Error { retry_after_seconds: Some(seconds), ..error })
        }
    };
    if result.as_ref().is_err_and(|error| error.is(ErrorCode::SaslAuthenticationFailed)) {
        rate.note_failure();
    }
    // The map has one reference, and this login the other.
    if Rc::strong_count(&turns) == 2 {
        all.borrow_mut().remove(&queue);
    }
    result
}
