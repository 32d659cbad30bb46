//! One ACL as Kafka's protocol carries it, and the words for its numbers.
//!
//! It keeps the numbers of the broker, so that an ACL of a kind that is unknown here can be listed and
//! deleted too.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use serde_json::json;
use shards::metadata::access::{Operation, Resource};

use crate::cli::client::connect::text;
use crate::cli::output::Table;

/// In each field of a filter.
pub const ANY: i8 = 1;
/// Types of patterns. `MATCH` is a filter for all patterns that apply to a name.
pub const MATCH: i8 = 2;
pub const LITERAL: i8 = 3;
pub const PREFIXED: i8 = 4;
/// Types of permissions.
pub const DENY: i8 = 2;
pub const ALLOW: i8 = 3;

/// Numbers of the protocol, each with the word of the flags and of the output.
pub type Words = [(i8, &'static str)];

pub const PATTERNS: &Words =
    &[(LITERAL, "literal"), (PREFIXED, "prefixed"), (MATCH, "match"), (ANY, "any")];
const PERMISSIONS: &Words = &[(ALLOW, "allow"), (DENY, "deny")];

const RESOURCES: &Words = &[
    (Resource::Topic as i8, "topic"),
    (Resource::Group as i8, "group"),
    (Resource::Cluster as i8, "cluster"),
    (Resource::TransactionalId as i8, "transactional_id"),
    (Resource::DelegationToken as i8, "delegation_token"),
    (Resource::User as i8, "user"),
];

pub const OPERATIONS: &Words = &[
    (Operation::All as i8, "all"),
    (Operation::Read as i8, "read"),
    (Operation::Write as i8, "write"),
    (Operation::Create as i8, "create"),
    (Operation::Delete as i8, "delete"),
    (Operation::Alter as i8, "alter"),
    (Operation::Describe as i8, "describe"),
    (Operation::ClusterAction as i8, "cluster_action"),
    (Operation::DescribeConfigs as i8, "describe_configs"),
    (Operation::AlterConfigs as i8, "alter_configs"),
    (Operation::IdempotentWrite as i8, "idempotent_write"),
    (Operation::CreateTokens as i8, "create_tokens"),
    (Operation::DescribeTokens as i8, "describe_tokens"),
    (Operation::TwoPhaseCommit as i8, "two_phase_commit"),
];

/// The fields are in the order by which lists are sorted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub principal: String,
    pub resource: i8,
    pub name: String,
    pub pattern: i8,
    pub permission: i8,
    pub operation: i8,
    pub host: String,
}

impl Acl {
    pub fn creation(&self) -> AclCreation {
        AclCreation::default()
            .with_resource_type(self.resource)
            .with_resource_name(text(&self.name))
            .with_resource_pattern_type(self.pattern)
            .with_principal(text(&self.principal))
            .with_host(text(&self.host))
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }

    /// The filter that matches this ACL and no other.
    pub fn filter(&self) -> DeleteAclsFilter {
        DeleteAclsFilter::default()
            .with_resource_type_filter(self.resource)
            .with_resource_name_filter(Some(text(&self.name)))
            .with_pattern_type_filter(self.pattern)
            .with_principal_filter(Some(text(&self.principal)))
            .with_host_filter(Some(text(&self.host)))
            .with_operation(self.operation)
            .with_permission_type(self.permission)
    }

    fn cells(&self) -> [&str; 7] {
        [
            &self.principal,
            word(PERMISSIONS, self.permission),
            word(OPERATIONS, self.operation),
            word(RESOURCES, self.resource),
            &self.name,
            word(PATTERNS, self.pattern),
            &self.host,
        ]
    }
}

pub fn table(acls: &[Acl]) -> String {
    let mut table = Table::new(&[
        "PRINCIPAL",
        "PERMISSION",
        "OPERATION",
        "RESOURCE",
        "NAME",
        "PATTERN",
        "HOST",
    ]);
    acls.iter().for_each(|acl| table.row(acl.cells().map(str::to_owned)));
    table.to_string()
}

pub fn document(acls: &[Acl]) -> serde_json::Value {
    let each = acls.iter().map(Acl::cells).map(
        |[principal, permission, operation, resource, name, pattern, host]| {
            json!({
                "principal": principal, "permission": permission, "operation": operation,
                "resource": resource, "name": name, "pattern": pattern, "host": host,
            })
        },
    );
    json!({"acls": Vec::from_iter(each)})
}

pub fn word(words: &Words, code: i8) -> &'static str {
    words.iter().find(|(known, _)| *known == code).map_or("unknown", |(_, word)| word)
}

/// A word that is not in its list.
#[derive(Debug, thiserror::Error)]
#[error("choose from {}", .0.join(", "))]
pub struct UnknownWord(Vec<&'static str>);

/// Reads a word as any tool spells it: `DescribeConfigs`, `DESCRIBE_CONFIGS` or `describe-configs`.
pub fn code(words: &Words, text: &str) -> Result<i8, UnknownWord> {
    let plain = |text: &str| text.trim().to_ascii_lowercase().replace(['_', '-'], "");
    let found = words.iter().find(|(_, word)| plain(word) == plain(text));
    let unknown = || UnknownWord(words.iter().map(|(_, word)| *word).collect());
    found.map(|(code, _)| *code).ok_or_else(unknown)
}
