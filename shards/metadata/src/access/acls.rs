//! Access control lists with Kafka's semantics (KIP-11, KIP-290): a matching DENY denies, otherwise a
//! matching ALLOW allows.
//!
//! Departure: hosts are compared as addresses, and may be CIDR blocks. A decision
//! looks only at the ACLs of its resource. The numbers of the enums are those of Kafka's protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;
use ipnet::IpNet;

use crate::policy::Policy;
use crate::sizes;

/// The name of the only resource of the type [`Resource::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";
/// How the principal of a group of users begins.
pub const GROUP_PREFIX: &str = "Group:";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    Topic = 2,
    Group,
    Cluster,
    TransactionalId,
    DelegationToken,
    User,
}

impl Resource {
    pub fn from_code(code: i8) -> Option<Resource> {
        use Resource::*;
        [Topic, Group, Cluster, TransactionalId, DelegationToken, User]
            .into_iter()
            .find(|it| *it as i8 == code)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    All = 2,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    CreateTokens,
    DescribeTokens,
    TwoPhaseCommit,
}

impl Operation {
    pub fn from_code(code: i8) -> Option<Operation> {
        use Operation::*;
        let all = [
            All,
            Read,
            Write,
            Create,
            Delete,
            Alter,
            Describe,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            CreateTokens,
            DescribeTokens,
            TwoPhaseCommit,
        ];
        all.into_iter().find(|it| *it as i8 == code)
    }

    /// Whether allowing this operation allows the other one too.
    fn implies(self, other: Operation) -> bool {
        use Operation::*;
        matches!(
            (self, other),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub resource: Resource,
    /// Otherwise the name is literal, and `*` stands for all.
    pub is_prefix: bool,
    pub name: String,
    pub grant: Grant,
}

impl Acl {
    pub fn applies_to(&self, name: &str) -> bool {
        match self.is_prefix {
            true => name.starts_with(&self.name),
            false => self.name == name || self.name == "*",
        }
    }
}

/// For the log, with the names of Kafka's tools.
impl std::fmt::Display for Acl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Grant { principal, host, operation, allows } = &self.grant;
        let permission = if *allows { "ALLOW" } else { "DENY" };
        let pattern = if self.is_prefix { "PREFIXED" } else { "LITERAL" };
        let (host, name) = (host.text(), &self.name);
        write!(f, "{permission} {operation:?} for {principal:?} from {host} on {pattern} {name:?}")
    }
}

/// What an ACL says about its resources.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grant {
    /// Such as `User:alice`, or `User:*` for all.
    pub principal: String,
    pub host: Host,
    pub operation: Operation,
    pub allows: bool,
}

impl Grant {
    fn denies_group(&self) -> bool {
        !self.allows && self.principal.starts_with(GROUP_PREFIX)
    }

    fn covers(&self, who: Subject<'_>, operation: Operation) -> bool {
        let client = who.client;
        let is_implied = self.allows && self.operation.implies(operation);
        (is_implied || self.operation == operation || self.operation == Operation::All)
            && (self.principal == client.principal
                || self.principal == "User:*"
                || who.is_in(&self.principal))
            && self.host.block.is_none_or(|block| block.contains(&client.address.to_canonical()))
    }
}

/// `*`, an IP address or a CIDR block, as it was written.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host {
    text: String,
    block: Option<IpNet>,
}

impl Host {
    pub fn parse(text: &str) -> Option<Host> {
        let block = match text.parse::<IpAddr>() {
            Ok(address) => Some(address.to_canonical().into()),
            Err(_) if text == "*" => None,
            Err(_) => Some(text.parse().ok()?),
        };
        Some(Host { text: text.to_owned(), block })
    }

    pub fn text(&self) -> &str {
        &self.text
    }
}

/// Who asks.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    pub principal: &'a str,
    pub address: IpAddr,
}

/// A client with the groups whose ACLs apply to it.
#[derive(Clone, Copy, Debug)]
pub struct Subject<'a> {
    pub client: Client<'a>,
    /// Those in its OAuth token, sorted.
    pub claimed: &'a [String],
    pub stored: Option<&'a BTreeSet<String>>,
}

impl<'a> Subject<'a> {
    /// It has no groups unless the policy lets their ACLs match.
    pub fn of(client: Client<'a>, claimed: &'a [String], policy: &'a Policy) -> Subject<'a> {
        if !policy.matches_groups {
            return Subject { client, claimed: &[], stored: None };
        }
        let stored = client.principal.strip_prefix("User:").and_then(|it| policy.groups.get(it));
        Subject { client, claimed, stored: stored.map(Arc::as_ref) }
    }

    fn is_in(&self, principal: &str) -> bool {
        principal.strip_prefix(GROUP_PREFIX).is_some_and(|group| {
            self.claimed.binary_search_by(|it| it.as_str().cmp(group)).is_ok()
                || self.stored.is_some_and(|stored| stored.contains(group))
        })
    }
}

type ByName = OrdMap<Arc<str>, Arc<BTreeSet<Grant>>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    /// Their memory, as [`sizes`] estimates it. It comes first, so that most comparisons end here.
    pub(crate) bytes: usize,
    /// How many of them deny something to a group.
    group_denies: usize,
    /// By type of resource, and by whether the names are prefixes. No map or set in it is empty.
    by_kind: BTreeMap<(Resource, bool), ByName>,
}

impl Acls {
    /// Whether the operation is allowed. None if the resource has no ACL for anybody.
    pub fn decide(
        &self,
        client: Subject<'_>,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> Option<bool> {
        let mut decision = None;
        for grant in self.literal(resource, name).chain(self.patterns(resource, name)) {
            match grant.covers(client, operation) {
                true if !grant.allows => return Some(false),
                true => decision = Some(true),
                false => decision = decision.or(Some(false)),
            }
        }
        decision
    }

    /// The ACLs that allow or deny the operation.
    pub fn matching<'a>(
        &'a self,
        client: Subject<'a>,
        operation: Operation,
        resource: Resource,
        name: &'a str,
    ) -> impl Iterator<Item = Acl> + 'a {
        let of_name = move |name: &'a str| {
            self.literal(resource, name).map(move |grant| (false, name, grant))
        };
        let of_prefixes = self
            .prefixes(resource, name)
            .flat_map(|(prefix, grants)| grants.iter().map(move |grant| (true, prefix, grant)));
        let all = of_name(name).filter(move |_| name != "*").chain(of_prefixes).chain(of_name("*"));
        all.filter(move |(.., grant)| grant.covers(client, operation)).map(
            move |(is_prefix, name, grant)| Acl {
                resource,
                is_prefix,
                name: name.to_owned(),
                grant: grant.clone(),
            },
        )
    }

    /// Whether the operation is allowed on some resource of this type, which need not exist (KIP-679).
    pub fn allows_any(
        &self,
        client: Subject<'_>,
        operation: Operation,
        resource: Resource,
    ) -> bool {
        let allows = |grant: &Grant| grant.allows && grant.covers(client, operation);
        let denies = |grant: &Grant| !grant.allows && grant.covers(client, operation);
        let mut all =
            [false, true].into_iter().filter_map(|it| self.by_kind.get(&(resource, it))).flatten();
        all.any(|(name, grants)| {
            grants.iter().any(allows)
                && !grants.iter().chain(self.patterns(resource, name)).any(denies)
        })
    }

    /// In sorted order.
    pub fn iter(&self) -> impl Iterator<Item = Acl> + '_ {
        let of_kinds = self.by_kind.iter();
        of_kinds.flat_map(|(kind, all)| all.iter().flat_map(|named| acls_of(*kind, named)))
    }

    /// Those of them that deny something to a group, and their number.
    pub fn group_denies(&self) -> (impl Iterator<Item = Acl> + '_, usize) {
        let named =
            self.by_kind.iter().flat_map(|(kind, all)| all.iter().map(move |it| (*kind, it)));
        let denying = named.filter(|(_, (_, grants))| grants.iter().any(Grant::denies_group));
        let acls = denying.flat_map(|(kind, named)| acls_of(kind, named));
        (acls.filter(|it| it.grant.denies_group()).take(self.group_denies), self.group_denies)
    }

    /// Those of them that have one of these names or prefixes.
    pub fn named<'a>(&'a self, names: &'a BTreeSet<&'a str>) -> impl Iterator<Item = Acl> + 'a {
        self.by_kind.iter().flat_map(|(kind, all)| {
            names
                .iter()
                .filter_map(|name| all.get_key_value(*name))
                .flat_map(|named| acls_of(*kind, named))
        })
    }

    pub(super) fn insert(&mut self, acl: Acl) {
        let names = self.by_kind.entry((acl.resource, acl.is_prefix)).or_default();
        let (bytes, denies_group) = (sizes::of_acl(&acl), acl.grant.denies_group());
        if Arc::make_mut(names.entry(acl.name.into()).or_default()).insert(acl.grant) {
            self.bytes += bytes;
            self.group_denies += usize::from(denies_group);
        }
    }

    pub(super) fn remove(&mut self, acl: &Acl) {
        let Some(names) = self.by_kind.get_mut(&(acl.resource, acl.is_prefix)) else { return };
        let Some(grants) = names.get_mut(&*acl.name).map(Arc::make_mut) else { return };
        if grants.remove(&acl.grant) {
            self.bytes -= sizes::of_acl(acl);
            self.group_denies -= usize::from(acl.grant.denies_group());
        }
        if grants.is_empty() {
            names.remove(&*acl.name);
        }
        self.by_kind.retain(|_, names| !names.is_empty());
    }

    fn literal(&self, resource: Resource, name: &str) -> impl Iterator<Item = &Grant> + use<'_> {
        self.by_kind
            .get(&(resource, false))
            .and_then(|names| names.get(name))
            .into_iter()
            .flat_map(|grants| grants.iter())
    }

    /// The grants of `*` and of all prefixes of a name.
    fn patterns<'a>(
        &'a self,
        resource: Resource,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Grant> {
        let of_prefixes = self.prefixes(resource, name).flat_map(|(_, grants)| grants);
        of_prefixes.chain(self.literal(resource, "*"))
    }

    /// The prefixes of a name that have grants, the longest first.
    fn prefixes<'a>(
        &'a self,
        resource: Resource,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a BTreeSet<Grant>)> {
        let (names, mut end) = (self.by_kind.get(&(resource, true)), Some(name));
        std::iter::from_fn(move || loop {
            let (found, grants) = names?.get_prev(end?)?;
            if name.starts_with(&**found) {
                end = found.char_indices().next_back().map(|(last, _)| &name[..last]);
                return Some((&**found, &**grants));
            }
            // A prefix of the name that sorts before `found` is a prefix of both.
            let common = name.chars().zip(found.chars()).take_while(|(left, right)| left == right);
            end = Some(&name[..common.map(|(it, _)| it.len_utf8()).sum()]);
        })
    }
}

fn acls_of<'a>(
    (resource, is_prefix): (Resource, bool),
    (name, grants): (&'a Arc<str>, &'a Arc<BTreeSet<Grant>>),
) -> impl Iterator<Item = Acl> + 'a {
    grants.iter().cloned().map(move |grant| Acl {
        resource,
        is_prefix,
        name: name.to_string(),
        grant,
    })
}
