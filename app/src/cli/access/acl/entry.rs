//! The words for the numbers in an ACL, and ACLs as a table and as JSON.

use admin::acls::{Acl, ALLOW, ANY, DENY, LITERAL, MATCH, PREFIXED};
use serde_json::json;
use shards::metadata::access::{Operation, Resource};

use crate::cli::output::Table;

/// Numbers of the protocol, each with the word of the flags and of the output.
pub(crate) type Words = [(i8, &'static str)];

pub(crate) const PATTERNS: &Words =
    &[(LITERAL, "literal"), (PREFIXED, "prefixed"), (MATCH, "match"), (ANY, "any")];
pub(crate) const PERMISSIONS: &Words = &[(ALLOW, "allow"), (DENY, "deny")];

pub(crate) const RESOURCES: &Words = &[
    (Resource::Topic as i8, "topic"),
    (Resource::Group as i8, "group"),
    (Resource::Cluster as i8, "cluster"),
    (Resource::TransactionalId as i8, "transactional_id"),
    (Resource::DelegationToken as i8, "delegation_token"),
    (Resource::User as i8, "user"),
];

pub(crate) const OPERATIONS: &Words = &[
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

fn cells(acl: &Acl) -> [&str; 7] {
    [
        &acl.principal,
        word(PERMISSIONS, acl.permission),
        word(OPERATIONS, acl.operation),
        word(RESOURCES, acl.resource),
        &acl.name,
        word(PATTERNS, acl.pattern),
        &acl.host,
    ]
}

pub(crate) fn table(acls: &[Acl]) -> String {
    let mut table = Table::new(&[
        "PRINCIPAL",
        "PERMISSION",
        "OPERATION",
        "RESOURCE",
        "NAME",
        "PATTERN",
        "HOST",
    ]);
    acls.iter().for_each(|acl| table.row(cells(acl).map(str::to_owned)));
    table.to_string()
}

pub(crate) fn document(acls: &[Acl]) -> serde_json::Value {
    let each = acls.iter().map(cells).map(
        |[principal, permission, operation, resource, name, pattern, host]| {
            json!({
                "principal": principal, "permission": permission, "operation": operation,
                "resource": resource, "name": name, "pattern": pattern, "host": host,
            })
        },
    );
    json!({"acls": Vec::from_iter(each)})
}

pub(crate) fn word(words: &Words, code: i8) -> &'static str {
    words.iter().find(|(known, _)| *known == code).map_or("unknown", |(_, word)| word)
}

/// A word that is not in its list.
#[derive(Debug, thiserror::Error)]
#[error("choose from {}", .0.join(", "))]
pub(crate) struct UnknownWord(Vec<&'static str>);

/// Reads a word as any tool spells it: `DescribeConfigs`, `DESCRIBE_CONFIGS` or `describe-configs`.
pub(crate) fn code(words: &Words, text: &str) -> Result<i8, UnknownWord> {
    let plain = |text: &str| text.trim().to_ascii_lowercase().replace(['_', '-'], "");
    let found = words.iter().find(|(_, word)| plain(word) == plain(text));
    let unknown = || UnknownWord(words.iter().map(|(_, word)| *word).collect());
    found.map(|(code, _)| *code).ok_or_else(unknown)
}
