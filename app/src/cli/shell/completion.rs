//! `chronik-server completion`: the script with which a shell completes commands and flags.
//!
//! The script is static: it never starts the program and never asks a broker, so it does not
//! complete the names of topics or groups.

use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgMatches, Command};
use clap_complete::Shell;

use super::help::NAMES;
use crate::cli;
use crate::cli::output::print;
use crate::failure::Failure;

const INSTALLING: &str = "\
To enable completion for the current user:
  bash  echo 'source <(chronik-server completion bash)' >> ~/.bashrc
  zsh   echo 'source <(chronik-server completion zsh)' >> ~/.zshrc    # after compinit
  fish  echo 'chronik-server completion fish | source' >> ~/.config/fish/config.fish";

pub(crate) fn command() -> Command {
    Command::new("completion").about("Print a shell completion script").after_help(INSTALLING).arg(
        Arg::new("shell")
            .value_name("SHELL")
            .required(true)
            .value_parser(["bash", "zsh", "fish"])
            .ignore_case(true)
            .help("The shell to generate the script for"),
    )
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let shell = matches.get_one::<String>("shell").expect("the argument is required");
    let shell = shell.to_ascii_lowercase().parse().expect("clap allows only known shells");
    print(&script(shell));
    Ok(())
}

fn script(shell: Shell) -> String {
    let mut program = with_names_of_commands(cli::command());
    let (name, mut script) = (program.get_name().to_owned(), Vec::new());
    clap_complete::generate(shell, &mut program, &name, &mut script);
    let script = String::from_utf8_lossy(&script);
    match shell {
        // clap_complete 4.6 spells the hyphen of the program's name in two ways in its labels. With
        // both, nothing after the first word is completed.
        Shell::Bash => script.replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__")),
        _ => script.into_owned(),
    }
}

/// Lets the shell offer commands after `help` and `man`.
fn with_names_of_commands(program: Command) -> Command {
    let visible = program.get_subcommands().filter(|it| !it.is_hide_set());
    let names = PossibleValuesParser::new(visible.map(|it| it.get_name().to_owned()));
    let offer = |command: Command| command.mut_arg(NAMES, |it| it.value_parser(names.clone()));
    program.mut_subcommand("man", offer).mut_subcommand("help", offer)
}
