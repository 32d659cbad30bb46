//! The clients to which a quota applies: a user, a client id, a user with a client id, or an address.
//!
//! Each part is a name or the default, which gives every name without a quota one of its own.

use std::collections::BTreeMap;

use admin::names::{name, user_name};
use admin::quotas::address;
use clap::{Arg, ArgGroup, ArgMatches, Command};

use crate::cli::access::switch;

/// The types of Kafka's protocol, which are also flags, each with the flag of its default.
const PARTS: [(&str, &str); 3] =
    [("user", "default-user"), ("client-id", "default-client-id"), ("ip", "default-ip")];

/// The name for each type; none is the default.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entity(BTreeMap<String, Option<String>>);

pub(crate) fn with_flags(command: Command, is_required: bool) -> Command {
    let named = |flag, value, help| Arg::new(flag).long(flag).value_name(value).help(help);
    let others = ["user", "default-user", "client-id", "default-client-id"];
    let flags = [
        named("user", "USER", "The user that the quota applies to").value_parser(user_name),
        switch("default-user", "The default quota for users")
            .alias("user-defaults")
            .conflicts_with("user"),
        named(
            "client-id",
            "ID",
            "The client ID that the quota applies to, alone or combined with a user",
        )
        .alias("client")
        .value_parser(name),
        switch("default-client-id", "The default quota for client IDs")
            .alias("client-defaults")
            .conflicts_with("client-id"),
        named("ip", "ADDRESS", "The IP address that the quota applies to")
            .value_parser(address)
            .conflicts_with_all(others),
        switch("default-ip", "The default quota for IP addresses")
            .alias("ip-defaults")
            .conflicts_with_all(others)
            .conflicts_with("ip"),
    ];
    let all = flags.iter().map(|flag| flag.get_id().clone());
    let group = ArgGroup::new("entity").args(all).multiple(true).required(is_required);
    command.args(flags.map(|flag| flag.help_heading("Who"))).group(group)
}

impl Entity {
    pub(crate) fn read(matches: &ArgMatches) -> Entity {
        let part = |(kind, default): (&str, &str)| {
            let name = matches.get_one::<String>(kind).cloned();
            (name.is_some() || matches.get_flag(default)).then(|| (kind.to_owned(), name))
        };
        Entity(PARTS.into_iter().filter_map(part).collect())
    }

    pub(crate) fn of_parts(parts: Vec<(String, Option<String>)>) -> Entity {
        Entity(parts.into_iter().collect())
    }

    pub(crate) fn parts(&self) -> Vec<(String, Option<String>)> {
        self.0.clone().into_iter().collect()
    }

    pub(crate) fn is_address(&self) -> bool {
        self.0.contains_key("ip")
    }

    /// Whether it has all parts of the other one, and perhaps more.
    pub(crate) fn includes(&self, other: &Entity) -> bool {
        other.0.iter().all(|(kind, name)| self.0.get(kind) == Some(name))
    }

    /// The user, the client id and the address, for a table.
    pub(crate) fn cells(&self) -> [String; 3] {
        PARTS.map(|(kind, _)| match self.0.get(kind) {
            Some(name) => name.clone().unwrap_or("<default>".into()),
            None => "-".into(),
        })
    }

    /// The same for JSON.
    pub(crate) fn fields(&self) -> [serde_json::Value; 3] {
        let field =
            |name: &Option<String>| serde_json::json!({"name": name, "is_default": name.is_none()});
        PARTS.map(|(kind, _)| self.0.get(kind).map(field).into())
    }
}
