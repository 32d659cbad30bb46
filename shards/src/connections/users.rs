//! Connects the SASL mechanisms to the users in the metadata of this shard.

use std::rc::Rc;

use metadata::access::Change;
use net::listener::{Listener, Sasl};
use security::sasl::{Credential, Hash, Users};

use crate::config::ListenerOptions;
use crate::shard::Broker;

/// What a listener demands of the clients of this shard.
pub(super) fn demands(broker: &Broker, listener: &ListenerOptions) -> Rc<Listener> {
    let security = &broker.options().security;
    let sasl = || Sasl {
        mechanisms: security.mechanisms.clone(),
        session_max: security.session_max,
        users: Rc::new(broker.clone()),
    };
    Rc::new(Listener {
        name: listener.name.as_str().into(),
        tls: listener.tls.clone(),
        principal_rules: security.principal_rules.clone(),
        sasl: listener.has_sasl.then(sasl).map(Rc::new),
    })
}

/// What the metadata lacks before this node accepts logins.
pub fn missing_at_start(broker: &Broker) -> Vec<Change> {
    let (security, image, shard) = (&broker.options().security, broker.image(), broker.shard());
    let mut changes = Vec::new();
    if !security.listeners.iter().any(|listener| listener.has_sasl) {
        return changes;
    }
    if image.access().decoy_key.is_none() {
        changes.push(Change::SetDecoyKey(shard.entropy()));
    }
    match &security.initial_user {
        _ if !image.access().users.is_empty() => {}
        Some((user, password)) => {
            let credentials =
                Hash::ALL.map(|hash| Credential::of_password(hash, password, shard.entropy()));
            tracing::info!(target: "audit", "the cluster has no users, so {user:?} is created");
            changes.push(Change::AddFirstUser(user.clone(), credentials.into()));
        }
        None => {
            tracing::warn!("no user has a password yet: set initial_password_file to create one")
        }
    }
    changes
}

impl Users for Broker {
    fn credential(&self, user: &str, hash: Hash) -> Option<Credential> {
        self.image().access().credential(user, hash).cloned()
    }

    fn decoy_key(&self) -> [u8; 16] {
        self.image().access().decoy_key.unwrap_or_default()
    }
}
