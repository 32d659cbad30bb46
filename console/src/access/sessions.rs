//! The sessions of people who have signed in. On shard 0.
//!
//! A session is a random token in the memory of one node, so no copy of the metadata can forge one.
//! The token names that node, and the others ask it: a load balancer may choose any of them.
//! A session ends with its time, its node, a sign-out, or a change of its user's password or of the
//! admin token.

use std::time::Duration;

use security::Secret;
use shards::http::sign_in::Login;
use shards::metadata::NodeId;
use shards::Broker;

use super::{Identity, Visitor};
use crate::error::{Error, Result};
use crate::nodes::{self, Kind, NodeRequest};
use crate::Console;

const LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// Returns the token.
pub(crate) fn begin_session(console: &Console, login: Login) -> Secret {
    let random = u128::from_le_bytes(console.shard().entropy());
    let token = Secret::new(format!("{}.{random:032x}", console.broker.node_id()));
    console.sessions.keep(&console.broker, token.clone(), login, LIFETIME);
    token
}

pub(super) async fn find(console: &Console, visitor: &Visitor) -> Option<Identity> {
    let identity = ask(console, visitor, false).await.ok()?;
    // While authentication is being switched on, another node may still admit anonymous users.
    let needs_user = console.broker.options().security.authenticates();
    (identity.user.is_some() || !needs_user).then_some(identity)
}

/// If the node of the session cannot be reached, the browser only forgets its cookie.
pub(crate) async fn sign_out(console: &Console, visitor: &Visitor) {
    let _ = ask(console, visitor, true).await;
}

async fn ask(console: &Console, visitor: &Visitor, ends: bool) -> Result<Identity> {
    let token = visitor.session.as_ref().map_or("", Secret::reveal).to_owned();
    let node = token.split_once('.').and_then(|(node, _)| node.parse().ok()).ok_or_else(ended)?;
    nodes::ask(console, NodeId(node), AboutSession { token, ends }).await
}

fn ended() -> Error {
    super::refused("The session has ended. Sign in again.")
}

/// Browsers send a cookie to all ports of a host, where other clusters may run.
pub(super) fn cookie_name(broker: &Broker) -> String {
    format!("chronik-{}", broker.image().cluster_id())
}

/// The value of `Set-Cookie`. Without a token it removes the cookie.
pub(crate) fn cookie(broker: &Broker, visitor: &Visitor, token: Option<&Secret>) -> String {
    let value = token.map_or("; Max-Age=0", Secret::reveal);
    let secure = if visitor.is_https { "; Secure" } else { "" };
    let (name, path) = (cookie_name(broker), &visitor.api_path);
    format!("{name}={value}; Path={path}; HttpOnly; SameSite=Strict{secure}")
}

#[derive(Clone, prost::Message)]
pub(crate) struct AboutSession {
    #[prost(string, tag = 1)]
    token: String,
    #[prost(bool, tag = 2)]
    ends: bool,
}

impl NodeRequest for AboutSession {
    const KIND: Kind = Kind::Session;
    type Response = Identity;

    fn is_bulky(&self) -> bool {
        false
    }

    async fn respond(self, console: &Console) -> Result<Identity> {
        let token = Secret::new(self.token);
        let identity = console.sessions.identity(&console.broker, &token).ok_or_else(ended)?;
        if self.ends {
            console.sessions.forget(&token);
        }
        Ok(identity)
    }
}
