//! Asks the nodes for their settings.

use std::collections::BTreeMap;

use admin::configs::{self, Scope, Setting, Settings};
use shards::config::{broker, file_option};

use crate::cli::client::connect::Session;
use crate::cli::output::list;
use crate::failure::{Exit, Failure};

/// The settings of the nodes that have responded, and why the others have not.
pub(crate) struct Nodes {
    pub settings: BTreeMap<i32, Settings>,
    pub failures: BTreeMap<i32, Failure>,
}

impl Nodes {
    /// Every node that runs, or the only one that is wanted.
    pub(crate) async fn ids(session: &Session, only: Option<i32>) -> Result<Vec<i32>, Failure> {
        let brokers = session.metadata(Some(&[]), false).await?.brokers;
        let mut ids = Vec::from_iter(brokers.iter().map(|broker| broker.node_id.0));
        ids.sort_unstable();
        if let Some(id) = only.filter(|id| !ids.contains(id)) {
            return Err(Failure::new(
                Exit::Failed,
                format!("node {id} does not run in this cluster"),
            )
            .hint(format!("these nodes do: {}", list(ids))));
        }
        Ok(only.map_or(ids, |id| vec![id]))
    }

    pub(crate) async fn describe(session: &Session, only: Option<i32>) -> Result<Nodes, Failure> {
        let mut nodes = Nodes { settings: BTreeMap::new(), failures: BTreeMap::new() };
        for id in Nodes::ids(session, only).await? {
            match describe(session, Some(id)).await {
                Ok(settings) => drop(nodes.settings.insert(id, settings)),
                Err(failure) => drop(nodes.failures.insert(id, failure)),
            }
        }
        Ok(nodes)
    }

    /// The setting, on the first node that has it.
    pub(crate) fn any(&self, name: &str) -> Option<&Setting> {
        self.settings.values().find_map(|settings| settings.get(name))
    }

    /// Fails unless all nodes have responded.
    pub(crate) fn outcome(&self) -> Result<(), Failure> {
        self.failures.values().next().cloned().map_or(Ok(()), Err)
    }
}

/// All settings of a node, or those that are set for the cluster.
pub(crate) async fn describe(session: &Session, node: Option<i32>) -> Result<Settings, Failure> {
    let mut settings = configs::describe(session, Scope::Broker(node), false).await?;
    for (name, setting) in &mut settings {
        setting.complete(broker::definition(name).and_then(|_| file_option(name).default));
    }
    Ok(settings)
}
