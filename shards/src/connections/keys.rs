//! Keeps the keys of the OAuth issuer up to date: every minute, and when a token names an unknown key.
//!
//! Anybody can send such tokens, so the attempts have a pause between them. While they fail, the last keys stay.
//! Shard 0 fetches for all shards.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use net::http::document;
use net::LocalFuture;
use security::sasl::KeySet;

use crate::shard::{Broker, META_SHARD};

const KEYS_EVERY: Duration = Duration::from_secs(60);
/// The time limit of an attempt to fetch keys, and the pause after one that has failed.
const KEYS_TIMEOUT: Duration = Duration::from_secs(5);
/// The shortest time between two attempts that tokens cause. A login waits for the next one.
const REFRESH_PAUSE: Duration = Duration::from_secs(3);

/// Fetches the keys of the issuer now, and then regularly.
pub async fn follow_keys(broker: &Broker) {
    if broker.options().security.key_set_url.is_none() {
        return;
    }
    let (mut pause, following) = (fetch_keys(broker).await, broker.clone());
    let follow = async move {
        while following.shard().timeout(pause, following.shutdown().begun()).await.is_err() {
            pause = fetch_keys(&following).await;
        }
    };
    broker.shard().spawn(follow).detach();
}

pub(super) fn refresher(broker: &Broker) -> Box<dyn Fn() -> LocalFuture<()>> {
    let broker = broker.clone();
    Box::new(move || Box::pin(broker.call(META_SHARD, refresh)))
}

/// Resolves after an attempt that has begun since this call.
async fn refresh(broker: Broker) {
    let (refreshes, asked) = (broker.key_refreshes(), broker.shard().now());
    let _turn = refreshes.turn.acquire(1).await;
    match refreshes.began.get() {
        Some(began) if began >= asked => return,
        Some(began) => broker.shard().sleep_until(began + REFRESH_PAUSE).await,
        None => {}
    }
    refreshes.began.set(Some(broker.shard().now()));
    fetch_keys(&broker).await;
}

/// Returns the time until the next attempt.
async fn fetch_keys(broker: &Broker) -> Duration {
    let security = &broker.options().security;
    if let Some((issuer, url)) = security.issuer.as_ref().zip(security.key_set_url.as_ref()) {
        match read(broker, url).await.and_then(|json| KeySet::of_issuer(&json)) {
            Ok(keys) => {
                let (before, is_empty) = (issuer.keys.current(), keys.count() == 0);
                // The reloader of files names what stays unread in those.
                let unread = keys.unread().iter().filter(|_| !url.starts_with("file:"));
                for sentence in unread.filter(|it| !before.unread().contains(it)) {
                    tracing::warn!("sasl_oauthbearer_jwks_endpoint_url: {sentence}");
                }
                issuer.keys.replace(keys);
                if is_empty {
                    tracing::warn!("sasl_oauthbearer_jwks_endpoint_url has no public signing key, so all tokens are refused");
                    return KEYS_TIMEOUT;
                }
            }
            Err(error) => {
                tracing::warn!("cannot use sasl_oauthbearer_jwks_endpoint_url: {error}");
                return KEYS_TIMEOUT;
            }
        }
    }
    KEYS_EVERY
}

async fn read(broker: &Broker, url: &str) -> io::Result<Bytes> {
    let Some(path) = url.strip_prefix("file:").map(Path::new) else {
        let proxy = broker.options().security.proxy.as_ref();
        return document::fetch(broker.shard(), url, proxy, KEYS_TIMEOUT).await;
    };
    let directory = path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    broker.shard().open_dir(directory).await?.read(&name).await
}
