//! Who may do what: users, ACLs and quotas, as a part of the image. Plain values, on any shard.
//!
//! A [`Change`] cannot fail and may be repeated. The handlers decide what a client may ask for.

mod acls;
pub(crate) mod codec;

use std::collections::BTreeMap;
use std::sync::Arc;

use security::sasl::{Credential, Hash};

pub use acls::{Acl, Acls, Client, Grant, Host, Operation, Resource, CLUSTER_NAME};
pub use acls::{Subject, GROUP_PREFIX};

use crate::{Outcome, State};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// No user is without a credential, or has two with one hash. They are in the order in which
    /// they were set, also in a snapshot.
    pub users: BTreeMap<String, Vec<Credential>>,
    pub acls: Acls,
    /// Delegation tokens, by id.
    pub tokens: BTreeMap<String, Arc<Token>>,
    pub quotas: BTreeMap<(QuotaEntity, Rate), Limit>,
    /// See [`security::sasl::Users::decoy_key`]. It comes with the first user, so it also says that there was one.
    pub decoy_key: Option<[u8; 16]>,
}

/// A delegation token. The names are those of users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub owner: String,
    pub requester: String,
    pub renewers: Vec<String>,
    pub issued_ms: i64,
    pub expires_ms: i64,
    /// It cannot be renewed beyond this time.
    pub max_ms: i64,
    /// See [`security::sasl::TokenHmac`].
    pub fingerprint: String,
    pub credentials: Vec<Credential>,
}

impl Token {
    /// The users that may see, renew and expire it.
    pub fn managers(&self) -> impl Iterator<Item = &str> {
        [&self.owner, &self.requester].into_iter().chain(&self.renewers).map(String::as_str)
    }

    pub fn is_managed_by(&self, user: &str) -> bool {
        self.managers().any(|manager| manager == user)
    }
}

/// The clients to which a quota applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    pub user: QuotaName,
    pub client_id: QuotaName,
    pub ip: QuotaName,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaName {
    Exact(String),
    /// Each name that has no quota of its own gets this one for itself.
    Default,
    /// All names share the quota.
    #[default]
    Absent,
}

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rate {
    Produce = 1,
    Fetch = 2,
    /// Partitions that are created or deleted.
    Mutations = 3,
    Connections = 4,
    /// The time of handlers, in hundredths of a second.
    RequestTime = 5,
}

impl Rate {
    pub const ALL: [Rate; 5] =
        [Rate::Produce, Rate::Fetch, Rate::Mutations, Rate::Connections, Rate::RequestTime];
}

/// A finite number above zero.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limit(f64);

impl Eq for Limit {}

impl Limit {
    pub fn new(per_second: f64) -> Option<Limit> {
        (per_second.is_finite() && per_second > 0.0).then_some(Limit(per_second))
    }

    pub fn per_second(self) -> f64 {
        self.0
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    AddAcl(Acl),
    RemoveAcl(Acl),
    SetCredential(String, Credential),
    RemoveCredential(String, Hash),
    /// Changes nothing if there is a user.
    AddFirstUser(String, Vec<Credential>),
    /// Changes nothing if there is a key.
    SetDecoyKey([u8; 16]),
    /// None removes it.
    SetQuota(QuotaEntity, Rate, Option<Limit>),
    AddToken(String, Arc<Token>),
    /// Sets the time at which a token expires. None removes it.
    ExpireToken(String, Option<i64>),
}

impl Access {
    pub fn credential(&self, user: &str, hash: Hash) -> Option<&Credential> {
        self.users.get(user)?.iter().find(|credential| credential.hash == hash)
    }

    pub fn apply(&mut self, change: Change) {
        match change {
            Change::AddAcl(acl) => self.acls.insert(acl),
            Change::RemoveAcl(acl) => self.acls.remove(&acl),
            Change::SetCredential(user, credential) => {
                let all = self.users.entry(user).or_default();
                all.retain(|old| old.hash != credential.hash);
                all.push(credential);
            }
            Change::RemoveCredential(user, hash) => {
                let mut left = self.users.remove(&user).unwrap_or_default();
                left.retain(|old| old.hash != hash);
                if !left.is_empty() {
                    self.users.insert(user, left);
                }
            }
            Change::AddFirstUser(user, credentials) if self.users.is_empty() => {
                for credential in credentials {
                    self.apply(Change::SetCredential(user.clone(), credential));
                }
            }
            Change::AddFirstUser(..) => {}
            Change::AddToken(id, token) => drop(self.tokens.insert(id, token)),
            Change::ExpireToken(id, None) => drop(self.tokens.remove(&id)),
            Change::ExpireToken(id, Some(at_ms)) => {
                self.tokens.entry(id).and_modify(|token| Arc::make_mut(token).expires_ms = at_ms);
            }
            Change::SetDecoyKey(key) => self.decoy_key = self.decoy_key.or(Some(key)),
            Change::SetQuota(entity, rate, limit) => {
                match limit {
                    Some(limit) => self.quotas.insert((entity, rate), limit),
                    None => self.quotas.remove(&(entity, rate)),
                };
            }
        }
    }

    /// The changes that make this state from an empty one.
    pub fn as_changes(&self) -> Vec<Change> {
        let mut changes: Vec<_> = self.acls.iter().map(Change::AddAcl).collect();
        for (user, credentials) in &self.users {
            changes.extend(
                credentials.iter().map(|it| Change::SetCredential(user.clone(), it.clone())),
            );
        }
        for ((entity, rate), limit) in &self.quotas {
            changes.push(Change::SetQuota(entity.clone(), *rate, Some(*limit)));
        }
        changes.extend(self.tokens.iter().map(|(id, it)| Change::AddToken(id.clone(), it.clone())));
        changes.extend(self.decoy_key.map(Change::SetDecoyKey));
        changes
    }
}

impl State {
    pub(crate) fn change_access(&mut self, changes: Vec<Change>, now_ms: i64) -> Outcome {
        if changes.is_empty() {
            return Outcome::Done;
        }
        let mut access = Access::clone(&self.image.access);
        if changes.iter().any(|change| matches!(change, Change::AddToken(..))) {
            access.tokens.retain(|_, token| token.expires_ms > now_ms);
        }
        changes.into_iter().for_each(|change| access.apply(change));
        if access != *self.image.access {
            self.change().access = Arc::new(access);
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests;
