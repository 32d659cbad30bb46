//! The log levels of this node as a configuration resource. KIP-412.
//!
//! Departures: loggers are the targets of `log_filter`. Deleting a level restores the configured one,
//! also that of `root`. A level may end after a time, and the audit log cannot be silenced.

use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::protocol::StrBytes;
use net::ErrorCode;

use super::describe_configs::check_broker;
use super::incremental_alter_configs::{Asked, Changes};
use crate::api::admin::Admin;
use crate::api::errors::Refusal;
use crate::api::names::text;
use crate::config::alter::Change;
use crate::shard::process::{self, Process};

/// Kafka's number for the source of such a value.
const LOGGER_SOURCE: i8 = 6;

pub(super) fn describe(
    admin: &impl Admin,
    node: &str,
    keys: &[StrBytes],
) -> Result<Vec<DescribeConfigsResourceResult>, Refusal> {
    check_broker(admin, node, "Broker", "")?;
    let levels = installed()?.log_levels().into_iter();
    let asked = levels.filter(|(name, _)| keys.is_empty() || keys.iter().any(|it| **it == **name));
    Ok(Vec::from_iter(asked.map(|(name, level)| {
        DescribeConfigsResourceResult::default()
            .with_name(StrBytes::from_string(name))
            .with_value(Some(text(level)))
            .with_config_source(LOGGER_SOURCE)
            .with_documentation(None)
    })))
}

pub(super) fn alter(admin: &impl Admin, asked: &Asked, only_checks: bool) -> Result<(), Refusal> {
    check_broker(admin, &asked.name, "Node", ",")?;
    let invalid = |message: &str| Refusal::new(ErrorCode::InvalidRequest, message);
    let Changes::Incremental(changes) = &asked.changes else {
        return Err(invalid("Log levels can be changed only with IncrementalAlterConfigs."));
    };
    let changes =
        changes.iter().map(|Change { name, operation, value }| match (operation, value) {
            (0, Some(level)) => Ok((name.as_str(), Some(level.as_str()))),
            (1, _) => Ok((name.as_str(), None)),
            _ => Err(invalid("A log level can only be set to a value, or deleted.")),
        });
    let changes = changes.collect::<Result<Vec<_>, _>>()?;
    let changed = installed()?.change_log_levels(&changes, only_checks);
    changed.map_err(|why| Refusal::new(ErrorCode::InvalidConfig, why))
}

fn installed() -> Result<&'static dyn Process, Refusal> {
    let message = "The program that embeds this broker controls its log.";
    process::get().ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, message))
}
