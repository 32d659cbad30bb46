//! Reads `NAME=VALUE`, a setting of a topic or a broker under Kafka's name.

use admin::settings::{for_broker, BadValue};
use clap::{Arg, ArgAction};
use shards::config::topic;

use crate::config::nearest_of;
use crate::failure::Failure;
use crate::input::word::bare;

/// Why a text is not a setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoSetting {
    #[error("expected NAME=VALUE, for example retention.ms=7d")]
    Form,
    #[error("give each setting a flag of its own")]
    Several,
    #[error(transparent)]
    Value(#[from] BadValue),
}

/// `--config NAME=VALUE`.
pub(crate) fn flag() -> Arg {
    Arg::new("config")
        .long("config")
        .value_name("NAME=VALUE")
        .action(ArgAction::Append)
        .value_parser(name_and_value)
        .help(
            "Set a topic configuration, such as retention.ms=7d or retention.bytes=10Gi; can be \
             repeated",
        )
}

/// The name of a setting, and its value as a broker takes it.
pub(crate) fn name_and_value(text: &str) -> Result<(String, String), NoSetting> {
    let (name, value) = bare(text).split_once('=').ok_or(NoSetting::Form)?;
    match bare(name) {
        "" => Err(NoSetting::Form),
        _ if value.split_once(',').is_some_and(|(_, rest)| rest.contains('=')) => {
            Err(NoSetting::Several)
        }
        name => Ok((name.into(), for_broker(name, bare(value))?)),
    }
}

/// Adds which option was meant, if one of them does not exist.
pub(crate) fn with_nearest(failure: Failure, options: &[String]) -> Failure {
    let unknown = options.iter().find(|option| topic::definition(option).is_none());
    let names = || topic::definitions().map(|definition| definition.name);
    match unknown.and_then(|option| nearest_of(option, names())) {
        Some(nearest) if failure.hint.is_none() => {
            failure.hint(format!("did you mean `{nearest}`?"))
        }
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_become_plain_numbers_and_other_values_stay() {
        for (written, sent) in [
            ("retention.ms=7d", "retention.ms=604800000"),
            (" retention.ms = 7 days\r", "retention.ms=604800000"),
            ("'segment.ms=\"1h30m\"'", "segment.ms=5400000"),
            ("\"retention.bytes\"=\"10Gi\"", "retention.bytes=10737418240"),
            ("segment.bytes='1.5 GiB'", "segment.bytes=1610612736"),
            ("retention.ms=Forever", "retention.ms=-1"),
            ("local.retention.ms=-2", "local.retention.ms=-2"),
            ("flush.ms=9223372036854775807", "flush.ms=9223372036854775807"),
            ("flush.messages=1e+06", "flush.messages=1000000"),
            ("log.retention.hours=7d", "log.retention.hours=168"),
            ("log.retention.minutes=-1", "log.retention.minutes=-1"),
            ("log.cleaner.io.max.bytes.per.second=1Ki", "log.cleaner.io.max.bytes.per.second=1024"),
            (
                "log.cleaner.io.max.bytes.per.second=1e99",
                "log.cleaner.io.max.bytes.per.second=1e99",
            ),
            ("cleanup.policy=\"compact,delete\"", "cleanup.policy=compact,delete"),
            ("cleanup.policy=[Compact,delete]", "cleanup.policy=compact,delete"),
            ("group.max.size=1m", "group.max.size=1m"),
            ("x=1=2", "x=1=2"),
            ("x=", "x="),
        ] {
            let (name, value) = name_and_value(written).unwrap();
            assert_eq!(format!("{name}={value}"), sent);
        }
    }

    #[test]
    fn what_has_no_single_meaning_is_refused() {
        for (written, reason) in [
            ("retention.ms=6M", "ambiguous"),
            ("retention.bytes=1,5GB", "ambiguous"),
            ("retention.ms=10Gi", "not a length of time"),
            ("retention.bytes=7d", "not a size"),
            ("log.retention.hours=90m", "whole number of hours"),
            ("retention.ms=1d,retention.bytes=1G", "a flag of its own"),
            ("retention.ms", "NAME=VALUE"),
            (" =1", "NAME=VALUE"),
        ] {
            let said = name_and_value(written).unwrap_err().to_string();
            assert!(said.contains(reason), "{written}: {said}");
        }
    }
}
