//! `GET /security/diagnosis`, with the parameters `user`, `client_id` and `group`. Any shard.
//!
//! Unlike other routes, its response depends on the ACLs of the user who asks.

use std::rc::Rc;

use net::{ConnectionContext, HttpRequest, HttpResponse};

use super::document;
use super::security::Asked;
use crate::api::diagnosis::documents::Subject;
use crate::api::diagnosis::{diagnose, Refusal};
use crate::api::Caller;
use crate::shard::Broker;

pub(super) const PATH: &str = "/security/diagnosis";

/// `user` is None for the admin token, and where nobody signs in.
pub(super) async fn respond(
    broker: &Broker,
    request: &HttpRequest,
    user: Option<Rc<ConnectionContext>>,
) -> HttpResponse {
    let keys = ["user", "client_id", "group"];
    let asked = match Asked::of(request, &keys) {
        Ok(asked) => asked,
        Err(mistake) => return mistake,
    };
    let caller = user.and_then(|it| Caller::over_http(broker, &it));
    let [user, client_id, group] = keys.map(|key| asked.all(key).next().map(str::to_owned));
    match diagnose(broker, Subject { user, client_id, group }, caller.as_ref()).await {
        Ok(diagnosis) => document(diagnosis),
        Err(error @ Refusal::NoSubject) => HttpResponse::text(400, format!("{error}\n")),
        Err(error @ Refusal::GroupDenied) => HttpResponse::text(403, format!("{error}\n")),
    }
}
