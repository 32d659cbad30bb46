//! Reads and changes the SCRAM credentials of a cluster (KIP-554).
//!
//! A request may change only one credential of a user, so each mechanism takes a request of its own.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use net::ErrorCode;
use security::sasl::{Hash, Mechanism};
use security::Secret;

use super::password::random_text;
use crate::cli::client::connect::{checked, no_answer, text, Session};
use crate::failure::Failure;

/// The iterations of each credential of a user.
pub type Credentials = BTreeMap<Hash, i32>;

pub fn mechanism_name(hash: Hash) -> &'static str {
    Mechanism::Scram(hash).name()
}

/// Those of the named users that exist, or all users if none is named.
pub async fn describe(
    session: &mut Session,
    names: &[String],
) -> Result<BTreeMap<String, Credentials>, Failure> {
    let named = names.iter().map(|name| UserName::default().with_name(text(name)));
    let request = DescribeUserScramCredentialsRequest::default()
        .with_users((!names.is_empty()).then(|| named.collect()));
    let answer = session.any(&request, 0).await?;
    let what = "the users cannot be read";
    checked(what, answer.error_code, answer.error_message.as_ref())?;
    let mut users = BTreeMap::new();
    for user in answer.results {
        if user.error_code == ErrorCode::ResourceNotFound.code() {
            continue;
        }
        checked(what, user.error_code, user.error_message.as_ref())?;
        let infos = user.credential_infos.iter();
        let known = infos.filter_map(|it| Some((Hash::from_code(it.mechanism)?, it.iterations)));
        users.insert(user.user.to_string(), known.collect());
    }
    Ok(users)
}

/// The same before a change. A node that lags behind would not know a new user, whose password
/// `create` would then replace; an empty change makes the node catch up.
pub async fn describe_newest(
    session: &mut Session,
    names: &[String],
) -> Result<BTreeMap<String, Credentials>, Failure> {
    session.any(&AlterUserScramCredentialsRequest::default(), 0).await?;
    describe(session, names).await
}

pub async fn set(
    session: &mut Session,
    user: &str,
    hash: Hash,
    iterations: i32,
    password: &Secret,
) -> Result<(), Failure> {
    let salt = random_text(session.shard()).into_bytes();
    let salted = hash.salted_password(password, &salt, iterations.unsigned_abs());
    let credential = ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(hash as i8)
        .with_iterations(iterations)
        .with_salt(salt.into())
        .with_salted_password(salted.into());
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]);
    let what = format!("the password of user `{user}` for {} was not set", mechanism_name(hash));
    alter(session, &request, &what).await
}

pub async fn remove(session: &mut Session, user: &str, hash: Hash) -> Result<(), Failure> {
    let credential =
        ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(hash as i8);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![credential]);
    let what = format!("{} of user `{user}` was not deleted", mechanism_name(hash));
    alter(session, &request, &what).await
}

async fn alter(
    session: &mut Session,
    request: &AlterUserScramCredentialsRequest,
    what: &str,
) -> Result<(), Failure> {
    let answer = session.any(request, 0).await?;
    let result = answer.results.first().ok_or_else(|| no_answer(what))?;
    checked(what, result.error_code, result.error_message.as_ref())
}
