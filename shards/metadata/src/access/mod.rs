//! Who may do what: users, ACLs and quotas, as a part of the image. Plain values, on any shard.
//!
//! A [`Change`] cannot fail and may be repeated. The handlers decide what a client may ask for.

mod acls;
pub(crate) mod codec;

use std::collections::BTreeMap;
use std::sync::Arc;

use security::sasl::{Credential, Hash};

pub use acls::{Acl, Acls, Client, Grant, Host, Operation, Resource, CLUSTER_NAME};

use crate::{Outcome, State};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Access {
    /// No user is without a credential.
    pub users: BTreeMap<String, BTreeMap<Hash, Credential>>,
    pub acls: Acls,
    pub quotas: BTreeMap<(QuotaEntity, Rate), Limit>,
    /// See [`security::sasl::Users::decoy_key`].
    pub decoy_key: Option<[u8; 16]>,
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
}

impl Rate {
    pub const ALL: [Rate; 4] = [Rate::Produce, Rate::Fetch, Rate::Mutations, Rate::Connections];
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
}

impl Access {
    pub fn credential(&self, user: &str, hash: Hash) -> Option<&Credential> {
        self.users.get(user)?.get(&hash)
    }

    pub fn apply(&mut self, change: Change) {
        match change {
            Change::AddAcl(acl) => self.acls.insert(acl),
            Change::RemoveAcl(acl) => self.acls.remove(&acl),
            Change::SetCredential(user, credential) => {
                self.users.entry(user).or_default().insert(credential.hash, credential);
            }
            Change::RemoveCredential(user, hash) => {
                let mut left = self.users.remove(&user).unwrap_or_default();
                left.remove(&hash);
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
    pub(crate) fn as_changes(&self) -> Vec<Change> {
        let mut changes: Vec<_> = self.acls.iter().map(Change::AddAcl).collect();
        for (user, credentials) in &self.users {
            changes.extend(
                credentials.values().map(|it| Change::SetCredential(user.clone(), it.clone())),
            );
        }
        for ((entity, rate), limit) in &self.quotas {
            changes.push(Change::SetQuota(entity.clone(), *rate, Some(*limit)));
        }
        changes.extend(self.decoy_key.map(Change::SetDecoyKey));
        changes
    }
}

impl State {
    pub(crate) fn change_access(&mut self, changes: Vec<Change>) -> Outcome {
        let mut access = Access::clone(&self.image.access);
        changes.into_iter().for_each(|change| access.apply(change));
        if access != *self.image.access {
            self.change().access = Arc::new(access);
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests;
