//! Nodes join and restart with differing and missing settings for retention.
//!
//! The cluster keeps its records for ever, which at first only some nodes set. At most one node
//! sets a millisecond, and the other checks notice if it deletes anything. Every node must
//! describe the cluster's value.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::DescribeConfigsRequest;
use rt::sim::CrashKind;

use super::kinds::draw;
use super::Operator;
use crate::cluster::clients::TOPIC;

const FOR_EVER: &str = "-1";
const SHORT: &str = "1";
const TOPIC_RESOURCE: i8 = 2;

/// The `log.retention.ms` of the nodes that set it.
pub(super) type Retentions = BTreeMap<usize, &'static str>;

pub(super) fn first_retentions(seed: u64, nodes: usize) -> Retentions {
    let is_set = |node: &usize| *node == 1 || draw(seed, 10 + *node as u64, 2) == 0;
    (1..=nodes).filter(is_set).map(|node| (node, FOR_EVER)).collect()
}

impl Operator {
    pub(super) fn change_settings(&mut self, node: usize) {
        // A majority may lower the value, and one node is a majority of a cluster that has shrunk.
        let is_large = self.view().is_some_and(|view| view.members.len() >= 3);
        let is_first = !self.settings.borrow().retentions.values().any(|it| *it == SHORT);
        let short = (is_large && is_first).then_some(SHORT);
        let chosen = [None, None, Some(FOR_EVER), short, short][self.stage.below(0, 4) as usize];
        self.note(format!("node {node} gets the retention {chosen:?}"));
        self.stage.cluster.crash(node, CrashKind::Kill);
        let retentions = &mut self.settings.borrow_mut().retentions;
        retentions.remove(&node);
        retentions.extend(chosen.map(|it| (node, it)));
    }

    /// The survivor of a forced bootstrap is a majority, so its short retention would apply.
    pub(super) fn remove_short_retention(&self) {
        self.settings.borrow_mut().retentions.retain(|_, it| *it != SHORT);
    }

    pub(super) fn check_retention(&self) -> Result<(), String> {
        for node in self.healthy() {
            let described = self.ask(move |client, _| async move {
                let resource = DescribeConfigsResource::default()
                    .with_resource_type(TOPIC_RESOURCE)
                    .with_resource_name(TOPIC.into())
                    .with_configuration_keys(Some(vec!["retention.ms".into()]));
                let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
                let response = client.ask(node, &request, 4).await.ok()?;
                response.results.first()?.configs.first()?.value.clone()
            });
            if let Some(value) = described.filter(|it| it.as_str() != FOR_EVER) {
                return Err(format!("FORGOTTEN: node {node} applies a retention of {value:?}"));
            }
        }
        Ok(())
    }
}
