//! Who has sent a request: the holder of a session, or whom the broker's sign-in finds. On shard 0.

mod sessions;

use hyper::header::{AUTHORIZATION, COOKIE, ORIGIN};
use net::http::site::Visit;
use net::service::Proofs;
use security::Secret;
pub(crate) use shards::http::sign_in::{Identity, Proof};
use shards::http::sign_in::{Refusal, Sender, Way};
use shards::Broker;

use crate::error::{Error, Result};
use crate::Console;
pub(crate) use sessions::{begin_session, cookie, sign_out, AboutSession};

/// What a request says about its sender.
pub(crate) struct Visitor {
    pub sender: Sender,
    pub host: Option<String>,
    pub is_https: bool,
    /// The path for its cookie.
    api_path: String,
    session: Option<Secret>,
}

impl Visitor {
    pub(crate) fn of(broker: &Broker, visit: &Visit) -> Visitor {
        let name = sessions::cookie_name(broker);
        let lines = visit.head.headers.get_all(COOKIE).iter();
        // The cookies of other programs on this host may have any bytes.
        let mut cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let session = cookies
            .find_map(|it| str::from_utf8(it).ok()?.trim().strip_prefix(&name)?.strip_prefix('='));
        let origin = visit.header(ORIGIN.as_str());
        let proofs = Proofs {
            authorization: visit.header(AUTHORIZATION.as_str()).map(Secret::new),
            ..visit.head.extensions.get::<Proofs>().cloned().unwrap_or_default()
        };
        Visitor {
            sender: Sender::new(broker, visit.peer, proofs, visit.is_admin_port),
            host: visit.host.clone(),
            is_https: visit.is_admin_port && broker.options().security.admin_tls.is_some()
                || origin.is_some_and(|origin| origin.starts_with("https://")),
            api_path: crate::http::proxy::api_path(broker.options(), visit),
            session: session.map(Secret::new),
        }
    }

    /// How it may sign in, in the words of the JSON interface.
    pub(crate) fn ways(&self) -> Vec<&'static str> {
        let name = |way: &Way| match way {
            Way::Password => "password",
            Way::Oauth => "oauth",
            Way::AdminToken => "admin_token",
        };
        self.sender.ways.iter().map(name).collect()
    }
}

pub(crate) async fn identify(console: &Console, visitor: &Visitor) -> Result<Identity> {
    let sender = &visitor.sender;
    if sender.ways.is_empty() {
        return Ok(Identity::default());
    }
    // The cookie comes first, because a proxy may use the header for a login of its own.
    if let Some(identity) = sessions::find(console, visitor).await {
        sender.check_connection(&console.broker)?;
        return Ok(identity);
    }
    Ok(match sender.proof() {
        Some(proof) => sender.verify(&console.broker, proof).await?.identity,
        None => sender.by_certificate()?,
    })
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        let text = refusal.to_string();
        match refusal {
            Refusal::NoProof(_) => Error::new(401, "NOT_SIGNED_IN", text),
            Refusal::Wrong(_) | Refusal::NoTls | Refusal::NoCertificate => refused(&text),
            Refusal::Limited { seconds } => {
                let error = Error::new(429, "TOO_MANY_FAILED_LOGINS", text);
                Error { retry_after_seconds: Some(seconds), ..error }
            }
        }
    }
}

fn refused(text: &str) -> Error {
    Error::new(401, net::ErrorCode::SaslAuthenticationFailed.name(), text)
}
