//! `POST /cluster/upgrade`: an operator raises the format level of the cluster.
//!
//! ```text
//! level=1       the new level; by default the highest one of the node that is asked
//! dry_run=true  only checks that every member supports it
//! ```
//! The response names the levels before and after, and what each new level enables.

use metadata::{enabled_between, SubmitError, FORMAT_LEVEL};
use net::{HttpRequest, HttpResponse};
use serde_json::json;

use super::documents::{Level, Upgrade};
use super::{json, parameters};
use crate::api::audit::Origin;
use crate::shard::Broker;

pub(crate) async fn upgrade(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let (to, dry_run) = match parse(request) {
        Ok(parsed) => parsed,
        Err(mistake) => return HttpResponse::text(400, format!("{mistake}\n")),
    };
    let from = broker.image().format_level();
    match broker.raise_format_level(Origin::Request, to, dry_run).await {
        Ok(()) => {
            let level = |(level, text): (u16, &str)| Level { level, text: text.to_owned() };
            let enables = enabled_between(from, to).map(level).collect();
            json(200, &json!(Upgrade { from, to, enables, dry_run }))
        }
        Err(SubmitError::Refused(error)) => HttpResponse::text(409, format!("{error}\n")),
        Err(error) => HttpResponse::text(503, format!("{error}\n")),
    }
}

fn parse(request: &HttpRequest) -> Result<(u16, bool), String> {
    let (mut level, mut dry_run) = (FORMAT_LEVEL, false);
    for (name, value) in parameters::of(request)? {
        match name.as_str() {
            "level" => {
                level = value.parse().map_err(|_| format!("`level` is a number, not `{value}`"))?
            }
            "dry_run" => dry_run = value.parse().map_err(|_| "`dry_run` is true or false")?,
            _ => return Err(format!("`{name}` is unknown: the parameters are level and dry_run")),
        }
    }
    Ok((level, dry_run))
}
