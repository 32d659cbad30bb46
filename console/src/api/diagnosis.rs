//! `/diagnosis`: why a user, a client id or a group is in trouble. The broker computes it, as for the command.

use net::{ApiKey, ErrorCode};
use shards::api::diagnosis::documents::Subject;
use shards::api::diagnosis::{diagnose, Refusal};
use shards::api::Caller;
use shards::metadata::access::{Resource, CLUSTER_NAME};

use super::Call;
use crate::error::{Error, Result};
use crate::http::reply::Reply;

pub(crate) async fn describe(call: Call) -> Result<Reply> {
    call.require(ApiKey::DescribeAcls, Resource::Cluster, CLUSTER_NAME)?;
    let [user, client_id, group] =
        ["user", "client_id", "group"].map(|key| call.query.text(key).map(str::to_owned));
    let (broker, subject) = (&call.console.broker, Subject { user, client_id, group });
    match diagnose(broker, subject, Caller::over_http(broker, &call.context).as_ref()).await {
        Ok(diagnosis) => Ok(Reply::json(&diagnosis)),
        Err(Refusal::NoSubject) => Err(Error::invalid("Name a user, a client_id or a group.")),
        Err(Refusal::GroupDenied) => Err(ErrorCode::GroupAuthorizationFailed.into()),
    }
}
