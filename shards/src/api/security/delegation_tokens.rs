//! CreateDelegationToken (key 38), versions 1 to 3, Renew and Expire (39, 40), versions 1 and 2,
//! Describe (41), versions 1 to 3. KIP-48, KIP-373 (tokens for other users).
//!
//! Anonymous clients, and clients that have logged in with a token, may use none of them. Expired
//! tokens are removed when the next one is created. Departures: the times are Kafka's defaults and
//! cannot be configured, and the tokens of one requester are limited.

use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenResponse, RenewDelegationTokenResponse,
};
use metadata::access::{Change, Operation, Resource, Token};
use net::audit::{self, json, Event, Kind};
use net::{ApiKey, ErrorCode, Request, RequestKind, Response, ResponseKind, StrBytes};
use security::sasl::{Credential, Hash, TokenHmac};
use security::Secret;

use super::{carry_out, newest_image};
use crate::api::authorization::Caller;
use crate::api::names::text;
use crate::shard::Broker;

const VALID_MS: i64 = 24 * 3600 * 1000;
const LIFETIME_MAX_MS: i64 = 7 * VALID_MS;
/// Tokens need no ACL, and every node keeps all of them in memory.
const TOKENS_OF_REQUESTER_MAX: usize = 1000;
const CHANGE_PAUSE: std::time::Duration = std::time::Duration::from_millis(20);
const RENEWERS_MAX_BYTES: usize = 4096;
const USER: StrBytes = StrBytes::from_static_str("User");

pub(crate) fn is_served(api: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        api,
        CreateDelegationToken
            | RenewDelegationToken
            | ExpireDelegationToken
            | DescribeDelegationToken
    )
}

/// Handles a request of an authenticated client.
pub(crate) async fn handle(broker: Broker, request: Request, body: RequestKind) -> Response {
    let result = match &broker.options().security.delegation_key {
        _ if request.context.has_delegation_token.get() => {
            Err(ErrorCode::DelegationTokenRequestNotAllowed)
        }
        None => Err(ErrorCode::DelegationTokenAuthDisabled),
        Some(key) => {
            if request.api_key != ApiKey::DescribeDelegationToken {
                wait_for_turn(&broker).await;
            }
            let (user, now_ms) = (request.context.user(), broker.shard().wall_ms());
            Asked { broker: &broker, request: &request, key, user, now_ms }.respond(&body).await
        }
    };
    if let Err(code) = result {
        note_denial(&broker, &request, &body, code);
    }
    Response::Message(result.unwrap_or_else(|code| refusal(&body, code)))
}

/// The table of authorization leaves these APIs to their handlers, which must therefore log denials.
fn note_denial(broker: &Broker, request: &Request, body: &RequestKind, code: ErrorCode) {
    let reason = match code {
        ErrorCode::DelegationTokenAuthorizationFailed => "no ACL allows CreateTokens for its owner",
        ErrorCode::DelegationTokenOwnerMismatch => "the user neither owns nor renews the token",
        ErrorCode::DelegationTokenRequestNotAllowed => {
            "the session has logged in with a delegation token, or has groups from an OAuth token"
        }
        _ => return,
    };
    let (api, context, network) = (request.api_key, &request.context, broker.network());
    network.stats.denials.update(|count| count + 1);
    audit::record(Kind::Denial, || {
        let details = json!({ "api": format!("{api:?}"), "reason": reason });
        let event = Event::new(format!("{api:?}")).by(context).with(details);
        let RequestKind::CreateDelegationToken(asked) = body else { return event };
        let named = asked.owner_principal_name.as_deref().filter(|name| !name.is_empty());
        event.on("user", named.unwrap_or(context.user()))
    });
    if network.denial_lines.allows(broker.shard().now()) {
        let principal = context.principal();
        tracing::info!(target: "audit", peer = %context.peer, "{principal:?} is denied {api:?}: {reason}");
    }
}

/// Every user may change tokens, and each change is an entry of `__meta`. So a shard spaces them out.
async fn wait_for_turn(broker: &Broker) {
    let _turn = broker.network().token_changes.acquire(1).await;
    broker.shard().sleep(CHANGE_PAUSE).await;
}

pub(crate) fn refusal(body: &RequestKind, error: ErrorCode) -> ResponseKind {
    let code = error.code();
    match body {
        RequestKind::CreateDelegationToken(_) => {
            CreateDelegationTokenResponse::default().with_error_code(code).into()
        }
        RequestKind::RenewDelegationToken(_) => RenewDelegationTokenResponse::default()
            .with_error_code(code)
            .with_expiry_timestamp_ms(-1)
            .into(),
        RequestKind::ExpireDelegationToken(_) => {
            ExpireDelegationTokenResponse::default().with_error_code(code).into()
        }
        _ => DescribeDelegationTokenResponse::default().with_error_code(code).into(),
    }
}

struct Asked<'a> {
    broker: &'a Broker,
    request: &'a Request,
    key: &'a Secret,
    user: &'a str,
    now_ms: i64,
}

impl Asked<'_> {
    async fn respond(&self, body: &RequestKind) -> Result<ResponseKind, ErrorCode> {
        Ok(match body {
            RequestKind::CreateDelegationToken(q) => self.create(q).await?.into(),
            RequestKind::DescribeDelegationToken(q) => self.describe(q).into(),
            RequestKind::RenewDelegationToken(q) => {
                let end_ms = self.expire_in(&q.hmac, at_most(q.renew_period_ms, VALID_MS)).await?;
                RenewDelegationTokenResponse::default().with_expiry_timestamp_ms(end_ms).into()
            }
            RequestKind::ExpireDelegationToken(q) => {
                let end_ms = self.expire_in(&q.hmac, q.expiry_time_period_ms.max(0)).await?;
                ExpireDelegationTokenResponse::default().with_expiry_timestamp_ms(end_ms).into()
            }
            _ => return Err(ErrorCode::InvalidRequest),
        })
    }

    async fn create(
        &self,
        request: &CreateDelegationTokenRequest,
    ) -> Result<CreateDelegationTokenResponse, ErrorCode> {
        let owner = self.check(request)?;
        let shard = self.broker.shard();
        let id = uuid::Uuid::from_bytes(shard.entropy()).simple().to_string();
        let hmac = TokenHmac::new(self.key, &id);
        let (password, entropy) = (hmac.password(), shard.entropy());
        let turn = self.broker.network().password_checks.acquire(1).await;
        let derive =
            move || Hash::ALL.map(|hash| Credential::of_password(hash, &password, entropy));
        let credentials =
            shard.blocking(derive).await.map_err(|_| ErrorCode::UnknownServerError)?;
        drop(turn);
        let max_ms = self.now_ms + at_most(request.max_lifetime_ms, LIFETIME_MAX_MS);
        let expires_ms = max_ms.min(self.now_ms + VALID_MS);
        let token = Token {
            owner: owner.clone(),
            requester: self.user.to_owned(),
            renewers: request.renewers.iter().map(|it| it.principal_name.to_string()).collect(),
            issued_ms: self.now_ms,
            expires_ms,
            max_ms,
            fingerprint: hmac.fingerprint(),
            credentials: credentials.into(),
        };
        self.submit(Change::AddToken(id.clone(), token.into())).await?;
        let mut response = CreateDelegationTokenResponse::default();
        if self.request.version >= 3 {
            response.token_requester_principal_type = USER;
            response.token_requester_principal_name = text(self.user);
        }
        Ok(response
            .with_principal_type(USER)
            .with_principal_name(owner.into())
            .with_issue_timestamp_ms(self.now_ms)
            .with_expiry_timestamp_ms(expires_ms)
            .with_max_timestamp_ms(max_ms)
            .with_token_id(id.into())
            .with_hmac(hmac.0.into()))
    }

    /// Returns the owner of the new token.
    fn check(&self, request: &CreateDelegationTokenRequest) -> Result<String, ErrorCode> {
        let named = request.owner_principal_name.as_deref().filter(|name| !name.is_empty());
        let owner = named.unwrap_or(self.user);
        if owner != self.user
            && !self.has(Operation::CreateTokens, Resource::User, &format!("User:{owner}"))
        {
            return Err(ErrorCode::DelegationTokenAuthorizationFailed);
        }
        // A session with the token would lack these groups, and so escape a Deny for them.
        if self.broker.image().policy().matches_groups && !self.request.context.groups().is_empty()
        {
            return Err(ErrorCode::DelegationTokenRequestNotAllowed);
        }
        let renewers = || request.renewers.iter();
        if renewers().any(|it| it.principal_type != USER)
            || (named.is_some() && request.owner_principal_type != Some(USER))
        {
            return Err(ErrorCode::InvalidPrincipalType);
        }
        let image = self.broker.image();
        let live = image.access().tokens.values().filter(|it| it.expires_ms > self.now_ms);
        let renewers_bytes: usize =
            renewers().map(|it| it.principal_name.len() + size_of::<String>()).sum();
        if live.filter(|it| it.requester == self.user).count() >= TOKENS_OF_REQUESTER_MAX
            || renewers_bytes > RENEWERS_MAX_BYTES
        {
            return Err(ErrorCode::PolicyViolation);
        }
        Ok(owner.to_owned())
    }

    /// Returns the new time of expiry. A period of zero removes the token.
    async fn expire_in(&self, hmac: &[u8], period_ms: i64) -> Result<i64, ErrorCode> {
        let image = newest_image(self.broker).await.map_err(|refusal| refusal.code)?;
        let fingerprint = TokenHmac(hmac.to_vec()).fingerprint();
        let found = image.access().tokens.iter().find(|(_, it)| it.fingerprint == fingerprint);
        let (id, token) = found.ok_or(ErrorCode::DelegationTokenNotFound)?;
        if !token.is_managed_by(self.user) {
            return Err(ErrorCode::DelegationTokenOwnerMismatch);
        }
        if period_ms > 0 && token.expires_ms <= self.now_ms {
            return Err(ErrorCode::DelegationTokenExpired);
        }
        let end_ms = self.now_ms.saturating_add(period_ms).min(token.max_ms);
        self.submit(Change::ExpireToken(id.clone(), (period_ms > 0).then_some(end_ms))).await?;
        Ok(end_ms)
    }

    fn describe(
        &self,
        request: &DescribeDelegationTokenRequest,
    ) -> DescribeDelegationTokenResponse {
        let image = self.broker.image();
        let visible = image.access().tokens.iter().filter(|(id, token)| {
            token.is_managed_by(self.user)
                || self.has(Operation::Describe, Resource::DelegationToken, id)
                || self.has(
                    Operation::DescribeTokens,
                    Resource::User,
                    &format!("User:{}", token.owner),
                )
        });
        let owners: Option<std::collections::BTreeSet<&str>> =
            request.owners.as_ref().map(|all| all.iter().map(|it| &*it.principal_name).collect());
        let wanted = visible.filter(|(_, token)| {
            owners.as_ref().is_none_or(|all| token.managers().any(|it| all.contains(it)))
        });
        let tokens = wanted.map(|(id, token)| {
            let renewer = || DescribedDelegationTokenRenewer::default().with_principal_type(USER);
            let mut shown = DescribedDelegationToken::default();
            if self.request.version >= 3 {
                shown.token_requester_principal_type = USER;
                shown.token_requester_principal_name = text(&token.requester);
            }
            shown
                .with_principal_type(USER)
                .with_principal_name(text(&token.owner))
                .with_issue_timestamp(token.issued_ms)
                .with_expiry_timestamp(token.expires_ms)
                .with_max_timestamp(token.max_ms)
                .with_token_id(text(id))
                .with_hmac(TokenHmac::new(self.key, id).0.into())
                .with_renewers(
                    token
                        .renewers
                        .iter()
                        .map(|it| renewer().with_principal_name(text(it)))
                        .collect(),
                )
        });
        DescribeDelegationTokenResponse::default().with_tokens(tokens.collect())
    }

    fn has(&self, operation: Operation, resource: Resource, name: &str) -> bool {
        Caller::of(self.broker, self.request)
            .is_none_or(|caller| caller.has(operation, resource, name))
    }

    async fn submit(&self, change: Change) -> Result<(), ErrorCode> {
        let mut items = [Ok(vec![change])];
        carry_out(self.broker, &self.request.context, &mut items).await;
        items[0].as_ref().map(drop).map_err(|refusal| refusal.code)
    }
}

/// Zero and negative times ask for the maximum.
fn at_most(asked_ms: i64, max_ms: i64) -> i64 {
    if asked_ms > 0 {
        asked_ms.min(max_ms)
    } else {
        max_ms
    }
}
