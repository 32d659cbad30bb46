//! What the sender of a request may see of a diagnosis. The route has demanded Describe on the cluster.
//!
//! That shows users and client ids, as `/cluster/clients` does. Other names need Describe on their resource, and the
//! limits of quotas DescribeConfigs on the cluster. Alter on the cluster, which could grant all that, shows everything.

use metadata::access::{Operation, Resource, CLUSTER_NAME};

use super::documents::Who;
use crate::api::Caller;
use crate::metrics::activity::{is_shortened, Names};

pub(super) struct Viewer<'a> {
    /// None if it sees everything.
    caller: Option<&'a Caller>,
}

impl<'a> Viewer<'a> {
    pub(super) fn new(caller: Option<&'a Caller>) -> Viewer<'a> {
        let is_limited = |it: &&Caller| !it.has(Operation::Alter, Resource::Cluster, CLUSTER_NAME);
        Viewer { caller: caller.filter(is_limited) }
    }

    pub(super) fn sees(&self, resource: Resource, name: &str) -> bool {
        self.caller
            .is_none_or(|it| !is_shortened(name) && it.has(Operation::Describe, resource, name))
    }

    pub(super) fn name(&self, resource: Resource, name: &str) -> Option<String> {
        self.sees(resource, name).then(|| name.to_owned())
    }

    pub(super) fn limit(&self, limit: f64) -> Option<f64> {
        let has = |it: &Caller| it.has(Operation::DescribeConfigs, Resource::Cluster, CLUSTER_NAME);
        self.caller.is_none_or(has).then_some(limit)
    }

    /// DescribeGroups shows the hosts of members, and no request those of other clients.
    pub(super) fn who<'b>(&self, names: &Names, mut joined: impl Iterator<Item = &'b str>) -> Who {
        let has_host = self.caller.is_none() || joined.any(|it| self.sees(Resource::Group, it));
        Who {
            user: names.user.clone(),
            client_id: names.client_id.clone(),
            host: has_host.then(|| names.host.to_string()),
        }
    }
}
