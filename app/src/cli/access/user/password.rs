//! The password of a user: from a file, from standard input, from a flag, or generated.
//!
//! Only a generated password is ever printed. The broker gets none, only what SCRAM derives from it.

use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

use clap::{Arg, ArgGroup, ArgMatches, Command};
use security::Secret;

use crate::cli::access::{switch, usage};
use crate::failure::Failure;
use crate::input::{path, text};

/// With the longest name of a user, it fits into the 1 KiB of a login with PLAIN.
const PASSWORD_MAX_BYTES: usize = 512;
/// More than the longest password takes in any encoding.
const INPUT_MAX_BYTES: u64 = 4096;

pub(crate) fn with_flags(command: Command) -> Command {
    let file = Arg::new("password-file")
        .long("password-file")
        .value_name("FILE")
        .value_parser(path::parser())
        .help("Read the password from the first line of this file; `-` is standard input");
    let text = Arg::new("password")
        .long("password")
        .visible_alias("new-password")
        .short('p')
        .value_name("TEXT")
        .allow_hyphen_values(true)
        .help("The password; other local users can see it in the process list");
    command
        .arg(file)
        .arg(switch("password-stdin", "Read the password from the first line of standard input"))
        .arg(text)
        .group(ArgGroup::new("source").args(["password-file", "password-stdin", "password"]))
}

/// The password that the flags give, or none if it is to be generated.
pub(crate) fn given(matches: &ArgMatches) -> Result<Option<Secret>, Failure> {
    let password = match matches.get_one::<PathBuf>("password-file") {
        Some(path) if path == Path::new("-") => of_input()?,
        Some(path) => crate::secrets::secret(path).map_err(usage)?,
        None if matches.get_flag("password-stdin") => of_input()?,
        None => match matches.get_one::<String>("password") {
            Some(text) => Secret::new(text),
            None => return Ok(None),
        },
    };
    let problem = match password.reveal() {
        "" => "is empty".to_owned(),
        text if text.len() > PASSWORD_MAX_BYTES => {
            format!("has more than {PASSWORD_MAX_BYTES} bytes")
        }
        text if text.contains(char::is_control) => "has a control character".to_owned(),
        _ => return Ok(Some(password)),
    };
    Err(usage(format!("the password {problem}")).hint("give another one, or none to generate one"))
}

/// 128 random bits as hexadecimal digits, which need no quotes in any shell or file.
pub(crate) fn random_text(shard: &rt::Shard) -> String {
    format!("{:032x}", u128::from_le_bytes(shard.entropy()))
}

fn of_input() -> Result<Secret, Failure> {
    let input = std::io::stdin();
    if input.is_terminal() {
        return Err(usage("standard input is a terminal, which would show the password")
            .hint("pipe it in: `read -rs p; echo \"$p\" | chronik-server user …`"));
    }
    let text = text::read_from(input.take(INPUT_MAX_BYTES))
        .map_err(|error| usage(format!("standard input: {error}")))?;
    Ok(Secret::new(text.lines().find(|line| !line.is_empty()).unwrap_or_default()))
}
