//! The changes that would make a cluster match its definitions, and how they are shown.
//!
//! Pure. Every deletion passes [`Plan::may_delete`], which needs both the scope and `--prune`.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{Acl, PREFIXED};
use admin::topics::Shape;
use net::text::{counted, line};
use serde_json::{json, Value};
use uuid::Uuid;

use super::export::with_unit;
use super::model::{Entity, Kind, Source, ENTITY_KEYS};
use crate::cli::access::acl::entry::{word, OPERATIONS, PERMISSIONS, RESOURCES};
use crate::failure::Failure;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Create,
    Update,
    Delete,
}

pub(super) struct Change {
    pub action: Action,
    pub kind: Kind,
    pub name: String,
    pub fields: Vec<Field>,
    /// None if no file defines what it changes.
    pub source: Option<Source>,
    pub is_done: bool,
}

#[derive(Clone)]
pub(super) struct Field {
    pub name: String,
    pub from: Option<String>,
    pub to: Option<String>,
}

/// What a request needs for one change, with the change's index.
pub(super) type Steps<T> = Vec<(usize, T)>;

/// New values of a topic's or a group's configurations. None resets one.
pub(super) struct Reconfiguration {
    pub name: String,
    pub values: Vec<(String, Option<String>)>,
    /// Empty for a group.
    pub leaders: client::Leaders,
}

#[derive(Clone)]
pub(super) struct Membership {
    pub group: String,
    pub user: String,
}

pub(super) struct QuotaChange {
    pub entity: Vec<(String, Option<String>)>,
    pub limits: Vec<(String, Option<f64>)>,
}

#[derive(Default)]
pub(super) struct Plan {
    pub prunes: bool,
    /// The caller has the rights of `apply`, and not only those of `diff`.
    pub may_validate: bool,
    pub changes: Vec<Change>,
    /// What no change can achieve. With any, nothing is applied.
    pub problems: Vec<Failure>,
    pub warnings: Vec<String>,
    /// The deletions within the scope that `--prune` would make.
    pub withheld: usize,
    /// What the cluster has in addition for a defined name outside the scope.
    pub unowned: Vec<String>,
    /// The ids of the existing topics that it changes or deletes.
    pub topic_ids: BTreeSet<Uuid>,
    pub new_topics: Steps<(String, Shape)>,
    pub topic_configs: Steps<Reconfiguration>,
    pub partitions: Steps<(String, i32)>,
    pub old_topics: Steps<(String, Uuid)>,
    pub group_configs: Steps<Reconfiguration>,
    pub quotas: Steps<QuotaChange>,
    pub new_acls: Steps<Acl>,
    pub old_acls: Steps<Acl>,
    pub new_members: Steps<Membership>,
    pub old_members: Steps<Membership>,
    /// All ACLs before the changes, if they were read.
    pub acls_before: BTreeSet<Acl>,
}

impl Plan {
    /// Returns the index of the change.
    pub(super) fn add(
        &mut self,
        action: Action,
        kind: Kind,
        name: &str,
        fields: Vec<Field>,
        source: Option<&Source>,
    ) -> usize {
        let (name, source) = (name.to_owned(), source.cloned());
        self.changes.push(Change { action, kind, name, fields, source, is_done: false });
        self.changes.len() - 1
    }

    pub(super) fn may_delete(&mut self, is_in_scope: bool) -> bool {
        self.withheld += usize::from(is_in_scope && !self.prunes);
        is_in_scope && self.prunes
    }

    /// The values of `owner` that differ, and those that are omitted and may be deleted.
    pub(super) fn differences(
        &mut self,
        owner: &str,
        is_in_scope: bool,
        [present, wanted]: [&BTreeMap<String, String>; 2],
        is_same: impl Fn(&str, &str, &str) -> bool,
    ) -> Vec<Field> {
        let mut fields = Vec::new();
        for name in BTreeSet::from_iter(present.keys().chain(wanted.keys())) {
            let (from, to) = (present.get(name), wanted.get(name));
            let differs = match (from, to) {
                (Some(from), Some(to)) => !is_same(name, from, to),
                (None, _) => true,
                (_, None) => {
                    self.unowned.extend((!is_in_scope).then(|| format!("{name} of {owner}")));
                    self.may_delete(is_in_scope)
                }
            };
            fields.extend(differs.then(|| Field::new(name, from, to)));
        }
        fields
    }

    pub(super) fn text(&self) -> String {
        self.changes.iter().map(Change::text).collect()
    }

    pub(super) fn has_changes_of(&self, other: &Plan) -> bool {
        let all = |plan: &Plan| Vec::from_iter(plan.changes.iter().map(Change::json));
        self.topic_ids == other.topic_ids && all(self) == all(other)
    }

    /// `2 to create, 0 to update, 1 to delete`
    pub(super) fn summary(&self) -> String {
        let count = |action| self.changes.iter().filter(|it| it.action == action).count();
        let [new, changed, old] = [Action::Create, Action::Update, Action::Delete].map(count);
        format!("{new} to create, {changed} to update, {old} to delete")
    }

    /// The warnings, with what stays although no file has it.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = self.warnings.clone();
        if self.withheld > 0 {
            notes
                .push(format!("only --prune makes {}", counted(self.withheld, "further deletion")));
        }
        if !self.unowned.is_empty() {
            notes.push(format!(
                "no file has these, and they stay outside a scope: {}",
                some(&self.unowned)
            ));
        }
        notes
    }

    pub(super) fn json(&self) -> Value {
        let changes = Vec::from_iter(self.changes.iter().map(Change::json));
        json!({ "changes": changes, "withheld": self.withheld, "warnings": self.notes() })
    }
}

impl Field {
    pub(super) fn new(name: &str, from: Option<impl ToString>, to: Option<impl ToString>) -> Field {
        Field {
            name: name.into(),
            from: from.map(|it| it.to_string()),
            to: to.map(|it| it.to_string()),
        }
    }

    pub(super) fn added(name: &str, value: impl ToString) -> Field {
        Field::new(name, None::<&str>, Some(value))
    }

    pub(super) fn removed(name: &str, value: impl ToString) -> Field {
        Field::new(name, Some(value), None::<&str>)
    }
}

impl Change {
    /// Begins a failure with the line of the field that it names, or else with that of the definition.
    pub(super) fn locate(&self, failure: Failure) -> Failure {
        let Some(source) = &self.source else { return failure };
        let said = failure
            .details
            .join(" ")
            .to_lowercase()
            .replace("replication factor", "replication_factor");
        let named = self
            .fields
            .iter()
            .filter(|it| self.fields.len() == 1 || said.contains(&it.name.to_lowercase()));
        let key = named.map(|it| it.name.as_str()).max_by_key(|it| it.len()).unwrap_or_default();
        source.blame(key, failure)
    }

    fn text(&self) -> String {
        let mark = ['+', '~', '-'][self.action as usize];
        let mut text = format!("{mark} {} {}\n", self.kind.singular(), line(&self.name));
        for Field { name, from, to } in &self.fields {
            let shown = |value: &String| with_unit(name, value);
            let row = match (from.as_ref().map(shown), to.as_ref().map(shown)) {
                (Some(from), Some(to)) => format!("~ {name} = {from} -> {to}"),
                (None, to) => format!("+ {name} = {}", to.unwrap_or_default()),
                (Some(from), None) => format!("- {name} = {from}"),
            };
            text += &format!("    {}\n", line(&row));
        }
        text
    }

    fn json(&self) -> Value {
        let fields =
            self.fields.iter().map(|it| json!({ "name": it.name, "from": it.from, "to": it.to }));
        let action = ["create", "update", "delete"][self.action as usize];
        json!({
            "action": action,
            "kind": self.kind.singular(),
            "name": self.name,
            "fields": Vec::from_iter(fields),
            "source": self.source.as_ref().map(|it| it.place("")),
            "applied": self.is_done,
        })
    }
}

/// The first few of a list.
pub(super) fn some(names: &[String]) -> String {
    const SHOWN_MAX: usize = 5;
    let shown = names[..names.len().min(SHOWN_MAX)].join(", ");
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// `allow User:alice read on topic prefix pay- from 10.0.0.0/8`
pub(super) fn acl_name(acl: &Acl) -> String {
    let Acl { principal, name, host, .. } = acl;
    let [permission, operation, resource] =
        [(PERMISSIONS, acl.permission), (OPERATIONS, acl.operation), (RESOURCES, acl.resource)]
            .map(|(words, code)| word(words, code));
    let prefix = if acl.pattern == PREFIXED { "prefix " } else { "" };
    let from = if host == "*" { String::new() } else { format!(" from {host}") };
    format!("{permission} {principal} {operation} on {resource} {prefix}{name}{from}")
}

/// `user=alice client_id=<default>`
pub(super) fn entity_name(entity: &Entity) -> String {
    let parts = ENTITY_KEYS.iter().filter_map(|(kind, key)| {
        Some(format!("{key}={}", entity.get(*kind)?.as_deref().unwrap_or("<default>")))
    });
    Vec::from_iter(parts).join(" ")
}
