//! The one way to audit a change: an [`Entry`], which becomes a line of the log target `audit` and
//! events of [`net::audit`]. Any shard.
//!
//! An entry is begun before its change, and written when it is dropped. So a client cannot avoid it
//! by closing its connection. It says `confirmed=false` if the change may or may not have been made;
//! a refused change has no entry.
//!
//! The handler of a request begins its entries, because only it knows the client (`api/audit.rs`).
//! For every other [`Origin`], the node that proposes a metadata command begins [`Entries`].
//! Applying a command logs nothing, so neither a follower nor a replay repeats an event.

pub(crate) mod access;
mod commands;
#[cfg(test)]
mod tests;
pub(crate) mod text;

use std::net::SocketAddr;

use metadata::{Command, Image, NodeId, Outcome, SubmitError};
use net::audit::{self, json, Event, Kind, Origin};
use net::ConnectionContext;

use text::{described, quoted};

pub struct Entry {
    author: Author,
    /// None: nothing has changed.
    text: Option<String>,
    confirmed: bool,
    /// Empty unless there is an audit log in JSON.
    events: Vec<Event>,
}

enum Author {
    Client { peer: SocketAddr, principal: String },
    Broker(Origin),
}

impl Entry {
    pub(crate) fn new(peer: SocketAddr, principal: &str, text: String) -> Entry {
        Entry::by(Author::Client { peer, principal: principal.to_owned() }, text)
    }

    pub fn of(context: &ConnectionContext, text: String) -> Entry {
        Entry::new(context.peer, context.principal(), text)
    }

    fn by(author: Author, text: String) -> Entry {
        Entry { author, text: Some(text), confirmed: false, events: Vec::new() }
    }

    /// Adds what the audit log in JSON shows of the change.
    pub fn describing(mut self, event: impl FnOnce() -> Event) -> Entry {
        self.events.extend(audit::is_on().then(event));
        self
    }

    pub fn confirm(mut self) {
        self.confirmed = true;
    }

    pub fn discard(mut self) {
        self.text = None;
    }

    /// Ends the entry as the code of the response says.
    pub(crate) fn settle(self, code: i16) {
        match code {
            0 => self.confirm(),
            _ if is_uncertain(code) => {}
            _ => self.discard(),
        }
    }

    /// Ends the entry of a change that the ACLs allow, and that a rule forbids.
    pub(crate) fn deny(mut self, reason: &str) {
        for mut event in self.events.drain(..) {
            event.details["reason"] = reason.into();
            audit::record(Kind::Denial, || self.author.signs(event));
        }
        self.discard();
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let Entry { author, text: Some(text), confirmed, events } = self else { return };
        match author {
            Author::Client { peer, principal } => {
                tracing::info!(target: "audit", %peer, principal, confirmed, "{text}")
            }
            Author::Broker(origin) => {
                tracing::info!(target: "audit", origin = origin.to_string(), confirmed, "{text}")
            }
        }
        for mut event in events.drain(..) {
            event.details["confirmed"] = (*confirmed).into();
            audit::record(Kind::Change, || author.signs(event));
        }
    }
}

impl Author {
    fn signs(&self, event: Event) -> Event {
        match self {
            Author::Client { peer, principal } => {
                Event { principal: Some(principal.clone()), ..event.from(*peer) }
            }
            Author::Broker(origin) => Event { origin: origin.clone(), ..event },
        }
    }
}

/// A node has asked to become a member, and a security rule keeps it out. `host` is what it claims.
pub fn note_refused_node(node: NodeId, host: &str, reason: &str) {
    audit::record(Kind::Denial, || {
        let event = commands::on_node("AdmitNode", node);
        Event { origin: Origin::Join, ..event.with(json!({ "host": host, "reason": reason })) }
    });
}

/// After these codes the change may have been made all the same.
pub(crate) fn is_uncertain(code: i16) -> bool {
    use net::ErrorCode as E;
    [E::RequestTimedOut, E::UnknownServerError, E::NotController, E::CoordinatorNotAvailable]
        .iter()
        .any(|uncertain| uncertain.code() == code)
}

/// The entries of one metadata command, in the order of its items. Dropped, they are unconfirmed.
#[must_use]
pub(crate) struct Entries(Vec<Option<Entry>>);

impl Entries {
    /// `image` is from before the command.
    pub(crate) fn begin(origin: &Origin, command: &Command, image: &Image) -> Entries {
        let is_read = audit::is_on() || tracing::enabled!(target: "audit", tracing::Level::INFO);
        if *origin == Origin::Request || !is_read {
            return Entries(Vec::new());
        }
        let entry = |event: Event| {
            let mut text = event.action.clone();
            text.extend(event.resource.iter().map(|it| format!(" {}", described(&quoted(&it.1)))));
            if !event.details.is_null() {
                text += &described(&format_args!(" {}", event.details));
            }
            Entry::by(Author::Broker(origin.clone()), text).describing(|| event)
        };
        Entries(commands::events(command, image).into_iter().map(|it| it.map(entry)).collect())
    }

    pub(crate) fn settle(self, outcome: &Result<Outcome, SubmitError>) {
        for (at, entry) in self.0.into_iter().enumerate() {
            let Some(entry) = entry else { continue };
            match outcome {
                Ok(Outcome::Each(all)) if all.get(at).is_some_and(Result::is_err) => {
                    entry.discard()
                }
                Ok(_) => entry.confirm(),
                Err(SubmitError::TimedOut | SubmitError::Unavailable(_)) => drop(entry),
                Err(_) => entry.discard(),
            }
        }
    }

    pub(crate) fn discard(self) {
        self.0.into_iter().flatten().for_each(Entry::discard);
    }
}
