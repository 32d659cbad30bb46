//! Compares the definitions with the cluster, kind by kind, and fills the plan.
//!
//! It only reads. A kind that the files do not mention is not read, and so needs no rights.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{Acl, Useless, DENY};
use admin::names::{principal, USER_PREFIX};
use admin::rates::OF_ADDRESSES;
use admin::topics::Shape;
use shards::metadata::access::{Resource, CLUSTER_NAME};
use shards::metadata::policy::GROUPS_OF_USER_MAX;

use super::model::*;
use super::plan::*;
use super::state::{self, Live};
use crate::cli::access::acl::entry::{word, OPERATIONS};
use crate::cli::client::connect::Session;
use crate::failure::{Exit, Failure};

const PROTECTION: &str = "delete.protection.enable";

pub(super) async fn topics(
    session: &Session,
    all: &Definitions,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let is_in_scope = |name: &str| all.scope.contains(Kind::Topic, name);
    let mut live =
        state::topics(session, |it| all.topics.contains_key(it) || is_in_scope(it)).await?;
    let has_other_factor = |(name, entry): (&String, &Entry<Topic>)| {
        let wanted = entry.value.replication_factor;
        wanted.is_some() && live.get(name).is_some_and(|it| it.topic.replication_factor != wanted)
    };
    if all.topics.iter().any(has_other_factor) {
        state::anticipate_reassignments(session, &mut live).await;
    }
    let absent = Vec::from_iter(all.topics.keys().filter(|it| !live.contains_key(*it)).cloned());
    let hidden = BTreeSet::from_iter(state::hidden_topics(session, &absent).await?);
    let mut mirrors = Vec::new();
    for (name, entry) in &all.topics {
        match live.remove(name) {
            None if hidden.contains(name) => {
                let problem =
                    entry.source.mistake("", format!("you may not describe topic `{name}`"));
                plan.problems.push(Failure { exit: Exit::Failed, ..problem });
            }
            None => new_topic(name, entry, plan),
            Some(live) if live.is_mirror => mirrors.push(name.clone()),
            Some(live) => known_topic(name, entry, live, is_in_scope(name), plan),
        }
    }
    if !mirrors.is_empty() {
        plan.warnings
            .push(format!("these topics are mirrors, and follow their link: {}", some(&mirrors)));
    }
    live.retain(|_, it| !it.is_mirror);
    if plan.prunes && plan.may_validate {
        state::drop_unmarked_mirrors(session, &mut live).await?;
    }
    for (name, live) in live {
        if plan.may_delete(is_in_scope(&name)) {
            let is_protected = live.topic.configs.get(PROTECTION).is_some_and(|it| it == "true");
            let fields = Vec::from_iter(is_protected.then(|| Field::removed(PROTECTION, true)));
            let index = plan.add(Action::Delete, Kind::Topic, &name, fields, None);
            plan.topic_ids.insert(live.id);
            plan.old_topics.push((index, (name, live.id)));
        }
    }
    Ok(())
}

/// The topics that the plan deletes, although the broker would refuse it.
pub(super) fn protected_topics(plan: &Plan) -> impl Iterator<Item = Failure> {
    let deleted = plan.old_topics.iter().map(|(index, _)| &plan.changes[*index]);
    deleted.filter(|it| it.fields.iter().any(|it| it.name == PROTECTION)).map(|it| {
        Failure::new(Exit::Failed, format!("topic `{}` is protected from deletion", it.name))
            .hint(format!("define it again, or first apply {PROTECTION} = false"))
    })
}

fn new_topic(name: &str, Entry { value: topic, source }: &Entry<Topic>, plan: &mut Plan) {
    let mut fields = Vec::from_iter(topic.partitions.map(|it| Field::added("partitions", it)));
    fields.extend(topic.replication_factor.map(|it| Field::added("replication_factor", it)));
    fields.extend(topic.configs.iter().map(|(name, value)| Field::added(name, value)));
    let Topic { partitions, replication_factor, configs } = topic.clone();
    let shape = Shape { partitions, replication_factor, settings: Vec::from_iter(configs) };
    let index = plan.add(Action::Create, Kind::Topic, name, fields, Some(source));
    plan.new_topics.push((index, (name.to_owned(), shape)));
}

fn known_topic(name: &str, entry: &Entry<Topic>, live: Live, is_in_scope: bool, plan: &mut Plan) {
    let (Entry { value: wanted, source }, present) = (entry, live.topic);
    if wanted.replication_factor.is_some_and(|it| Some(it) != present.replication_factor) {
        let has = present
            .replication_factor
            .map_or("partitions that differ in their replication factor".into(), |it| {
                format!("the replication factor {it}")
            });
        let problem = source.mistake(
            "replication_factor",
            format!("topic `{name}` has {has}, which `apply` cannot change"),
        );
        plan.problems.push(
            problem.hint("change the file, or the replicas with `chronik-server partition move`"),
        );
    }
    let owner = format!("topic {name}");
    let fields =
        plan.differences(&owner, is_in_scope, [&present.configs, &wanted.configs], is_same);
    if !fields.is_empty() {
        let step = reconfiguration(name, &fields, live.leaders);
        let index = plan.add(Action::Update, Kind::Topic, name, fields, Some(source));
        plan.topic_ids.insert(live.id);
        plan.topic_configs.push((index, step));
    }
    match (present.partitions, wanted.partitions) {
        (Some(count), Some(fewer)) if fewer < count => {
            let message = format!("topic `{name}` has {count} partitions, and none can be removed");
            plan.problems.push(source.mistake("partitions", message));
        }
        (Some(count), Some(more)) if more > count => {
            let fields = vec![Field::new("partitions", Some(count), Some(more))];
            let index = plan.add(Action::Update, Kind::Topic, name, fields, Some(source));
            plan.topic_ids.insert(live.id);
            plan.partitions.push((index, (name.to_owned(), more)));
        }
        _ => {}
    }
}

fn reconfiguration(name: &str, fields: &[Field], leaders: client::Leaders) -> Reconfiguration {
    let values = fields.iter().map(|it| (it.name.clone(), it.to.clone())).collect();
    Reconfiguration { name: name.to_owned(), values, leaders }
}

/// A broker describes a value in its own spelling: `TRUE` as `true`, `.50` as `0.5`, and a list without spaces.
fn is_same(name: &str, present: &str, wanted: &str) -> bool {
    let definition = shards::config::topic::definition(name);
    let canonical = |value: &str| {
        let value = definition.and_then(|it| it.check(value).ok()).unwrap_or(value.into());
        match value.to_ascii_lowercase().as_str() {
            lower @ ("true" | "false") => lower.to_owned(),
            _ => value.parse::<i64>().map_or(value, |it| it.to_string()),
        }
    };
    present == wanted || canonical(present) == canonical(wanted)
}

pub(super) async fn groups(
    session: &Session,
    all: &Definitions,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let is_in_scope = |name: &str| all.scope.contains(Kind::Group, name);
    let mut names = BTreeSet::from_iter(all.groups.keys().cloned());
    if all.scope.has(Kind::Group) {
        let listed = state::group_names(session).await?.unwrap_or_default();
        names.extend(listed.into_iter().filter(|it| is_in_scope(it)));
    }
    for (name, present) in state::groups(session, names).await? {
        let (entry, none) = (all.groups.get(&name), Configs::new());
        let values = [&present, entry.map_or(&none, |it| &it.value)];
        let fields =
            plan.differences(&format!("group {name}"), is_in_scope(&name), values, is_same);
        if !fields.is_empty() {
            let (step, action) =
                (reconfiguration(&name, &fields, Default::default()), action(values));
            let index = plan.add(action, Kind::Group, &name, fields, entry.map(|it| &it.source));
            plan.group_configs.push((index, step));
        }
    }
    Ok(())
}

fn action([present, wanted]: [&Configs; 2]) -> Action {
    match () {
        _ if present.is_empty() => Action::Create,
        _ if wanted.is_empty() => Action::Delete,
        _ => Action::Update,
    }
}

pub(super) async fn quotas(
    session: &Session,
    all: &Definitions,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let live = state::quotas(session).await?;
    let owned = live.keys().filter(|it| all.scope.contains_quota(it));
    let texts = |limits: Option<&Limits>| {
        Configs::from_iter(
            limits.into_iter().flatten().map(|(rate, it)| (rate.clone(), it.to_string())),
        )
    };
    for entity in BTreeSet::from_iter(owned.chain(all.quotas.keys())) {
        let (entry, name) = (all.quotas.get(entity), entity_name(entity));
        let (wanted, is_in_scope) = (entry.map(|it| &it.value), all.scope.contains_quota(entity));
        let values = [&texts(live.get(entity)), &texts(wanted)];
        let fields = plan.differences(&name, is_in_scope, values, |_, a, b| a == b);
        if fields.is_empty() {
            continue;
        }
        let limit =
            |it: &Field| (it.name.clone(), wanted.and_then(|all| all.get(&it.name)).copied());
        let step = QuotaChange {
            entity: Vec::from_iter(entity.clone()),
            limits: fields.iter().map(limit).collect(),
        };
        if let Some(entry) = entry {
            plan.problems.extend(check_quota(entity, entry, !live.contains_key(entity)).err());
        }
        let index =
            plan.add(action(values), Kind::Quota, &name, fields, entry.map(|it| &it.source));
        plan.quotas.push((index, step));
    }
    Ok(())
}

fn check_quota(entity: &Entity, entry: &Entry<Limits>, is_new: bool) -> Result<(), Failure> {
    let (source, is_address) = (&entry.source, entity.contains_key("ip"));
    if let Some(rate) = entry.value.keys().find(|it| (*it == OF_ADDRESSES) != is_address) {
        let owner = if is_address { "a user or a client id" } else { "an address" };
        return Err(source.mistake(rate, format!("{rate} is a limit of {owner}")));
    }
    if !is_new {
        return Ok(());
    }
    if let Some(name) = entity.get("user").and_then(|it| it.as_deref()?.strip_prefix(USER_PREFIX)) {
        return Err(source.mistake("user", format!("a quota names its user as `{name}`")));
    }
    admin::quotas::check_new_entity(&Vec::from_iter(entity.clone())).map_err(|useless| {
        source.mistake("", useless).hint("`default_user = true` applies to every user")
    })
}

pub(super) async fn acls(
    session: &Session,
    all: &Definitions,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let Some(live) = state::acls(session).await? else { return lacking(Kind::Acl, &all.acls) };
    // Denies come first, as they are created.
    for denies in [true, false] {
        let new = all
            .acls
            .iter()
            .filter(|(acl, _)| (acl.permission == DENY) == denies && !live.contains(acl));
        for (acl, Entry { source, .. }) in new {
            plan.problems.extend(check_acl(acl, source).err());
            let index =
                plan.add(Action::Create, Kind::Acl, &acl_name(acl), Vec::new(), Some(source));
            plan.new_acls.push((index, acl.clone()));
        }
    }
    for acl in live.iter().filter(|it| !all.acls.contains_key(it)) {
        if plan.may_delete(all.scope.contains_acl(acl)) {
            let index = plan.add(Action::Delete, Kind::Acl, &acl_name(acl), Vec::new(), None);
            plan.old_acls.push((index, acl.clone()));
        }
    }
    plan.problems.dedup();
    plan.acls_before = live;
    Ok(())
}

fn check_acl(acl: &Acl, source: &Source) -> Result<(), Failure> {
    let meant = principal(&acl.principal).map_err(|error| source.mistake("principal", error))?;
    if meant != acl.principal {
        return Err(source.mistake("principal", format!("write this principal as `{meant}`")));
    }
    if acl.resource == Resource::Cluster as i8 && acl.name != CLUSTER_NAME {
        return Err(source.mistake("name", "an ACL on the cluster needs no name"));
    }
    acl.check_new(source.keys.contains_key("pattern")).map_err(|useless| match &useless {
        Useless::Name(_) => source.mistake("", useless),
        Useless::Host(_) => source.mistake("host", useless),
        Useless::Principal(_) => source.mistake("principal", useless),
        Useless::Topic(_) => source.mistake("name", useless),
        Useless::Star(_) => source
            .mistake("name", useless)
            .hint("write a prefix without the star, and pattern = \"prefixed\""),
        Useless::Operation(possible) => {
            let words = Vec::from_iter(possible.iter().map(|it| word(OPERATIONS, *it as i8)));
            source.mistake(
                "operations",
                format!("this resource has only the operations {}", words.join(", ")),
            )
        }
    })
}

pub(super) async fn user_groups(
    session: &Session,
    all: &Definitions,
    plan: &mut Plan,
) -> Result<(), Failure> {
    let Some(live) = state::user_groups(session).await? else {
        return lacking(Kind::UserGroup, &all.user_groups);
    };
    let mut counts = BTreeMap::<&String, usize>::new();
    live.groups.values().flatten().for_each(|user| *counts.entry(user).or_default() += 1);
    let membership =
        |group: &String, user: &String| Membership { group: group.clone(), user: user.clone() };
    for (group, Entry { value: members, source }) in &all.user_groups {
        let present = BTreeSet::from_iter(live.groups.get(group).into_iter().flatten());
        for user in members.iter().filter(|it| !present.contains(it)) {
            let count = counts.entry(user).or_default();
            *count += 1;
            if *count == GROUPS_OF_USER_MAX + 1 {
                let message = format!("`{user}` would be in more than {GROUPS_OF_USER_MAX} groups");
                plan.problems.push(source.mistake("members", message));
            }
            let index = plan.add(
                Action::Create,
                Kind::UserGroup,
                group,
                vec![Field::added("member", user)],
                Some(source),
            );
            plan.new_members.push((index, membership(group, user)));
        }
    }
    for (group, members) in &live.groups {
        let (entry, is_in_scope) =
            (all.user_groups.get(group), all.scope.contains(Kind::UserGroup, group));
        for user in members.iter().filter(|user| entry.is_none_or(|it| !it.value.contains(*user))) {
            if plan.may_delete(is_in_scope) {
                let (fields, source) =
                    (vec![Field::removed("member", user)], entry.map(|it| &it.source));
                let index = plan.add(Action::Delete, Kind::UserGroup, group, fields, source);
                plan.old_members.push((index, membership(group, user)));
            } else if entry.is_some() && !is_in_scope {
                plan.unowned.push(format!("member {user} of user_group {group}"));
            }
        }
    }
    if !live.group_acls && !plan.new_members.is_empty() {
        plan.warnings.push(
            "ACLs for groups do not apply before `chronik-server security group-acls on`".into(),
        );
    }
    Ok(())
}

/// A scope alone needs no feature, because there is nothing to delete.
fn lacking<K, T>(kind: Kind, defined: &Defined<K, T>) -> Result<(), Failure> {
    let Some(first) = defined.values().next() else { return Ok(()) };
    Err(first.source.mistake("", super::lack(kind)))
}
