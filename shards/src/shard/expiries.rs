//! When the certificates and revocation lists of this node expire: those of its ports and of its links.
//!
//! A link reads its files again whenever its source refuses it. So what counts is the files as they are
//! now, and shard 0 reads them itself. Any shard may ask.

use std::sync::Arc;
use std::time::Duration;

use security::tls::Expiry;
use security::Reloadable;

use super::Broker;

/// As often as the files of the ports are reloaded.
const READ_EVERY: Duration = Duration::from_secs(60);
/// A new link need not wait that long.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The name of a port or a link in the metrics, and what it has loaded.
pub(crate) type Named = (String, Arc<[Expiry]>);

#[derive(Clone)]
struct OfLinks(Reloadable<Vec<Named>>);

impl OfLinks {
    fn of(broker: &Broker) -> OfLinks {
        broker.shard().common(|| OfLinks(Reloadable::new(Vec::new())))
    }
}

pub(crate) fn of_node(broker: &Broker) -> Vec<Named> {
    let ports = broker.options().security.tls_ports();
    let ports = ports.into_iter().map(|(name, it)| (name.to_owned(), it.expiries()));
    ports.chain(OfLinks::of(broker).0.current()).collect()
}

pub(crate) async fn follow_links(broker: Broker) {
    let Some(sources) = broker.options().link_sources.clone() else { return };
    let (shard, mut known, mut due) = (broker.shard(), Vec::new(), rt::Instant::ZERO);
    loop {
        let names =
            broker.metadata().with_image(|it| Vec::from_iter(it.links().by_name.keys().cloned()));
        if names != known || !names.is_empty() && due <= shard.now() {
            (known, due) = (names.clone(), shard.now() + READ_EVERY);
            let sources = sources.clone();
            let read = move || {
                // The link itself reports a file that cannot be read.
                let trust = |name: &str| sources.load(name).ok()?.1.tls;
                names
                    .iter()
                    .filter_map(|it| Some((format!("link:{it}"), trust(it)?.expiries())))
                    .collect()
            };
            OfLinks::of(&broker).0.replace(shard.blocking(read).await.unwrap_or_default());
        }
        shard.sleep(LOOK_EVERY).await;
    }
}
