//! Keeps an upgrade from changing what a node does with the same settings of Kafka.
//!
//! Release 0.2.0 ignored some settings that now take effect. Applying them could open a listener or delete records. So
//! they are held back on a node that has data, unless its data directory has the file [`MARK`]. A node creates that
//! file whenever it starts from Kafka's settings without holding any back.

use std::io;

use crate::config::data_dir::{self, holds_data};
use crate::config::{Origin, Resolved, Sources};

const MARK: &str = "all-kafka-settings";

/// The starts of the names that release 0.2.0 ignored, besides the variables in `translation::OF_IMAGES`.
const NEWLY_APPLIED: [&str; 10] = [
    "listener.name.",
    "sasl.kerberos.",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "log.cleanup.policy",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.min.",
    "log.cleaner.max.",
    "log.message.timestamp.after.",
    "log.message.timestamp.before.",
];

/// Whether release 0.2.0 ignored a setting that now takes effect.
pub(super) fn was_ignored(name: &str) -> bool {
    NEWLY_APPLIED.iter().any(|start| name.starts_with(start))
}

/// Whether release 0.2.0 refused to start with it. Then it is new, and must not be held back.
pub(super) fn was_refused(name: &str, value: &str) -> bool {
    let asks = name.starts_with("listener.name.") && name.ends_with(".ssl.client.auth");
    (asks && value != "none") || (name == "log.cleanup.policy" && !value.contains("delete"))
}

/// Whether the node must run with this configuration, in which settings are held back.
pub fn applies(resolved: &Resolved, sources: &Sources) -> bool {
    let mut resolved = resolved.clone();
    // The caller's own choice of the directory reports a failure.
    let _ = data_dir::choose(&mut resolved, &sources.environment);
    let folder = &resolved.config.data_dir;
    holds_data(folder).unwrap_or(true) && !folder.join(MARK).exists()
}

pub fn warning(held_back: &Origin) -> String {
    format!(
        "{held_back}: it is not applied in full, because this node has run without it. To apply it, create the \
         empty file {MARK} in the data directory and restart"
    )
}

/// Records that later starts apply all settings too. The data directory must exist.
pub fn mark(folder: &std::path::Path) -> io::Result<()> {
    if !folder.join(MARK).exists() {
        std::fs::File::create(folder.join(MARK))?.sync_all()?;
        std::fs::File::open(folder)?.sync_all()?;
    }
    Ok(())
}
