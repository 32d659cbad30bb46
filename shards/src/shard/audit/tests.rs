//! Walks all kinds of metadata commands, as the decoder of the log knows them.

use std::collections::BTreeSet;

use metadata::access::{Change, Limit, QuotaEntity, QuotaName, Rate};
use metadata::balancing::BalanceStep;
use metadata::policy::PolicyStep;
use metadata::{
    AlteredResource, BackupMark, Command, ConfigChange, ConfigResource, DecodeError,
    DecommissionStep, GroupId, LinkStep, MorePartitions, NewTopic, NodeId, ReplicaId, RestoreStep,
    ShardChoice, StandByStep, State, StopStep, Term, TopicId, COMMAND_VERSION,
};
use security::sasl::{Credential, Hash};
use security::Secret;
use uuid::Uuid;

use super::commands::events;

const TOPIC: TopicId = TopicId(Uuid::from_u128(7));
const NODE: NodeId = NodeId(1);

fn registration() -> Command {
    let (node_uuid, endpoints) = (Uuid::nil(), Vec::new());
    Command::RegisterBroker { node: NODE, node_uuid, endpoints, rack: None }
}

fn creation() -> Command {
    let (name, partitions) = ("t".to_owned(), vec![vec![NODE]]);
    Command::CreateTopics {
        topics: vec![NewTopic { id: TOPIC, name, partitions, configs: vec![] }],
    }
}

fn configuration(resources: &[ConfigResource]) -> Command {
    let change = ConfigChange { name: "ssl.key.password".into(), value: Some("hush".into()) };
    let altered =
        |resource| AlteredResource { resource, replace: false, changes: vec![change.clone()] };
    Command::AlterConfigs { resources: resources.iter().cloned().map(altered).collect() }
}

/// A command of each kind, with the action in the audit log. An empty one means that it has no event.
fn samples() -> Vec<(Command, &'static str)> {
    let (node, node_uuid, group, term) = (NODE, Uuid::nil(), GroupId(1), Term(1));
    let credential = Credential::of_password(Hash::Sha256, &Secret::new("hush"), [0; 16]);
    let changes =
        vec![Change::SetCredential("al".into(), credential), Change::SetDecoyKey([0; 16])];
    let more = MorePartitions { topic: TOPIC, expected: 1, added: vec![vec![node]] };
    let (choice, creates) = (ShardChoice::default(), Box::new(creation()));
    let mirrors = LinkStep::Create { link: "l".into(), sources: vec![], creation: creates.clone() };
    vec![
        (
            Command::FormCluster { cluster_id: node_uuid, feature_level: 1, members: vec![] },
            "BootstrapCluster",
        ),
        (registration(), "RegisterBroker"),
        (Command::UnregisterBroker { node }, "RemoveNode"),
        (creation(), "CreateTopics"),
        (Command::DeleteTopics { topics: vec![TOPIC] }, "DeleteTopics"),
        (Command::CreatePartitions { topics: vec![more] }, "CreatePartitions"),
        (configuration(&[ConfigResource::Topic(TOPIC)]), "IncrementalAlterConfigs"),
        (Command::AllocateProducerIds { node }, ""),
        (Command::SetFeatureLevel { level: 1 }, "UpdateFeatures"),
        (Command::ReserveEpochs { term }, ""),
        (Command::AdmitNode { node, node_uuid }, "AdmitNode"),
        (Command::ReassignPartitions { partitions: vec![(group, vec![node])] }, ""),
        (Command::FinishReassignment { group, began: 1 }, ""),
        (Command::Decommission { node, step: DecommissionStep::Finish }, "RemoveNode"),
        (Command::KeepOnly { node, term, empty: vec![] }, "ForceBootstrap"),
        (Command::ChangeAccess { changes }, "SetPassword"),
        (Command::SetFormatLevel { level: 1 }, "UpdateFeatures"),
        (Command::ReplaceNode { node, node_uuid }, "ReplaceNode"),
        (Command::RenewReplica { group, replica: ReplicaId(1), began: 1 }, ""),
        (Command::RecoverPartitions { term, partitions: vec![] }, ""),
        (Command::StandBy { node, node_uuid, step: StandByStep::Admit }, "AdmitNode"),
        (Command::LimitReassignments { bytes_per_second: 1 }, ""),
        (Command::OnShards { choice, command: creates }, "CreateTopics"),
        (Command::Restore { step: RestoreStep::Finish(1) }, "FinishRestore"),
        (Command::MarkBackup { mark: BackupMark::default() }, ""),
        (Command::Link { step: mirrors }, "CreateTopics"),
        (Command::Provisional { marks: vec![], creation: Box::new(creation()) }, "CreateTopics"),
        (Command::Stop(StopStep::Expire { node, version: 1 }), ""),
        (Command::Balance(BalanceStep::Cordon { node, is_cordoned: true }), ""),
        (Command::Policy(PolicyStep::MatchGroups(true)), "SetGroupAcls"),
        (Command::Retention(metadata::retention::RetentionStep::Restore([].into())), ""),
    ]
}

#[test]
fn every_kind_of_command_is_classified() {
    let is_known = |kind: &u8| {
        let header = [&[COMMAND_VERSION, *kind][..], &[0; 8]].concat();
        let decoded = Command::decode(&header);
        !matches!(decoded, Err(DecodeError::Kind { what: "metadata command", .. }))
    };
    let sampled = BTreeSet::from_iter(samples().iter().map(|(it, _)| it.encode(0)[1]));
    let known = BTreeSet::from_iter((0..=u8::MAX).filter(is_known));
    assert_eq!(sampled, known, "list the new command in commands.rs, and add a sample here");

    let mut state = State::new();
    for command in [registration(), creation()] {
        state.apply(command, 0).unwrap();
    }
    for (command, action) in samples() {
        let events = Vec::from_iter(events(&command, &state.image()).into_iter().flatten());
        let actions = String::from_iter(events.iter().map(|it| it.action.as_str()));
        assert!(actions == action, "{command:?} is logged as {actions:?}");
        assert!(!format!("{events:?}").contains("hush"), "{events:?}");
    }
}

#[test]
fn changes_of_access_are_plain_text() {
    let credential = Credential::of_password(Hash::Sha256, &Secret::new("hush"), [0; 16]);
    let user = QuotaName::Exact("al".into());
    let entity = QuotaEntity { user, client_id: QuotaName::Default, ip: QuotaName::Absent };
    for (change, line) in [
        (Change::SetCredential("a\nl".into(), credential), r#"SetPassword "a\nl" (SCRAM-SHA-256)"#),
        (
            Change::SetQuota(entity, Rate::Fetch, Limit::new(1.5)),
            r#"AlterClientQuotas of user "al", default client id: set consumer_byte_rate=1.5"#,
        ),
        (Change::ExpireToken("id".into(), None), r#"ExpireDelegationToken "id" now"#),
    ] {
        assert_eq!(super::access::text(&change), line);
    }
}

#[test]
fn an_item_without_an_event_keeps_its_place() {
    let groups = ["", "shop"].map(|name| ConfigResource::Group(name.into()));
    let events = events(&configuration(&groups), &State::new().image());
    assert_eq!(Vec::from_iter(events.iter().map(Option::is_some)), [false, true]);
}
