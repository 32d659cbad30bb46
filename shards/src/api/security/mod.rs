//! The APIs that administer users, ACLs, quotas and delegation tokens. Every change is logged.

pub mod acls;
pub(crate) mod delegation_tokens;
pub mod quotas;
pub mod sasl;
pub mod users;

use std::sync::Arc;

use metadata::access::Change;
use metadata::{Command, Image};
use net::{ConnectionContext, RequestKind, ResponseKind, StrBytes};

use super::admin::{Admin, SUBMIT_TIMEOUT};
use super::errors::Refusal;
use crate::api::audit::Origin;
use crate::shard::audit::{self, access};

/// Handles a request for users, ACLs or quotas; none if it is another one.
pub(crate) async fn respond<A: Admin>(
    admin: &A,
    context: &ConnectionContext,
    body: &RequestKind,
) -> Option<ResponseKind> {
    use RequestKind as Q;
    Some(match body {
        Q::SaslHandshake(_) => sasl::handshake().into(),
        Q::SaslAuthenticate(_) => sasl::authenticate().into(),
        Q::DescribeAcls(q) => acls::describe(admin, q).await.into(),
        Q::CreateAcls(q) => acls::create(admin, context, q).await.into(),
        Q::DeleteAcls(q) => acls::delete(admin, context, q).await.into(),
        Q::DescribeClientQuotas(q) => quotas::describe(&admin.image(), q).into(),
        Q::AlterClientQuotas(q) => quotas::alter(admin, context, q).await.into(),
        Q::DescribeUserScramCredentials(q) => {
            users::with_guards(admin, users::describe(&admin.image(), q)).into()
        }
        Q::AlterUserScramCredentials(q) => users::alter(admin, context, q).await.into(),
        // Only anonymous clients get here with these.
        Q::CreateDelegationToken(_)
        | Q::RenewDelegationToken(_)
        | Q::ExpireDelegationToken(_)
        | Q::DescribeDelegationToken(_) => {
            delegation_tokens::refusal(body, net::ErrorCode::DelegationTokenRequestNotAllowed)
        }
        _ => return None,
    })
}

/// What one item of a request changes, or why it is refused.
type Planned = Result<Vec<Change>, Refusal>;

/// Carries out all valid items with one command. If that fails, they become its refusal.
async fn carry_out<A: Admin>(admin: &A, context: &ConnectionContext, items: &mut [Planned]) {
    let mut changes: Vec<_> = items.iter().flatten().flatten().cloned().collect();
    if changes.is_empty() {
        return;
    }
    let entries =
        Vec::from_iter(changes.iter().map(|it| {
            audit::Entry::of(context, access::text(it)).describing(|| access::event(it))
        }));
    let adds_user = changes.iter().any(|change| matches!(change, Change::SetCredential(..)));
    if adds_user && admin.image().access().decoy_key.is_none() {
        changes.push(Change::SetDecoyKey(admin.entropy()));
    }
    let outcome =
        admin.submit(Origin::Request, Command::ChangeAccess { changes }, SUBMIT_TIMEOUT).await;
    let code = outcome.as_ref().err().map_or(0, |error| Refusal::from(error.clone()).code.code());
    entries.into_iter().for_each(|entry| entry.settle(code));
    if let Err(error) = outcome {
        items
            .iter_mut()
            .filter(|item| item.is_ok())
            .for_each(|item| *item = Err(error.clone().into()));
    }
}

/// An image with everything that any node has confirmed: a removal must not miss what was just added.
/// It costs an empty entry of `__meta`.
async fn newest_image<A: Admin>(admin: &A) -> Result<Arc<Image>, Refusal> {
    admin
        .submit(Origin::Request, Command::ChangeAccess { changes: Vec::new() }, SUBMIT_TIMEOUT)
        .await?;
    Ok(admin.image())
}

fn code_and_message<T>(item: &Result<T, Refusal>) -> (i16, Option<StrBytes>) {
    item.as_ref().err().map_or((0, None), |refusal| (refusal.code.code(), refusal.text()))
}

fn invalid(message: impl Into<String>) -> Refusal {
    Refusal::new(net::ErrorCode::InvalidRequest, message)
}
