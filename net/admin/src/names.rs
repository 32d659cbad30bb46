//! The names of users, principals, clients and resources. Pure.

pub const USER_PREFIX: &str = "User:";

/// The longest name of a user, a client or a resource: a string of Kafka's protocol.
const NAME_MAX_BYTES: usize = i16::MAX as usize;

/// Why a text cannot be a name.
#[derive(Debug, thiserror::Error)]
pub enum BadName {
    #[error("the name is empty; is a variable of the shell not set?")]
    Empty,
    #[error("a name has at most {NAME_MAX_BYTES} bytes")]
    Long,
    #[error("{0:?} has a control character, or a space at an end")]
    Untrimmed(String),
    #[error("`User:{0}` stands for other clients in ACLs")]
    Reserved(String),
}

impl BadName {
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            BadName::Empty | BadName::Long => None,
            BadName::Untrimmed(_) => Some("remove it from the name"),
            BadName::Reserved(_) => Some("choose another name"),
        }
    }
}

pub fn name(text: &str) -> Result<String, BadName> {
    match text.len() {
        0 => Err(BadName::Empty),
        1..=NAME_MAX_BYTES => Ok(text.to_owned()),
        _ => Err(BadName::Long),
    }
}

/// The name of a user, which may be written as a principal.
pub fn user_name(text: &str) -> Result<String, BadName> {
    match text.split_at_checked(USER_PREFIX.len()) {
        Some((prefix, rest)) if prefix.eq_ignore_ascii_case(USER_PREFIX) => name(rest),
        _ => name(text),
    }
}

/// A name alone is a user. Other brokers also know types such as `Group:`.
pub fn principal(text: &str) -> Result<String, BadName> {
    let user = user_name(text)?;
    let is_type = |word: &str| {
        word.starts_with(|it: char| it.is_ascii_uppercase())
            && word.chars().all(|it| it.is_ascii_alphabetic())
    };
    match user == text && text.split_once(':').is_some_and(|(word, _)| is_type(word)) {
        true => Ok(user),
        false => name(&format!("{USER_PREFIX}{user}")),
    }
}

/// The resource of a user is named like its principal, or `*`.
pub fn owner(text: &str) -> Result<String, BadName> {
    match text {
        "*" => name(text),
        _ => principal(text),
    }
}

/// Refuses to create something for a name that no client would ever send, such as one from a file
/// with Windows line ends. Lists and deletions take such names, because other tools may have stored them.
pub(crate) fn check_new(name: &str) -> Result<(), BadName> {
    match name.contains(char::is_control) || name.trim() != name {
        true => Err(BadName::Untrimmed(name.to_owned())),
        false => Ok(()),
    }
}

pub fn check_new_user(name: &str) -> Result<(), BadName> {
    match name {
        "*" | "ANONYMOUS" => Err(BadName::Reserved(name.to_owned())),
        _ => check_new(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_without_a_type_is_a_user() {
        for (text, meant) in [
            ("alice", "User:alice"),
            ("user:alice", "User:alice"),
            ("*", "User:*"),
            ("CN=a:b,O=c", "User:CN=a:b,O=c"),
            ("spiffe://a/b", "User:spiffe://a/b"),
            ("User:Group:a", "User:Group:a"),
            ("Group:ops", "Group:ops"),
            ("ääää", "User:ääää"),
        ] {
            assert_eq!(principal(text).unwrap(), meant);
        }
        assert!(principal("").is_err() && principal("User:").is_err());
    }
}
