//! Decides who may use a route, and writes the audit log of HTTP requests. Any shard.
//!
//! Under the strict profile every route but the probes needs a user, with Describe on the cluster to
//! read and Alter to change, or else the admin token. So do the routes below `/security/` whenever
//! clients are restricted. Otherwise everybody may read, and a change needs the admin token if there
//! is one, if clients are restricted, or if the console is read-only.

use std::rc::Rc;

use metadata::access::Operation;
use net::audit::{self as events, json, Event, Kind};
use net::service::Proofs;
use net::{ConnectionContext, HttpAnswer, HttpRequest};
use security::Secret;

use super::login_rate::LoginRate;
use super::{is_monitored, parameters, unknown_host};
use crate::api::{audit, Caller};
use crate::config::Options;
use crate::shard::Broker;

/// The principal of a request with the admin token.
pub(crate) const ADMIN_TOKEN: &str = "admin token";
const TOKEN_MISSING: &str =
    "changes need the admin token: send `Authorization: Bearer TOKEN`, or set \
                             CHRONIK_ADMIN_TOKEN_FILE for chronik-server's commands\n";
pub(super) const USER_MISSING: &str =
    "sign in as a user, with a password, an OAuth token or a client certificate. Other ports than \
     the metrics port also take the admin token. Commands take a user from --command-config, and \
     the token from CHRONIK_ADMIN_TOKEN_FILE\n";

pub(crate) struct Refused {
    /// None unless the sender has signed in.
    principal: Option<String>,
    answer: HttpAnswer,
}

impl From<HttpAnswer> for Refused {
    fn from(answer: HttpAnswer) -> Refused {
        Refused { principal: None, answer }
    }
}

pub(super) fn reads(request: &HttpRequest) -> bool {
    ["GET", "HEAD"].contains(&request.method.as_str())
}

/// The principal of a request that is allowed.
pub(super) async fn admit(
    broker: &Broker,
    request: &HttpRequest,
    proofs: &Proofs,
) -> Result<String, Refused> {
    let (options, extra) = (broker.options(), broker.extra_security());
    let (security, rate) = (&options.security, || LoginRate::of(broker, request.peer.ip()));
    let token = extra.admin_token(security);
    if !(extra.profile.http_needs_user
        || security.is_restricted() && request.path.starts_with("/security/"))
    {
        return Ok(by_token(request, options, token, rate)?);
    }
    check_sender(request, options)?;
    if let Some((token, sent)) = token.as_ref().zip(request.token.as_ref()) {
        let rate = rate().for_credential(sent.reveal());
        check_rate(&rate)?;
        if token == sent {
            return Ok(ADMIN_TOKEN.to_owned());
        }
        // Otherwise it may be an OAuth token, and its sign-in counts the failure.
        if security.issuer.is_none() {
            note_wrong_token(request, &rate);
            return Err(HttpAnswer::text(401, "the admin token is wrong\n").into());
        }
    }
    let features = broker.features().all();
    let signing_in = features.iter().find_map(|it| it.sign_in(broker, request.peer, proofs));
    // Without ACLs, nothing would tell an administrator from other users.
    let signing_in = signing_in.filter(|_| security.has_acls || reads(request));
    let (user, groups) = signing_in.ok_or_else(|| HttpAnswer::text(401, USER_MISSING))?.await?;
    let context = Rc::new(ConnectionContext::new(0, request.peer, request.peer, "HTTP".into()));
    context.set_user(&user);
    context.set_groups(&groups);
    let operation = if reads(request) { Operation::Describe } else { Operation::Alter };
    let principal = context.principal().to_owned();
    if Caller::may_administer(broker, &context, operation) {
        return Ok(principal);
    }
    let who = net::text::line(&principal);
    let text = format!("{who} needs an ACL that allows {operation:?} on the cluster\n");
    Err(Refused { answer: HttpAnswer::text(403, text), principal: Some(principal) })
}

fn note_wrong_token(request: &HttpRequest, rate: &LoginRate) {
    rate.note_failure();
    let details = || json!({ "reason": "the token is wrong" });
    events::record(Kind::FailedLogin, || {
        Event::new(ADMIN_TOKEN).from(request.peer).with(details())
    });
}

/// Where no user can sign in. Counts a wrong admin token as a failed login.
pub(crate) fn by_token(
    request: &HttpRequest,
    options: &Options,
    token: Option<Secret>,
    login_rate: impl FnOnce() -> LoginRate,
) -> Result<String, HttpAnswer> {
    check_sender(request, options)?;
    match (token, &request.token) {
        _ if reads(request) => Ok("anonymous".to_owned()),
        (Some(token), Some(sent)) => {
            let rate = login_rate().for_credential(sent.reveal());
            check_rate(&rate)?;
            (token == *sent).then(|| ADMIN_TOKEN.to_owned()).ok_or_else(|| {
                note_wrong_token(request, &rate);
                HttpAnswer::text(401, TOKEN_MISSING)
            })
        }
        (Some(_), None) => Err(HttpAnswer::text(401, TOKEN_MISSING)),
        (None, _) if options.security.is_restricted() || options.console_read_only => {
            Err(HttpAnswer::text(403, "changes need an admin token: set admin_token_file\n"))
        }
        (None, _) => Ok("anonymous".to_owned()),
    }
}

/// Keeps the pages of other sites out.
pub(super) fn check_sender(request: &HttpRequest, options: &Options) -> Result<(), HttpAnswer> {
    let is_checked = options.http_hosts_apply_to_all || !is_monitored(&request.path);
    match unknown_host(options, request.host.as_deref()).filter(|_| is_checked) {
        Some(text) => Err(HttpAnswer::text(421, text)),
        None if request.has_origin && !reads(request) => {
            Err(HttpAnswer::text(403, "requests with an Origin header can only read\n"))
        }
        None => Ok(()),
    }
}

fn check_rate(rate: &LoginRate) -> Result<(), HttpAnswer> {
    rate.delay_seconds().map_or(Ok(()), |seconds| {
        let text = format!("too many failed logins from this address: try again in {seconds} s\n");
        Err(HttpAnswer::text(429, text))
    })
}

/// Logs a refusal, within a rate, or begins the entry of an allowed change.
pub(crate) fn audited(
    shard: &rt::Shard,
    network: &net::Network,
    request: &HttpRequest,
    verdict: Result<String, Refused>,
) -> Result<Option<audit::Entry>, HttpAnswer> {
    let HttpRequest { method, path, query, peer, token, body, .. } = request;
    if reads(request) && !verdict.as_ref().is_err_and(|it| [401, 403].contains(&it.answer.status)) {
        return verdict.map(|_| None).map_err(|it| it.answer);
    }
    let what =
        format!("HTTP {method:.20} {path:.200}?{query} {:.200}", String::from_utf8_lossy(body));
    let what = what.trim_end_matches([' ', '?']);
    let event = || Event::new(format!("HTTP {method}")).on("route", path);
    let Refused { principal, answer: refusal } = match verdict {
        Ok(principal) => {
            let parameters = || json!({ "parameters": parameters::of(request).ok() });
            let entry = audit::Entry::new(*peer, &principal, format!("{what:?}"));
            return Ok(Some(entry.describing(|| event().with(parameters()))));
        }
        Err(refusal) => refusal,
    };
    let reason = match String::from_utf8_lossy(&refusal.body) {
        text if text != TOKEN_MISSING => text,
        _ if token.is_some() => "the admin token is wrong".into(),
        _ => "it has no admin token".into(),
    };
    let reason = reason.trim_end();
    network.stats.denials.update(|count| count + 1);
    events::record(Kind::Denial, || Event {
        principal,
        ..event().from(*peer).with(json!({ "reason": reason }))
    });
    if network.refusal_lines.allows(shard.now()) {
        tracing::warn!(target: "audit", %peer, "{what:?} is refused: {reason:.300}");
    }
    Err(refusal)
}

/// Ends the entry of a change. A request that was not understood has changed nothing.
pub(crate) fn settled(entry: Option<audit::Entry>, answer: HttpAnswer) -> HttpAnswer {
    match entry {
        Some(entry) if [400, 404, 405].contains(&answer.status) => entry.discard(),
        Some(entry) if answer.status < 300 => entry.confirm(),
        unconfirmed => drop(unconfirmed),
    }
    answer
}
