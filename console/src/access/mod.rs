//! Who has sent a request. On shard 0.
//!
//! If any listener authenticates, everybody must sign in, and the broker's SASL code checks the
//! password or token, or a client certificate names the user. Otherwise the caller is anonymous, as on the Kafka port. The admin port may
//! be open to more people than that one, so it demands the admin token if there is one.

mod attempts;
mod operators;
mod sessions;

use std::net::SocketAddr;
use std::rc::Rc;

use hyper::header::{AUTHORIZATION, COOKIE, ORIGIN};
use net::audit::{self, json, Event, Kind};
use net::http::site::Visit;
use net::service::Proofs;
use net::ConnectionContext;
use rt::Instant;
use security::sasl::{Credential, Mechanism, Users};
use security::Secret;
use shards::Broker;

use crate::error::{Error, Result};
use crate::Console;
pub use attempts::Attempts;
pub use operators::SignIn;
pub use sessions::{cookie, sign_out, AboutSession, Sessions};

const PASSWORD: &str = "password";
const OAUTH: &str = "oauth";
const ADMIN_TOKEN: &str = "admin_token";

/// What a request says about its sender.
pub struct Visitor {
    pub peer: SocketAddr,
    pub host: Option<String>,
    pub is_https: bool,
    /// How it may sign in. Empty if it need not.
    pub ways: Vec<&'static str>,
    /// The path for its cookie.
    api_path: String,
    authorization: Option<Secret>,
    session: Option<Secret>,
    /// The user of its client certificate.
    certified: Option<String>,
}

/// Somebody who may use the interface.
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

/// A proof that was accepted.
pub struct Login {
    pub identity: Identity,
    ends: Option<Instant>,
    /// What the password was checked against.
    credential: Option<Credential>,
    admin_token: Option<Secret>,
}

impl Visitor {
    pub fn of(broker: &Broker, visit: &Visit) -> Visitor {
        let name = sessions::cookie_name(broker);
        let lines = visit.head.headers.get_all(COOKIE).iter();
        // The cookies of other programs on this host may have any bytes.
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let session = cookies
            .find_map(|it| str::from_utf8(it).ok()?.trim().strip_prefix(&name)?.strip_prefix('='));
        let origin = visit.header(ORIGIN.as_str());
        Visitor {
            peer: visit.peer,
            host: visit.host.clone(),
            is_https: visit.is_admin_port && broker.options().security.admin_tls.is_some()
                || origin.is_some_and(|origin| origin.starts_with("https://")),
            ways: ways(broker, visit.is_admin_port),
            api_path: crate::http::proxy::api_path(broker.options(), visit),
            authorization: visit.header(AUTHORIZATION.as_str()).map(Secret::new),
            session: session.map(Secret::new),
            certified: visit.head.extensions.get::<Proofs>().and_then(|it| it.certified.clone()),
        }
    }

    /// A password or a token comes before the certificate.
    fn by_certificate(&self) -> Result<Identity> {
        let user = self.certified.clone().ok_or_else(|| unknown(self))?;
        Ok(Identity { user: Some(user), groups: Vec::new() })
    }
}

fn ways(broker: &Broker, is_admin_port: bool) -> Vec<&'static str> {
    let security = &broker.options().security;
    if !security.authenticates() {
        let needs_token = is_admin_port && security.admin_token.is_some();
        return Vec::from_iter(needs_token.then_some(ADMIN_TOKEN));
    }
    let has_oauth = security.issuer.is_some();
    let has_passwords = security.mechanisms.iter().any(|it| *it != Mechanism::OauthBearer);
    match (has_passwords, has_oauth) {
        (true, true) => vec![PASSWORD, OAUTH],
        (false, true) => vec![OAUTH],
        (_, false) => vec![PASSWORD],
    }
}

pub async fn identify(console: &Console, visitor: &Visitor) -> Result<Identity> {
    if visitor.ways.is_empty() {
        return Ok(Identity::default());
    }
    // The cookie comes first, because a proxy may use the header for a login of its own.
    if let Some(identity) = sessions::find(console, visitor).await {
        return Ok(identity);
    }
    let proof = visitor.authorization.as_ref().and_then(|header| proof_in(header.reveal()));
    let Some(proof) = proof else { return visitor.by_certificate() };
    Ok(verify(console, visitor, proof).await?.identity)
}

/// The same for an application, which has no cookie and sends its proof with every request.
pub async fn identify_application(console: &Console, visitor: &Visitor) -> Result<Identity> {
    const REMEMBERED: std::time::Duration = std::time::Duration::from_secs(60);
    if visitor.ways.is_empty() {
        return Ok(Identity::default());
    }
    let Some(header) = &visitor.authorization else { return visitor.by_certificate() };
    let broker = &console.broker;
    let proof = proof_in(header.reveal()).ok_or_else(|| unknown(visitor))?;
    // A remembered proof waits for its turn too, or concurrent guesses could find it uncounted.
    let recall_or_check = async {
        if let Some(identity) = console.sessions.identity(broker, header) {
            return Ok(identity);
        }
        let login = check(console, visitor, &proof).await?;
        let identity = login.identity.clone();
        console.sessions.keep(broker, header.clone(), login, REMEMBERED);
        Ok(identity)
    };
    attempts::limited(console, visitor.peer.ip(), &proof, recall_or_check).await
}

fn proof_in(header: &str) -> Option<Proof> {
    let (scheme, rest) = header.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Proof::Token(Secret::new(rest.trim())));
    }
    let pair =
        String::from_utf8(data_encoding::BASE64.decode(rest.trim().as_bytes()).ok()?).ok()?;
    let (user, password) = pair.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    Some(Proof::Password(user.to_owned(), Secret::new(password)))
}

/// Checks a proof, within the rate of failed logins.
pub async fn verify(console: &Console, visitor: &Visitor, proof: Proof) -> Result<Login> {
    attempts::limited(console, visitor.peer.ip(), &proof, check(console, visitor, &proof)).await
}

async fn check(console: &Console, visitor: &Visitor, proof: &Proof) -> Result<Login> {
    let (broker, offers) = (&console.broker, |way| visitor.ways.contains(&way));
    let (mechanism, message, credential) = match proof {
        Proof::Token(token) if offers(ADMIN_TOKEN) => {
            return verify_admin_token(broker, visitor, token)
        }
        Proof::Token(token) if offers(OAUTH) => {
            (Mechanism::OauthBearer, format!("n,,\x01auth=Bearer {}\x01\x01", token.reveal()), None)
        }
        Proof::Password(user, password) if offers(PASSWORD) => {
            let message = format!("\0{user}\0{}", password.reveal());
            (Mechanism::Plain, message, broker.newest_credential(user))
        }
        _ => return Err(unknown(visitor)),
    };
    let peer = visitor.peer;
    let context = Rc::new(ConnectionContext::new(0, peer, peer, "the console".into()));
    let sasl = Rc::new(shards::connections::users::sasl(broker));
    net::log_in(broker.shard(), broker.network(), &context, sasl, mechanism, &message).await;
    if !context.is_authenticated() {
        return Err(refused(match mechanism {
            Mechanism::OauthBearer => "The token is not valid. The node's log says why.",
            _ => "The user name or the password is wrong.",
        }));
    }
    let identity =
        Identity { user: Some(context.user().to_owned()), groups: context.groups().to_vec() };
    Ok(Login { identity, ends: context.session_end.get(), credential, admin_token: None })
}

fn admin_token(broker: &Broker) -> Option<Secret> {
    broker.extra_security().admin_token(&broker.options().security)
}

fn verify_admin_token(broker: &Broker, visitor: &Visitor, token: &Secret) -> Result<Login> {
    let (admin_token, event) =
        (admin_token(broker), || Event::new("admin token").from(visitor.peer));
    if admin_token.as_ref() == Some(token) {
        audit::record(Kind::Login, event);
        return Ok(Login {
            identity: Identity::default(),
            ends: None,
            credential: None,
            admin_token,
        });
    }
    audit::record(Kind::FailedLogin, || event().with(json!({ "reason": "the token is wrong" })));
    broker.network().stats.login_failures.update(|count| count + 1);
    if broker.network().refusal_lines.allows(broker.shard().now()) {
        tracing::warn!(target: "audit", peer = %visitor.peer, "login on the console failed: the admin token is wrong");
    }
    Err(refused("The admin token is wrong."))
}

fn unknown(visitor: &Visitor) -> Error {
    let how = visitor.ways.iter().map(|way| match *way {
        PASSWORD => "the name and password of a Kafka user (Basic)",
        OAUTH => "an OAuth token (Bearer)",
        _ => "the admin token (Bearer)",
    });
    Error::new(401, "NOT_SIGNED_IN", format!("Sign in with {}.", Vec::from_iter(how).join(" or ")))
}

fn refused(text: &str) -> Error {
    Error::new(401, net::ErrorCode::SaslAuthenticationFailed.name(), text)
}
