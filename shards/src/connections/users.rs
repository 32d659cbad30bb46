//! Connects the SASL mechanisms to the users in the metadata of this shard.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use net::listener::{Listener, Sasl};
use security::sasl::{kerberos, Account, Attempt, Credential, Hash, Stored, TokenHmac, Users};

pub use super::initial_user::missing_at_start;
pub use super::keys::follow_keys;
use super::login_turns::PasswordAttempt;
use crate::config::ListenerOptions;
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
pub(crate) fn sasl(broker: &Broker) -> Sasl {
    let security = &broker.options().security;
    Sasl {
        mechanisms: security.mechanisms.clone(),
        session_max: security.session_max,
        users: Rc::new(broker.clone()),
        issuer: security.issuer.clone(),
        refresh_keys: super::keys::refresher(broker),
    }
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
        self.options().security.kerberos.get(listener).cloned()
    }

    fn groups_claim(&self) -> Option<&str> {
        self.options().security.groups_claim.as_deref()
    }

    fn attempt(&self, address: IpAddr, name: &str) -> Option<Box<dyn Attempt>> {
        Some(Box::new(PasswordAttempt::new(self, address, name)))
    }

    fn has_ended(&self, stored: &Stored) -> bool {
        self.metadata().with_image(|image| match stored {
            Stored::Password { user } => !image.access().users.contains_key(user),
            Stored::Token { id } => !image.access().tokens.contains_key(id),
        })
    }
}
