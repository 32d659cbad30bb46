//! Connects the SASL mechanisms to the users in the metadata of this shard.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metadata::access::Change;
use net::listener::{Listener, Sasl};
use security::sasl::{kerberos, Account, Credential, Hash, Mechanism, Stored, TokenHmac, Users};

pub use super::keys::follow_keys;
use crate::config::ListenerOptions;
use crate::http::login_rate::LoginRate;
use crate::shard::Broker;

/// What a listener demands of the clients of this shard.
pub(super) fn demands(broker: &Broker, listener: &ListenerOptions) -> Rc<Listener> {
    let security = &broker.options().security;
    let own = security.logins.get(&listener.name);
    let sasl = || match own {
        Some(own) => Sasl {
            mechanisms: own.mechanisms.clone(),
            session_max: own.session_max,
            ..sasl(broker)
        },
        None => sasl(broker),
    };
    Rc::new(Listener {
        name: listener.name.as_str().into(),
        tls: listener.tls.clone(),
        principal_rules: own.map_or(&security.principal_rules, |it| &it.principal_rules).clone(),
        sasl: listener.has_sasl.then(|| Rc::new(sasl())),
    })
}

/// How clients of this shard log in.
pub fn sasl(broker: &Broker) -> Sasl {
    let security = &broker.options().security;
    Sasl {
        mechanisms: security.mechanisms.clone(),
        session_max: security.session_max,
        users: Rc::new(broker.clone()),
        issuer: security.issuer.clone(),
        refresh_keys: super::keys::refresher(broker),
    }
}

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
        None if security.issuer.is_some() || !broker.extra_security().kerberos.is_empty() => {}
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
fn first_hashes(enabled: &[Mechanism]) -> impl Iterator<Item = Hash> {
    let mut hashes = Vec::from(Hash::ALL);
    hashes.retain(|hash| enabled.contains(&Mechanism::Scram(*hash)));
    if hashes.is_empty() {
        hashes.push(Hash::Sha512);
    }
    hashes.into_iter().rev()
}

impl Users for Broker {
    fn credential(&self, user: &str, hash: Hash) -> Option<Credential> {
        self.image().access().credential(user, hash).cloned()
    }

    fn newest_credential(&self, user: &str) -> Option<Credential> {
        self.image().access().users.get(user)?.last().cloned()
    }

    fn delegation(&self, id: &str, hash: Hash) -> Option<Account> {
        let (image, key) = (self.image(), self.options().security.delegation_key.as_ref()?);
        let fingerprint = TokenHmac::new(key, id).fingerprint();
        let token = image.access().tokens.get(id).filter(|it| it.fingerprint == fingerprint)?;
        let left_ms = token.expires_ms.saturating_sub(self.shard().wall_ms());
        let credential = token.credentials.iter().find(|it| it.hash == hash)?.clone();
        let token_left = Some(Duration::from_millis(left_ms.unsigned_abs()));
        (left_ms > 0).then(|| Account { user: token.owner.clone(), credential, token_left })
    }

    fn decoy_key(&self) -> [u8; 16] {
        self.image().access().decoy_key.unwrap_or_default()
    }

    fn kerberos(&self, listener: &str) -> Option<Arc<kerberos::Service>> {
        self.extra_security().kerberos.get(listener).cloned()
    }

    fn groups_claim(&self) -> Option<&str> {
        self.extra_security().groups_claim.as_deref()
    }

    fn may_check(&self, address: IpAddr, name: &str) -> bool {
        !self.profile().limits_sasl_failures
            || LoginRate::of_sasl(self, address, name).delay_seconds().is_none()
    }

    fn note_check(&self, address: IpAddr, name: &str, was_right: bool) {
        match self.profile().limits_sasl_failures.then(|| LoginRate::of_sasl(self, address, name)) {
            Some(rate) if was_right => rate.note_success(),
            Some(rate) => rate.note_failure(),
            None => {}
        }
    }

    fn has_ended(&self, stored: &Stored) -> bool {
        self.profile().ends_deleted_users
            && self.with_image(|image| match stored {
                Stored::Password { user } => !image.access().users.contains_key(user),
                Stored::Token { id } => !image.access().tokens.contains_key(id),
            })
    }
}
