//! Finds out who has sent an HTTP request: for the broker's routes, the console and the schema
//! registry. On shard 0.
//!
//! If any listener authenticates, the broker's SASL code checks a password or an OAuth token, or a
//! client certificate names the user. Otherwise the sender is anonymous, as on the Kafka port. The
//! admin port may be open to more people than that one, so it demands the admin token if there is one.

mod attempts;
mod remembered;

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use net::audit::{self, json, Event, Kind};
use net::listener::Sasl;
use net::service::{HttpPort, Proofs};
use net::ConnectionContext;
use security::sasl::{Mechanism, Users};
use security::Secret;

use super::gate::ADMIN_TOKEN;
use crate::config::SecurityOptions;
use crate::shard::feature::Feature;
use crate::shard::Broker;
pub use remembered::{Login, Remembered};

/// For this long, an application's proof is not hashed again.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Every shard has one, and only that of shard 0 is used.
pub(crate) struct SignIns {
    /// How the Kafka listeners check a login.
    sasl: fn(&Broker) -> Sasl,
    attempts: attempts::Attempts,
    /// By the header `Authorization`.
    applications: Remembered,
}

impl SignIns {
    pub(crate) fn new(sasl: fn(&Broker) -> Sasl) -> SignIns {
        SignIns { sasl, attempts: Default::default(), applications: Default::default() }
    }
}

impl Feature for SignIns {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    Password,
    Oauth,
    AdminToken,
}

/// The sender of a request, as far as it is known before its sign-in.
pub struct Sender {
    pub peer: SocketAddr,
    /// How it may sign in. Empty if it need not.
    pub ways: Vec<Way>,
    pub proofs: Proofs,
}

/// Somebody who has signed in, or need not.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Identity {
    /// None for the anonymous user.
    #[prost(string, optional, tag = 1)]
    pub user: Option<String>,
    /// Those in its OAuth token, sorted.
    #[prost(string, repeated, tag = 2)]
    pub groups: Vec<String>,
}

pub enum Proof {
    Password(String, Secret),
    Token(Secret),
}

/// Why nobody is signed in. The sender is told the text.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("Sign in with {}.", Vec::from_iter(.0.iter().map(Way::advice)).join(" or "))]
    NoProof(Vec<Way>),
    #[error("{}", .0.complaint())]
    Wrong(Way),
    #[error("Too many failed logins from your address. Try again in {seconds} s.")]
    Limited { seconds: u64 },
    #[error(
        "This port has no TLS, and the Kafka listeners have. Sign in on an admin port with \
         admin_ssl_keystore_location, or set http_plaintext_logins."
    )]
    NoTls,
    #[error(
        "Send a client certificate, as on the Kafka listeners. The node asks for one if it has \
         admin_ssl_truststore_location, and needs none with http_password_alone."
    )]
    NoCertificate,
}

impl Way {
    fn advice(&self) -> &'static str {
        match self {
            Way::Password => "the name and password of a Kafka user (Basic)",
            Way::Oauth => "an OAuth token (Bearer)",
            Way::AdminToken => "the admin token (Bearer)",
        }
    }

    fn complaint(&self) -> &'static str {
        match self {
            Way::Password => "The user name or the password is wrong.",
            Way::Oauth => "The token is not valid. The node's log says why.",
            Way::AdminToken => "The admin token is wrong.",
        }
    }
}

impl Sender {
    pub fn new(broker: &Broker, peer: SocketAddr, proofs: Proofs, is_admin_port: bool) -> Sender {
        let security = &broker.options().security;
        let has_oauth = security.issuer.is_some();
        let has_passwords = security.mechanisms.iter().any(|it| *it != Mechanism::OauthBearer);
        let ways = match (has_passwords, has_oauth) {
            _ if !security.authenticates() => {
                let needs_token = is_admin_port && security.admin_token.is_some();
                Vec::from_iter(needs_token.then_some(Way::AdminToken))
            }
            (true, true) => vec![Way::Password, Way::Oauth],
            (false, true) => vec![Way::Oauth],
            (_, false) => vec![Way::Password],
        };
        Sender { peer, ways, proofs }
    }

    /// Identifies an application, which sends its proof with every request.
    pub async fn identify(&self, broker: &Broker) -> Result<Identity, Refusal> {
        if self.ways.is_empty() {
            return Ok(Identity::default());
        }
        let Some(header) = &self.proofs.authorization else { return self.by_certificate() };
        self.check_connection(broker)?;
        let (proof, known) = (self.proof().ok_or_else(|| self.unknown())?, state(broker));
        // A remembered proof waits for its turn too, or concurrent guesses could find it uncounted.
        let recall_or_check = async {
            if let Some(identity) = known.applications.identity(broker, header) {
                return Ok(identity);
            }
            let login = self.check(broker, &proof).await?;
            let identity = login.identity.clone();
            known.applications.keep(broker, header.clone(), login, REMEMBERED);
            Ok(identity)
        };
        known.attempts.limited(broker, self.peer.ip(), &proof, recall_or_check).await
    }

    /// Checks a proof, within the rate of failed logins.
    pub async fn verify(&self, broker: &Broker, proof: Proof) -> Result<Login, Refusal> {
        self.check_connection(broker)?;
        let checking = self.check(broker, &proof);
        state(broker).attempts.limited(broker, self.peer.ip(), &proof, checking).await
    }

    /// A password, a token or a session counts only on a connection as safe as those of the listeners.
    pub fn check_connection(&self, broker: &Broker) -> Result<(), Refusal> {
        let security = &broker.options().security;
        check_encryption(security, self.peer, self.proofs.port)?;
        match self.proofs.certified.is_none() && security.http_needs_certificate() {
            true => Err(Refusal::NoCertificate),
            false => Ok(()),
        }
    }

    /// The password or token in the header `Authorization`. It comes before a certificate.
    pub fn proof(&self) -> Option<Proof> {
        let (scheme, rest) = self.proofs.authorization.as_ref()?.reveal().split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Proof::Token(Secret::new(rest.trim())));
        }
        let pair = data_encoding::BASE64.decode(rest.trim().as_bytes()).ok()?;
        let pair = String::from_utf8(pair).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
        let (user, password) = pair.split_once(':')?;
        Some(Proof::Password(user.to_owned(), Secret::new(password)))
    }

    pub fn by_certificate(&self) -> Result<Identity, Refusal> {
        let user = self.proofs.certified.clone().ok_or_else(|| self.unknown())?;
        Ok(Identity { user: Some(user), groups: Vec::new() })
    }

    async fn check(&self, broker: &Broker, proof: &Proof) -> Result<Login, Refusal> {
        let offers = |way| self.ways.contains(&way);
        let (way, mechanism, message, credential) = match proof {
            Proof::Token(token) if offers(Way::AdminToken) => {
                return self.check_admin_token(broker, token)
            }
            Proof::Token(token) if offers(Way::Oauth) => {
                let message = format!("n,,\x01auth=Bearer {}\x01\x01", token.reveal());
                (Way::Oauth, Mechanism::OauthBearer, message, None)
            }
            Proof::Password(user, password) if offers(Way::Password) => {
                let message = format!("\0{user}\0{}", password.reveal());
                (Way::Password, Mechanism::Plain, message, broker.newest_credential(user))
            }
            _ => return Err(self.unknown()),
        };
        let context =
            Rc::new(ConnectionContext::new(0, self.peer, self.peer, "the console".into()));
        let sasl = Rc::new((state(broker).sasl)(broker));
        net::log_in(broker.shard(), broker.network(), &context, sasl, mechanism, &message).await;
        if !context.is_authenticated() {
            return Err(Refusal::Wrong(way));
        }
        let identity =
            Identity { user: Some(context.user().to_owned()), groups: context.groups().to_vec() };
        Ok(Login { identity, ends: context.session_end.get(), credential, admin_token: None })
    }

    fn check_admin_token(&self, broker: &Broker, token: &Secret) -> Result<Login, Refusal> {
        let (admin_token, peer) = (admin_token(broker), self.peer);
        if admin_token.as_ref() == Some(token) {
            audit::record(Kind::Login, || Event::new(ADMIN_TOKEN).from(peer));
            return Ok(Login {
                identity: Identity::default(),
                ends: None,
                credential: None,
                admin_token,
            });
        }
        audit_wrong_admin_token(peer);
        broker.network().stats.login_failures.update(|count| count + 1);
        if broker.network().refusal_lines.allows(broker.shard().now()) {
            tracing::warn!(target: "audit", %peer, "login on the console failed: the admin token is wrong");
        }
        Err(Refusal::Wrong(Way::AdminToken))
    }

    fn unknown(&self) -> Refusal {
        Refusal::NoProof(self.ways.clone())
    }
}

/// The start has checked the other ports than Kafka's.
pub(super) fn check_encryption(
    security: &SecurityOptions,
    peer: SocketAddr,
    port: HttpPort,
) -> Result<(), Refusal> {
    let is_exposed = port == HttpPort::Kafka && !peer.ip().to_canonical().is_loopback();
    match is_exposed && security.http_needs_tls() {
        true => Err(Refusal::NoTls),
        false => Ok(()),
    }
}

pub(super) fn audit_wrong_admin_token(peer: SocketAddr) {
    audit::record(Kind::FailedLogin, || {
        Event::new(ADMIN_TOKEN).from(peer).with(json!({ "reason": "the token is wrong" }))
    });
}

pub(super) fn admin_token(broker: &Broker) -> Option<Secret> {
    broker.options().security.current_admin_token()
}

fn state(broker: &Broker) -> Rc<SignIns> {
    broker.feature().expect("every shard has it")
}
