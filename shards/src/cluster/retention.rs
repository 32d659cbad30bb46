//! Tells the metadata which defaults for retention this node asks for, and names the members that
//! differ from the cluster. The rule itself is in [`metadata::retention`]. On shard 0.

use std::time::Duration;

use metadata::retention::{RetentionStep, Value};
use metadata::{Command, Image, SubmitError, SAFE_DEFAULTS_LEVEL};
use net::audit::Origin;

use crate::config::retention::{is_overridden, option};
use crate::shard::feature::Feature;
use crate::shard::health::{named, Kind, Problem};
use crate::shard::{Broker, META_SHARD};

const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct RetentionDefaults;

impl Feature for RetentionDefaults {
    fn start(&self, broker: &Broker) {
        if broker.shard().id() == META_SHARD {
            broker.shard().spawn(follow(broker.clone())).detach();
        }
    }

    fn problems(&self, broker: &Broker) -> Vec<Problem> {
        let image = broker.image();
        let values = image.retention().values().iter();
        values.filter_map(|(name, value)| difference(&image, name, value)).collect()
    }
}

/// Declares this node's wishes if that changes anything. It does so after a start with other
/// settings, when the format level has risen, and when a member has left.
pub async fn declare(broker: &Broker, origin: Origin) -> Result<(), SubmitError> {
    let image = broker.image();
    let wishes = broker.options().settings.wishes(image.retention());
    let step = RetentionStep::Declare { node: broker.node_id(), wishes };
    if image.format_level() >= SAFE_DEFAULTS_LEVEL
        && image.retention_after(&step) != *image.retention()
    {
        broker.submit_for(origin, Command::Retention(step)).await?;
    }
    Ok(())
}

async fn follow(broker: Broker) {
    let mut declared_for = None;
    let mut reported = Vec::new();
    loop {
        let version = broker.metadata().with_image(Image::version);
        // The next round repeats it if it fails.
        if declared_for != Some(version) && declare(&broker, Origin::Cluster).await.is_ok() {
            declared_for = Some(version);
            let current = not_as_set(&broker);
            if current != reported && !current.is_empty() {
                tracing::info!(
                    "this node applies the cluster's {}, and not its own",
                    current.join(", ")
                );
            }
            reported = current;
        }
        broker.shard().sleep(INTERVAL).await;
    }
}

/// The cluster's values that differ from this node's wishes.
fn not_as_set(broker: &Broker) -> Vec<String> {
    let image = broker.image();
    let differs = |name: &str, value: &Value| {
        image.retention().wish(broker.node_id(), name).is_some_and(|wish| wish.value != *value)
    };
    let values = image.retention().values().iter().filter(|(name, value)| differs(name, value));
    values.map(|(name, value)| format!("{} = {}", option(name), shown(value))).collect()
}

/// None if no member sets this option, because the stored value is then the only one.
fn difference(image: &Image, name: &str, value: &Value) -> Option<Problem> {
    let wish_of = |node| Some((node, image.retention().wish(node, name)?));
    let wishes = Vec::from_iter(image.members().filter_map(|member| wish_of(member.node)));
    if is_overridden(name, image) || wishes.iter().all(|(_, wish)| !wish.is_set) {
        return None;
    }
    let differing = |is_set| {
        let differ =
            wishes.iter().filter(|(_, wish)| wish.is_set == is_set && wish.value != *value);
        Some(named(differ.map(|(node, _)| *node))).filter(|nodes| !nodes.is_empty())
    };
    let others = differing(true).map(|nodes| format!("another value is set on {nodes}"));
    let unset = differing(false).map(|nodes| format!("it is not set on {nodes}"));
    let who = Vec::from_iter(others.into_iter().chain(unset)).join(", and ");
    let text = format!("the cluster applies {} = {}, but {who}", option(name), shown(value));
    (!who.is_empty()).then(|| Problem::new(Kind::RetentionDiffers, None, text))
}

fn shown(value: &Value) -> &str {
    if value.text.is_empty() {
        "(none)"
    } else {
        &value.text
    }
}
