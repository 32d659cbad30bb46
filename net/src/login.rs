//! The SASL state of one connection: SaslHandshake (key 17) and SaslAuthenticate (key 36). KIP-43,
//! KIP-152, KIP-368 (re-authentication).
//!
//! The connection asks [`Login::admit`] before it decodes a request, and has SASL requests handled
//! here before it reads the next frame. Until a login succeeds, only one ApiVersions request reaches
//! the broker. Departure: during an exchange, a request of any API but these three closes the
//! connection without a response, because it is not decoded.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
};
use security::sasl::{kerberos, Mechanism, ScramServer, Stored};

use crate::audit::{self, json, Event, Kind};
use crate::frames::Ended;
use crate::listener::Sasl;
use crate::stats::add;
use crate::{ApiKey, ConnectionContext, ErrorCode, Network, RequestKind, ResponseKind, StrBytes};

mod mechanisms;

use mechanisms::Failure;

/// Slows down the guessing of passwords.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// The shortest time between two renewals of a session.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
const LOGGED_MAX_CHARS: usize = 100;
const INTERRUPTED: &str = "it has sent another request during the SASL exchange";

pub(crate) struct Login {
    shard: rt::Shard,
    network: Network,
    context: Rc<ConnectionContext>,
    /// None over HTTP, which limits failed logins and ends sessions by itself.
    socket: Option<rt::Stream>,
    sasl: Rc<Sasl>,
    step: Step,
    /// Before the login, two are allowed: the first one may have an unknown version.
    version_requests: u8,
    /// After version 0 of the handshake, tokens are frames without a header.
    has_bare_tokens: bool,
    /// The name that the client has claimed, for the log.
    claimed: String,
    /// The name of the mechanism of the last handshake.
    mechanism: &'static str,
    session: Option<Session>,
}

/// What the broker waits for.
enum Step {
    Handshake,
    FirstToken(Mechanism),
    Proof(Box<ScramServer>),
    Kerberos(Box<kerberos::Exchange>),
    /// The client must confirm that its bearer token was refused.
    Confirmation,
    Requests,
    Failed,
}

#[derive(Clone, Debug)]
pub(crate) struct Session {
    user: String,
    mechanism: &'static str,
    stored: Option<Stored>,
    began: rt::Instant,
    lifetime: Option<Duration>,
    is_renewed: bool,
}

impl Login {
    pub(crate) fn new(
        shard: &rt::Shard,
        network: &Network,
        (context, socket): (&Rc<ConnectionContext>, Option<rt::Stream>),
        sasl: Rc<Sasl>,
    ) -> Login {
        Login {
            shard: shard.clone(),
            network: network.clone(),
            context: context.clone(),
            socket,
            sasl,
            step: Step::Handshake,
            version_requests: 0,
            has_bare_tokens: false,
            claimed: String::new(),
            mechanism: "SASL",
            session: None,
        }
    }

    /// What a connection that moves takes with it.
    pub(crate) fn session(&self) -> Option<Session> {
        self.session.clone()
    }

    /// Continues a session that has just begun, or has begun on another shard.
    pub(crate) fn resume(&mut self, session: Session) {
        self.claimed = shortened(&session.user);
        self.mechanism = session.mechanism;
        if let Some((stored, socket)) = session.stored.clone().zip(self.socket.as_ref()) {
            // It may have been deleted while the connection was moving, or its password was checked.
            if self.sasl.users.has_ended(&stored) {
                self.context.session_end.set(Some(self.shard.now()));
            }
            self.network.logins.add(stored, &self.context, socket);
        }
        (self.step, self.session) = (Step::Requests, Some(session));
    }

    pub(crate) fn is_authenticated(&self) -> bool {
        matches!(self.step, Step::Requests)
    }

    /// The connection must be closed after the last response.
    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.step, Step::Failed)
    }

    pub(crate) fn expects_bare_token(&self) -> bool {
        self.has_bare_tokens && !self.is_authenticated()
    }

    /// Kafka sends no frame after the last token of GSSAPI, and clients would take one for a response.
    pub(crate) fn responds_to_bare_token(&self) -> bool {
        !(self.is_authenticated() && self.mechanism == kerberos::MECHANISM)
    }

    /// Logs why the connection ends before or during an exchange.
    pub(crate) fn note_end(&mut self, ended: &Ended) {
        match ended {
            _ if matches!(self.step, Step::Handshake) => {
                self.step = Step::Failed;
                // Load balancers connect to check the port, and say nothing.
                let is_reported = match ended {
                    Ended::Eof | Ended::CutFrame | Ended::Io(_) => false,
                    Ended::Stopped(_) | Ended::Idle => self.version_requests > 0,
                    _ => true,
                };
                if is_reported && self.network.refusal_lines.allows(self.shard.now()) {
                    let ConnectionContext { peer, listener, .. } = &*self.context;
                    tracing::warn!(target: "audit", %peer, "a connection to {listener} has ended before its login: {ended}");
                }
            }
            // After a refused bearer token, the reason is logged already.
            _ if !self.is_exchanging() || matches!(self.step, Step::Confirmation) => {}
            Ended::BadLength(bytes @ 1..) => self.fail(&format!(
                "its token of {bytes} bytes is too long; it may list too many groups"
            )),
            _ => self.fail(&format!("the SASL exchange has not been completed: {ended}")),
        }
    }

    /// Fails with the reason if the connection must be closed because of such a request.
    pub(crate) fn admit(&mut self, api: ApiKey) -> Result<(), &'static str> {
        let reason = match (&self.step, api) {
            (Step::Handshake | Step::Requests, ApiKey::SaslHandshake) => return Ok(()),
            (Step::Requests, _) => return self.check_session(),
            (Step::Handshake, ApiKey::ApiVersions) if self.version_requests < 2 => {
                self.version_requests = 2;
                return Ok(());
            }
            (Step::Handshake, _) => "the client does not authenticate; configure SASL for it",
            (_, ApiKey::SaslAuthenticate | ApiKey::SaslHandshake | ApiKey::ApiVersions) => {
                return Ok(())
            }
            _ => INTERRUPTED,
        };
        self.fail(reason);
        Err(reason)
    }

    /// Fails with the reason if the client has logged in, and its session has expired.
    pub(crate) fn check_session(&mut self) -> Result<(), &'static str> {
        let end = self.context.session_end.get().filter(|_| self.is_authenticated());
        if end.is_none_or(|end| self.shard.now() < end) {
            return Ok(());
        }
        let stored = self.session.as_ref().and_then(|session| session.stored.as_ref());
        let reason = match stored.is_some_and(|stored| self.sasl.users.has_ended(stored)) {
            true => "its user or delegation token has been deleted",
            false => "its session has expired, and it has not authenticated again",
        };
        self.fail(reason);
        Err(reason)
    }

    /// As [`Login::admit`], for an ApiVersions request of an unknown version.
    pub(crate) fn admit_unknown_version(&mut self) -> Result<(), &'static str> {
        if self.is_exchanging() {
            self.fail(INTERRUPTED);
            return Err(INTERRUPTED);
        }
        let before = self.version_requests;
        self.admit(ApiKey::ApiVersions)?;
        self.version_requests = before.saturating_add(1);
        Ok(())
    }

    /// Responds to an admitted request whose turn has come, unless it is for the broker. Fails like
    /// [`Login::admit`]: the session may have expired while the request waited.
    pub(crate) async fn respond(
        &mut self,
        body: &RequestKind,
        version: i16,
    ) -> Result<Option<Box<ResponseKind>>, &'static str> {
        let response: ResponseKind = match body {
            RequestKind::SaslHandshake(request) => {
                let code = self.handshake(&request.mechanism, version).code();
                let names = self.sasl.mechanisms.iter().map(|it| it.name());
                let names = names.chain(self.kerberos().map(|_| kerberos::MECHANISM));
                let names = names.map(StrBytes::from_static_str);
                let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
                response.with_error_code(code).into()
            }
            RequestKind::SaslAuthenticate(request) if !self.is_authenticated() => {
                let response = SaslAuthenticateResponse::default();
                ResponseKind::from(match Box::pin(self.exchange(&request.auth_bytes)).await {
                    Ok(token) => {
                        response.with_auth_bytes(token).with_session_lifetime_ms(self.lifetime_ms())
                    }
                    Err(Failure::Limited) => return Err("its address has too many failed logins"),
                    Err(refused) => response
                        .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
                        .with_error_message(Some(refused.to_string().into())),
                })
            }
            RequestKind::ApiVersions(_) if self.is_exchanging() => {
                self.fail(INTERRUPTED);
                let code = ErrorCode::IllegalSaslState.code();
                ApiVersionsResponse::default().with_error_code(code).into()
            }
            _ => return self.check_session().map(|()| None),
        };
        Ok(Some(Box::new(response)))
    }

    /// Takes a token of the client, and returns that of the broker.
    pub(crate) async fn exchange(&mut self, token: &[u8]) -> Result<Bytes, Failure> {
        let outcome = self.advance(token).await;
        if let Err(failure) = &outcome {
            if let Some(reason) = self.reason_for_log(failure) {
                self.fail(&reason.escape_debug().to_string());
            }
            self.shard.sleep(FAILURE_DELAY).await;
        }
        outcome.map(Bytes::from)
    }

    fn kerberos(&self) -> Option<std::sync::Arc<kerberos::Service>> {
        self.sasl.users.kerberos(&self.context.listener)
    }

    fn handshake(&mut self, name: &str, version: i16) -> ErrorCode {
        if self.is_exchanging() {
            self.fail(INTERRUPTED);
            return ErrorCode::IllegalSaslState;
        }
        if let Some(session) = &self.session {
            let is_early = session.is_renewed && self.shard.now() < session.began + RENEWAL_PAUSE;
            let refusals = [
                (session.lifetime.is_none(), "it renews a session that has no end"),
                (is_early, "it renews its session twice within a second"),
                (version == 0, "it renews its session with version 0 of the handshake"),
            ];
            if let Some((_, reason)) = refusals.iter().find(|it| it.0) {
                // The present session continues.
                self.report(reason);
                return ErrorCode::IllegalSaslState;
            }
        }
        let is_enabled = |mechanism: &Mechanism| self.sasl.mechanisms.contains(mechanism);
        let usual =
            Mechanism::named(name).filter(is_enabled).map(|it| (it.name(), Step::FirstToken(it)));
        let of_kerberos = || {
            let service = self.kerberos().filter(|_| name == kerberos::MECHANISM)?;
            Some((kerberos::MECHANISM, Step::Kerberos(kerberos::Exchange::new(service))))
        };
        let Some((mechanism, step)) = usual.or_else(of_kerberos) else {
            self.fail(&format!(
                "it cannot use the mechanism {:?}; see sasl_enabled_mechanisms",
                shortened(name)
            ));
            return ErrorCode::UnsupportedSaslMechanism;
        };
        if self.session.as_ref().is_some_and(|session| session.mechanism != mechanism) {
            // As in Kafka, the handshake succeeds, and then the connection closes.
            self.fail("it cannot renew its session with another mechanism");
            return ErrorCode::None;
        }
        (self.step, self.mechanism, self.has_bare_tokens) = (step, mechanism, version == 0);
        ErrorCode::None
    }

    fn fail(&mut self, reason: &str) {
        self.step = Step::Failed;
        self.report(reason);
    }

    fn report(&self, reason: &str) {
        add(&self.network.stats.login_failures, 1);
        audit::record(Kind::FailedLogin, || {
            let ConnectionContext { peer, listener, .. } = &*self.context;
            let details =
                json!({ "listener": &**listener, "user": self.claimed, "reason": reason });
            Event::new(self.mechanism).from(*peer).with(details)
        });
        if self.network.refusal_lines.allows(self.shard.now()) {
            let ConnectionContext { peer, listener, .. } = &*self.context;
            tracing::warn!(target: "audit", %peer, user = self.claimed, "login on {listener} failed: {reason}");
        }
    }

    /// A Kerberos ticket can be as long as an OAuth token, since both may list groups.
    pub(crate) fn expects_bearer_token(&self) -> bool {
        matches!(self.step, Step::FirstToken(Mechanism::OauthBearer) | Step::Kerberos(_))
    }

    fn is_exchanging(&self) -> bool {
        matches!(
            self.step,
            Step::FirstToken(_) | Step::Proof(..) | Step::Kerberos(_) | Step::Confirmation
        )
    }

    /// Zero if there is no limit, and while the exchange goes on.
    fn lifetime_ms(&self) -> i64 {
        let session = self.session.as_ref().filter(|_| self.is_authenticated());
        session.and_then(|session| session.lifetime).map_or(0, |time| time.as_millis() as i64)
    }
}

impl Drop for Login {
    fn drop(&mut self) {
        self.note_end(&Ended::Stopped("it has taken too long, or the node stops"));
        if self.socket.is_some() {
            self.network.logins.remove(&self.context);
        }
    }
}

/// A whole login with PLAIN or OAUTHBEARER, for a client that has come over HTTP. If it succeeds,
/// `context` has the user. A failure is delayed, counted and logged as on a Kafka listener.
pub async fn log_in(
    shard: &rt::Shard,
    network: &Network,
    context: &Rc<ConnectionContext>,
    sasl: Rc<Sasl>,
    mechanism: Mechanism,
    token: &str,
) {
    let mut login = Login::new(shard, network, (context, None), sasl);
    (login.step, login.mechanism) = (Step::FirstToken(mechanism), mechanism.name());
    if login.exchange(token.as_bytes()).await.is_ok() && !login.is_authenticated() {
        shard.sleep(FAILURE_DELAY).await;
    }
}

/// Logs the attempt to log in on a listener without SASL, which the broker refuses.
#[inline]
pub(crate) fn note_unwanted(
    shard: &rt::Shard,
    network: &Network,
    context: &ConnectionContext,
    api: ApiKey,
) {
    if api == ApiKey::SaslHandshake && network.refusal_lines.allows(shard.now()) {
        let ConnectionContext { peer, listener, .. } = context;
        tracing::warn!(target: "audit", %peer, "login on {listener} failed: this listener has no SASL; check the client's port and security.protocol");
    }
}

pub(crate) fn nonce(shard: &rt::Shard) -> String {
    format!("{:032x}", u128::from_le_bytes(shard.entropy()))
}

/// As much of an unauthenticated client's text as is logged.
fn shortened(text: &str) -> String {
    text.chars().take(LOGGED_MAX_CHARS).collect()
}
