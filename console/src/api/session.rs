//! `/session`: who the caller is, signing in, and signing out.
//!
//! Everybody may ask these, so they tell unauthenticated clients no more than `/health` and `/metrics` do.

use hyper::header::SET_COOKIE;
use security::Secret;
use serde::Deserialize;
use serde_json::json;
use shards::metadata::access::{Operation, Resource, CLUSTER_NAME};

use super::Input;
use crate::access::{self, Proof};
use crate::error::{Error, Result};
use crate::http::json::parse;
use crate::http::reply::Reply;
use crate::kafka::Client;
use crate::Console;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SignIn {
    user: Option<String>,
    password: Option<String>,
    token: Option<String>,
}

pub(crate) async fn describe(console: Console, input: Input) -> Result<Reply> {
    use Operation::*;
    let (broker, visitor) = (&console.broker, input.visitor);
    let client = input.identity.map(|it| Client::new(console.clone(), it, visitor.sender.peer));
    let operations = [Create, Describe, Alter, DescribeConfigs, AlterConfigs];
    let allowed =
        client.as_ref().map(|it| it.operations(&operations, Resource::Cluster, CLUSTER_NAME));
    Ok(Reply::json(&json!({
        "state": "serving",
        "node_id": broker.node_id().0,
        "cluster_id": broker.image().cluster_id(),
        "version": shards::Release::own().version,
        "sign_in": visitor.ways(),
        "principal": client.as_ref().map(|it| it.context.principal()),
        "acls": broker.options().security.has_acls,
        "operations": allowed.unwrap_or_default(),
        "read_only": broker.options().console_read_only,
    })))
}

pub(crate) async fn sign_in(console: Console, input: Input) -> Result<Reply> {
    if input.visitor.sender.ways.is_empty() {
        return Err(Error::new(409, "NO_SIGN_IN", "This broker has no authentication."));
    }
    let proof = match parse(&input.body)? {
        SignIn { user: Some(user), password: Some(password), token: None } => {
            Proof::Password(user, Secret::new(password))
        }
        SignIn { user: None, password: None, token: Some(token) } => {
            Proof::Token(Secret::new(token.trim()))
        }
        _ => return Err(Error::invalid("Give either user and password, or token.")),
    };
    let login = input.visitor.sender.verify(&console.broker, proof).await?;
    access::sign_out(&console, &input.visitor).await;
    let identity = login.identity.clone();
    let user = identity.user.as_deref().unwrap_or("admin token");
    tracing::info!(target: "audit", peer = %input.visitor.sender.peer, user, "signed in to the console");
    let token = access::begin_session(&console, login);
    let cookie = access::cookie(&console.broker, &input.visitor, Some(&token));
    let reply = describe(console, Input { identity: Some(identity), ..input }).await?;
    Ok(reply.with_header(SET_COOKIE, &cookie))
}

pub(crate) async fn sign_out(console: Console, input: Input) -> Result<Reply> {
    access::sign_out(&console, &input.visitor).await;
    Ok(Reply::done()
        .with_header(SET_COOKIE, &access::cookie(&console.broker, &input.visitor, None)))
}

/// A node that waits responds to this in `http/waiting.rs`.
pub(crate) async fn waiting(_: Console, _: Input) -> Result<Reply> {
    Err(Error::new(409, "SERVING", "This node does not wait any more."))
}
