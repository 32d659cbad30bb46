//! Decides whether a start creates the initial user. On shard 0.
//!
//! It never replaces the password of a user who exists.

use metadata::access::Change;
use security::sasl::{Credential, Hash, Mechanism};

use crate::shard::Broker;

/// What the metadata lacks before this node accepts logins.
pub fn missing_at_start(broker: &Broker) -> Vec<Change> {
    let (security, image, shard) = (&broker.options().security, broker.image(), broker.shard());
    let mut changes = Vec::new();
    if !security.listeners.iter().any(|listener| listener.has_sasl) {
        return changes;
    }
    let (has_users, has_had_users) =
        (!image.access().users.is_empty(), image.access().decoy_key.is_some());
    match &security.initial_user {
        Some((user, password)) if has_users && security.creates_user_again => {
            if !image.access().users.contains_key(user) {
                tracing::info!(target: "audit", "{user:?} is created because of initial_user_again");
                let credential = |hash| Credential::of_password(hash, password, shard.entropy());
                let credentials = first_hashes(&security.mechanisms).map(credential);
                changes.extend(credentials.map(|it| Change::SetCredential(user.clone(), it)));
            }
        }
        _ if has_users => {}
        Some((user, password)) if !has_had_users || security.creates_user_again => {
            let credentials = first_hashes(&security.mechanisms)
                .map(|hash| Credential::of_password(hash, password, shard.entropy()));
            tracing::info!(target: "audit", "the cluster has no users, so {user:?} is created");
            changes.push(Change::AddFirstUser(user.clone(), credentials.collect()));
        }
        Some((user, _)) => tracing::warn!(
            "no user has a password, and {user:?} is created only once: remove initial_password_file, \
             or set initial_user_again for one start"
        ),
        None if security.issuer.is_some() || !broker.options().security.kerberos.is_empty() => {}
        None => {
            tracing::warn!("no user has a password yet: set initial_password_file to create one")
        }
    }
    if !has_had_users && (has_users || !changes.is_empty()) {
        changes.push(Change::SetDecoyKey(shard.entropy()));
    }
    changes
}

/// The hashes of the first user's credentials, the strongest last. Disabled mechanisms are left
/// out: an operator would overlook them when changing the password.
fn first_hashes(enabled: &[Mechanism]) -> impl Iterator<Item = Hash> + use<> {
    let mut hashes = Vec::from(Hash::ALL);
    hashes.retain(|hash| enabled.contains(&Mechanism::Scram(*hash)));
    if hashes.is_empty() {
        hashes.push(Hash::Sha512);
    }
    hashes.into_iter().rev()
}
