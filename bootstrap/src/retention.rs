//! Protects the defaults for retention in a cluster whose format level cannot store them. On shard 0.
//!
//! A node remembers its own values in the file [`FILE`], so a start without them keeps as much as
//! before. A member admits no node that would keep less than itself: it responds with [`REQUEST`],
//! and the new node asks again with its values. So no older release gets a request that it cannot
//! read. Earlier releases ignore the file.
//!
//! ```text
//! values:   a JSON object with those that differ from the built-in defaults, by Kafka's names
//! request: MARK, values, a line feed, the usual request
//! ```

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use rt::Dir;
use shards::config::{Options, Settings};
use shards::metadata::{Configs, SAFE_DEFAULTS_LEVEL};
use shards::Broker;

const FILE: &str = "retention";
/// A new node compares this text, so it must stay as it is.
pub(crate) const REQUEST: &str = "the cluster asks for this node's defaults for retention";
/// A refusal begins with this text, which a new node compares too.
pub(crate) const REFUSAL: &str = "it would delete what the cluster keeps";
/// No message of the formation begins with this.
const MARK: &[u8] = b"\xffretention\xff";

/// Returns what an earlier start has kept, and adds the present settings for the next one.
pub(crate) async fn remember(
    data: &Dir,
    settings: &Settings,
    format_level: u16,
) -> io::Result<Configs> {
    let remembered: Configs = match data.exists(FILE).await? {
        true => serde_json::from_slice(&data.read(FILE).await?).map_err(|error| {
            io::Error::other(format!(
                "the file {FILE} is corrupt ({error}): check this node's settings for retention, and delete it"
            ))
        })?,
        false => Configs::new(),
    };
    let current = settings.clone().remembering(remembered.clone()).to_remember();
    if current != remembered && format_level < SAFE_DEFAULTS_LEVEL {
        // A shorter retention is a way out of a full disk, so this must not prevent the start.
        if let Err(error) = data.replace(FILE, &serde_json::to_vec(&current)?).await {
            tracing::warn!(
                "cannot record the settings for retention in the data directory: {error}"
            );
        }
    }
    Ok(remembered)
}

/// The options of a node that remembers these values.
pub(crate) fn with_remembered(options: &Arc<Options>, remembered: &Configs) -> Arc<Options> {
    if remembered.is_empty() {
        return options.clone();
    }
    let settings = options.settings.clone().remembering(remembered.clone());
    Arc::new(Options { settings, ..Options::clone(options) })
}

/// Puts a new node's values before its request.
pub(crate) fn marked(request: &[u8], values: &Configs) -> Bytes {
    let values = serde_json::to_vec(values).expect("a map of strings is JSON");
    [MARK, &values, b"\n", request].concat().into()
}

/// The values before a request, if it has any, and the rest.
pub(crate) fn unmarked(request: &[u8]) -> Option<(Option<Configs>, &[u8])> {
    let Some(marked) = request.strip_prefix(MARK) else { return Some((None, request)) };
    let end = marked.iter().position(|byte| *byte == b'\n')?;
    Some((Some(serde_json::from_slice(&marked[..end]).ok()?), &marked[end + 1..]))
}

/// Why a new node must wait. It has shown `values`, and supports format levels up to `level_max`.
pub(crate) fn objection(
    broker: &Broker,
    values: Option<&Configs>,
    level_max: u16,
) -> Option<String> {
    let image = broker.image();
    if image.format_level() >= SAFE_DEFAULTS_LEVEL {
        return None;
    }
    if values.is_none() && level_max >= SAFE_DEFAULTS_LEVEL {
        return Some(REQUEST.to_owned());
    }
    // An older release cannot show its values, so it counts as having the built-in ones.
    let lacking = broker.options().settings.kept_less_by(values.unwrap_or(&Configs::new()), &image);
    let remedy = match values {
        Some(_) => "; or run `chronik-server cluster upgrade`, after which the cluster's values apply to all nodes",
        None => " and version 0.8.0 or later",
    };
    (!lacking.is_empty())
        .then(|| format!("{REFUSAL}: start it with {}{remedy}", lacking.join(", ")))
}
