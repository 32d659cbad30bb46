//! Remembers accepted logins under a secret that their sender repeats.
//!
//! A login ends with its time, or with a change of its user's password or of the admin token.

use std::cell::RefCell;
use std::time::Duration;

use rt::Instant;
use security::sasl::{Credential, Users};
use security::Secret;

use super::{admin_token, Identity};
use crate::shard::Broker;

/// One more ends the oldest login of the table, or of its user.
const LOGINS_MAX: usize = 1000;
const LOGINS_OF_USER_MAX: usize = 50;

/// A proof that was accepted.
pub struct Login {
    pub identity: Identity,
    pub(super) ends: Option<Instant>,
    /// What the password was checked against.
    pub(super) credential: Option<Credential>,
    pub(super) admin_token: Option<Secret>,
}

impl Login {
    fn is_valid(&self, broker: &Broker) -> bool {
        let present = || broker.newest_credential(self.identity.user.as_ref()?);
        self.ends.is_none_or(|ends| broker.shard().now() < ends)
            && (self.credential.is_none() || present() == self.credential)
            && (self.admin_token.is_none() || admin_token(broker) == self.admin_token)
    }
}

/// The oldest comes first.
#[derive(Default)]
pub struct Remembered(RefCell<Vec<(Secret, Login)>>);

impl Remembered {
    pub fn identity(&self, broker: &Broker, secret: &Secret) -> Option<Identity> {
        let all = self.0.borrow();
        let (_, login) = all.iter().find(|(it, login)| it == secret && login.is_valid(broker))?;
        Some(login.identity.clone())
    }

    pub fn keep(&self, broker: &Broker, secret: Secret, login: Login, lifetime: Duration) {
        let mut all = self.0.borrow_mut();
        all.retain(|(_, login)| login.is_valid(broker));
        let is_own = |at: &usize| all[*at].1.identity.user == login.identity.user;
        let own = Vec::from_iter((0..all.len()).filter(is_own));
        if own.len() >= LOGINS_OF_USER_MAX {
            all.remove(own[0]);
        } else if all.len() >= LOGINS_MAX {
            all.remove(0);
        }
        let ends = login.ends.unwrap_or(Instant::FAR).min(broker.shard().now() + lifetime);
        all.push((secret, Login { ends: Some(ends), ..login }));
    }

    pub fn forget(&self, secret: &Secret) {
        self.0.borrow_mut().retain(|(it, _)| it != secret);
    }
}
