//! `broker config set` and `unset` (IncrementalAlterConfigs).
//!
//! All settings of a command change together or not at all. The broker checks them before anybody is
//! asked. A change of the cluster also works while some nodes do not respond.

use std::collections::BTreeMap;

use admin::configs::{self, Scope, Settings, Source};
use admin::deletions::{self, Deletion};
use clap::ArgMatches;
use net::ErrorCode;
use serde_json::json;
use shards::config::broker;

use super::described::{describe, Nodes};
use super::{names, risks};
use crate::cli::access::{ask, report, usage, values};
use crate::cli::client::connect::Session;
use crate::cli::confirm;
use crate::cli::output::{note, or_dash};
use crate::failure::Failure;

pub(crate) struct Change {
    /// None for the cluster.
    node: Option<i32>,
    /// By Kafka's name. None removes the value.
    values: BTreeMap<String, Option<String>>,
}

impl Change {
    /// Reads `NAME=VALUE` words, or `NAME VALUE` as rpk takes it.
    pub(crate) fn setting(matches: &ArgMatches) -> Result<Change, Failure> {
        let words = Vec::from_iter(matches.get_many::<String>("name").unwrap_or_default());
        let pairs = match words[..] {
            [name, value] if !name.contains('=') && !value.contains('=') => {
                vec![Some((name.as_str(), value.as_str()))]
            }
            _ => words.iter().map(|word| word.split_once('=')).collect(),
        };
        let mut change = Change { node: matches.get_one("node").copied(), values: BTreeMap::new() };
        for (pair, word) in pairs.into_iter().zip(words) {
            let (name, value) = pair.ok_or_else(|| {
                usage(format!("`{word}` is not NAME=VALUE"))
                    .hint("write log.retention.ms=3d, and put a value with spaces in quotes")
            })?;
            let name = names::of_kafka(name);
            let value =
                names::plain_value(&name, value).map_err(|error| {
                    match names::needs_restart(&name) {
                        true => names::only_at_start(&name),
                        false => usage(format!("{name}: {error}")),
                    }
                })?;
            if change.values.insert(name.clone(), Some(value)).is_some() {
                return Err(usage(format!("`{name}` is given twice")).hint("give it one value"));
            }
        }
        Ok(change)
    }

    pub(crate) fn unsetting(matches: &ArgMatches) -> Result<Change, Failure> {
        let written: Vec<String> = values(matches, "name");
        if let Some(word) = written.iter().find(|word| word.contains('=')) {
            return Err(usage(format!("`{word}` has a value")).hint("`unset` takes only names"));
        }
        let values = written.iter().map(|name| (names::of_kafka(name), None)).collect();
        Ok(Change { node: matches.get_one("node").copied(), values })
    }

    pub(crate) async fn carry_out(
        self,
        session: Session,
        matches: ArgMatches,
    ) -> Result<(), Failure> {
        let nodes = Nodes::describe(&session, self.node).await?;
        let before = describe(&session, self.node).await?;
        self.check_names(&nodes, &before)?;
        self.send(&session, true).await?;
        let mut risks = self.risks(&nodes);
        let deletion = self.deletion(&session).await;
        if risks.is_empty() || confirm::is_given(&matches) {
            deletion.iter().for_each(|it| note(&format!("warning: this change deletes {it}")));
        } else {
            risks.extend(deletion.map(|it| format!("This deletes {it}.")));
            ask(&matches, &risks.join("\n"), &format!("Change {}?", Scope::Broker(self.node)))?;
        }
        self.send(&session, false).await?;
        self.report(&matches, &before);
        self.remarks(&nodes).iter().for_each(|remark| note(remark));
        Ok(())
    }

    fn source(&self) -> Source {
        Scope::Broker(self.node).source()
    }

    /// Kafka would keep a mistyped name, and every broker lets any name be removed.
    fn check_names(&self, nodes: &Nodes, before: &Settings) -> Result<(), Failure> {
        for (name, value) in &self.values {
            let is_set = before.get(name).is_some_and(|it| it.source == self.source());
            match nodes.any(name) {
                _ if is_set && value.is_none() => {}
                Some(setting) if setting.is_read_only => return Err(names::only_at_start(name)),
                Some(_) => {}
                None if broker::definition(name).is_some() => {}
                None if names::option(name).is_some() => return Err(names::only_at_start(name)),
                None => return Err(names::not_described(name)),
            }
        }
        Ok(())
    }

    async fn send(&self, session: &Session, only_checks: bool) -> Result<(), Failure> {
        let changes = Vec::from_iter(self.values.clone());
        configs::alter(session, Scope::Broker(self.node), &changes, only_checks).await.map_err(
            |failure| {
                let is_invalid = matches!(
                    failure.code,
                    Some(ErrorCode::InvalidRequest | ErrorCode::InvalidConfig)
                );
                match self.values.keys().find(|name| is_invalid && names::needs_restart(name)) {
                    Some(name) => names::only_at_start(name),
                    None => failure,
                }
            },
        )
    }

    /// What the change deletes in the topics that have no values of their own, as far as the caller may see them.
    async fn deletion(&self, session: &Session) -> Option<Deletion> {
        let of_topics = self.values.iter().filter_map(|(name, value)| {
            let name = name.strip_prefix("log.cleaner.").or(name.strip_prefix("log."))?;
            Some((name.to_owned(), value.clone()))
        });
        let changes = Vec::from_iter(of_topics);
        let topics = session.metadata(None, false).await.ok()?.topics;
        let topics = topics
            .iter()
            .filter_map(|it| Some((it.name.as_ref()?.to_string(), client::leaders_of(it))));
        deletions::forecast_all(session, &Vec::from_iter(topics), self.source(), &changes).await
    }

    /// A line for each setting whose change needs a confirmation.
    fn risks(&self, nodes: &Nodes) -> Vec<String> {
        let line = |(name, new): (&String, &Option<String>)| {
            let known = nodes.settings.values().filter_map(|settings| settings.get(name));
            let known =
                known.map(|it| (it.value.as_deref(), it.value_with(self.source(), new.as_deref())));
            let unknown = nodes.failures.keys().map(|_| (None, new.as_deref()));
            known.chain(unknown).find_map(|(before, after)| {
                let risk = risks::of_change(name, before, after)?;
                let [before, after] = [before, after].map(|it| it.unwrap_or("an unknown value"));
                Some(format!("{name} goes from {before} to {after}: {risk}."))
            })
        };
        self.values.iter().filter_map(line).collect()
    }

    fn report(&self, matches: &ArgMatches, before: &Settings) {
        let (mut text, mut json, scope) = (String::new(), Vec::new(), Scope::Broker(self.node));
        for (name, value) in &self.values {
            let old = before.get(name).filter(|setting| setting.source == self.source());
            let previous = old.and_then(|setting| setting.value.as_ref());
            let (new, was) = (or_dash(value.as_ref()), or_dash(previous));
            text += &match (value, old) {
                (Some(_), None) => format!("{scope}: {name} = {new}\n"),
                (Some(_), Some(_)) => format!("{scope}: {name} = {new} (was {was})\n"),
                (None, Some(_)) => format!("{scope}: {name} unset (was {was})\n"),
                (None, None) => format!("{scope}: {name} was not set at run time\n"),
            };
            json.push(json!({"name": name, "value": value, "previous": previous}));
        }
        report(matches, &text, &json!({"node": self.node, "settings": json}));
    }

    /// Where the change does less than it seems to.
    fn remarks(&self, nodes: &Nodes) -> Vec<String> {
        let mut remarks = Vec::new();
        for (name, value) in &self.values {
            if let Some(why) = names::why_no_effect(name).filter(|_| value.is_some()) {
                remarks.push(format!("warning: {name} has no effect on Chronik: {why}"));
            }
            for (id, settings) in nodes.settings.iter().filter(|_| self.node.is_none()) {
                if let Some(own) = settings.get(name).filter(|it| it.source == Source::Node) {
                    remarks.push(format!(
                        "warning: node {id} keeps its own {name} = {}; `broker config unset {name} \
                         --node {id}` removes it",
                        or_dash(own.value.as_ref())
                    ));
                }
            }
        }
        remarks
    }
}
