//! The flags that all `acl` commands share. They have the names of `kafka-acls` and of rpk.
//!
//! Names of principals, groups and transactional ids may contain commas, so those flags are repeated.

use admin::names::{name, owner, principal};
use clap::{Arg, ArgAction, Command};
use shards::metadata::access::Resource;

use super::entry::{code, OPERATIONS, PATTERNS};
use crate::cli::access::switch;

/// The flag of each type of resource.
pub(crate) const RESOURCE_FLAGS: [(&str, Resource); 6] = [
    ("topic", Resource::Topic),
    ("group", Resource::Group),
    ("transactional-id", Resource::TransactionalId),
    ("cluster", Resource::Cluster),
    ("delegation-token", Resource::DelegationToken),
    ("user-principal", Resource::User),
];

/// `patterns` is the help of `--resource-pattern-type`, whose default differs between the commands.
pub(crate) fn with_flags(command: Command, patterns: &'static str) -> Command {
    let headed =
        |heading, flags: Vec<Arg>| flags.into_iter().map(move |it| it.help_heading(heading));
    command
        .args(headed("Who", who()))
        .args(headed("Resources", resources(patterns)))
        .args(headed("Operations", operations()))
}

fn who() -> Vec<Arg> {
    let principals = |flag, help| repeated(flag, "USER", help).value_parser(principal);
    let hosts = |flag, help| {
        let parser = |text: &str| name(text.trim());
        repeated(flag, "ADDRESS", help).value_delimiter(',').value_parser(parser)
    };
    let of_kafka = ["allow-principal", "deny-principal", "allow-host", "deny-host"];
    vec![
        principals("principal", "The principal, with or without `User:`; '*' matches all users")
            .visible_alias("user"),
        hosts("host", "The client's IP address or CIDR block; if omitted or '*', all hosts"),
        switch("deny", "Use the Deny permission type, which takes precedence over Allow")
            .conflicts_with_all(of_kafka),
        principals("allow-principal", "The principal of Allow ACLs"),
        principals("deny-principal", "The principal of Deny ACLs"),
        hosts("allow-host", "The client host of Allow ACLs"),
        hosts("deny-host", "The client host of Deny ACLs"),
    ]
}

fn resources(patterns: &'static str) -> Vec<Arg> {
    let names = |flag, help| repeated(flag, "NAME", help).value_parser(name);
    vec![
        names("topic", "Comma-separated topic names; '*' matches all topics")
            .value_delimiter(',')
            .value_parser(|text: &str| name(text.trim())),
        names("group", "A consumer group ID; '*' matches all groups"),
        names("transactional-id", "A transactional ID; '*' matches all IDs"),
        switch(
            "cluster",
            "The cluster resource, which covers users, ACLs, quotas, settings and replicas",
        ),
        names("delegation-token", "A delegation token ID"),
        repeated("user-principal", "USER", "A user resource: the owner of delegation tokens")
            .value_parser(owner),
        switch("prefixed", "Treat resource names as prefixes").conflicts_with("pattern"),
        Arg::new("pattern")
            .long("resource-pattern-type")
            .visible_alias("pattern")
            .value_name("TYPE")
            .value_parser(|text: &str| code(PATTERNS, text))
            .help(patterns),
    ]
}

fn operations() -> Vec<Arg> {
    let words = Vec::from_iter(OPERATIONS.iter().map(|(_, word)| *word)).join(", ");
    // A role that denies would take `describe` away from the other role too.
    let role = |flag, help| {
        switch(flag, help).conflicts_with_all(["operation", "deny", "deny-principal", "deny-host"])
    };
    vec![
        repeated("operation", "OPERATION", "")
            .help(format!("Comma-separated operations: {words}"))
            .value_delimiter(',')
            .value_parser(|text: &str| code(OPERATIONS, text)),
        role(
            "producer",
            "Producer ACLs: Write, Describe and Create on the topics; Write and Describe on the \
             transactional IDs",
        ),
        role("consumer", "Consumer ACLs: Read and Describe on the topics; Read on the groups"),
        switch(
            "idempotent",
            "With --producer, include IdempotentWrite on the cluster, for older clients",
        )
        .requires("producer"),
    ]
}

fn repeated(flag: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(flag).long(flag).value_name(value).action(ArgAction::Append).help(help)
}
