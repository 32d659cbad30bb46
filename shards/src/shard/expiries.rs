//! When the certificates and revocation lists of this node expire: those of its ports and of its links.
//!
//! A link reads its files again whenever its source refuses it. So what counts is the files as they are
//! now, and shard 0 reads them itself. Any shard may ask.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rt::Shard;
use security::tls::Expiry;
use security::Reloadable;

use super::metadata_cache::MetadataCache;
use crate::config::Options;

/// As often as the files of the ports are reloaded.
const READ_EVERY: Duration = Duration::from_secs(60);
/// A new link need not wait that long.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The name of a port or a link in the metrics, and what it has loaded.
pub(crate) type Named = (String, Arc<[Expiry]>);

#[derive(Clone)]
struct OfLinks(Reloadable<Vec<Named>>);

impl OfLinks {
    fn of(shard: &Shard) -> OfLinks {
        shard.common(|| OfLinks(Reloadable::new(Vec::new())))
    }
}

pub(crate) fn of_node(shard: &Shard, options: &Options) -> Vec<Named> {
    let ports = options.security.tls_ports();
    let ports = ports.into_iter().map(|(name, it)| (name.to_owned(), it.expiries()));
    ports.chain(OfLinks::of(shard).0.current()).collect()
}

pub(crate) async fn follow_links(shard: Shard, options: Arc<Options>, metadata: Rc<MetadataCache>) {
    let Some(sources) = options.link_sources.clone() else { return };
    let mut known = Vec::new();
    let mut due = rt::Instant::ZERO;
    loop {
        let names = metadata.with_image(|it| Vec::from_iter(it.links().by_name.keys().cloned()));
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
            OfLinks::of(&shard).0.replace(shard.blocking(read).await.unwrap_or_default());
        }
        shard.sleep(LOOK_EVERY).await;
    }
}
