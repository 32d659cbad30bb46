//! The commands that a diagnosis suggests, for a POSIX shell. Pure.
//!
//! Clients choose the names in them. A name gets no command if that would then grant more than was denied, or if
//! a terminal would show it differently.

use metadata::access::{Operation, QuotaEntity, QuotaName, Resource};

use crate::metrics::activity::is_shortened;

/// As one word of a shell.
pub fn shell_word(word: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || ".,:/=_-".contains(it);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

pub(super) fn grant(
    user: &str,
    operation: Operation,
    resource: Resource,
    name: &str,
) -> Option<String> {
    // `--topic` takes a list.
    let is_topic = || name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it));
    let resource = match resource {
        Resource::Cluster => "--cluster".to_owned(),
        Resource::Topic if is_topic() => flag("topic", literal(name)?),
        Resource::Group => flag("group", literal(name)?),
        Resource::TransactionalId => flag("transactional-id", literal(name)?),
        _ => return None,
    };
    let principal = flag("principal", &format!("User:{}", literal(user)?));
    Some(format!("chronik-server acl create {principal} --operation {operation:?} {resource}"))
}

pub(super) fn abort(transactional_id: &str) -> Option<String> {
    let end_of_flags = if transactional_id.starts_with('-') { "-- " } else { "" };
    let id = shell_word(literal(transactional_id)?);
    Some(format!("chronik-server transaction abort {end_of_flags}{id}"))
}

pub(super) fn entity_flags(entity: &QuotaEntity) -> String {
    let parts = [("user", &entity.user), ("client-id", &entity.client_id), ("ip", &entity.ip)];
    let flags = parts.into_iter().filter_map(|(kind, name)| match name {
        QuotaName::Exact(name) => Some(flag(kind, name)),
        QuotaName::Default => Some(format!("--default-{kind}")),
        QuotaName::Absent => None,
    });
    Vec::from_iter(flags).join(" ")
}

/// A flag with its value, which may look like another flag.
pub fn flag(name: &str, value: &str) -> String {
    format!("--{name}{}{}", if value.starts_with('-') { '=' } else { ' ' }, shell_word(value))
}

fn literal(name: &str) -> Option<&str> {
    let is_shown = net::text::line(name) == name && name.trim() == name;
    (is_shown && !["", "*"].contains(&name) && !is_shortened(name)).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_command_grants_more_than_was_denied() {
        let of = |user, resource, name| grant(user, Operation::Read, resource, name);
        assert_eq!(
            of("a b", Resource::Group, "-it's $(x)").unwrap(),
            r"chronik-server acl create --principal 'User:a b' --operation Read --group='-it'\''s $(x)'"
        );
        for name in ["*", "", "mine,payroll", " payroll"] {
            assert_eq!(of("a", Resource::Topic, name), None, "{name}");
        }
        assert_eq!(of("a", Resource::Group, "*"), None);
        assert_eq!(of("a", Resource::Group, "g\nrm"), None);
        assert_eq!(of("*", Resource::Group, "g"), None);
    }
}
