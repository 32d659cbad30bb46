//! Decides who may use a route, and writes the audit log of HTTP requests. Any shard.
//!
//! On a node that authenticates its clients, a route needs a user, with Describe on the cluster to
//! read and Alter to change, or else the admin token. Unless the profile is strict, the metrics port
//! and a plaintext Kafka listener show their metrics to everybody, and that listener shows the status
//! if its anonymous clients may describe the cluster.
//!
//! On other nodes everybody may read, except about security while there are ACLs. A change needs the
//! admin token if there is one, if there are ACLs, or if the console is read-only.

use std::rc::Rc;

use metadata::access::Operation;
use net::audit::{self as events, json, Event, Kind};
use net::service::{HttpPort, Proofs};
use net::{ConnectionContext, HttpRequest, HttpResponse};
use security::Secret;

use super::login_rate::LoginRate;
use super::sign_in::{self, Identity, Sender};
use super::{is_monitored, parameters, unknown_host};
use crate::api::{audit, Caller};
use crate::config::Options;
use crate::shard::feature::Access;
use crate::shard::{Broker, META_SHARD};

/// The principal of a request with the admin token.
pub(crate) const ADMIN_TOKEN: &str = "admin token";
const ANONYMOUS: &str = "anonymous";

/// Why a request may not use its route. The text is for the audit log, and mostly for the sender too.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{}", .0.trim_end())]
    UnknownHost(String),
    #[error("requests with an Origin header can only read")]
    FromWebPage,
    #[error("too many failed logins from this address: try again in {seconds} s")]
    Limited { seconds: u64 },
    #[error("changes need an admin token: set admin_token_file")]
    TokenUnset,
    #[error("it has no admin token")]
    TokenMissing,
    #[error("the admin token is wrong")]
    TokenWrong { users_can_sign_in: bool },
    #[error(
        "sign in as a user, with a password, an OAuth token or a client certificate. Other ports than \
         the metrics port also take the admin token. Commands take a user from --command-config, and \
         the token from CHRONIK_ADMIN_TOKEN_FILE"
    )]
    UserMissing,
    #[error(transparent)]
    SignIn(#[from] sign_in::Refusal),
    #[error("{} needs an ACL that allows {operation:?} on the cluster", net::text::line(.principal))]
    Denied { principal: String, operation: Operation },
}

impl Refusal {
    pub(super) fn response(&self) -> HttpResponse {
        let text = match self {
            Refusal::TokenMissing | Refusal::TokenWrong { users_can_sign_in: false } => {
                "changes need the admin token: send `Authorization: Bearer TOKEN`, or set \
                 CHRONIK_ADMIN_TOKEN_FILE for chronik-server's commands"
                    .to_owned()
            }
            other => other.to_string(),
        };
        HttpResponse::text(self.status(), text + "\n")
    }

    pub(super) fn is_about_credentials(&self) -> bool {
        !matches!(self, Refusal::UnknownHost(_) | Refusal::FromWebPage)
    }

    fn status(&self) -> u16 {
        use Refusal::*;
        match self {
            UnknownHost(_) => 421,
            Limited { .. } | SignIn(sign_in::Refusal::Limited { .. }) => 429,
            FromWebPage | TokenUnset | Denied { .. } => 403,
            TokenMissing | TokenWrong { .. } | UserMissing | SignIn(_) => 401,
        }
    }
}

impl Access {
    pub(super) fn changes(self) -> bool {
        matches!(self, Access::Change | Access::ChangeSecurity)
    }

    pub(super) fn is_about_security(self) -> bool {
        matches!(self, Access::ReadSecurity | Access::ChangeSecurity)
    }

    fn needs_user(self, broker: &Broker, request: &HttpRequest, port: HttpPort) -> bool {
        let security = &broker.options().security;
        let is_open = || match (self, port) {
            (Access::Change, _) => false,
            (_, HttpPort::Metrics) | (Access::Probe | Access::Monitor, HttpPort::Kafka) => true,
            _ if security.http.anonymous_reads => true,
            (_, HttpPort::Kafka) => {
                Caller::may_administer(broker, &context(request), Operation::Describe)
            }
            (_, HttpPort::Admin) => false,
        };
        broker.profile().http_needs_user
            || self.is_about_security() && security.is_restricted()
            || security.authenticates() && !is_open()
    }
}

/// That of an anonymous client.
fn context(request: &HttpRequest) -> Rc<ConnectionContext> {
    Rc::new(ConnectionContext::new(0, request.peer, request.peer, "HTTP".into()))
}

pub(super) fn reads(request: &HttpRequest) -> bool {
    ["GET", "HEAD"].contains(&request.method.as_str())
}

/// The sender of a request that is allowed.
pub(super) struct Admitted {
    pub principal: String,
    /// None unless a user has signed in.
    pub user: Option<Rc<ConnectionContext>>,
}

pub(super) async fn admit(
    broker: &Broker,
    access: Access,
    request: &HttpRequest,
    proofs: Proofs,
) -> Result<Admitted, Refusal> {
    let without_user = |principal| Admitted { principal, user: None };
    // The audit and the defence against web pages go by the method.
    debug_assert_eq!(access.changes(), !reads(request), "{}", request.path);
    let (options, token) = (broker.options(), sign_in::admin_token(broker));
    let (security, rate) = (&options.security, || LoginRate::of(broker, request.peer.ip()));
    if !access.needs_user(broker, request, proofs.port) {
        return by_token(request, options, token, rate).map(without_user);
    }
    check_sender(request, options)?;
    if let Some((token, sent)) = token.as_ref().zip(request.token.as_ref()) {
        sign_in::check_encryption(security, request.peer, proofs.port)?;
        let rate = rate().for_credential(sent.reveal());
        check_rate(&rate)?;
        if token == sent {
            return Ok(without_user(ADMIN_TOKEN.to_owned()));
        }
        // Otherwise it may be an OAuth token, and its sign-in counts the failure.
        if security.issuer.is_none() {
            note_wrong_token(request, &rate);
            return Err(Refusal::TokenWrong { users_can_sign_in: true });
        }
    }
    let has_proof = proofs.authorization.is_some() || proofs.certified.is_some();
    // Without ACLs, nothing would tell an administrator from other users.
    if !has_proof || !security.authenticates() || access.changes() && !security.has_acls {
        return Err(Refusal::UserMissing);
    }
    let sender = Sender::new(broker, request.peer, proofs, false);
    let identifying = broker.call(META_SHARD, async move |broker| sender.identify(&broker).await);
    let Identity { user, groups } = identifying.await?;
    let context = context(request);
    context.set_user(&user.ok_or(Refusal::UserMissing)?);
    context.set_groups(&groups);
    let operation = if access.changes() { Operation::Alter } else { Operation::Describe };
    let principal = context.principal().to_owned();
    match Caller::may_administer(broker, &context, operation) {
        true => Ok(Admitted { principal, user: Some(context) }),
        false => Err(Refusal::Denied { principal, operation }),
    }
}

fn note_wrong_token(request: &HttpRequest, rate: &LoginRate) {
    rate.note_failure();
    sign_in::audit_wrong_admin_token(request.peer);
}

/// Where no user can sign in. Counts a wrong admin token as a failed login.
pub(crate) fn by_token(
    request: &HttpRequest,
    options: &Options,
    token: Option<Secret>,
    login_rate: impl FnOnce() -> LoginRate,
) -> Result<String, Refusal> {
    check_sender(request, options)?;
    match (token, &request.token) {
        _ if reads(request) => Ok(ANONYMOUS.to_owned()),
        (Some(token), Some(sent)) => {
            let rate = login_rate().for_credential(sent.reveal());
            check_rate(&rate)?;
            (token == *sent).then(|| ADMIN_TOKEN.to_owned()).ok_or_else(|| {
                note_wrong_token(request, &rate);
                Refusal::TokenWrong { users_can_sign_in: false }
            })
        }
        (Some(_), None) => Err(Refusal::TokenMissing),
        (None, _) if options.security.is_restricted() || options.console_read_only => {
            Err(Refusal::TokenUnset)
        }
        (None, _) => Ok(ANONYMOUS.to_owned()),
    }
}

/// Keeps the pages of other sites out.
fn check_sender(request: &HttpRequest, options: &Options) -> Result<(), Refusal> {
    let is_checked = options.http_hosts_apply_to_all || !is_monitored(&request.path);
    match unknown_host(options, request.host.as_deref()).filter(|_| is_checked) {
        Some(text) => Err(Refusal::UnknownHost(text)),
        None if request.has_origin && !reads(request) => Err(Refusal::FromWebPage),
        None => Ok(()),
    }
}

fn check_rate(rate: &LoginRate) -> Result<(), Refusal> {
    rate.delay_seconds().map_or(Ok(()), |seconds| Err(Refusal::Limited { seconds }))
}

/// Logs a refusal, within a rate, or begins the entry of an allowed change.
pub(crate) fn audited(
    shard: &rt::Shard,
    network: &net::Network,
    request: &HttpRequest,
    verdict: Result<String, Refusal>,
) -> Result<Option<audit::Entry>, HttpResponse> {
    let HttpRequest { method, path, query, peer, body, .. } = request;
    if reads(request) && !verdict.as_ref().is_err_and(|it| [401, 403].contains(&it.status())) {
        return verdict.map(|_| None).map_err(|it| it.response());
    }
    let what =
        format!("HTTP {method:.20} {path:.200}?{query} {:.200}", String::from_utf8_lossy(body));
    let what = what.trim_end_matches([' ', '?']);
    let event = || Event::new(format!("HTTP {method}")).on("route", path);
    let refusal = match verdict {
        Ok(principal) => {
            let parameters = || json!({ "parameters": parameters::of(request).ok() });
            let entry = audit::Entry::new(*peer, &principal, format!("{what:?}"));
            return Ok(Some(entry.describing(|| event().with(parameters()))));
        }
        Err(refusal) => refusal,
    };
    let reason = refusal.to_string();
    let principal = match &refusal {
        Refusal::Denied { principal, .. } => Some(principal.clone()),
        _ => None,
    };
    network.stats.denials.update(|count| count + 1);
    events::record(Kind::Denial, || Event {
        principal,
        ..event().from(*peer).with(json!({ "reason": reason }))
    });
    if network.refusal_lines.allows(shard.now()) {
        tracing::warn!(target: "audit", %peer, "{what:?} is refused: {reason:.300}");
    }
    Err(refusal.response())
}

/// Ends the entry of a change. A request that was not understood has changed nothing.
pub(crate) fn settled(entry: Option<audit::Entry>, response: HttpResponse) -> HttpResponse {
    match entry {
        Some(entry) if [400, 404, 405].contains(&response.status) => entry.discard(),
        Some(entry) if response.status < 300 => entry.confirm(),
        unconfirmed => drop(unconfirmed),
    }
    response
}
