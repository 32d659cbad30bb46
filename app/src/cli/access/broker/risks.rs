//! The changes of broker settings that need a confirmation: those after which records are deleted, and
//! those that let no client connect, not even to take the change back.
//!
//! Pure.

/// What may be lost if a setting goes from one value to another. A value that is not known counts as
/// the worst one.
pub(crate) fn of_change(
    name: &str,
    before: Option<&str>,
    after: Option<&str>,
) -> Option<&'static str> {
    let values = before.zip(after);
    match name {
        "log.retention.ms" | "log.retention.bytes" => {
            let is_safe = after.is_some_and(|after| limit(after) == u64::MAX)
                || values.is_some_and(|(before, after)| limit(after) >= limit(before));
            (!is_safe).then_some("topics without a limit of their own lose the records beyond it")
        }
        "log.cleanup.policy" => {
            let is_safe = values.is_some_and(|(before, after)| {
                after.split(',').all(|policy| before.contains(policy.trim()))
            });
            (!is_safe).then_some("topics without a policy of their own may lose records")
        }
        "max.connections" | "max.connections.per.ip" if after == Some("0") => {
            Some("new connections are refused, even the one that would take this back")
        }
        _ => None,
    }
}

/// A negative one is no limit.
fn limit(value: &str) -> u64 {
    value.parse().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_that_can_lose_something_are_risks() {
        for (name, before, after, is_risk) in [
            ("log.retention.ms", Some("100"), Some("99"), true),
            ("log.retention.ms", Some("100"), Some("100"), false),
            ("log.retention.bytes", Some("-1"), Some("100"), true),
            ("log.retention.ms", None, Some("-1"), false),
            ("log.retention.ms", None, Some("100"), true),
            ("log.retention.ms", Some("100"), None, true),
            ("log.cleanup.policy", Some("compact"), Some("compact, delete"), true),
            ("log.cleanup.policy", Some("compact,delete"), Some("delete"), false),
            ("max.connections", Some("5"), Some("0"), true),
            ("max.connections", Some("5"), Some("4"), false),
        ] {
            assert_eq!(of_change(name, before, after).is_some(), is_risk, "{name} {after:?}");
        }
    }
}
