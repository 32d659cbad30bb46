//! The routes below `/security/`: strictness, the groups of users, and explanations. Any shard.
//!
//! ```text
//! POST /security/profile     strict=false lets nodes with another profile start; true undoes that
//! POST /security/groups      user=alice&add=ops&remove=dev; both may be repeated
//! POST /security/group-acls  enabled=true|false, dry_run=true
//! GET  /security/explain     user, operation, resource_type, resource_name, host, groups
//! ```

use std::collections::{BTreeMap, BTreeSet};

use metadata::access::GROUP_PREFIX;
use metadata::policy::{PolicyStep, Strictness, GROUPS_OF_USER_MAX};
use metadata::{sizes, Command, Image, SubmitError, POLICY_LEVEL};
use net::audit::Origin;
use net::state_limits::Claimant;
use net::{HttpRequest, HttpResponse};
use serde::{Deserialize, Serialize};

use super::{document, parameters};
use crate::api::{self, ExplainRequest};
use crate::cluster::profiles;
use crate::shard::Broker;

/// Of a user or a group.
const NAME_MAX_BYTES: usize = 512;
pub const NAME_RULE: &str = "the name of a user or a group has 1 to 512 bytes, no control \
                             character and no space at an end, and is not *";

type HttpResult = Result<HttpResponse, HttpResponse>;

#[derive(Serialize, Deserialize)]
pub struct Profile {
    /// `off`, `strict` or `relaxed`.
    pub cluster: String,
    /// Whether the format level allows a strict cluster.
    pub has_level: bool,
    /// By node id, whether it has the strict profile. None if it does not respond.
    pub nodes: BTreeMap<i32, Option<bool>>,
    /// What every node must enforce: `open`, `authentication` or `acls`. Empty from an older release.
    #[serde(default)]
    pub protection: String,
}

#[derive(Serialize, Deserialize)]
pub struct Groups {
    pub group_acls: bool,
    /// By the name of a group, its stored members.
    pub groups: BTreeMap<String, Vec<String>>,
}

#[derive(Serialize, Deserialize)]
pub struct Switch {
    pub before: bool,
    pub enabled: bool,
    pub dry_run: bool,
    /// If it is set on this node, the ACLs also apply to users whose tokens list a group.
    pub oauth_claim: Option<String>,
    /// The ACLs for groups.
    pub acls: Vec<String>,
    /// By the name of each group in those, its stored members.
    pub groups: BTreeMap<String, Vec<String>>,
}

pub(super) async fn profile(broker: &Broker) -> HttpResponse {
    let nodes =
        profiles::of_members(broker).await.into_iter().map(|(node, it)| (node.0, it)).collect();
    let image = broker.image();
    let cluster = format!("{:?}", image.policy().strictness).to_lowercase();
    let protection = image.policy().protection.name().to_owned();
    document(Profile {
        cluster,
        has_level: image.format_level() >= POLICY_LEVEL,
        nodes,
        protection,
    })
}

pub(super) async fn set_profile(broker: &Broker, request: &HttpRequest) -> HttpResult {
    let step = match Asked::of(request, &["strict"])?.flag("strict", None)? {
        true => PolicyStep::Strictness { from: Some(Strictness::Relaxed), to: Strictness::Off },
        false => PolicyStep::Strictness { from: None, to: Strictness::Relaxed },
    };
    submit(broker, step).await?;
    Ok(profile(broker).await)
}

pub(super) fn groups(broker: &Broker) -> HttpResponse {
    let image = broker.image();
    document(Groups { group_acls: image.policy().matches_groups, groups: members(&image) })
}

/// Whether a name follows [`NAME_RULE`].
pub fn is_legal_name(name: &str) -> bool {
    (1..=NAME_MAX_BYTES).contains(&name.len())
        && name.trim() == name
        && name != "*"
        && !name.contains(char::is_control)
}

pub(super) async fn change_groups(broker: &Broker, request: &HttpRequest) -> HttpResult {
    let asked = Asked::of(request, &["user", "add", "remove"])?;
    let names = |key, prefix| {
        asked.all(key).map(move |it| it.strip_prefix(prefix).unwrap_or(it).to_owned())
    };
    let (user, added) = (
        names("user", "User:").next().unwrap_or_default(),
        Vec::from_iter(names("add", GROUP_PREFIX)),
    );
    let removed = Vec::from_iter(names("remove", GROUP_PREFIX));
    if asked.all("user").count() != 1 || !added.iter().chain([&user]).all(|it| is_legal_name(it)) {
        return Err(mistake(format!("name one `user`; {NAME_RULE}")));
    }
    let (state_limit, more) =
        (&broker.state_limits().metadata, sizes::of_membership(&user, added.iter()));
    if !added.is_empty()
        && !state_limit.admits(broker.metadata().sizes().bytes + more, Claimant::New)
    {
        return Err(refusal(SubmitError::OverLimit {
            setting: state_limit.setting(),
            max: state_limit.max(),
        }));
    }
    let kept = Vec::from_iter(added.iter().filter(|it| !removed.contains(it)).cloned());
    submit(broker, PolicyStep::Membership { user: user.clone(), added, removed }).await?;
    let own = broker.image().policy().groups.get(&user).cloned().unwrap_or_default();
    match kept.iter().all(|group| own.contains(group)) {
        true => Ok(document(serde_json::json!({ "user": user, "groups": &*own }))),
        false => Err(mistake(format!(
            "a user is in at most {GROUPS_OF_USER_MAX} groups; remove it from others first"
        ))),
    }
}

pub(super) async fn switch(broker: &Broker, request: &HttpRequest) -> HttpResult {
    let asked = Asked::of(request, &["enabled", "dry_run"])?;
    let (enabled, dry_run) = (asked.flag("enabled", None)?, asked.flag("dry_run", Some(false))?);
    let image = broker.image();
    let acls = image.access().acls.iter().filter(|it| it.grant.principal.starts_with(GROUP_PREFIX));
    let acls = Vec::from_iter(acls);
    let named =
        BTreeSet::from_iter(acls.iter().map(|it| &it.grant.principal[GROUP_PREFIX.len()..]));
    let mut stored = members(&image);
    let groups = named
        .into_iter()
        .map(|it| (it.to_owned(), stored.remove(it).unwrap_or_default()))
        .collect();
    if !dry_run {
        submit(broker, PolicyStep::MatchGroups(enabled)).await?;
    }
    let (before, oauth_claim) =
        (image.policy().matches_groups, broker.options().security.groups_claim.clone());
    let acls = acls.iter().map(|acl| format!("{:?}: {acl}", acl.resource)).collect();
    Ok(document(Switch { before, enabled, dry_run, oauth_claim, acls, groups }))
}

pub(super) fn explain(broker: &Broker, request: &HttpRequest) -> HttpResult {
    let keys = ["user", "operation", "resource_type", "resource_name", "host", "groups"];
    let asked = Asked::of(request, &keys)?;
    let [user, operation, resource_type, resource_name, host, groups] =
        keys.map(|key| asked.all(key).next().unwrap_or_default());
    let query = ExplainRequest { user, operation, resource_type, resource_name, host, groups };
    api::explain(broker, &query).map(document).map_err(mistake)
}

fn members(image: &Image) -> BTreeMap<String, Vec<String>> {
    let mut members = BTreeMap::<_, Vec<_>>::new();
    for (user, groups) in &image.policy().groups {
        groups
            .iter()
            .for_each(|group| members.entry(group.clone()).or_default().push(user.clone()));
    }
    members
}

async fn submit(broker: &Broker, step: PolicyStep) -> Result<(), HttpResponse> {
    broker.submit_for(Origin::Request, Command::Policy(step)).await.map(drop).map_err(refusal)
}

fn refusal(error: SubmitError) -> HttpResponse {
    let is_passing = matches!(error, SubmitError::TimedOut | SubmitError::Unavailable(_));
    HttpResponse::text(if is_passing { 503 } else { 409 }, format!("{error}\n"))
}

fn mistake(text: String) -> HttpResponse {
    HttpResponse::text(400, text + "\n")
}

pub(super) struct Asked(Vec<(String, String)>);

impl Asked {
    pub(super) fn of(request: &HttpRequest, known: &[&str]) -> Result<Asked, HttpResponse> {
        let pairs = parameters::of(request).map_err(mistake)?;
        match pairs.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            Some((name, _)) => Err(mistake(format!(
                "`{name}` is unknown: the parameters are {}",
                known.join(", ")
            ))),
            None => Ok(Asked(pairs)),
        }
    }

    pub(super) fn all<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    fn flag(&self, key: &str, default: Option<bool>) -> Result<bool, HttpResponse> {
        let given = self.all(key).last().map(|it| parameters::flag(key, it));
        given
            .or(default.map(Ok))
            .unwrap_or(Err(format!("`{key}` is missing: true or false")))
            .map_err(mistake)
    }
}
