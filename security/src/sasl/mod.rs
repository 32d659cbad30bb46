//! SASL mechanisms: the tokens that a client and a broker exchange, without Kafka's requests.
//!
//! PLAIN (RFC 4616) is verified against the user's newest SCRAM credential, so no password is
//! stored. An unknown user gets a made-up credential and fails at the same step as a wrong password.

mod claims;
mod credential;
mod delegation;
pub mod kerberos;
mod oauth;
mod scram;

pub use claims::GroupsClaim;
pub use credential::{Credential, Hash, ITERATIONS};
pub use delegation::TokenHmac;
pub use oauth::{Issuer, KeySet};
pub use scram::{ScramClient, ScramServer};

use std::net::IpAddr;
use std::sync::Arc;

use crate::Secret;

/// The longest first message of PLAIN and SCRAM. Copies of it are kept until the login ends.
const FIRST_MAX_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Plain,
    Scram(Hash),
    OauthBearer,
}

impl Mechanism {
    pub const ALL: &[Mechanism] = &[
        Mechanism::Plain,
        Mechanism::Scram(Hash::Sha256),
        Mechanism::Scram(Hash::Sha512),
        Mechanism::OauthBearer,
    ];

    pub fn named(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.iter().copied().find(|mechanism| mechanism.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Mechanism::OauthBearer => "OAUTHBEARER",
        }
    }
}

/// Why a login has failed. The texts are Kafka's, and clients are told them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("Authentication failed during authentication due to invalid credentials with SASL mechanism {}", .0.name())]
    Credentials(Mechanism),
    #[error("Authentication failed: Invalid username or password")]
    Password,
    #[error("Authentication failed: Client requested an authorization id that is different from username")]
    AuthorizationId,
    #[error("Invalid SASL/PLAIN response: expected 3 tokens, got {0}")]
    PlainParts(usize),
    #[error("Authentication failed: {0} not specified")]
    Missing(&'static str),
    #[error("Cannot change principals during re-authentication from User.{from}: User.{to}")]
    OtherUser { from: String, to: String },
    #[error(r#"{{"status":"invalid_token"}}"#)]
    BearerToken,
}

/// The users that a broker knows now.
pub trait Users {
    fn credential(&self, user: &str, hash: Hash) -> Option<Credential>;

    /// The credential that was set last. The other one may be that of an old password.
    fn newest_credential(&self, user: &str) -> Option<Credential>;

    /// A secret that all nodes share, from which the salts of unknown users are derived.
    fn decoy_key(&self) -> [u8; 16];

    /// A delegation token that is valid now.
    fn delegation(&self, id: &str, hash: Hash) -> Option<Account>;

    /// The service for GSSAPI, if the listener with this name offers that.
    fn kerberos(&self, _listener: &str) -> Option<Arc<kerberos::Service>> {
        None
    }

    /// The claim of an OAuth token that lists the groups of its user.
    fn groups_claim(&self) -> Option<&str> {
        None
    }

    /// Begins the check of a password for this name. None if failed logins are not limited.
    fn attempt(&self, _: IpAddr, _name: &str) -> Option<Box<dyn Attempt>> {
        None
    }

    /// Whether connections that have logged in with this must end.
    fn has_ended(&self, _: &Stored) -> bool {
        false
    }
}

/// One check of a password, within the rate of failed logins.
pub trait Attempt {
    fn turn(&mut self) -> Turn;

    /// Follows the check.
    fn note(&self, was_right: bool);
}

/// When a password may be checked.
pub enum Turn {
    Now,
    AskAgain(std::time::Duration),
    /// Too many logins wait, or the wait would be too long.
    Never,
}

/// What a login rests on, if the cluster stores that.
#[derive(Clone, Debug)]
pub enum Stored {
    Password { user: String },
    Token { id: String },
}

/// What a name in a SCRAM exchange stands for.
#[derive(Debug)]
pub struct Account {
    pub user: String,
    pub credential: Credential,
    /// For a delegation token: the time until it expires.
    pub token_left: Option<std::time::Duration>,
}

/// A PLAIN token whose password has not been checked yet.
pub struct PlainLogin {
    pub user: String,
    password: Secret,
    credential: Credential,
}

impl PlainLogin {
    pub fn parse(token: &[u8], users: &dyn Users) -> Result<PlainLogin, Refused> {
        let text = std::str::from_utf8(token).ok().filter(|text| text.len() <= FIRST_MAX_BYTES);
        let text = text.ok_or(Refused::Password)?;
        let parts: Vec<&str> = text.splitn(4, '\0').collect();
        let (user, password) = match parts[..] {
            [_, "", _] => return Err(Refused::Missing("username")),
            [_, _, ""] => return Err(Refused::Missing("password")),
            [id, user, password] if id.is_empty() || id == user => (user, password),
            [_, _, _] => return Err(Refused::AuthorizationId),
            _ => return Err(Refused::PlainParts(parts.len())),
        };
        let decoy = Credential::decoy(Hash::Sha512, &users.decoy_key(), user);
        let credential = users.newest_credential(user).unwrap_or(decoy);
        Ok(PlainLogin { user: user.to_owned(), password: Secret::new(password), credential })
    }

    /// Returns the user. It takes milliseconds, so it must not run on a shard.
    pub fn verify(self) -> Result<String, Refused> {
        self.credential.has_password(&self.password).then_some(self.user).ok_or(Refused::Password)
    }
}

#[cfg(test)]
mod tests;
