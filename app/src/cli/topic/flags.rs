//! Flags that the commands for topics, partitions and groups have in common.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use clap::{Arg, ArgAction, ArgMatches};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;

use crate::failure::{Exit, Failure};
use crate::input::amounts::{self, Unreadable};

/// The numbers of partitions and nodes.
pub(crate) const INDEXES: RangeInclusive<i32> = 0..=i32::MAX;

/// Why a text is not the number that a flag takes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WrongNumber {
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("write a number from {0} to {1}")]
    Range(i64, i64),
}

/// A flag without a value.
pub(crate) fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

/// A flag that takes a number of partitions.
pub(crate) fn count(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name("N").value_parser(within(1..=i32::MAX)).help(help)
}

/// An argument that takes the numbers of partitions or nodes, separated by commas.
pub(crate) fn indexes(name: &'static str) -> Arg {
    Arg::new(name).value_delimiter(',').action(ArgAction::Append).value_parser(within(INDEXES))
}

/// Reads a whole number in a range.
pub(crate) fn within<T>(range: RangeInclusive<T>) -> impl Fn(&str) -> Result<T, WrongNumber> + Clone
where
    T: Copy + PartialOrd + TryFrom<i64> + Into<i64>,
{
    move |text| {
        let number = T::try_from(amounts::integer(text)?).ok().filter(|it| range.contains(it));
        number.ok_or(WrongNumber::Range((*range.start()).into(), (*range.end()).into()))
    }
}

/// All values of an argument.
pub(crate) fn many<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Vec<T> {
    matches.get_many(name).unwrap_or_default().cloned().collect()
}

/// The partitions that were named, or all if none was. Fails if the topic lacks one.
pub(crate) fn chosen(
    topic: &MetadataResponseTopic,
    named: &[i32],
) -> Result<BTreeSet<i32>, Failure> {
    let all: BTreeSet<i32> = topic.partitions.iter().map(|it| it.partition_index).collect();
    if let Some(number) = named.iter().find(|number| !all.contains(number)) {
        let name = topic.name.clone().unwrap_or_default();
        let message = format!("topic `{}` has no partition {number}", name.0);
        return Err(
            Failure::new(Exit::Failed, message).hint("`topic describe` shows its partitions")
        );
    }
    Ok(if named.is_empty() { all } else { named.iter().copied().collect() })
}
