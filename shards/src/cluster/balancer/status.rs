//! What the balancer reports: its state, its reassignments, and the topics that it leaves alone.
//!
//! These are JSON responses that nodes and the command line of any release read. Pure; any shard.

use std::fmt;

use metadata::balancing::PlannedReassignment;
use metadata::{Image, Topic};
use net::text::counted;
use serde::{Deserialize, Serialize};

use crate::cluster::placement::planner::exclusion;

/// The topics that a response names.
const EXCLUDED_MAX: usize = 1_000;

/// `GET /cluster/balancer`, and the result of a dry run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BalancerStatus {
    pub state: BalancerState,
    pub reason: String,
    /// Those that are running, or those of a dry run.
    pub moves: Vec<BalancerMove>,
    #[serde(default)]
    pub excluded: ExcludedTopics,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BalancerState {
    Off,
    Waiting,
    Moving,
    Balanced,
    /// A node is far from its share, and no allowed reassignment would help.
    Limited,
    /// A state of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BalancerMove {
    pub topic: String,
    pub partition: i32,
    /// `replica` or `leader`.
    pub kind: String,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    pub reason: String,
}

/// Topics that the balancer leaves alone.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ExcludedTopics {
    pub count: usize,
    /// The first of them, by name.
    pub topics: Vec<ExcludedTopic>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ExcludedTopic {
    pub topic: String,
    /// It continues "the topic".
    pub reason: String,
}

impl fmt::Display for BalancerState {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

impl ExcludedTopics {
    pub(crate) fn among<'a>(
        image: &Image,
        topics: impl Iterator<Item = &'a Topic>,
    ) -> ExcludedTopics {
        let mut all = topics.filter_map(|topic| Some((topic, exclusion(image, topic)?)));
        let topics = Vec::from_iter(all.by_ref().take(EXCLUDED_MAX).map(|(topic, reason)| {
            ExcludedTopic { topic: topic.name.to_string(), reason: reason.to_string() }
        }));
        ExcludedTopics { count: topics.len() + all.count(), topics }
    }

    fn of(image: &Image) -> ExcludedTopics {
        ExcludedTopics::among(image, image.topics().map(|topic| &**topic))
    }
}

impl BalancerStatus {
    pub(super) fn new(state: BalancerState, reason: impl Into<String>) -> BalancerStatus {
        BalancerStatus { state, reason: reason.into(), ..BalancerStatus::default() }
    }

    pub(super) fn waiting(reason: impl Into<String>) -> BalancerStatus {
        BalancerStatus::new(BalancerState::Waiting, reason)
    }

    pub(super) fn limited(image: &Image, imbalance: &str) -> BalancerStatus {
        let mut text = format!("{imbalance}, but no allowed move improves that");
        let ExcludedTopics { count, topics } = ExcludedTopics::of(image);
        if let Some(ExcludedTopic { topic, reason }) = topics.first() {
            let count = counted(count, "topic");
            text += &format!("; it leaves {count} alone, for example {topic}, which {reason}");
        }
        BalancerStatus::new(BalancerState::Limited, text)
    }

    /// Adds what every node knows from the metadata.
    pub(super) fn with<'a>(
        self,
        image: &Image,
        reassignments: impl Iterator<Item = &'a PlannedReassignment>,
    ) -> BalancerStatus {
        let describe = |planned: &PlannedReassignment| {
            let found = image.partition_by_group(planned.group)?;
            Some(BalancerMove {
                topic: found.topic.name.to_string(),
                partition: found.number,
                kind: if planned.target().is_some() { "replica" } else { "leader" }.into(),
                from: planned.from.iter().map(|node| node.0).collect(),
                to: planned.to.iter().map(|node| node.0).collect(),
                reason: planned.reason.clone(),
            })
        };
        let reassignments = reassignments.filter_map(describe).collect();
        BalancerStatus { moves: reassignments, excluded: ExcludedTopics::of(image), ..self }
    }
}
