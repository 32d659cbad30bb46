//! What `apply` finds out before it asks: which records a plan deletes, and whether its caller keeps the right to
//! change ACLs.
//!
//! It only reads. Super users are unknown here, so one that also has ACLs is treated like any user.

use std::collections::{BTreeMap, BTreeSet};

use admin::acls::{self, Acl, DENY, PREFIXED};
use admin::configs::Source;
use admin::deletions::{self, Changed, Deletion};
use admin::names::USER_PREFIX;
use client::Login;
use net::text::counted;
use security::sasl::Mechanism;
use shards::metadata::access::{Operation, Resource, CLUSTER_NAME, GROUP_PREFIX};

use super::model::Kind;
use super::plan::{some, Action, Membership, Plan, Steps};
use super::state;
use crate::cli::access::acl::refuse_inactive_deny;
use crate::cli::client::connect::Session;
use crate::cli::client::credentials;
use crate::failure::{Exit, Failure};

/// What needs a confirmation.
pub(super) struct Stake {
    pub sentence: String,
    /// The topics, subjects or principals that it concerns.
    pub names: Vec<String>,
}

/// The losses of records and schemas.
pub(super) async fn losses(session: &Session, plan: &Plan) -> Vec<Stake> {
    let changed = plan.topic_configs.iter().map(|(_, it)| Changed {
        name: &it.name,
        leaders: &it.leaders,
        changes: &it.values,
    });
    let deletions = deletions::forecast_each(session, changed, Source::Topic).await;
    let mut losses = Vec::new();
    if let Some(sum) = deletions.values().copied().reduce(Deletion::and) {
        let names = Vec::from_iter(deletions.into_keys().map(str::to_owned));
        let sentence = format!("the new configuration of {} deletes {sum}", some(&names));
        losses.push(Stake { sentence, names });
    }
    for (kind, what) in [(Kind::Topic, "all records"), (Kind::Subject, "schemas")] {
        let deleted =
            plan.changes.iter().filter(|it| it.kind == kind && it.action == Action::Delete);
        let names = Vec::from_iter(deleted.map(|it| it.name.clone()));
        if !names.is_empty() {
            let count = counted(names.len(), kind.singular());
            let sentence = format!("this deletes {what} of {count}: {}", some(&names));
            losses.push(Stake { sentence, names });
        }
    }
    losses
}

/// ACLs and stored groups have no validate-only request. Returns a risk that needs a confirmation.
pub(super) async fn check_access(
    session: &Session,
    plan: &Plan,
    allows_lockout: bool,
) -> Result<Option<Stake>, Failure> {
    let changes_acls = !plan.new_acls.is_empty() || !plan.old_acls.is_empty();
    if !changes_acls && plan.new_members.is_empty() && plan.old_members.is_empty() {
        return Ok(None);
    }
    if changes_acls && !acls::may_change(session).await? {
        return Err(Failure::new(Exit::Failed, "a change of ACLs needs Alter on the cluster"));
    }
    if let Some((index, acl)) = plan.new_acls.iter().find(|it| is_group_deny(&it.1)) {
        refuse_inactive_deny(session, std::slice::from_ref(acl)).await.map_err(|failure| {
            plan.changes[*index].locate(Failure { details: Vec::new(), ..failure })
        })?;
    }
    match allows_lockout {
        true => Ok(None),
        false => check_lockout(session, plan).await,
    }
}

fn is_group_deny(acl: &Acl) -> bool {
    acl.permission == DENY && acl.principal.starts_with(GROUP_PREFIX)
}

async fn check_lockout(session: &Session, plan: &Plan) -> Result<Option<Stake>, Failure> {
    let listed = if plan.acls_before.is_empty() { state::acls(session).await? } else { None };
    let before = listed.as_ref().unwrap_or(&plan.acls_before).iter();
    let mut before = BTreeSet::from_iter(before.filter(|it| decides_alter(it)));
    let mut after = before.clone();
    after.extend(plan.new_acls.iter().map(|it| &it.1).filter(|it| decides_alter(it)));
    plan.old_acls.iter().for_each(|(_, acl)| _ = after.remove(acl));
    let names_group = |acl: &&Acl| acl.principal.starts_with(GROUP_PREFIX);
    let (mut groups, mut knows_groups) = (BTreeMap::new(), true);
    if before.union(&after).any(names_group) {
        match state::user_groups(session).await {
            Ok(Some(stored)) if stored.group_acls => groups = stored.groups,
            Ok(Some(_)) => [&mut before, &mut after]
                .into_iter()
                .for_each(|it| it.retain(|it| !names_group(it))),
            // The caller may have only the Kafka port.
            Ok(None) | Err(_) => knows_groups = false,
        }
    }
    let loses = |principal: &str| {
        let user = principal.strip_prefix(USER_PREFIX).unwrap_or_default();
        let of = |steps: &Steps<Membership>| {
            let own = steps.iter().filter(|(_, it)| it.user == user);
            BTreeSet::from_iter(own.map(|(_, it)| format!("{GROUP_PREFIX}{}", it.group)))
        };
        let stored = groups.iter().filter(|(_, members)| members.iter().any(|it| it == user));
        let mut names =
            BTreeSet::from_iter(stored.map(|(group, _)| format!("{GROUP_PREFIX}{group}")));
        names.extend([principal.to_owned(), format!("{USER_PREFIX}*")]);
        let later = &(&names | &of(&plan.new_members)) - &of(&plan.old_members);
        is_locked_out([applying(&before, &names), applying(&after, &later)])
    };
    let caller = caller();
    if let Some(caller) = caller.as_ref().filter(|it| loses(it)) {
        let message =
            format!("you, {caller}, would lose Alter on the cluster, and could not undo this");
        let hint = "define that ACL, or add --allow-lockout if you are a super user or mean it";
        return Err(Failure::new(Exit::Failed, message).hint(hint));
    }
    let may_be_caller =
        before.union(&after).filter(|it| caller.is_none() || (!knows_groups && names_group(it)));
    let principals = BTreeSet::from_iter(may_be_caller.map(|it| &it.principal));
    let losers = Vec::from_iter(principals.into_iter().filter(|it| loses(it)).cloned());
    let sentence = format!("{} can then no longer change ACLs, and that may be you", some(&losers));
    Ok((!losers.is_empty()).then_some(Stake { sentence, names: losers }))
}

fn applying<'a>(acls: &BTreeSet<&'a Acl>, principals: &BTreeSet<String>) -> Vec<&'a Acl> {
    acls.iter().copied().filter(|it| principals.contains(&it.principal)).collect()
}

/// The caller's address is unknown, so each host that an Allow has named must keep one.
fn is_locked_out([before, after]: [Vec<&Acl>; 2]) -> bool {
    let allows = |acl: &&&Acl| acl.permission != DENY;
    let is_kept =
        |old: &&Acl| after.iter().filter(allows).any(|it| it.host == "*" || it.host == old.host);
    let is_denied = after.iter().any(|it| it.permission == DENY && !before.contains(it));
    before.iter().any(|it| allows(&it)) && (is_denied || !before.iter().filter(allows).all(is_kept))
}

pub(super) fn decides_alter(acl: &Acl) -> bool {
    let has_name = match acl.pattern {
        PREFIXED => CLUSTER_NAME.starts_with(&acl.name),
        _ => [CLUSTER_NAME, "*"].contains(&acl.name.as_str()),
    };
    let operations = [Operation::Alter as i8, Operation::All as i8];
    acl.resource == Resource::Cluster as i8 && has_name && operations.contains(&acl.operation)
}

/// None if the broker derives the principal from a certificate, a ticket or a token.
fn caller() -> Option<String> {
    let credentials = credentials::of_process();
    match &credentials.sasl {
        None => credentials.tls.is_none().then(|| format!("{USER_PREFIX}ANONYMOUS")),
        Some(Login::Kerberos(_) | Login::Password { mechanism: Mechanism::OauthBearer, .. }) => {
            None
        }
        Some(Login::Password { user, .. }) => Some(format!("{USER_PREFIX}{user}")),
    }
}
