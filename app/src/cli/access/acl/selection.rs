//! What the flags of an `acl` command select: the ACLs to create, or a filter for those that exist.
//!
//! Pure. In a filter, a kind of flag that is not given matches everything.

use std::collections::BTreeSet;

use admin::acls::{Acl, Useless, ALLOW, ANY, DENY, LITERAL, MATCH, PREFIXED};
use clap::ArgMatches;
use shards::metadata::access::{Operation, Resource, CLUSTER_NAME};

use super::entry::{word, OPERATIONS};
use super::flags::RESOURCE_FLAGS;
use crate::cli::access::{usage, values};
use crate::failure::Failure;

/// Kafka takes no more in one request.
const CREATED_MAX: usize = 10_000;

pub(crate) struct Selection {
    sides: Vec<Side>,
    targets: Vec<Target>,
    /// Those of `--operation`.
    operations: Vec<i8>,
    pattern: Option<i8>,
}

/// The clients of the ACLs that allow, or of those that deny.
struct Side {
    permission: i8,
    principals: Vec<String>,
    hosts: Vec<String>,
}

/// A resource, with the operations of `--operation` or of the roles.
struct Target {
    flag: &'static str,
    resource: Resource,
    name: String,
    operations: Vec<i8>,
}

impl Selection {
    /// The ACLs that the flags describe, sorted.
    pub(crate) fn created(matches: &ArgMatches) -> Result<Vec<Acl>, Failure> {
        let selection = Selection::read(matches, true)?;
        selection.check_complete()?;
        let pattern = selection.pattern.unwrap_or(LITERAL);
        let mut acls = BTreeSet::new();
        for side in &selection.sides {
            let hosts = if side.hosts.is_empty() { &["*".to_owned()] } else { &side.hosts[..] };
            for target in &selection.targets {
                for (principal, host) in pairs(&side.principals, hosts) {
                    for operation in target.operations.iter().copied() {
                        let acl = Acl {
                            principal: principal.clone(),
                            resource: target.resource as i8,
                            name: target.name.clone(),
                            pattern: target.pattern(pattern),
                            permission: side.permission,
                            operation,
                            host: host.clone(),
                        };
                        let checked = acl.check_new(selection.pattern == Some(LITERAL));
                        checked.map_err(|useless| target.explain(useless, operation))?;
                        acls.insert(acl);
                    }
                    if acls.len() > CREATED_MAX {
                        return Err(usage(format!("these are more than {CREATED_MAX} ACLs"))
                            .hint("use --prefixed, or several commands"));
                    }
                }
            }
        }
        Ok(acls.into_iter().collect())
    }

    /// A filter. Its names are compared as `usual_pattern` says, unless a flag says otherwise.
    pub(crate) fn filter(matches: &ArgMatches, usual_pattern: i8) -> Result<Selection, Failure> {
        let mut selection = Selection::read(matches, false)?;
        if !selection.targets.is_empty() {
            selection.pattern.get_or_insert(usual_pattern);
        }
        Ok(selection)
    }

    pub(crate) fn is_everything(&self) -> bool {
        let is_open = |side: &Side| side.principals.is_empty() && side.hosts.is_empty();
        self.sides.iter().filter(|side| is_open(side)).count() == 2
            && self.targets.is_empty()
            && self.operations.is_empty()
            && !matches!(self.pattern, Some(LITERAL | PREFIXED))
    }

    pub(crate) fn contains(&self, acl: &Acl) -> bool {
        let pattern = self.pattern.unwrap_or(ANY);
        let is_of = |side: &Side| {
            side.permission == acl.permission
                && admits(&side.principals, &acl.principal)
                && admits(&side.hosts, &acl.host)
        };
        let is_on_target = match self.targets.is_empty() {
            true => {
                admits(&self.operations, &acl.operation)
                    && [ANY, MATCH, acl.pattern].contains(&pattern)
            }
            false => self.targets.iter().any(|target| target.contains(acl, pattern)),
        };
        is_on_target && self.sides.iter().any(is_of)
    }

    fn read(matches: &ArgMatches, creates: bool) -> Result<Selection, Failure> {
        let prefixed = matches.get_flag("prefixed").then_some(PREFIXED);
        let sides = sides(matches, creates);
        // In a filter, the side without a principal would match the ACLs of all users.
        if matches!(&sides[..], [a, b] if a.principals.is_empty() != b.principals.is_empty()) {
            return Err(usage("a host is given without its principal").hint(
                "--allow-host goes with --allow-principal, and --deny-host with --deny-principal",
            ));
        }
        Ok(Selection {
            sides,
            targets: targets(matches)?,
            operations: values(matches, "operation"),
            pattern: prefixed.or(matches.get_one("pattern").copied()),
        })
    }

    fn check_complete(&self) -> Result<(), Failure> {
        if self.sides.iter().any(|side| side.principals.is_empty()) {
            return Err(usage("an ACL needs a principal").hint("use --principal USER"));
        }
        if self.targets.is_empty() {
            return Err(usage("an ACL needs a resource")
                .hint("use --topic, --group, --transactional-id or --cluster"));
        }
        if self.targets.iter().any(|target| target.operations.is_empty()) {
            return Err(usage("an ACL needs an operation").hint(
                "use --producer, --consumer, or --operation with read, write, all or others",
            ));
        }
        match self.pattern {
            Some(ANY | MATCH) => Err(usage("the patterns `any` and `match` are only for filters")
                .hint("a new ACL is literal or prefixed")),
            _ => Ok(()),
        }
    }
}

/// `--principal` and `--host` belong to each side that other flags name. If they name none, a new ACL
/// allows, and a filter has both.
fn sides(matches: &ArgMatches, creates: bool) -> Vec<Side> {
    let is_given = |flags: [&str; 2]| flags.iter().any(|flag| matches.contains_id(flag));
    let (allowing, denying) = (["allow-principal", "allow-host"], ["deny-principal", "deny-host"]);
    let has_role = matches.get_flag("producer") || matches.get_flag("consumer");
    let (allows, denies) =
        (is_given(allowing) || has_role, is_given(denying) || matches.get_flag("deny"));
    let is_open = !allows && !denies;
    let wanted =
        [(allows || is_open, ALLOW, allowing), (denies || (is_open && !creates), DENY, denying)];
    let both = |own, common| [values::<String>(matches, own), values(matches, common)].concat();
    let sides = wanted.into_iter().filter(|(is_wanted, ..)| *is_wanted);
    let side = |(_, permission, [principals, hosts]): (bool, i8, [&'static str; 2])| Side {
        permission,
        principals: both(principals, "principal"),
        hosts: both(hosts, "host"),
    };
    sides.map(side).collect()
}

fn targets(matches: &ArgMatches) -> Result<Vec<Target>, Failure> {
    let (produces, consumes) = (matches.get_flag("producer"), matches.get_flag("consumer"));
    if (produces || consumes) && !matches.contains_id("topic") {
        return Err(usage("--producer and --consumer need --topic"));
    }
    if consumes && !matches.contains_id("group") {
        return Err(usage("--consumer needs --group")
            .hint("a consumer without a group needs only `--operation read` on its topics"));
    }
    let mut targets = Vec::new();
    for (flag, resource) in RESOURCE_FLAGS {
        let names = match resource {
            Resource::Cluster if matches.get_flag(flag) || matches.get_flag("idempotent") => {
                vec![CLUSTER_NAME.to_owned()]
            }
            Resource::Cluster => continue,
            _ => values(matches, flag),
        };
        let operations = match produces || consumes {
            true => of_roles(matches, resource),
            false => values(matches, "operation"),
        };
        if (produces || consumes) && operations.is_empty() && !names.is_empty() {
            return Err(usage(format!("the role has no operation on --{flag}"))
                .hint("name that resource in another command, with --operation"));
        }
        let target = |name| Target { flag, resource, name, operations: operations.clone() };
        targets.extend(names.into_iter().map(target));
    }
    Ok(targets)
}

/// What `kafka-acls` grants for the same flags.
fn of_roles(matches: &ArgMatches, resource: Resource) -> Vec<i8> {
    use Operation::*;
    let grants: [(&str, Resource, &[Operation]); 5] = [
        ("producer", Resource::Topic, &[Write, Describe, Create]),
        ("producer", Resource::TransactionalId, &[Write, Describe]),
        ("idempotent", Resource::Cluster, &[IdempotentWrite]),
        ("consumer", Resource::Topic, &[Read, Describe]),
        ("consumer", Resource::Group, &[Read]),
    ];
    let given = grants.iter().filter(|(flag, on, _)| *on == resource && matches.get_flag(flag));
    given.flat_map(|(.., operations)| operations.iter().map(|it| *it as i8)).collect()
}

impl Target {
    /// Words the reason why a new ACL of this target would never apply.
    fn explain(&self, useless: Useless, operation: i8) -> Failure {
        let Target { flag, name, .. } = self;
        match useless {
            Useless::Name(error) => error.into(),
            Useless::Host(_) => usage(useless.to_string()).hint(
                "the broker knows only the addresses of clients: write 10.0.0.7 or 10.0.0.0/8",
            ),
            Useless::Star(_) => usage(format!("`*` in `--{flag} {name}` would match only a star"))
                .hint(format!(
                    "write `--{flag} PREFIX --prefixed`, or `--{flag} '*'` alone for all names"
                )),
            Useless::Topic(_) => usage(useless.to_string()).hint("check the name after `--topic`"),
            Useless::Principal(_) => {
                usage(useless.to_string()).hint("write User:NAME for one user, or 'User:*' for all")
            }
            Useless::Operation(possible) => {
                let words = Vec::from_iter(possible.iter().map(|it| word(OPERATIONS, *it as i8)))
                    .join(", ");
                usage(format!("--{flag} has no operation `{}`", word(OPERATIONS, operation)))
                    .hint(format!("it has {words}; use one command for each type of resource"))
            }
        }
    }

    fn contains(&self, acl: &Acl, pattern: i8) -> bool {
        let has_name = match (self.pattern(pattern), acl.pattern) {
            (MATCH, PREFIXED) => self.name.starts_with(&acl.name),
            (MATCH, _) => acl.name == self.name || acl.name == "*",
            (wanted, found) => acl.name == self.name && (wanted == ANY || wanted == found),
        };
        has_name && acl.resource == self.resource as i8 && admits(&self.operations, &acl.operation)
    }

    /// `--prefixed` is not about the cluster, which has one name.
    fn pattern(&self, asked: i8) -> i8 {
        match (self.resource, asked) {
            (Resource::Cluster, PREFIXED) => LITERAL,
            _ => asked,
        }
    }
}

fn admits<T: PartialEq>(wanted: &[T], value: &T) -> bool {
    wanted.is_empty() || wanted.contains(value)
}

fn pairs<'a, T>(left: &'a [T], right: &'a [T]) -> impl Iterator<Item = (&'a T, &'a T)> {
    left.iter().flat_map(move |a| right.iter().map(move |b| (a, b)))
}
