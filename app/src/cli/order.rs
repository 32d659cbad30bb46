//! Lets the flags of `standalone` stand before that word, or without it.
//!
//! The arguments are put into the usual order before clap sees them, so that help, suggestions and errors are the same
//! in every form, and the help of the program does not list the broker's flags.

use std::ffi::OsString;

use clap::{Arg, Command};

use crate::failure::{Exit, Failure};

const BROKER: &str = "standalone";
/// Commands whose names were legal values of a flag in a release, as in `--join broker`, and so stay values.
const ALSO_VALUES: [&str; 13] = [
    "acl",
    "bench",
    "broker",
    "completion",
    "help",
    "link",
    "man",
    "profile",
    "quota",
    "schema",
    "setup",
    "user",
    "version",
];

/// The arguments (the program's name first) with the command before its flags. They are unchanged unless they begin
/// with a flag of the broker.
pub(crate) fn command_first(
    program: &Command,
    mut arguments: Vec<OsString>,
) -> Result<Vec<OsString>, Failure> {
    let words: Vec<String> = arguments.iter().map(|it| it.to_string_lossy().into_owned()).collect();
    let broker = program.find_subcommand(BROKER).expect("the program has this command");
    let is_command = |word: &str| program.find_subcommand(word).is_some();
    let is_no_value = |word: &str| is_command(word) && !ALSO_VALUES.contains(&word);
    // `swallowed` is a flag whose value is the name of a command, as after an empty variable in a script.
    let (mut at, mut swallowed) = (1, None);
    while let Some(flag) = words.get(at).and_then(|word| flag_of(broker, word)) {
        let needs_value = flag.get_num_args().is_none_or(|values| values.min_values() > 0);
        let is_value = |next: &String| needs_value || !(next.starts_with('-') || is_no_value(next));
        let takes_next = !words[at].contains('=') && words.get(at + 1).is_some_and(is_value);
        if takes_next && is_no_value(&words[at + 1]) {
            swallowed = Some(at);
        }
        at += 1 + usize::from(takes_next);
    }
    if at == 1 && !is_mistyped_flag(words.get(1..).unwrap_or_default(), is_command) {
        return Ok(arguments);
    }
    let next = words.get(at).map(String::as_str);
    if let Some(at) = swallowed.filter(|_| next != Some(BROKER)) {
        return Err(lacks_value(&words[at], &words[at + 1]));
    }
    match next {
        Some(BROKER) => arguments[1..=at].rotate_right(1),
        Some(other) if is_command(other) => return Err(misplaced(&words[1], other)),
        // Probably a mistyped command, for which clap has a suggestion.
        Some(word) if !word.starts_with('-') => drop(arguments.drain(1..at)),
        _ => arguments.insert(1, BROKER.into()),
    }
    Ok(arguments)
}

/// The flag that `--name` or `--name=value` stands for.
fn flag_of<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.strip_prefix("--")?.split('=').next()?;
    command.get_arguments().find(|flag| {
        flag.get_long() == Some(name) || flag.get_all_aliases().is_some_and(|it| it.contains(&name))
    })
}

/// Whether the words begin with a flag and a value. The program's own flags take none, so the broker is meant.
fn is_mistyped_flag(words: &[String], is_command: impl Fn(&str) -> bool) -> bool {
    let Some(first) = words.first().filter(|word| word.starts_with("--")) else { return false };
    let is_for_other = words.iter().any(|word| word != BROKER && is_command(word));
    let is_own = ["--help", "--version"].contains(&first.as_str());
    !is_for_other && !is_own && (words.len() > 1 || first.contains('='))
}

fn lacks_value(flag: &str, command: &str) -> Failure {
    Failure::new(Exit::Usage, format!("`{flag}` needs a value before the command `{command}`"))
        .hint(format!("if that word is the value, write `{flag}={command}`"))
}

fn misplaced(flag: &str, command: &str) -> Failure {
    let flag = flag.split('=').next().unwrap_or(flag);
    let message =
        format!("`{flag}` stands before `{command}`, where only the flags of `{BROKER}` may");
    Failure::new(Exit::Usage, message).hint(format!(
        "put flags after the command; `chronik-server {command} --help` shows those that it has"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered(line: &str) -> Result<String, Failure> {
        let arguments = ["chronik-server"].into_iter().chain(line.split_whitespace());
        let ordered =
            command_first(&crate::cli::command(), arguments.map(OsString::from).collect())?;
        Ok(ordered[1..].iter().map(|it| it.to_str().unwrap()).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn flags_of_the_broker_may_come_first() {
        for (written, meant) in [
            ("--advertised-addr localhost standalone", "--advertised-addr localhost"),
            ("--join a:7946", "--join a:7946"),
            ("--node-id=1 standalone --join a", "--node-id=1 --join a"),
            ("--cluster-config a standalone", "--cluster-config a"),
            ("--bootstrap standalone", "--bootstrap"),
            ("--bootstrap manual standalone", "--bootstrap manual"),
            ("--retry-join --join a standalone", "--retry-join --join a"),
            ("--data-dir=standalone", "--data-dir=standalone"),
            ("--data-dir bench --retry-join broker", "--data-dir bench --retry-join broker"),
            ("--nodeid 1", "--nodeid 1"),
            ("--data-dir topic standalone", "--data-dir topic"),
            ("--log-retention-bytes -1 standalone", "--log-retention-bytes -1"),
            ("--node-id", "--node-id"),
            ("--node-id 1 --help", "--node-id 1 --help"),
        ] {
            assert_eq!(ordered(written).unwrap(), format!("standalone {meant}"));
        }
    }

    #[test]
    fn other_lines_are_left_to_clap() {
        for line in ["", "--version", "-h", "--verison", "standalon", "topic list --join a"] {
            assert_eq!(ordered(line).unwrap(), line);
        }
        assert_eq!(ordered("--node-id 1 standalon").unwrap(), "standalon");
    }

    #[test]
    fn a_flag_without_a_value_does_not_take_the_command() {
        for line in ["--data-dir standalone", "--advertised-addr standalone --node-id 1"] {
            let failure = ordered(line).unwrap_err();
            assert!(failure.message.contains("needs a value"), "{failure}");
        }
    }

    #[test]
    fn a_flag_of_the_broker_before_another_command_is_refused() {
        let failure = ordered("--data-dir=d inspect").unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.message.starts_with("`--data-dir` stands before `inspect`"), "{failure}");
    }
}
