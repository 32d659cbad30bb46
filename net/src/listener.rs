//! What a listener demands of its clients, and the TLS handshake with which a connection begins.
//!
//! A [`Listener`] stays on the shard of its connection.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use rt::Either;
use security::sasl::{Issuer, Mechanism, Users};
use security::tls::{explain, Acceptor, PortTls, PrincipalRules, Transport};
use security::Reloadable;

use crate::audit::{self, json, Event, Kind};
use crate::limits::Network;
use crate::service::ConnectionContext;
use crate::stats::add;

/// The name of the only listener of a broker without such settings.
pub const PLAINTEXT: &str = "PLAINTEXT";

pub struct Listener {
    /// In capitals.
    pub name: Rc<str>,
    pub tls: Option<Reloadable<Acceptor>>,
    pub principal_rules: PrincipalRules,
    pub sasl: Option<Rc<Sasl>>,
}

/// How clients log in.
pub struct Sasl {
    pub mechanisms: Vec<Mechanism>,
    /// After this time a client must log in again (KIP-368).
    pub session_max: Option<Duration>,
    pub users: Rc<dyn Users>,
    /// For OAUTHBEARER.
    pub issuer: Option<Issuer>,
    /// Resolves when the keys of the issuer were read again, or must not be read again so soon.
    pub refresh_keys: Box<dyn Fn() -> crate::LocalFuture<()>>,
}

impl Listener {
    pub fn plaintext() -> Listener {
        let principal_rules = PrincipalRules::default();
        Listener { name: PLAINTEXT.into(), tls: None, principal_rules, sasl: None }
    }

    /// The context of a new connection.
    pub(crate) fn context(&self, stream: &rt::Stream, network: &Network) -> ConnectionContext {
        let (peer, local) = (stream.peer_addr(), stream.local_addr());
        ConnectionContext::new(network.connection_id(), peer, local, self.name.clone())
    }

    /// Performs the TLS handshake, if there is one, and sets the principal of a certificate. A
    /// failure is logged here.
    pub(crate) async fn greet(
        &self,
        shard: &rt::Shard,
        stream: rt::Stream,
        network: &Network,
        context: &ConnectionContext,
    ) -> Option<Transport> {
        let Some(tls) = &self.tls else { return Some(stream.into()) };
        let mut handshake = Box::pin(self.handshake(stream, tls, context));
        // Many handshakes at once must not delay the clients that are connected already.
        let handshake = shard.in_background(|| true, handshake.as_mut());
        let reason = match rt::either(handshake, network.login_timeout(shard)).await {
            Either::Left(Ok(transport)) => return Some(transport),
            // Load balancers connect and close to check the port.
            Either::Left(Err(error)) if error.kind() != io::ErrorKind::Other => return None,
            Either::Left(Err(error)) => explain(&error),
            Either::Right(()) => "it has not completed the handshake in time".to_owned(),
        };
        add(&network.stats.tls_failures, 1);
        let details = || json!({ "listener": &*self.name, "reason": reason });
        audit::record(Kind::FailedLogin, || Event::new("TLS").from(context.peer).with(details()));
        if network.refusal_lines.allows(shard.now()) {
            let (peer, name) = (context.peer, &self.name);
            tracing::warn!(target: "audit", %peer, "TLS handshake with a client of {name} failed: {reason}");
        }
        None
    }

    async fn handshake(
        &self,
        stream: rt::Stream,
        tls: &Reloadable<Acceptor>,
        context: &ConnectionContext,
    ) -> io::Result<Transport> {
        let transport = Transport::accept(stream, &tls.current()).await?;
        let transport = transport.watching(PortTls::OfClients(tls.clone()));
        if self.sasl.is_some() {
            return Ok(transport);
        }
        if let Some(subject) = transport.peer_subject()? {
            let unmatched = || {
                io::Error::other(format!(
                    "no rule in ssl_principal_mapping_rules matches {subject:?}"
                ))
            };
            context.set_user(&self.principal_rules.user(&subject).ok_or_else(unmatched)?);
            let details = || json!({ "listener": &*self.name, "subject": subject });
            audit::record(Kind::Login, || Event::new("TLS").by(context).with(details()));
        }
        transport.lift_limit();
        Ok(transport)
    }
}
