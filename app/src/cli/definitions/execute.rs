//! Sends a plan to the cluster: first as validate-only requests, and then for real.
//!
//! Denies are created first and removed last, and what replaces something exists before that is deleted. A user
//! leaves a group before that gains an Allow, and joins one after that has lost one. The first failure ends the
//! run. Every step follows from the cluster's state, so the next run continues it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{self, Acl, DENY};
use admin::configs::{self, Scope};
use admin::quotas;
use admin::topics::{self, Outcomes, Shape};
use client::{with_retries, Error};
use net::ErrorCode;
use serde_json::Value;
use shards::metadata::access::GROUP_PREFIX;
use uuid::Uuid;

use super::guards::decides_alter;
use super::model::{fail_on, Kind};
use super::plan::{Change, Membership, Plan, QuotaChange, Reconfiguration, Steps};
use super::state::AT_ONCE;
use super::subjects::Registrar;
use crate::cli::access::security::encoded;
use crate::cli::client::connect::{bootstrap, no_response, Session};
use crate::cli::client::http;
use crate::cli::progress;
use crate::cli::topic::settings::with_nearest;
use crate::failure::{Exit, Failure};

/// Kafka's controller writes at most 10,000 records for a request: one for each topic, partition and configuration.
const RECORDS_MAX: usize = 9_000;
/// Each user's groups take an HTTP request of their own.
const USERS_AT_ONCE: usize = 8;

type Results = Result<Vec<Result<(), Failure>>, Failure>;

pub(super) struct Run<'a> {
    session: &'a Session,
    plan: &'a Plan,
    only_checks: bool,
    problems: RefCell<Vec<Failure>>,
    /// The indexes of the changes that were made.
    pub done: RefCell<Vec<usize>>,
}

impl<'a> Run<'a> {
    pub(super) fn new(session: &'a Session, plan: &'a Plan, only_checks: bool) -> Run<'a> {
        Run { session, plan, only_checks, problems: RefCell::default(), done: RefCell::default() }
    }

    /// Fails with all that the brokers would refuse.
    pub(super) async fn check(&self) -> Result<(), Failure> {
        self.configure().await?;
        fail_on(self.problems.take())
    }

    pub(super) async fn apply(&self, registrar: &mut Option<Registrar>) -> Result<(), Failure> {
        let plan = self.plan;
        let done = |index| self.done.borrow_mut().push(index);
        let [late_joins, joins] = self.apart(&plan.new_members, &plan.old_acls);
        let [early_leaves, leaves] = self.apart(&plan.old_members, &plan.new_acls);
        self.acls(&plan.new_acls, true, true).await?;
        registrar.iter_mut().try_for_each(|it| it.register(&plan.changes, done))?;
        self.configure().await?;
        self.members(&joins, "add").await?;
        self.members(&early_leaves, "remove").await?;
        self.acls(&plan.new_acls, false, true).await?;
        self.old_topics().await?;
        registrar.iter_mut().try_for_each(|it| it.delete(&plan.changes, done))?;
        self.acls(&plan.old_acls, false, false).await?;
        self.members(&late_joins, "add").await?;
        self.members(&leaves, "remove").await?;
        self.acls(&plan.old_acls, true, false).await
    }

    /// The memberships that must not meet these ACLs of their groups, and the others. A group with a Deny, or with the
    /// right to change ACLs, keeps the usual order: it may restrain its members, and the caller may need it.
    fn apart(&self, members: &Steps<Membership>, acls: &Steps<Acl>) -> [Steps<Membership>; 2] {
        let mut principals = BTreeSet::from_iter(acls.iter().map(|it| &it.1.principal));
        let all = self.plan.acls_before.iter().chain(self.plan.new_acls.iter().map(|it| &it.1));
        for acl in all.filter(|it| it.permission == DENY || decides_alter(it)) {
            principals.remove(&acl.principal);
        }
        let meets = |it: &Membership| principals.contains(&format!("{GROUP_PREFIX}{}", it.group));
        members.iter().cloned().partition(|(_, it)| meets(it)).into()
    }

    /// The changes that have validate-only requests.
    async fn configure(&self) -> Result<(), Failure> {
        let (session, plan, only_checks) = (self.session, self.plan, self.only_checks);
        self.new_topics().await?;
        self.configs(&plan.topic_configs, |name| Scope::Topic(name)).await?;
        let records = |(_, count): &(String, i32)| *count as usize;
        self.each(&plan.partitions, records, async |some| {
            let counts = Vec::from_iter(some.iter().map(|(name, count)| (name.as_str(), *count)));
            let outcomes = topics::grow_each(session, &counts, only_checks).await?;
            Ok(in_order(counts.iter().map(|it| it.0), outcomes))
        })
        .await?;
        self.configs(&plan.group_configs, |name| Scope::Group(name)).await?;
        let records = |it: &QuotaChange| it.limits.len();
        self.each(&plan.quotas, records, async |some| {
            let all = Vec::from_iter(some.iter().map(|it| (&it.entity[..], &it.limits[..])));
            Ok(converted(quotas::alter_each(session, &all, only_checks).await?))
        })
        .await
    }

    async fn new_topics(&self) -> Result<(), Failure> {
        let (session, steps) = (self.session, &self.plan.new_topics);
        let mut usual_count = 1;
        if let Some((_, (name, shape))) = steps.iter().find(|(_, it)| it.1.partitions.is_none()) {
            let probe = topics::create_each(session, &[(name, shape)], true).await?;
            usual_count = topics::single(probe).map_or(1, |it| it.partitions.max(1));
        }
        let records = |(_, it): &(String, Shape)| {
            1 + it.partitions.unwrap_or(usual_count) as usize + it.settings.len()
        };
        self.each(steps, records, async |some| {
            let shapes = Vec::from_iter(some.iter().map(|(name, shape)| (name.as_str(), shape)));
            let outcomes = topics::create_each(session, &shapes, self.only_checks).await?;
            Ok(in_order(shapes.iter().map(|it| it.0), outcomes))
        })
        .await?;
        // Kafka's brokers learn of a topic after the response, and the next run must not create it again.
        if let Some((_, (last, _))) = steps.last().filter(|_| !self.only_checks) {
            with_retries(session, async || session.topic(last).await).await?;
        }
        Ok(())
    }

    /// By id, so that a topic which has replaced the planned one stays.
    async fn old_topics(&self) -> Result<(), Failure> {
        let send = async |some: &[&(String, Uuid)]| {
            let ids = Vec::from_iter(some.iter().map(|it| it.1));
            let outcomes = topics::delete_by_ids(self.session, &ids).await?;
            // The response to an id that is unknown, or not permitted, has no name.
            let (unnamed, named): (Vec<_>, _) =
                outcomes.into_iter().partition(|it| it.0.is_empty());
            let mut refusals = unnamed.into_iter().filter_map(|it| it.1.err());
            let refusal = refusals.find(|it| it.code() != Some(ErrorCode::UnknownTopicId));
            let (refusal, mut by_name) = (refusal.map(Failure::from), BTreeMap::from_iter(named));
            let outcome = |(name, _): &&(String, _)| match (by_name.remove(name), refusal.clone()) {
                (Some(outcome), _) => Ok(outcome?),
                (None, Some(it)) => {
                    Err(Failure { message: it.message.replace("``", &format!("`{name}`")), ..it })
                }
                // Somebody else has deleted it.
                (None, None) => Ok(()),
            };
            Ok(some.iter().map(outcome).collect())
        };
        self.each(&self.plan.old_topics, |_| 1, send).await
    }

    async fn configs(
        &self,
        steps: &Steps<Reconfiguration>,
        scope: fn(&str) -> Scope<'_>,
    ) -> Result<(), Failure> {
        let records = |it: &Reconfiguration| it.values.len();
        self.each(steps, records, async |some| {
            let all = Vec::from_iter(some.iter().map(|it| (scope(&it.name), &it.values[..])));
            Ok(converted(configs::alter_each(self.session, &all, self.only_checks).await?))
        })
        .await
    }

    async fn acls(&self, steps: &Steps<Acl>, denies: bool, creates: bool) -> Result<(), Failure> {
        let mut steps =
            Vec::from_iter(steps.iter().filter(|it| (it.1.permission == DENY) == denies).cloned());
        // The caller may remove its own right to go on.
        steps.sort_by_key(|(_, acl)| decides_alter(acl));
        let existing = self.plan.acls_before.len() + self.plan.new_acls.len();
        let weight =
            if creates { 1 } else { RECORDS_MAX.div_ceil(acls::deleted_at_once(existing)) };
        self.each(
            &steps,
            |_| weight,
            async |some| {
                let some = Vec::from_iter(some.iter().map(|it| (*it).clone()));
                Ok(match creates {
                    true => converted(acls::create(self.session, &some).await?),
                    false => converted(acls::delete(self.session, &some).await?),
                })
            },
        )
        .await
    }

    async fn members(&self, steps: &Steps<Membership>, verb: &str) -> Result<(), Failure> {
        let mut by_user = BTreeMap::<&str, Vec<_>>::new();
        steps.iter().for_each(|step| by_user.entry(&step.1.user).or_default().push(step));
        // One request for a user, so that the Denies and the Allows of its groups begin together.
        admin::concurrently(USERS_AT_ONCE, by_user, async |(user, own)| {
            let groups =
                String::from_iter(own.iter().map(|it| format!("&{verb}={}", encoded(&it.1.group))));
            let path = format!("/security/groups?user={}{groups}", encoded(user));
            let response = http::of_any(self.session.shard(), &bootstrap(), "POST", &path).await?;
            response.document::<Value>().map_err(|it| self.plan.changes[own[0].0].locate(it))?;
            self.done.borrow_mut().extend(own.iter().map(|it| it.0));
            Ok(())
        })
        .await
    }

    /// Sends the steps in as few requests as their numbers of metadata records allow.
    async fn each<T>(
        &self,
        mut steps: &[(usize, T)],
        records: impl Fn(&T) -> usize,
        send: impl AsyncFn(&[&T]) -> Results,
    ) -> Result<(), Failure> {
        while !steps.is_empty() {
            let mut sum = 0;
            let fitting = steps.iter().take(AT_ONCE).take_while(|(_, it)| {
                sum += records(it);
                sum <= RECORDS_MAX
            });
            let (some, rest) = steps.split_at(fitting.count().max(1));
            let outcomes = send(&Vec::from_iter(some.iter().map(|it| &it.1))).await?;
            for ((index, _), outcome) in some.iter().zip(outcomes) {
                match outcome {
                    Ok(()) => self.done.borrow_mut().push(*index),
                    Err(failure) => self
                        .problems
                        .borrow_mut()
                        .push(self.explained(&self.plan.changes[*index], failure)),
                }
            }
            if !self.only_checks {
                fail_on(self.problems.take())?;
                progress::count(
                    "changes",
                    self.done.borrow().len() as u64,
                    self.plan.changes.len() as u64,
                );
            }
            steps = rest;
        }
        Ok(())
    }

    /// The usual hints name the flags of other commands.
    fn explained(&self, change: &Change, failure: Failure) -> Failure {
        if failure.code.is_none_or(|it| it.name().contains("AUTHORIZATION")) || !self.only_checks {
            return change.locate(failure);
        }
        let mut failure = Failure { exit: Exit::Usage, hint: None, ..failure };
        if failure.code == Some(ErrorCode::InvalidConfig) && change.kind == Kind::Topic {
            let names =
                change.fields.iter().map(|it| it.name.clone()).filter(|it| it.contains('.'));
            failure = with_nearest(failure, &Vec::from_iter(names));
        }
        change.locate(failure)
    }
}

/// Kafka responds in any order.
fn in_order<'n, T>(
    names: impl Iterator<Item = &'n str>,
    outcomes: Outcomes<T>,
) -> Vec<Result<(), Failure>> {
    let mut by_name = BTreeMap::from_iter(outcomes);
    let outcome =
        |name: &str| Ok(by_name.remove(name).ok_or_else(|| no_response(name))?.map(drop)?);
    names.map(outcome).collect()
}

fn converted<T>(outcomes: Vec<Result<T, Error>>) -> Vec<Result<(), Failure>> {
    outcomes.into_iter().map(|it| Ok(it.map(drop)?)).collect()
}
