//! Keeps an upgrade from silently applying settings of Kafka that a node has run without.
//!
//! Release 0.2.0 ignored some settings that now take effect, and the releases up to 0.7.0 held them back on a node
//! that had data. They can open a listener or delete records. So such a node does not start with one, unless its data
//! directory has the file [`MARK`]. A node creates that file whenever it starts from Kafka's settings.

use std::io;

use crate::config::data_dir::holds_data;
use crate::config::Resolved;
use crate::failure::{Exit, Failure};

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

/// Fails if the node has data, and the operator has not confirmed settings that it may have run without.
pub(crate) fn check_confirmed(resolved: &Resolved) -> Result<(), Failure> {
    let directory = &resolved.config.broker.data_dir;
    let mark = directory.join(MARK);
    let is_new = || !holds_data(directory).unwrap_or(true);
    if resolved.once_ignored.is_empty() || is_new() || mark.exists() {
        return Ok(());
    }
    let listed = String::from_iter(resolved.once_ignored.iter().map(|it| format!("\n  {it}")));
    let text = format!(
        "this node has run without these settings of Kafka, which can delete records or open a listener:{listed}"
    );
    let hint = format!("remove them, or confirm them: create the empty file {}", mark.display());
    Err(Failure::new(Exit::Usage, text).hint(hint))
}

/// Records that later starts apply all settings too. The data directory must exist.
pub(crate) fn mark(directory: &std::path::Path) -> io::Result<()> {
    if !directory.join(MARK).exists() {
        std::fs::File::create(directory.join(MARK))?.sync_all()?;
        std::fs::File::open(directory)?.sync_all()?;
    }
    Ok(())
}
