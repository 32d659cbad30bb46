//! The changes that a Kafka request asks for, as entries of the audit log (`shard/audit`).
//!
//! They are begun before the request is handled, and the codes in its response settle them.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::{ElectLeadersRequest, RequestKind, ResponseKind};
use net::audit::{self, json, Event, Value};
use net::{ApiKey, ConnectionContext, ErrorCode, Request, StrBytes};

pub use net::audit::Origin;

use crate::shard::audit::is_uncertain;
use crate::shard::audit::text::{described, listed, quoted, setting, setting_text, TEXT_MAX_BYTES};
pub use crate::shard::audit::{note_refused_node, Entry};
use crate::shard::Broker;

/// Consumers without a group membership commit as tools do. One entry covers a connection and a group for this long.
const COMMITS_COVERED: Duration = Duration::from_secs(60);
/// In place of a partition, or of the type of a resource.
const WHOLE: i32 = -1;

/// A name, and a partition or the type of a resource.
type Key = (StrBytes, i32);

/// As text, and as an object for each time that the request names the item.
type Details = (String, Vec<Value>);

/// The changes that a request asks for, each with its details.
pub(super) struct Changes {
    /// What the texts of all entries begin with.
    common: String,
    api: ApiKey,
    group: Option<String>,
    asked: BTreeMap<Key, Details>,
    context: Rc<ConnectionContext>,
}

impl Changes {
    /// None if the request changes nothing that is audited here. Users, ACLs, quotas and tokens are in `security`.
    pub(crate) fn of(broker: &Broker, request: &Request, body: &RequestKind) -> Option<Changes> {
        let mut asked = BTreeMap::new();
        let mut note = |name: &StrBytes, number: i32, details: &dyn Display, fields: Value| {
            // An item may be repeated with other details.
            let (known, all): &mut Details = asked.entry((name.clone(), number)).or_default();
            if known.len() < TEXT_MAX_BYTES {
                let details = Some(described(details)).filter(|it| !it.is_empty());
                all.extend(audit::is_on().then_some(fields));
                known.extend(details.map(|it| format!(" {it}")));
            } else if !known.ends_with('…') {
                known.push('…');
            }
        };
        asked_of_topics(broker, body, &mut note);
        asked_of_others(body, &mut note);
        let group = asked_of_groups(broker, &request.context, body, &mut note);
        let text = || match group {
            Some(group) => format!("{:?} of group {}:", request.api_key, described(&quoted(group))),
            None => format!("{:?}", request.api_key),
        };
        (!asked.is_empty()).then(|| Changes {
            common: text(),
            api: request.api_key,
            group: group.map(str::to_owned),
            asked,
            context: request.context.clone(),
        })
    }

    pub(crate) fn settle(mut self, response: &ResponseKind) {
        refused_by_rules(response, |key, rule| {
            if let Some(details) = self.asked.remove(&key) {
                self.entry(&key, &details).deny(rule);
            }
        });
        let mut note = |name: &StrBytes, number: i32, code: i16| {
            let key = (name.clone(), number);
            let may_be_made = code == 0 || is_uncertain(code);
            if let Some(details) = may_be_made.then(|| self.asked.remove(&key)).flatten() {
                self.entry(&key, &details).settle(code);
            }
        };
        results_of_topics(response, &mut note);
        results_of_others(response, &mut note);
        if matches!(response, ResponseKind::OffsetCommit(_)) && !self.asked.is_empty() {
            // A refused commit covers no later one.
            self.context.audited_commit.take();
        }
        self.asked.clear();
    }

    fn entry(&self, (name, number): &Key, (details, fields): &Details) -> Entry {
        let mut text = self.common.clone();
        if !name.is_empty() {
            text += &format!(" {}", described(&quoted(name)));
        }
        if *number >= 0 {
            text += &format!(" partition {number}");
        }
        let kind = match self.api {
            _ if *number < WHOLE => type_name((WHOLE - 1 - number) as i8),
            ApiKey::DeleteGroups => "group",
            ApiKey::LeaveGroup => "member",
            _ if name.is_empty() => "cluster",
            _ => "topic",
        };
        fields.iter().cloned().fold(
            Entry::of(&self.context, text + details),
            |entry, mut fields| {
                self.group.iter().for_each(|group| fields["group"] = json!(group));
                if *number >= 0 {
                    fields["partition"] = json!(number);
                }
                entry.describing(|| {
                    Event::new(format!("{:?}", self.api)).on(kind, name).with(fields)
                })
            },
        )
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.asked.iter().for_each(|(key, details)| drop(self.entry(key, details)));
    }
}

/// The place of a resource's type in a [`Key`].
fn of_type(resource_type: i8) -> i32 {
    WHOLE - 1 - i32::from(resource_type as u8)
}

fn type_name(resource_type: i8) -> &'static str {
    match resource_type {
        2 => "topic",
        4 => "broker",
        8 => "logger",
        32 => "group",
        _ => "resource",
    }
}

type Ask<'a> = dyn FnMut(&StrBytes, i32, &dyn Display, Value) + 'a;
type Tell<'a> = dyn FnMut(&StrBytes, i32, i16) + 'a;

fn asked_of_topics(broker: &Broker, body: &RequestKind, note: &mut Ask<'_>) {
    use RequestKind as Q;
    match body {
        Q::CreateTopics(q) if !q.validate_only => q.topics.iter().for_each(|it| {
            let (partitions, replicas) = (it.num_partitions, it.replication_factor);
            let set = it.configs.iter().map(|it| setting("set", &it.name, it.value.as_deref()));
            let fields = json!({
                "partitions": partitions,
                "replication_factor": replicas,
                "configs": Vec::from_iter(set),
            });
            let details = fmt::from_fn(|f| {
                write!(f, "partitions {partitions}, replicas {replicas}")?;
                it.configs.iter().try_for_each(|it| {
                    write!(f, ", {}", setting_text("set", &it.name, it.value.as_deref()))
                })
            });
            note(&it.name, WHOLE, &details, fields);
        }),
        Q::DeleteTopics(q) => {
            let image = broker.image();
            let by_id = |id| {
                Some(StrBytes::from_string(
                    image.topic_by_id(metadata::TopicId(id))?.name.to_string(),
                ))
            };
            let names = q
                .topics
                .iter()
                .filter_map(|it| it.name.clone().map(|name| name.0).or_else(|| by_id(it.topic_id)));
            names
                .chain(q.topic_names.iter().map(|name| name.0.clone()))
                .for_each(|name| note(&name, WHOLE, &"", Value::Null));
        }
        Q::CreatePartitions(q) if !q.validate_only => q.topics.iter().for_each(|it| {
            let fields = json!({ "partitions": it.count });
            note(&it.name, WHOLE, &format_args!("to {}", it.count), fields);
        }),
        Q::DeleteRecords(q) => q.topics.iter().for_each(|topic| {
            for it in &topic.partitions {
                let details = format_args!("before offset {}", it.offset);
                note(&topic.name, it.partition_index, &details, json!({ "offset": it.offset }));
            }
        }),
        Q::AlterPartitionReassignments(q) => q.topics.iter().for_each(|topic| {
            for it in &topic.partitions {
                let nodes =
                    it.replicas.as_ref().map(|all| Vec::from_iter(all.iter().map(|node| node.0)));
                let details = fmt::from_fn(|f| match &nodes {
                    Some(nodes) => write!(f, "to nodes {}", listed(nodes.iter())),
                    None => f.write_str("cancelled"),
                });
                note(&topic.name, it.partition_index, &details, json!({ "replicas": nodes }));
            }
        }),
        Q::WriteTxnMarkers(q) => q.markers.iter().for_each(|marker| {
            let (end, producer) =
                (if marker.transaction_result { "commit" } else { "abort" }, marker.producer_id.0);
            for topic in &marker.topics {
                let details = format_args!("{end} of producer {producer}");
                for it in &topic.partition_indexes {
                    let fields = json!({ "marker": end, "producer_id": producer });
                    note(&topic.name, *it, &details, fields);
                }
            }
        }),
        _ => {}
    }
}

fn asked_of_others(body: &RequestKind, note: &mut Ask<'_>) {
    use RequestKind as Q;
    let nameless = &StrBytes::default();
    match body {
        Q::AlterConfigs(q) if !q.validate_only => q.resources.iter().for_each(|it| {
            let configs = listed(
                it.configs.iter().map(|it| setting_text("set", &it.name, it.value.as_deref())),
            );
            let details = format_args!("({}) {configs}", type_name(it.resource_type));
            let fields = Vec::from_iter(
                it.configs.iter().map(|it| setting("set", &it.name, it.value.as_deref())),
            );
            note(
                &it.resource_name,
                of_type(it.resource_type),
                &details,
                json!({ "configs": fields }),
            );
        }),
        Q::IncrementalAlterConfigs(q) if !q.validate_only => q.resources.iter().for_each(|it| {
            let verb = |code| {
                ["set", "delete", "append", "subtract"].get(code as usize).copied().unwrap_or("?")
            };
            let configs =
                listed(it.configs.iter().map(|it| {
                    setting_text(verb(it.config_operation), &it.name, it.value.as_deref())
                }));
            let details = format_args!("({}) {configs}", type_name(it.resource_type));
            let fields = Vec::from_iter(
                it.configs
                    .iter()
                    .map(|it| setting(verb(it.config_operation), &it.name, it.value.as_deref())),
            );
            note(
                &it.resource_name,
                of_type(it.resource_type),
                &details,
                json!({ "configs": fields }),
            );
        }),
        Q::ElectLeaders(q) => asked_of_election(q, note),
        Q::UnregisterBroker(q) => {
            note(nameless, WHOLE, &q.broker_id.0, json!({ "node_id": q.broker_id.0 }))
        }
        Q::UpdateFeatures(q) if !q.validate_only => {
            let levels =
                q.feature_updates.iter().map(|it| (it.feature.as_str(), it.max_version_level));
            let levels = Vec::from_iter(levels);
            let details =
                listed(levels.iter().map(|(name, level)| format!("{} to {level}", quoted(name))));
            note(nameless, WHOLE, &details, json!({ "features": levels }));
        }
        _ => {}
    }
}

fn asked_of_election(request: &ElectLeadersRequest, note: &mut Ask<'_>) {
    let nameless = &StrBytes::default();
    let kind = if request.election_type == 0 { "preferred" } else { "unclean" };
    let Some(topics) = &request.topic_partitions else {
        let details = format_args!("{kind}, of all partitions");
        return note(nameless, WHOLE, &details, json!({ "election": kind }));
    };
    let all = Vec::from_iter(topics.iter().map(|it| (it.topic.as_str(), &it.partitions)));
    let topics = listed(all.iter().map(|(topic, partitions)| {
        format!("{} partitions {}", quoted(topic), listed(partitions.iter()))
    }));
    let fields = json!({ "election": kind, "partitions": all });
    note(nameless, WHOLE, &format_args!("{kind}, of {topics}"), fields);
}

/// Returns the group, if the request is about one.
fn asked_of_groups<'a>(
    broker: &Broker,
    context: &ConnectionContext,
    body: &'a RequestKind,
    note: &mut Ask<'_>,
) -> Option<&'a str> {
    use RequestKind as Q;
    match body {
        Q::DeleteGroups(q) => {
            q.groups_names.iter().for_each(|it| note(it, WHOLE, &"", Value::Null))
        }
        Q::OffsetDelete(q) => {
            for topic in &q.topics {
                for it in &topic.partitions {
                    note(&topic.name, it.partition_index, &"", Value::Null);
                }
            }
            return Some(&q.group_id);
        }
        Q::AlterShareGroupOffsets(q) => {
            for topic in &q.topics {
                for it in &topic.partitions {
                    let details = format_args!("to {}", it.start_offset);
                    let fields = json!({ "offset": it.start_offset });
                    note(&topic.topic_name, it.partition_index, &details, fields);
                }
            }
            return Some(&q.group_id);
        }
        Q::DeleteShareGroupOffsets(q) => {
            q.topics.iter().for_each(|it| note(&it.topic_name, WHOLE, &"", Value::Null));
            return Some(&q.group_id);
        }
        Q::OffsetCommit(q) if q.generation_id_or_member_epoch < 0 => {
            let (group, now) = (q.group_id.as_str(), broker.shard().now());
            let mut last = context.audited_commit.borrow_mut();
            let covers =
                |(id, at): &(String, _)| id == group && now.saturating_since(*at) < COMMITS_COVERED;
            if !last.as_ref().is_some_and(covers) {
                *last = Some((group.to_owned(), now));
                for topic in &q.topics {
                    let offsets =
                        topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
                    let details = listed(
                        offsets.clone().map(|(partition, offset)| format!("{partition}={offset}")),
                    );
                    let fields = json!({ "offsets": Vec::from_iter(offsets) });
                    note(&topic.name, WHOLE, &details, fields);
                }
            }
            return Some(&q.group_id);
        }
        // Anybody who knows the id of a member can remove it.
        Q::LeaveGroup(q) => {
            for it in &q.members {
                let member = it.group_instance_id.as_ref().unwrap_or(&it.member_id);
                note(member, WHOLE, &"", Value::Null);
            }
            if !q.member_id.is_empty() {
                let fields = json!({ "member_id": q.member_id.as_str() });
                note(&StrBytes::default(), WHOLE, &quoted(&q.member_id), fields);
            }
            return Some(&q.group_id);
        }
        _ => {}
    }
    None
}

fn results_of_topics(response: &ResponseKind, note: &mut Tell<'_>) {
    use ResponseKind as R;
    macro_rules! partitions {
        ($topics:expr) => {
            for topic in $topics {
                topic
                    .partitions
                    .iter()
                    .for_each(|it| note(&topic.name, it.partition_index, it.error_code));
            }
        };
    }
    match response {
        R::CreateTopics(r) => r.topics.iter().for_each(|it| note(&it.name, WHOLE, it.error_code)),
        R::DeleteTopics(r) => r.responses.iter().for_each(|it| {
            it.name.iter().for_each(|name| note(name, WHOLE, it.error_code));
        }),
        R::CreatePartitions(r) => {
            r.results.iter().for_each(|it| note(&it.name, WHOLE, it.error_code))
        }
        R::DeleteRecords(r) => partitions!(&r.topics),
        R::AlterPartitionReassignments(r) => partitions!(&r.responses),
        R::WriteTxnMarkers(r) => partitions!(r.markers.iter().flat_map(|it| &it.topics)),
        R::OffsetDelete(r) => partitions!(&r.topics),
        R::AlterShareGroupOffsets(r) => r.responses.iter().for_each(|topic| {
            topic
                .partitions
                .iter()
                .for_each(|it| note(&topic.topic_name, it.partition_index, it.error_code));
        }),
        R::DeleteShareGroupOffsets(r) => {
            r.responses.iter().for_each(|it| note(&it.topic_name, WHOLE, it.error_code))
        }
        R::OffsetCommit(r) => r.topics.iter().for_each(|topic| {
            let best =
                topic.partitions.iter().map(|it| it.error_code).min_by_key(|code| code.abs());
            best.into_iter().for_each(|code| note(&topic.name, WHOLE, code));
        }),
        _ => {}
    }
}

/// Finds the changes of topics that a rule has refused, each with the message that names the rule.
fn refused_by_rules(response: &ResponseKind, mut deny: impl FnMut(Key, &str)) {
    use ResponseKind as R;
    macro_rules! note {
        ($name:expr, $number:expr, $result:expr) => {
            if $result.error_code == ErrorCode::PolicyViolation.code() {
                let rule = $result.error_message.as_deref().unwrap_or_default();
                deny((StrBytes::clone(&$name), $number), rule);
            }
        };
    }
    match response {
        R::CreateTopics(r) => r.topics.iter().for_each(|it| note!(it.name, WHOLE, it)),
        R::DeleteTopics(r) => r.responses.iter().for_each(|it| {
            it.name.iter().for_each(|name| note!(name, WHOLE, it));
        }),
        R::CreatePartitions(r) => r.results.iter().for_each(|it| note!(it.name, WHOLE, it)),
        R::AlterPartitionReassignments(r) => r.responses.iter().for_each(|topic| {
            topic.partitions.iter().for_each(|it| note!(topic.name, it.partition_index, it));
        }),
        R::AlterConfigs(r) => r.responses.iter().for_each(|it| {
            note!(it.resource_name, of_type(it.resource_type), it);
        }),
        R::IncrementalAlterConfigs(r) => r.responses.iter().for_each(|it| {
            note!(it.resource_name, of_type(it.resource_type), it);
        }),
        R::DeleteRecords(r) => r.topics.iter().for_each(|topic| {
            let refused = ErrorCode::PolicyViolation.code();
            for it in topic.partitions.iter().filter(|it| it.error_code == refused) {
                let rule = "the topic is a mirror, or its cleanup.policy lacks delete";
                deny((topic.name.0.clone(), it.partition_index), rule);
            }
        }),
        _ => {}
    }
}

fn results_of_others(response: &ResponseKind, note: &mut Tell<'_>) {
    use ResponseKind as R;
    let nameless = &StrBytes::default();
    macro_rules! resources {
        ($all:expr) => {
            $all.iter()
                .for_each(|it| note(&it.resource_name, of_type(it.resource_type), it.error_code))
        };
    }
    match response {
        R::AlterConfigs(r) => resources!(r.responses),
        R::IncrementalAlterConfigs(r) => resources!(r.responses),
        R::ElectLeaders(r) => {
            let results = r.replica_election_results.iter().flat_map(|it| &it.partition_result);
            let best = results.map(|it| it.error_code).min_by_key(|code| code.abs());
            best.into_iter().for_each(|code| note(nameless, WHOLE, code));
        }
        R::UnregisterBroker(r) => note(nameless, WHOLE, r.error_code),
        R::UpdateFeatures(r) => note(nameless, WHOLE, r.error_code),
        R::DeleteGroups(r) => {
            r.results.iter().for_each(|it| note(&it.group_id, WHOLE, it.error_code))
        }
        R::LeaveGroup(r) if r.members.is_empty() => note(nameless, WHOLE, r.error_code),
        R::LeaveGroup(r) => r.members.iter().for_each(|it| {
            note(it.group_instance_id.as_ref().unwrap_or(&it.member_id), WHOLE, it.error_code);
        }),
        _ => {}
    }
}
