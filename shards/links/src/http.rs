//! Links over HTTP. Any node passes a request on to the controller.
//!
//! ```text
//! GET  /links/status   name=LINK
//! POST /links/create   name=LINK, topics=REGEX, exclude_topics, groups, exclude_groups, bytes_per_second=N;
//!                      and with true or false: adopt, dry_run, sync_acls
//! POST /links/pause, /links/resume, /links/acknowledge, /links/delete   name=LINK
//! POST /links/promote  name=LINK, topics=NAME,NAME; and with true or false: force, accept_loss
//! ```
//! Status 503 says that the same request may succeed in a moment.

use std::collections::BTreeMap;
use std::time::Duration;

use net::{HttpRequest, HttpResponse};
use serde::{Deserialize, Serialize};
use shards::api::Admin;
use shards::http::parameters;
use shards::metadata::META_GROUP;
use shards::shard::feature::Endpoint;
use shards::Broker;

use crate::rpcs;

/// The creation of a link asks the source several times.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A status and its text.
pub(crate) type Refusal = (u16, String);

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verb {
    Status,
    Create,
    Pause,
    Resume,
    Delete,
    Promote,
    Acknowledge,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LinkRequest {
    pub verb: Verb,
    parameters: BTreeMap<String, String>,
}

pub(crate) const ROUTES: &[Endpoint] = shards::endpoints! { broker, request;
    GET "/links/status" Read => pass_on(&broker, Verb::Status, &request).await;
    POST "/links/create" Change => pass_on(&broker, Verb::Create, &request).await;
    POST "/links/pause" Change => pass_on(&broker, Verb::Pause, &request).await;
    POST "/links/resume" Change => pass_on(&broker, Verb::Resume, &request).await;
    POST "/links/acknowledge" Change => pass_on(&broker, Verb::Acknowledge, &request).await;
    POST "/links/delete" Change => pass_on(&broker, Verb::Delete, &request).await;
    POST "/links/promote" Change => pass_on(&broker, Verb::Promote, &request).await;
};

async fn pass_on(broker: &Broker, verb: Verb, request: &HttpRequest) -> HttpResponse {
    let asking = async {
        let link_request = LinkRequest::read(verb, request).map_err(|mistake| (400, mistake))?;
        let level = broker.image().require_level(shards::metadata::LINKS_LEVEL, "a link");
        level.map_err(|error| (409, error.to_string()))?;
        let silent = || {
            (503, "the controller does not respond; a majority of the nodes must run".to_owned())
        };
        let controller = match broker.nodes().network() {
            Some(_) => broker.leadership(META_GROUP).leader.ok_or_else(silent)?,
            None => broker.node_id(),
        };
        let response =
            rpcs::LINK_CHANGE.send_to_node(broker, controller, &link_request, TIMEOUT).await;
        response.unwrap_or_else(|| Err::<String, Refusal>(silent()))
    };
    match asking.await {
        Ok(json) => HttpResponse {
            status: 200,
            content_type: "application/json",
            body: format!("{json}\n").into(),
        },
        Err((status, text)) => HttpResponse::text(status, format!("{}\n", net::text::line(&text))),
    }
}

impl LinkRequest {
    fn read(verb: Verb, request: &HttpRequest) -> Result<LinkRequest, String> {
        let known: &[&str] = match verb {
            Verb::Create => &[
                "name",
                "topics",
                "exclude_topics",
                "groups",
                "exclude_groups",
                "bytes_per_second",
                "adopt",
                "dry_run",
                "sync_acls",
            ],
            Verb::Promote => &["name", "topics", "force", "accept_loss"],
            _ => &["name"],
        };
        let mut parameters = BTreeMap::new();
        for (name, value) in parameters::of(request)? {
            if !known.contains(&name.as_str()) {
                return Err(format!(
                    "`{name}` is unknown: the parameters are {}",
                    known.join(", ")
                ));
            }
            if parameters.insert(name.clone(), value).is_some() {
                return Err(format!("`{name}` is given twice"));
            }
        }
        Ok(LinkRequest { verb, parameters })
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.parameters.get(name).map(String::as_str)
    }

    pub(crate) fn flag(&self, name: &str) -> Result<bool, Refusal> {
        let flag = self.text(name).map_or(Ok(false), |value| parameters::flag(name, value));
        flag.map_err(|mistake| (400, mistake))
    }

    /// The name of the link.
    pub(crate) fn name(&self) -> Result<&str, Refusal> {
        let mistake = "the `name` of a link has 1 to 64 of the characters a-z A-Z 0-9 _ -";
        self.text("name").filter(|name| crate::is_link_name(name)).ok_or((400, mistake.to_owned()))
    }
}
