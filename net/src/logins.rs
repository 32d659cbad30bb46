//! The connections of a shard that have logged in with a stored password or a delegation token, so
//! that they can be closed when that is deleted.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use security::sasl::{Stored, Users};

use crate::ConnectionContext;

type Login = (Stored, Rc<ConnectionContext>, rt::Stream);

/// By the id of the connection.
#[derive(Default)]
pub struct Logins(RefCell<BTreeMap<u64, Login>>);

impl Logins {
    pub(crate) fn add(&self, stored: Stored, context: &Rc<ConnectionContext>, socket: &rt::Stream) {
        self.0.borrow_mut().insert(context.id, (stored, context.clone(), socket.clone()));
    }

    pub(crate) fn remove(&self, context: &ConnectionContext) {
        self.0.borrow_mut().remove(&context.id);
    }

    /// Closes the connections whose login has ended. A request that was read already does not start.
    pub fn close_ended(&self, users: &dyn Users, now: rt::Instant) {
        for (_, context, socket) in self.0.borrow().values().filter(|it| users.has_ended(&it.0)) {
            let peer = context.peer;
            tracing::debug!(%peer, "closing a connection whose user or delegation token has been deleted");
            context.session_end.set(Some(now));
            socket.shutdown();
        }
    }
}
