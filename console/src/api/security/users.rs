//! `/users`: those with a password (KIP-554).
//!
//! A new password replaces all of a user's credentials, or the old one would still work.

use std::collections::BTreeSet;

use admin::users::{self, mechanism_name, Credentials, Salted};
use net::{ApiKey, ErrorCode};
use security::sasl::{Hash, Mechanism, ITERATIONS};
use security::Secret;
use serde::Deserialize;
use serde_json::{json, Value};
use shards::metadata::access::{Resource, CLUSTER_NAME};

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::{Error, Result};
use crate::http::reply::Reply;

/// A longer name or password would not fit into a login.
const TEXT_MAX_BYTES: usize = 500;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Password {
    password: String,
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let paging = Paging::of(&call.query)?;
    let mut all = users::describe(&call.client, &[]).await?;
    all.retain(|name, _| paging.matches(name));
    let super_users = &call.console.broker.options().security.super_users;
    let items = paging.cut(&all).map(|(name, credentials)| {
        json!({
            "name": name,
            "mechanisms": credentials.keys().copied().map(mechanism_name).collect::<Value>(),
            "super_user": super_users.contains(&format!("User:{name}")),
        })
    });
    Ok(page(all.len(), items, Vec::new()))
}

pub(crate) async fn set_password(call: Call) -> Result<Reply> {
    let Password { password } = call.json().await?;
    let fits = |it: &str| (1..=TEXT_MAX_BYTES).contains(&it.len()) && !it.contains('\0');
    if !fits(&password) || !fits(&call.name) {
        return Err(Error::invalid("A name and a password have from 1 to 500 bytes, and no NUL."));
    }
    let (broker, present) = (&call.console.broker, present(&call).await?);
    if !broker.profile().accepts_password(&password) {
        let min = broker.profile().password_min_chars;
        return Err(Error::invalid(format!("A password needs at least {min} characters.")));
    }
    if present.is_empty() {
        super::check_no_principal(&call.name)?;
        admin::names::check_new_user(&call.name)?;
    }
    let enabled = &broker.options().security.mechanisms;
    let enabled = Hash::ALL.into_iter().filter(|hash| enabled.contains(&Mechanism::Scram(*hash)));
    let mut wanted = BTreeSet::from_iter(present.keys().copied().chain(enabled));
    wanted.extend(wanted.is_empty().then_some(Hash::Sha512));
    let iterations = present.values().max().copied().unwrap_or(*ITERATIONS.start() as i32);
    let mut all = Vec::new();
    for hash in wanted {
        let (password, salt) = (Secret::new(&password), broker.shard().entropy());
        let _turn = broker.network().password_checks.acquire(1).await;
        all.push(
            broker.shard().blocking(move || Salted::new(&password, hash, iterations, salt)).await?,
        );
    }
    for (done, salted) in all.into_iter().enumerate() {
        users::set(&call.client, &call.name, salted).await.map_err(|error| after(done, error))?;
    }
    Ok(Reply::done())
}

pub(crate) async fn delete(call: Call) -> Result<Reply> {
    call.confirm()?;
    let present = present(&call).await?;
    if present.is_empty() {
        return Err(Error::from(ErrorCode::ResourceNotFound).saying("There is no such user."));
    }
    let is_forced = call.query.choice("force", &["false", "true"])? == "true";
    if !is_forced && users::are_last_super_users(&call.client, &[&call.name]).await? {
        let text = "No super user with a password would be left. Create another one first. If an administrator can still \
                    log in, use `chronik-server user delete --force`, or add force=true to this request.";
        return Err(Error::new(409, "LAST_SUPER_USER", text));
    }
    for (done, hash) in present.into_keys().enumerate() {
        users::remove(&call.client, &call.name, hash).await.map_err(|error| after(done, error))?;
    }
    Ok(Reply::done())
}

/// The user's credentials before a change.
async fn present(call: &Call) -> Result<Credentials> {
    call.require(ApiKey::AlterUserScramCredentials, Resource::Cluster, CLUSTER_NAME)?;
    let mut found = users::describe_newest(&call.client, std::slice::from_ref(&call.name)).await?;
    Ok(found.remove(&call.name).unwrap_or_default())
}

/// The error of a mechanism, after `done` others were changed.
fn after(done: usize, error: Error) -> Error {
    let text = format!("Only one of two mechanisms is changed: try again. {}", error.message);
    if done > 0 {
        error.saying(text)
    } else {
        error
    }
}
