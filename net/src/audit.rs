//! The events of the audit log in JSON lines. Any thread.
//!
//! Like the text log, it belongs to the process, and no result depends on it. Until the process
//! installs a [`Sink`], an event costs one load. Clients' text is cut, and is only ever a JSON string.

use std::net::SocketAddr;
use std::sync::OnceLock;

pub use serde_json::{json, Value};

use crate::ConnectionContext;

/// Each string and list is cut by itself, so that a long one hides nothing that follows it.
const STRING_MAX_CHARS: usize = 600;
const LIST_MAX_ITEMS: usize = 100;

static SINK: OnceLock<Box<dyn Sink>> = OnceLock::new();

/// Each kind has its own limit, so that a flood of one displaces no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Login,
    FailedLogin,
    Change,
    Denial,
    /// The first read or write of a topic on a connection.
    Access,
}

impl Kind {
    pub const ALL: [Kind; 5] =
        [Kind::Login, Kind::FailedLogin, Kind::Change, Kind::Denial, Kind::Access];

    pub fn name(self) -> &'static str {
        ["login", "failed_login", "change", "denial", "access"][self as usize]
    }
}

/// Neither method may wait for a disk.
pub trait Sink: Send + Sync {
    /// Whether the next event of this kind is within the limits. Otherwise the sink counts it.
    fn admits(&self, kind: Kind) -> bool;

    fn write(&self, kind: Kind, event: Value);
}

/// Who did what to which resource.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// None for an unidentified client, and for the broker itself.
    pub principal: Option<String>,
    pub peer: Option<SocketAddr>,
    /// Such as `DeleteTopics`, `Read` or `SCRAM-SHA-512`.
    pub action: String,
    /// Its type and name.
    pub resource: Option<(&'static str, String)>,
    /// An object, or null.
    pub details: Value,
}

impl Event {
    pub fn new(action: impl Into<String>) -> Event {
        Event { action: action.into(), ..Event::default() }
    }

    pub fn by(self, context: &ConnectionContext) -> Event {
        Event { principal: Some(context.principal().to_owned()), ..self.from(context.peer) }
    }

    pub fn from(self, peer: SocketAddr) -> Event {
        Event { peer: Some(peer), ..self }
    }

    pub fn on(self, kind: &'static str, name: &str) -> Event {
        Event { resource: Some((kind, name.to_owned())), ..self }
    }

    pub fn with(self, details: Value) -> Event {
        Event { details, ..self }
    }
}

/// Only the first call has an effect.
pub fn install(sink: Box<dyn Sink>) {
    let _ = SINK.set(sink);
}

pub fn is_on() -> bool {
    SINK.get().is_some()
}

/// `event` is called only if it is written.
pub fn record(kind: Kind, event: impl FnOnce() -> Event) {
    if let Some(sink) = SINK.get().filter(|sink| sink.admits(kind)) {
        sink.write(kind, fields(event()));
    }
}

fn fields(Event { principal, peer, action, resource, details }: Event) -> Value {
    let (kind, name) = resource.unzip();
    let mut fields = json!({
        "principal": principal,
        "client_address": peer.map(|it| it.ip().to_canonical().to_string()),
        "client_port": peer.map(|it| it.port()),
        "action": action,
        "resource_type": kind,
        "resource": name,
        "details": if details.is_null() { json!({}) } else { details },
    });
    shorten(&mut fields);
    fields
}

fn shorten(value: &mut Value) {
    match value {
        Value::String(text) => {
            if let Some((end, _)) = text.char_indices().nth(STRING_MAX_CHARS) {
                text.replace_range(end.., "…");
            }
        }
        Value::Array(items) => {
            if items.len() > LIST_MAX_ITEMS {
                items.splice(LIST_MAX_ITEMS.., ["…".into()]);
            }
            items.iter_mut().for_each(shorten);
        }
        Value::Object(fields) => fields.values_mut().for_each(shorten),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_hides_nothing_after_it() {
        let long = "ä".repeat(9000);
        let fields =
            fields(Event::new("A").on("topic", &long).with(json!({"a": vec![7; 900], "b": 1})));
        assert_eq!(fields["resource"], "ä".repeat(STRING_MAX_CHARS) + "…");
        assert_eq!(fields["details"]["a"][LIST_MAX_ITEMS], "…");
        assert_eq!(
            (&fields["details"]["a"][101], &fields["details"]["b"]),
            (&json!(null), &json!(1))
        );
    }
}
