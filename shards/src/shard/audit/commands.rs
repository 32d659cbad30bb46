//! What the audit log shows of each metadata command that no request causes. Pure.
//!
//! It shows the changes of access, members, topics, configurations and links, under the action of the
//! request that would make the same change. It leaves out where replicas are, and the cluster's own
//! bookkeeping. `tests.rs` fails until a new command is listed here.

use std::collections::BTreeMap;

use metadata::access::Change;
use metadata::policy::PolicyStep;
use metadata::retention::RetentionStep;
use metadata::{
    AlteredResource, Command, ConfigResource, DecommissionStep, Image, LinkStep, Mirror, NewTopic,
    NodeId, RestoreStep, Stage, StandByStep, TopicId,
};
use net::audit::{json, Event};

use super::access;
use super::text::setting;

/// A command whose items succeed independently has one place for each, as its outcome has.
pub(super) fn events(command: &Command, image: &Image) -> Vec<Option<Event>> {
    let event = match command {
        Command::OnShards { command, .. } => return events(command, image),
        Command::Provisional { creation, .. } => return events(creation, image),
        Command::Link { step } => return of_link(step, image),
        Command::Policy(step) => of_policy(step),
        Command::Retention(step) => return Vec::from_iter(of_retention(step, image).map(Some)),
        Command::ChangeAccess { changes } => {
            // This key grants nothing, and always comes with a user.
            let shown = changes.iter().filter(|it| !matches!(it, Change::SetDecoyKey(_)));
            return shown.map(|it| Some(access::event(it))).collect();
        }
        Command::CreateTopics { topics } => return topics.iter().map(creation).map(Some).collect(),
        Command::DeleteTopics { topics } => {
            return topics.iter().map(|id| on_topic("DeleteTopics", *id, image)).collect()
        }
        Command::CreatePartitions { topics } => {
            let growths = topics.iter().map(|it| {
                let details = json!({ "partitions": it.expected as usize + it.added.len() });
                Some(on_topic("CreatePartitions", it.topic, image)?.with(details))
            });
            return growths.collect();
        }
        Command::AlterConfigs { resources } => {
            return resources.iter().map(|it| of_configs(it, image)).collect()
        }
        Command::FormCluster { members, .. } => {
            let nodes = Vec::from_iter(members.iter().map(|it| it.node.0));
            Event::new("BootstrapCluster").with(json!({ "node_ids": nodes }))
        }
        Command::RegisterBroker { node, endpoints, rack, .. } => {
            let listeners =
                endpoints.iter().map(|it| format!("{}://{}:{}", it.name, it.host, it.port));
            let details = json!({ "listeners": Vec::from_iter(listeners), "rack": rack });
            on_node("RegisterBroker", *node).with(details)
        }
        Command::AdmitNode { node, .. } => on_node("AdmitNode", *node),
        Command::UnregisterBroker { node } => on_node("RemoveNode", *node),
        Command::ReplaceNode { node, .. } => on_node("ReplaceNode", *node),
        Command::KeepOnly { node, .. } => on_node("ForceBootstrap", *node),
        Command::Decommission { node, step } => match step {
            DecommissionStep::Begin => on_node("DecommissionNode", *node),
            DecommissionStep::Cancel => on_node("CancelDecommission", *node),
            DecommissionStep::Finish => on_node("RemoveNode", *node),
        },
        Command::StandBy { node, step, .. } => match step {
            StandByStep::Admit => on_node("AdmitNode", *node).with(json!({ "stands_by": true })),
            StandByStep::End => on_node("EndStandBy", *node),
            StandByStep::Forget => on_node("RemoveNode", *node),
        },
        Command::SetFeatureLevel { level } => of_level("metadata.version", (*level).into()),
        Command::SetFormatLevel { level } => of_level("chronik.version", (*level).into()),
        Command::Restore { step } => return Vec::from_iter(of_restore(step).map(Some)),
        Command::ReassignPartitions { .. }
        | Command::FinishReassignment { .. }
        | Command::LimitReassignments { .. }
        | Command::RenewReplica { .. }
        | Command::RecoverPartitions { .. }
        | Command::AllocateProducerIds { .. }
        | Command::ReserveEpochs { .. }
        | Command::Stop(_)
        | Command::Balance(_)
        | Command::MarkBackup { .. } => return Vec::new(),
    };
    vec![Some(event)]
}

fn of_restore(step: &RestoreStep) -> Option<Event> {
    Some(Event::new(match step {
        RestoreStep::Begin { .. } => "BeginRestore",
        RestoreStep::AcceptLoss(_) => "AcceptLoss",
        RestoreStep::Cancel(_) => "CancelRestore",
        RestoreStep::Finish(_) => "FinishRestore",
        RestoreStep::Prepare(_) => return None,
    }))
}

fn of_policy(step: &PolicyStep) -> Event {
    match step {
        PolicyStep::Strictness { to, .. } => {
            Event::new("SetStrictness").with(json!({ "strictness": to.name() }))
        }
        PolicyStep::Protect(protection) => {
            Event::new("SetProtection").with(json!({ "protection": protection.name() }))
        }
        PolicyStep::MatchGroups(enabled) => {
            Event::new("SetGroupAcls").with(json!({ "enabled": enabled }))
        }
        PolicyStep::Membership { user, added, removed } => Event::new("AlterUserGroups")
            .on("user", user)
            .with(json!({ "added": added, "removed": removed })),
    }
}

/// None if the step changes no value that the cluster had.
fn of_retention(step: &RetentionStep, image: &Image) -> Option<Event> {
    let (before, after) = (image.retention().values(), image.retention_after(step));
    let changed = after
        .values()
        .iter()
        .filter(|(name, new)| before.get(*name).is_some_and(|old| old != *new));
    let values = BTreeMap::from_iter(changed.map(|(name, value)| (name, &value.text)));
    (!values.is_empty())
        .then(|| Event::new("SetRetentionDefaults").with(json!({ "configs": values })))
}

fn of_link(step: &LinkStep, image: &Image) -> Vec<Option<Event>> {
    let on_link = |action, name: &str| vec![Some(Event::new(action).on("link", name))];
    let on_mirror = |action, mirror: &Mirror| Some(Event::new(action).on("topic", &mirror.name));
    match step {
        LinkStep::Put { name, .. } => on_link("CreateLink", name),
        LinkStep::Pause { name, is_paused: true } => on_link("PauseLink", name),
        LinkStep::Pause { name, is_paused: false } => on_link("ResumeLink", name),
        LinkStep::Delete { name } => on_link("DeleteLink", name),
        LinkStep::Create { creation, .. } => events(creation, image),
        LinkStep::Adopt(mirrors) => mirrors.iter().map(|it| on_mirror("AdoptTopic", it)).collect(),
        // Only a promotion changes who may write. All else is the progress of the link.
        LinkStep::Update(mirrors) => {
            let was_mirror = |it: &&Mirror| image.mirror(it.topic).is_some();
            let promoted = mirrors.iter().filter(|it| it.stage == Stage::Promoted);
            promoted.filter(was_mirror).map(|it| on_mirror("PromoteMirror", it)).collect()
        }
    }
}

fn creation(topic: &NewTopic) -> Event {
    let configs = topic.configs.iter().map(|(name, value)| setting("set", name, Some(value)));
    Event::new("CreateTopics").on("topic", &topic.name).with(json!({
        "partitions": topic.partitions.len(),
        "replication_factor": topic.partitions.first().map(Vec::len),
        "configs": Vec::from_iter(configs),
    }))
}

fn of_configs(altered: &AlteredResource, image: &Image) -> Option<Event> {
    let action = if altered.replace { "AlterConfigs" } else { "IncrementalAlterConfigs" };
    let event = match &altered.resource {
        // The notes of links, and the defaults of a new cluster. No client can address them.
        ConfigResource::Group(name) if name.is_empty() => return None,
        ConfigResource::Broker(node) if node.0 < 0 => return None,
        ConfigResource::Topic(id) => on_topic(action, *id, image)?,
        ConfigResource::Broker(node) => on_node(action, *node),
        ConfigResource::AllBrokers => Event::new(action).on("broker", ""),
        ConfigResource::Group(name) => Event::new(action).on("group", name),
        ConfigResource::ClientMetrics(name) => Event::new(action).on("resource", name),
    };
    let configs = altered.changes.iter().map(|it| {
        let operation = if it.value.is_some() { "set" } else { "delete" };
        setting(operation, &it.name, it.value.as_deref())
    });
    Some(event.with(json!({ "configs": Vec::from_iter(configs) })))
}

fn of_level(feature: &str, level: i32) -> Event {
    Event::new("UpdateFeatures").on("cluster", "").with(json!({ "features": [[feature, level]] }))
}

pub(super) fn on_node(action: &str, node: NodeId) -> Event {
    Event::new(action).on("broker", &node.to_string())
}

/// None if there is no such topic, for which the command is refused.
fn on_topic(action: &str, id: TopicId, image: &Image) -> Option<Event> {
    Some(Event::new(action).on("topic", &image.topic_by_id(id)?.name))
}
