//! Tells the operator of clients that use a version of an API which is not served.
//!
//! Their connections are closed without a response, as by Kafka, so the log is the only place that names the reason.
//! Each API, version and client id is logged once a minute, by any shard.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use crate::header::PEEK_BYTES;
use crate::{registry, ApiKey};

/// The most lines in a minute.
const LINES_MAX: usize = 20;
/// As much of a client id as is logged.
const CLIENT_MAX_BYTES: usize = 100;

/// A request that is not served.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Unserved {
    key: i16,
    version: i16,
    client: String,
}

/// The present minute, and what was logged in it.
#[derive(Clone, Default)]
struct Logged(Arc<Mutex<(u64, BTreeSet<Unserved>)>>);

impl Unserved {
    /// Reads as much of the header as has arrived. None if the key is not one of Kafka's.
    pub(crate) fn of(frame: &[u8]) -> Option<Unserved> {
        let number = |at: usize| Some(i16::from_be_bytes(*frame.get(at..)?.first_chunk()?));
        let (key, version) = (number(0)?, number(2)?);
        ApiKey::try_from(key).ok()?;
        let length = number(PEEK_BYTES).map_or(0, |length| length.max(0) as usize);
        let rest = frame.get(PEEK_BYTES + 2..).unwrap_or_default();
        let client = &rest[..length.min(rest.len()).min(CLIENT_MAX_BYTES)];
        Some(Unserved { key, version, client: String::from_utf8_lossy(client).into_owned() })
    }

    pub(crate) fn log(&self, shard: &rt::Shard, peer: SocketAddr) {
        let minute = shard.now().saturating_since(rt::Instant::ZERO).as_secs() / 60;
        if shard.common(Logged::default).admits(self, minute) {
            tracing::warn!(%peer, "connection closed: {self}");
        }
    }
}

impl Logged {
    fn admits(&self, request: &Unserved, minute: u64) -> bool {
        let mut logged = self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        if logged.0 < minute {
            *logged = (minute, BTreeSet::new());
        }
        logged.1.len() < LINES_MAX && logged.1.insert(request.clone())
    }
}

impl std::fmt::Display for Unserved {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Unserved { key, version, client } = self;
        let name = ApiKey::try_from(*key).map_or(key.to_string(), |key| format!("{key:?}"));
        write!(f, "the client {client:?} has sent version {version} of {name}, ")?;
        let Some(api) = registry::find(*key) else { return f.write_str("which is not served") };
        let advice = if *version < api.served_min { "; upgrade the client" } else { "" };
        write!(f, "and this broker serves versions {} to {}{advice}", api.served_min, api.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_is_named_once_a_minute_and_as_text() {
        let old = Unserved::of(b"\0\x02\0\0\0\0\0\x01\0\x04old\nbody").unwrap();
        let text =
            "the client \"old\\n\" has sent version 0 of ListOffsets, and this broker serves \
                    versions 1 to 11; upgrade the client";
        assert_eq!(old.to_string(), text);
        assert_eq!(Unserved::of(b"\x7f\x02\0\0\0\0\0\x01"), None);
        let logged = Logged::default();
        assert_eq!([7, 7, 8].map(|minute| logged.admits(&old, minute)), [true, false, true]);
        let others = (0..100).map(|version| Unserved { version, ..old.clone() });
        assert_eq!(others.filter(|other| logged.admits(other, 9)).count(), LINES_MAX);
    }
}
