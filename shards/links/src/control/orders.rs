//! Carries out the requests of operators, on the controller.

use serde::Serialize;
use shards::metadata::LinkStep;
use shards::Broker;

use super::{creation, losses, promotion, status, submit, View};
use crate::copy::report::gather;
use crate::documents::{AllLinks, LinkStatus};
use crate::http::{Order, Refusal, Verb};

/// Returns the JSON of the response.
pub(crate) async fn carry_out(broker: &Broker, order: &Order) -> Result<String, Refusal> {
    if !shards::decides(broker) {
        return Err((503, "the controller is changing".to_owned()));
    }
    let image = broker.image();
    if order.verb == Verb::Create {
        return creation::order(broker, order).await.map(json);
    }
    if order.verb == Verb::Status && order.text("name").is_none() {
        let views = Vec::from_iter(image.links().by_name.keys().map(|name| View::of(broker, name)));
        let links = rt::join_all(views.iter().map(|view| describe(broker, view))).await;
        return Ok(json(AllLinks { links: links.into_iter().flatten().collect() }));
    }
    let name = order.name()?.to_owned();
    let Some((key, link)) = image.links().by_name.get_key_value(&*name) else {
        return Err((409, format!("there is no link {name}; `link status` lists the links")));
    };
    let view = View::of(broker, key);
    let step = match order.verb {
        Verb::Promote => return promotion::order(broker, &view, link, order).await.map(json),
        Verb::Pause | Verb::Resume => {
            Some(LinkStep::Pause { name, is_paused: order.verb == Verb::Pause })
        }
        Verb::Delete => match image.links().of(&name).find(|mirror| mirror.stage.is_mirror()) {
            Some(mirror) => {
                let remedy = "promote its mirrors, or pause the link and delete them";
                return Err((
                    409,
                    format!("link {name} still copies topics, such as {}: {remedy}", mirror.name),
                ));
            }
            None => Some(LinkStep::Delete { name: name.clone() }),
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
    Ok(json(AllLinks { links: describe(broker, &view).await.into_iter().collect() }))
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
