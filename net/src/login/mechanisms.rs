//! Takes the tokens of each SASL mechanism, and begins the session of a client that has proved who it is.
//!
//! The limit on failed logins is asked right before a password is checked, and told right after. So
//! many connections cannot all pass it before the first failure counts. Beyond the limit, a login waits.

use std::time::Duration;

use security::sasl::kerberos::{self, Progress};
use security::sasl::{Issuer, Mechanism, PlainLogin, Refused, ScramServer, Stored, Turn};

use super::{nonce, shortened, Login, Session, Step, LOGGED_MAX_CHARS};
use crate::audit::{self, json, Event, Kind};

/// Why a login has failed. The client is told the text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("Authentication failed with SASL mechanism GSSAPI: {}", .0.advice)]
    Kerberos(#[from] kerberos::Failure),
    /// The connection closes without a response, because clients give up after a refusal.
    #[error("its address has too many failed logins, so its password is not checked")]
    Limited,
}

impl Login {
    /// None if it is logged already.
    pub(super) fn reason_for_log(&self, failure: &Failure) -> Option<String> {
        match failure {
            Failure::Refused(Refused::BearerToken) => None,
            Failure::Refused(Refused::Credentials(_) | Refused::Password) => {
                Some(format!("{failure} ({})", self.cause_of_mismatch()))
            }
            Failure::Kerberos(failure) => Some(format!("{:.600}", failure.to_string())),
            other => Some(other.to_string()),
        }
    }

    /// What the client of PLAIN or SCRAM is not told, because it would learn which users exist.
    fn cause_of_mismatch(&self) -> &'static str {
        let (users, name) = (&self.sasl.users, &self.claimed);
        let is_user = users.newest_credential(name).is_some();
        let has_credential = match Mechanism::named(self.mechanism) {
            Some(Mechanism::Scram(hash)) => {
                users.credential(name, hash).is_some() || users.delegation(name, hash).is_some()
            }
            _ => is_user,
        };
        match name.chars().count() {
            0 => "its first message is malformed or too long, or asks for channel binding",
            LOGGED_MAX_CHARS.. => "the name or the password is wrong",
            _ if has_credential => "the password is wrong",
            _ if is_user => "the user has no credential for this mechanism",
            _ => "there is no such user, and no such delegation token is valid",
        }
    }

    pub(super) async fn advance(&mut self, token: &[u8]) -> Result<Vec<u8>, Failure> {
        let users = self.sasl.users.clone();
        match std::mem::replace(&mut self.step, Step::Failed) {
            Step::FirstToken(Mechanism::Plain) => {
                let name = PlainLogin::parse(token, &*users)?.user;
                self.claimed = shortened(&name);
                // The password can change while the login waits for its turn, and while it is hashed.
                let checking = async || {
                    let login = PlainLogin::parse(token, &*users)?;
                    let checked = users.newest_credential(&name);
                    let verified = self.shard.blocking(move || login.verify()).await.ok();
                    let is_current = users.newest_credential(&name) == checked;
                    verified.filter(|_| is_current).unwrap_or(Err(Refused::Password))
                };
                let user =
                    self.within_limit(&name, Some(&self.network.password_checks), checking).await?;
                self.accept(user, None, Some(Stored::Password { user: name }))?;
                Ok(Vec::new())
            }
            Step::FirstToken(Mechanism::Scram(hash)) => {
                let (server, response) =
                    ScramServer::begin(hash, token, &*users, &nonce(&self.shard))?;
                self.claimed = shortened(&server.user);
                self.step = Step::Proof(Box::new(server));
                Ok(response.into())
            }
            Step::Proof(server) => {
                let name = server.user.clone();
                let (account, response) =
                    self.within_limit(&name, None, async || server.finish(token, &*users)).await?;
                let stored = match account.token_left {
                    Some(_) => Stored::Token { id: name },
                    None => Stored::Password { user: name },
                };
                self.accept(account.user, account.token_left, Some(stored))?;
                self.context.has_delegation_token.set(account.token_left.is_some());
                Ok(response.into())
            }
            Step::FirstToken(Mechanism::OauthBearer) => {
                Ok(self.take_bearer_token(token).await?.into())
            }
            Step::Kerberos(exchange) => match exchange.take(token.to_vec()).await? {
                Progress::Continue(exchange, response) => {
                    self.step = Step::Kerberos(exchange);
                    Ok(response)
                }
                Progress::User(user) => Ok(self.accept(user, None, None).map(|()| Vec::new())?),
            },
            Step::Confirmation => Err(Refused::BearerToken.into()),
            Step::Handshake | Step::Requests | Step::Failed => {
                Err(Refused::Missing("mechanism").into())
            }
        }
    }

    /// `thread` admits the checks that hash a password. A login does not hold it while it waits.
    async fn within_limit<T>(
        &self,
        name: &str,
        thread: Option<&rt::Semaphore>,
        check: impl AsyncFnOnce() -> Result<T, Refused>,
    ) -> Result<T, Failure> {
        let limit = |socket| Some((self.sasl.users.attempt(self.context.peer.ip(), name)?, socket));
        let mut limited: Option<(_, &rt::Stream)> = self.socket.as_ref().and_then(limit);
        let _permit = loop {
            let permit = match thread {
                Some(thread) => Some(thread.acquire(1).await),
                None => None,
            };
            let Some((attempt, socket)) = &mut limited else { break permit };
            let pause = match attempt.turn() {
                Turn::Now => break permit,
                Turn::AskAgain(pause) => pause,
                Turn::Never => return Err(Failure::Limited),
            };
            drop(permit);
            // A client that has left must not use up a turn.
            if let rt::Either::Left(()) = rt::either(socket.closed(), self.shard.sleep(pause)).await
            {
                return Err(Failure::Limited);
            }
        };
        let outcome = check().await;
        limited.inspect(|(attempt, _)| attempt.note(outcome.is_ok()));
        Ok(outcome?)
    }

    async fn take_bearer_token(&mut self, token: &[u8]) -> Result<String, Refused> {
        let sasl = self.sasl.clone();
        let issuer = sasl.issuer.as_ref().ok_or(Refused::Missing("issuer"))?;
        let verify = |now_ms| issuer.verify(token, now_ms, sasl.users.groups_claim());
        let mut verified = verify(self.shard.wall_ms());
        if verified.as_ref().is_err_and(|reason| reason == Issuer::UNKNOWN_KEY) {
            // Java's clients do not try again after a refusal.
            (sasl.refresh_keys)().await;
            verified = verify(self.shard.wall_ms());
        }
        match verified {
            Ok((user, left, groups)) => {
                if let Some(claim) = sasl.users.groups_claim().filter(|_| groups.is_none()) {
                    warn_of_missing_claim(&user, claim);
                }
                self.accept(user, Some(left), None)?;
                self.context.set_groups(&groups.unwrap_or_default());
                Ok(String::new())
            }
            Err(reason) => {
                // Logged now, because the client may leave without a confirmation.
                self.fail(&format!("{reason:.600}").escape_debug().to_string());
                self.step = Step::Confirmation;
                Ok(Refused::BearerToken.to_string())
            }
        }
    }

    /// `left` is the time for which the client's token is valid.
    fn accept(
        &mut self,
        user: String,
        left: Option<Duration>,
        stored: Option<Stored>,
    ) -> Result<(), Refused> {
        if let Some(session) = self.session.as_ref().filter(|session| session.user != user) {
            return Err(Refused::OtherUser { from: session.user.clone(), to: user });
        }
        let (context, mechanism) = (&self.context, self.mechanism);
        tracing::debug!(target: "audit", peer = %context.peer, user, "logged in with {mechanism}");
        context.set_user(&user);
        let (began, is_renewed) = (self.shard.now(), self.session.is_some());
        audit::record(Kind::Login, || {
            let details = json!({
                "listener": &*context.listener,
                "renewal": is_renewed,
                "delegation_token": matches!(stored, Some(Stored::Token { .. })),
            });
            Event::new(mechanism).by(context).with(details)
        });
        let lifetime = self.sasl.session_max.into_iter().chain(left).min();
        context.session_end.set(lifetime.map(|lifetime| began + lifetime));
        self.resume(Session { user, mechanism, stored, began, lifetime, is_renewed });
        Ok(())
    }
}

/// Only once, because issuers leave the claim out for a user without groups. A mistyped name looks the same.
fn warn_of_missing_claim(user: &str, claim: &str) {
    static WARNED: std::sync::Once = std::sync::Once::new();
    WARNED.call_once(|| {
        tracing::warn!(
            user = shortened(user),
            "a token has no claim `{claim}`, so no ACL for a group applies to it; if its user has groups, \
             correct sasl_oauthbearer_groups_claim_name"
        )
    });
}
