//! The events of the audit log in JSON lines. Any thread.
//!
//! Like the text log, it belongs to the process, and no result depends on it. Until the process
//! installs a [`Sink`], an event costs one load. Clients' text is cut, and is only ever a JSON string.

use std::fmt;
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
    /// Queues the event if it is within the limits, and otherwise counts it.
    fn record(&self, kind: Kind, event: Event);

    fn status(&self) -> Status;
}

/// For health and the metrics.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Why the log cannot be written now.
    pub failure: Option<String>,
    /// The events that were not written since the start, in the order of [`Kind::ALL`].
    pub dropped: [u64; Kind::ALL.len()],
}

/// What has caused an event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    #[default]
    Request,
    /// The start of this node.
    Start,
    /// The same, because of this setting.
    Setting(&'static str),
    /// A node that asks to become a member.
    Join,
    /// The restore of the restore point with this number.
    Restore(u64),
    /// The link with this name.
    Link(String),
    /// The cluster has decided it by itself.
    Cluster,
}

impl Origin {
    /// Its name, and the detail that says which one it is.
    fn parts(&self) -> (&'static str, Option<(&'static str, Value)>) {
        match self {
            Origin::Request => ("request", None),
            Origin::Start => ("start", None),
            Origin::Setting(name) => ("start", Some(("setting", json!(name)))),
            Origin::Join => ("join", None),
            Origin::Restore(point) => ("restore", Some(("point", json!(point)))),
            Origin::Link(name) => ("link", Some(("link", json!(name)))),
            Origin::Cluster => ("cluster", None),
        }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.parts() {
            (name, None) => f.write_str(name),
            (name, Some((_, Value::String(which)))) => write!(f, "{name} {which}"),
            (name, Some((_, which))) => write!(f, "{name} {which}"),
        }
    }
}

/// Who did what to which resource.
#[derive(Clone, Debug, Default)]
pub struct Event {
    /// None for an unidentified client, and for the broker itself.
    pub principal: Option<String>,
    pub peer: Option<SocketAddr>,
    pub origin: Origin,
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

pub fn status() -> Status {
    SINK.get().map(|sink| sink.status()).unwrap_or_default()
}

/// `event` is called only if there is an audit log.
pub fn record(kind: Kind, event: impl FnOnce() -> Event) {
    if let Some(sink) = SINK.get() {
        sink.record(kind, event());
    }
}

/// The fields of an event's line, except for its time and its kind.
pub fn fields(Event { principal, peer, origin, action, resource, mut details }: Event) -> Value {
    let ((kind, name), (origin, which)) = (resource.unzip(), origin.parts());
    if let Some((key, value)) = which {
        details[key] = value;
    }
    let mut fields = json!({
        "principal": principal,
        "client_address": peer.map(|it| it.ip().to_canonical().to_string()),
        "client_port": peer.map(|it| it.port()),
        "origin": origin,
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
