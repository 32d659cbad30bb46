//! Carries out the requests of operators, on the controller.

use std::time::Duration;

use serde::Serialize;
use shards::metadata::LinkStep;
use shards::Broker;

use super::{creation, losses, promotion, status, submit, View, PAUSE};
use crate::copy::report::gather;
use crate::documents::{AllLinks, LinkStatus};
use crate::http::{LinkRequest, Refusal, Verb};

const LAST_PASS_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the JSON of the response.
pub(crate) async fn carry_out(broker: &Broker, request: &LinkRequest) -> Result<String, Refusal> {
    if !shards::decides(broker) {
        return Err((503, "the controller is changing".to_owned()));
    }
    let image = broker.image();
    if request.verb == Verb::Create {
        return creation::create(broker, request).await.map(json);
    }
    if request.verb == Verb::Status && request.text("name").is_none() {
        let views = Vec::from_iter(image.links().by_name.keys().map(|name| View::of(broker, name)));
        let links = rt::join_all(views.iter().map(|view| describe(broker, view))).await;
        return Ok(json(AllLinks {
            links: links.into_iter().flatten().collect(),
            warnings: Vec::new(),
        }));
    }
    let name = request.name()?.to_owned();
    let Some((key, link)) = image.links().by_name.get_key_value(&*name) else {
        return Err((409, format!("there is no link {name}; `link status` lists the links")));
    };
    let view = View::of(broker, key);
    let mut warnings = Vec::new();
    let step = match request.verb {
        Verb::Promote => return promotion::promote(broker, &view, link, request).await.map(json),
        Verb::Pause | Verb::Resume => {
            Some(LinkStep::Pause { name, is_paused: request.verb == Verb::Pause })
        }
        Verb::Delete => match image.links().of(&name).find(|mirror| mirror.stage.is_mirror()) {
            Some(mirror) => {
                let remedy = "promote its mirrors, or pause the link and delete them";
                return Err((
                    409,
                    format!("link {name} still copies topics, such as {}: {remedy}", mirror.name),
                ));
            }
            None => {
                warnings = last_problems(broker, &view, link.is_paused).await;
                Some(LinkStep::Delete { name: name.clone() })
            }
        },
        Verb::Acknowledge => {
            losses::acknowledge(broker, &view).await.map(|()| None).map_err(|why| (503, why))?
        }
        Verb::Status | Verb::Create => None,
    };
    if let Some(step) = step {
        submit(broker, step).await.map_err(|why| (503, why))?;
        // If this fails, the next creation does it.
        let _ = crate::notes::prune(broker).await;
    }
    Ok(json(AllLinks { links: describe(broker, &view).await.into_iter().collect(), warnings }))
}

/// Has the offsets copied and the ends compared once more, since nothing does so after a deletion.
async fn last_problems(broker: &Broker, view: &View, is_paused: bool) -> Vec<String> {
    let (shard, began) = (broker.shard(), broker.shard().now());
    let is_awaited = || view.seen.borrow().awaited_since.is_some();
    view.seen.borrow_mut().awaited_since = Some(began);
    while !is_paused && is_awaited() && shard.now() < began + LAST_PASS_TIMEOUT {
        shard.sleep(PAUSE).await;
    }
    let Some(link) = status::of(broker, view) else { return Vec::new() };
    let topics = link.mirrors.into_iter().map(|it| ("topic", it.topic, it.problem));
    let groups = link.groups.into_iter().map(|it| ("group", it.group, it.problem));
    let text = |(kind, name, problem): (_, _, Option<String>)| {
        Some(format!("{kind} {name:.250}: {}", problem?))
    };
    let is_unchecked = is_awaited() || view.seen.borrow().failure.is_some();
    let unchecked = "the source was not checked for writes and commits since the last contact";
    topics
        .chain(groups)
        .filter_map(text)
        .chain(is_unchecked.then(|| unchecked.to_owned()))
        .collect()
}

/// With the present reports of the leaders, which a source that hangs would keep from being renewed.
async fn describe(broker: &Broker, view: &View) -> Option<LinkStatus> {
    let reports = gather(broker, &view.name, false).await;
    view.seen.borrow_mut().reports = reports;
    status::of(broker, view)
}

fn json(document: impl Serialize) -> String {
    serde_json::json!(document).to_string()
}
