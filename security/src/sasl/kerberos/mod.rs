//! The SASL mechanism GSSAPI (RFC 4752), for a broker and for a client.
//!
//! As in Kafka, it only authenticates: no security layer is negotiated, and the authorization id is
//! ignored. Each step runs on another thread, so any shard may await one.

mod rules;

use std::sync::Arc;

pub use gssapi::{load, Credentials};
use gssapi::{Context, Target};
pub use rules::Rules;

pub const MECHANISM: &str = "GSSAPI";
/// The offer and the choice of no security layer, with a maximum message size of 0.
const NO_LAYER: [u8; 4] = [1, 0, 0, 0];

/// Words of the library's errors, and what they mean for a user. The first that fits counts.
const ADVICE: [(&str, &str); 14] = [
    ("Clock skew", "the clocks of the client, the broker and the KDC differ too much; synchronize them"),
    ("not yet valid", "the ticket is not valid yet; synchronize the clocks of the broker and the KDC"),
    ("expired", "the ticket has expired; get a new one with kinit"),
    ("ticket is likely out of date", "the ticket is for a key that the broker no longer has; get a new one with kinit"),
    ("Request ticket server", "the broker's keytab lacks the key of this ticket; export the current key into it"),
    ("Cannot find key for", "the broker's keytab lacks the key of this ticket; get a new ticket with kinit, or export the current key into the keytab"),
    ("rcache", "the broker cannot write its replay cache; name a writable directory in its variable KRB5RCACHEDIR"),
    ("not found in Kerberos database", "the KDC does not know this principal; check the service name and the broker's advertised host"),
    ("Cannot contact any KDC", "the KDC cannot be reached; check krb5.conf"),
    ("Preauthentication failed", OLD_KEY),
    ("Decrypt integrity check failed", OLD_KEY),
    ("No Kerberos credentials", NO_TICKET),
    ("No credentials cache", NO_TICKET),
    ("Can't find client principal", NO_TICKET),
];
const OLD_KEY: &str = "the keytab has an old key; export the current key into it";
const NO_TICKET: &str = "there is no ticket; run kinit, or name a keytab with the principal's key";

/// Why a login has failed.
#[derive(Debug, thiserror::Error)]
#[error("{advice} ({cause})")]
pub struct Failure {
    /// It reveals no name or path, so a client may be told it.
    pub advice: &'static str,
    cause: String,
}

impl From<String> for Failure {
    fn from(cause: String) -> Failure {
        let known = ADVICE.iter().find(|(words, _)| cause.contains(words));
        Failure { advice: known.map_or("Kerberos refuses the login", |it| it.1), cause }
    }
}

/// The service that a broker is to its clients.
#[derive(Debug)]
pub struct Service {
    name: String,
    credentials: Credentials,
    rules: Rules,
    default_realm: String,
}

impl Service {
    /// Loads the library, and checks the keytab. Blocks.
    pub fn new(name: &str, credentials: Credentials, rules: Rules) -> Result<Service, String> {
        gssapi::check_keytab(&credentials)?;
        // Without one, only the rule DEFAULT never matches.
        let default_realm = gssapi::default_realm().unwrap_or_default();
        Ok(Service { name: name.to_owned(), credentials, rules, default_realm })
    }

    fn user(&self, context: &mut Context) -> Result<String, Failure> {
        let (client, service) = context.principals()?;
        // A host's keytab has the keys of its other services too.
        if self.credentials.principal.is_none()
            && service.split(['/', '@']).next() != Some(&self.name)
        {
            let advice = "the ticket is for another service; check sasl.kerberos.service.name";
            return Err(Failure { advice, cause: format!("{client} has one for {service}") });
        }
        let advice = "no rule in sasl.kerberos.principal.to.local.rules gives the principal a name";
        self.rules.user(&client, &self.default_realm).ok_or(Failure { advice, cause: client })
    }
}

/// The broker's side of one login.
pub struct Exchange {
    service: Arc<Service>,
    context: Context,
    has_offered: bool,
}

pub enum Progress {
    /// The client gets this token, and sends another one.
    Continue(Box<Exchange>, Vec<u8>),
    User(String),
}

impl Exchange {
    pub fn new(service: Arc<Service>) -> Box<Exchange> {
        Box::new(Exchange { service, context: Context::default(), has_offered: false })
    }

    pub async fn take(self: Box<Self>, token: Vec<u8>) -> Result<Progress, Failure> {
        gssapi::in_turn(move || Ok(self.advance(&token))).await?
    }

    fn advance(mut self: Box<Self>, token: &[u8]) -> Result<Progress, Failure> {
        if self.has_offered {
            return match self.context.verify(token)?[..] {
                [1, _, _, _, ..] => self.service.user(&mut self.context).map(Progress::User),
                _ => Err(String::from("the client demands a security layer").into()),
            };
        }
        if !self.context.is_established() {
            let response = self.context.accept(&self.service.credentials, token)?;
            if !response.is_empty() || !self.context.is_established() {
                return Ok(Progress::Continue(self, response));
            }
        }
        let offer = self.context.sign(&NO_LAYER)?;
        self.has_offered = true;
        Ok(Progress::Continue(self, offer))
    }
}

/// How a client logs in.
#[derive(Clone, Debug)]
pub struct Client {
    pub service_name: String,
    pub credentials: Credentials,
}

/// The client's side of one login.
pub struct Attempt {
    credentials: Credentials,
    target: Target,
    context: Context,
    /// The principal in its ticket, without the realm.
    service: String,
}

impl Client {
    /// Gets a ticket for the service at `host` as it is given, as Java does, or else at the canonical
    /// name of that host. Returns the first token too.
    pub async fn begin(&self, host: &str) -> Result<(Vec<u8>, Attempt), Failure> {
        let (client, host) = (self.clone(), host.to_owned());
        let begin = move || {
            client.ticket(Target::at_given_host(&client.service_name, &host)).or_else(|first| {
                // The KDC counts each wrong key towards a lockout.
                if Failure::from(first.clone()).advice == OLD_KEY {
                    return Err(first);
                }
                let both =
                    |second| if second == first { first } else { format!("{first}; {second}") };
                client.ticket(client.at_canonical(&host)).map_err(both)
            })
        };
        Ok(gssapi::on_own_thread(begin).await?)
    }

    /// A ticket for the canonical name, if that is not the `refused` service. The KDC may know both
    /// names, while the broker has the key of only one.
    pub async fn begin_again(&self, host: &str, refused: &str) -> Option<(Vec<u8>, Attempt)> {
        let (client, target) = (self.clone(), self.at_canonical(host));
        let begun = gssapi::on_own_thread(move || client.ticket(target)).await.ok();
        begun.filter(|(_, attempt)| attempt.service != refused)
    }

    fn at_canonical(&self, host: &str) -> Target {
        Target::AtCanonicalHost(format!("{}@{host}", self.service_name))
    }

    /// Blocks.
    fn ticket(&self, target: Target) -> Result<(Vec<u8>, Attempt), String> {
        let (credentials, mut context) = (self.credentials.clone(), Context::default());
        let token = context.initiate(&credentials, &target, &[])?;
        let service = target.principal()?.split('@').next().unwrap_or_default().to_owned();
        Ok((token, Attempt { credentials, target, context, service }))
    }
}

impl Attempt {
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Takes the broker's token. Returns the next one to send, and the
    /// attempt unless that token is the last.
    pub async fn take(mut self, token: Vec<u8>) -> Result<(Vec<u8>, Option<Attempt>), Failure> {
        let step = move || {
            if !self.context.is_established() {
                let next = self.context.initiate(&self.credentials, &self.target, &token)?;
                return Ok((next, Some(self)));
            }
            match self.context.verify(&token)?[..] {
                [layers, _, _, _] if layers & 1 == 1 => Ok((self.context.sign(&NO_LAYER)?, None)),
                _ => Err("the broker demands a security layer".into()),
            }
        };
        Ok(gssapi::on_own_thread(step).await?)
    }
}
