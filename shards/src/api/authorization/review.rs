//! What the present ACLs say about a request that was denied earlier. Any shard.

use std::net::SocketAddr;
use std::rc::Rc;

use net::ConnectionContext;

use super::table::SUBSTITUTES;
use super::Caller;
use crate::api::diagnosis::documents::Cause;
use crate::metrics::activity::{is_shortened, Denied, Names};
use crate::shard::Broker;

const DENIES_MAX: usize = 4;

/// The cause, and the Deny ACLs that match.
pub(in crate::api) fn review(
    broker: &Broker,
    names: &Names,
    denied: &Denied,
) -> (Cause, Vec<String>) {
    let Denied { operation, resource, ref name, api, .. } = *denied;
    if is_shortened(name) || is_shortened(&names.user) {
        return (Cause::Unknown, Vec::new());
    }
    let peer = SocketAddr::new(names.host, 0);
    let context = Rc::new(ConnectionContext::new(0, peer, peer, "HTTP".into()));
    context.set_user(&names.user);
    context.set_groups(&denied.claimed);
    let takes_substitute = SUBSTITUTES.iter().any(|it| it.usual == (operation, resource));
    let is_denied =
        |it: &Caller| !(it.sees(resource, name) || takes_substitute && it.has_substitute());
    let Some(caller) = Caller::of_context(broker, &context, api, 0).filter(is_denied) else {
        return (Cause::AllowedNow, Vec::new());
    };
    let denies = caller.denies(operation, resource, name, DENIES_MAX);
    let cause = if denies.is_empty() { Cause::MissingAllow } else { Cause::MatchingDeny };
    (cause, denies.iter().map(|acl| format!("{:.1000}", acl.to_string())).collect())
}
