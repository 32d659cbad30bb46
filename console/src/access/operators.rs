//! Lends the console's sign-in to the broker's own routes. It works while the console is off.

use std::net::SocketAddr;
use std::rc::Rc;

use net::service::Proofs;
use net::HttpAnswer;
use shards::shard::feature::{Feature, SigningIn};
use shards::{Broker, META_SHARD};

use super::{identify_application, unknown, ways, Identity, Visitor};
use crate::{Console, State};

/// Every shard has one, and only shard 0 uses its state.
#[doc(hidden)]
#[derive(Default)]
pub struct SignIn(Rc<State>);

impl Feature for SignIn {
    fn sign_in(&self, broker: &Broker, peer: SocketAddr, proofs: &Proofs) -> Option<SigningIn> {
        let (Proofs { authorization, certified }, ways) = (proofs.clone(), ways(broker, false));
        if ways.is_empty() || authorization.is_none() && certified.is_none() {
            return None;
        }
        let (host, api_path, session) = (None, String::new(), None);
        let visitor = Visitor {
            peer,
            host,
            is_https: false,
            ways,
            api_path,
            authorization,
            session,
            certified,
        };
        Some(Box::pin(broker.call(META_SHARD, async move |broker| {
            let state = broker.feature::<SignIn>().expect("every shard has it").0.clone();
            let error = match identify_application(&Console { broker, state }, &visitor).await {
                Ok(Identity { user: Some(user), groups }) => return Ok((user, groups)),
                Ok(_) => unknown(&visitor),
                Err(error) => error,
            };
            Err(HttpAnswer::text(error.status as u16, error.message + "\n"))
        })))
    }
}
