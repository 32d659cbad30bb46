//! `/users`: those with a password (KIP-554).
//!
//! A request may change only one credential of a user, so each mechanism takes a request of its own.
//! A new password replaces all of a user's credentials, or the old one would still work.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::describe_user_scram_credentials_response::CredentialInfo;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use net::{ApiKey, ErrorCode};
use security::sasl::{Hash, Mechanism, ITERATIONS};
use security::Secret;
use serde::Deserialize;
use serde_json::{json, Value};
use shards::metadata::access::{Resource, CLUSTER_NAME};

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::{checked, only, Error, Result};
use crate::http::reply::Reply;
use crate::kafka::text;

/// A longer name or password would not fit into a login.
const TEXT_MAX_BYTES: usize = 500;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Password {
    password: String,
}

pub async fn list(call: Call) -> Result<Reply> {
    let paging = Paging::of(&call.query)?;
    let mut answer = call.send(DescribeUserScramCredentialsRequest::default()).await?;
    checked(answer.error_code, &answer.error_message)?;
    answer.results.retain(|it| paging.matches(&it.user));
    let super_users = &call.console.broker.options().security.super_users;
    let items = paging.cut(&answer.results).map(|it| {
        let names = hashes(&it.credential_infos).map(|hash| Mechanism::Scram(hash).name());
        json!({
            "name": it.user.as_str(),
            "mechanisms": names.collect::<Value>(),
            "super_user": super_users.contains(&format!("User:{}", it.user)),
        })
    });
    Ok(page(answer.results.len(), items, Vec::new()))
}

pub async fn set_password(call: Call) -> Result<Reply> {
    let Password { password } = call.json().await?;
    let fits = |it: &str| (1..=TEXT_MAX_BYTES).contains(&it.len()) && !it.contains('\0');
    if !fits(&password) || !fits(&call.name) {
        return Err(Error::invalid("A name and a password have from 1 to 500 bytes, and no NUL."));
    }
    let (broker, present) = (&call.console.broker, present(&call).await?);
    let enabled = &broker.options().security.mechanisms;
    let enabled = Hash::ALL.into_iter().filter(|hash| enabled.contains(&Mechanism::Scram(*hash)));
    let mut wanted = BTreeSet::from_iter(hashes(&present).chain(enabled));
    wanted.extend(wanted.is_empty().then_some(Hash::Sha512));
    let iterations =
        present.iter().map(|it| it.iterations as u32).max().unwrap_or(*ITERATIONS.start());
    let mut requests = Vec::new();
    for hash in wanted {
        let (password, salt) = (Secret::new(&password), broker.shard().entropy());
        let _turn = broker.network().password_checks.acquire(1).await;
        let salted =
            broker.shard().blocking(move || hash.salted_password(&password, &salt, iterations));
        let credential = ScramCredentialUpsertion::default()
            .with_name(text(&call.name))
            .with_mechanism(hash as i8)
            .with_iterations(iterations as i32)
            .with_salt(salt.to_vec().into())
            .with_salted_password(salted.await?.into());
        requests
            .push(AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential]));
    }
    alter(&call, requests).await
}

pub async fn delete(call: Call) -> Result<Reply> {
    call.confirm()?;
    let requests = Vec::from_iter(present(&call).await?.iter().map(|it| {
        let credential = ScramCredentialDeletion::default()
            .with_name(text(&call.name))
            .with_mechanism(it.mechanism);
        AlterUserScramCredentialsRequest::default().with_deletions(vec![credential])
    }));
    if requests.is_empty() {
        return Err(Error::from(ErrorCode::ResourceNotFound).saying("There is no such user."));
    }
    alter(&call, requests).await
}

/// The user's credentials before a change. An empty change makes this node catch up first.
async fn present(call: &Call) -> Result<Vec<CredentialInfo>> {
    call.require(ApiKey::AlterUserScramCredentials, Resource::Cluster, CLUSTER_NAME)?;
    call.send(AlterUserScramCredentialsRequest::default()).await?;
    let user = UserName::default().with_name(text(&call.name));
    let answer = call
        .send(DescribeUserScramCredentialsRequest::default().with_users(Some(vec![user])))
        .await?;
    checked(answer.error_code, &answer.error_message)?;
    Ok(only(answer.results)?.credential_infos)
}

async fn alter(call: &Call, requests: Vec<AlterUserScramCredentialsRequest>) -> Result<Reply> {
    for (done, request) in requests.into_iter().enumerate() {
        let result = call.send(request).await.and_then(|answer| only(answer.results));
        result.and_then(|it| checked(it.error_code, &it.error_message)).map_err(|error| {
            let text =
                format!("Only one of two mechanisms is changed: try again. {}", error.message);
            if done > 0 {
                error.saying(text)
            } else {
                error
            }
        })?;
    }
    Ok(Reply::done())
}

fn hashes(credentials: &[CredentialInfo]) -> impl Iterator<Item = Hash> + '_ {
    credentials.iter().filter_map(|it| Hash::from_code(it.mechanism))
}
