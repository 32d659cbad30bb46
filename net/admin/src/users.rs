//! Reads and changes the SCRAM credentials of a cluster (KIP-554).
//!
//! A request may change only one credential of a user, so each mechanism takes a request of its own.

use std::collections::BTreeMap;

use client::{checked, text, Cluster};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeLogDirsRequest, DescribeUserScramCredentialsRequest,
    MetadataRequest,
};
use net::ErrorCode;
use security::sasl::{Hash, Mechanism};
use security::Secret;

use crate::only;

/// The iterations of each credential of a user.
pub type Credentials = BTreeMap<Hash, i32>;

/// What a broker stores in place of a password.
pub struct Salted(ScramCredentialUpsertion, Hash);

impl Salted {
    /// Takes some milliseconds. The salt must be random.
    pub fn new(password: &Secret, hash: Hash, iterations: i32, salt: [u8; 16]) -> Salted {
        let salted = hash.salted_password(password, &salt, iterations.unsigned_abs());
        let credential = ScramCredentialUpsertion::default()
            .with_mechanism(hash as i8)
            .with_iterations(iterations)
            .with_salt(salt.to_vec().into())
            .with_salted_password(salted.into());
        Salted(credential, hash)
    }
}

pub fn mechanism_name(hash: Hash) -> &'static str {
    Mechanism::Scram(hash).name()
}

/// Those of the named users that exist, or all users if none is named.
pub async fn describe<C: Cluster>(
    cluster: &C,
    names: &[String],
) -> Result<BTreeMap<String, Credentials>, C::Error> {
    let named = names.iter().map(|name| UserName::default().with_name(text(name)));
    let request = DescribeUserScramCredentialsRequest::default()
        .with_users((!names.is_empty()).then(|| named.collect()));
    let response = cluster.request(None, request).await?;
    let what = "the users cannot be read";
    checked(what, response.error_code, response.error_message.as_ref())?;
    let mut users = BTreeMap::new();
    for user in response.results {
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
pub async fn describe_newest<C: Cluster>(
    cluster: &C,
    names: &[String],
) -> Result<BTreeMap<String, Credentials>, C::Error> {
    cluster.request(None, AlterUserScramCredentialsRequest::default()).await?;
    describe(cluster, names).await
}

/// The minimum number of characters in a password that the broker asks for.
pub async fn password_min_chars<C: Cluster>(cluster: &C, user: &str) -> Result<usize, C::Error> {
    let named = vec![UserName::default().with_name(text(user))];
    let request = DescribeUserScramCredentialsRequest::default().with_users(Some(named));
    let fields = cluster.request(None, request).await?.unknown_tagged_fields;
    Ok(fields.get(&net::PASSWORD_MIN_TAG).and_then(|it| it.first()).map_or(0, |it| (*it).into()))
}

/// Whether deleting these users would delete the last super user that has a password.
pub async fn are_last_super_users<C: Cluster>(
    cluster: &C,
    names: &[&str],
) -> Result<bool, C::Error> {
    let request = DescribeUserScramCredentialsRequest::default().with_users(None);
    let response = cluster.request(None, request).await?;
    checked("the users cannot be read", response.error_code, response.error_message.as_ref())?;
    let all = response.results.iter();
    let mut exempt =
        all.filter(|it| it.unknown_tagged_fields.contains_key(&net::SUPER_USER_TAG)).peekable();
    Ok(exempt.peek().is_some() && exempt.all(|it| names.contains(&it.user.as_str())))
}

/// Whether the broker is Chronik, which alone stores groups of users. It needs Describe on the cluster, as they do.
pub async fn stores_groups<C: Cluster>(cluster: &C) -> Result<bool, C::Error> {
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(client::RESERVE_TAG, Default::default());
    let response = cluster.request(None, request).await?;
    checked("the stored groups of users cannot be read", response.error_code, None)?;
    Ok(response.unknown_tagged_fields.contains_key(&client::RESERVE_TAG))
}

pub async fn set<C: Cluster>(
    cluster: &C,
    user: &str,
    Salted(credential, hash): Salted,
) -> Result<(), C::Error> {
    let request = AlterUserScramCredentialsRequest::default()
        .with_upsertions(vec![credential.with_name(text(user))]);
    let what = format!("the password of user `{user}` for {} was not set", mechanism_name(hash));
    alter(cluster, request, &what).await
}

pub async fn remove<C: Cluster>(cluster: &C, user: &str, hash: Hash) -> Result<(), C::Error> {
    let credential =
        ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(hash as i8);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![credential]);
    let what = format!("{} of user `{user}` was not deleted", mechanism_name(hash));
    alter(cluster, request, &what).await
}

async fn alter<C: Cluster>(
    cluster: &C,
    request: AlterUserScramCredentialsRequest,
    what: &str,
) -> Result<(), C::Error> {
    let mut result = only(what, cluster.request(None, request.clone()).await?.results)?;
    // With ZooKeeper, only the controller takes this request.
    if result.error_code == ErrorCode::NotController.code() {
        let no_topics = MetadataRequest::default().with_topics(Some(Vec::new()));
        let controller = cluster.request(None, no_topics).await?.controller_id.0;
        result = only(what, cluster.request(Some(controller), request).await?.results)?;
    }
    Ok(checked(what, result.error_code, result.error_message.as_ref())?)
}
