//! `chronik-server man`: manual pages in roff, one for each command.
//!
//! The page of `topic create` is `chronik-server-topic-create.1`. Pages have no date, so that a
//! package is the same whenever it is built.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Arg, ArgMatches, Command, ValueHint};
use clap_mangen::roff::{roman, Roff};
use clap_mangen::Man;

use super::help;
use crate::cli;
use crate::cli::output::{note, print};
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
    Command::new("man")
        .about("Print a command's man page, or write all man pages to a directory")
        .after_help("To read a page:\n  chronik-server man topic create | man -l -")
        .arg(help::names())
        .arg(
            Arg::new("dir")
                .long("dir")
                .value_name("DIR")
                .value_parser(crate::input::path::parser())
                .value_hint(ValueHint::DirPath)
                .help(
                    "Write the man pages of the command and its subcommands to this directory, \
                     creating it if necessary and overwriting existing pages",
                ),
        )
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let mut program = cli::command();
    // Gives each command its full name, and the flags that it inherits.
    program.build();
    let command = help::find(&program, matches)?;
    let Some(directory) = matches.get_one::<PathBuf>("dir") else {
        print(&page(command));
        return Ok(());
    };
    std::fs::create_dir_all(directory).map_err(|error| unwritable(directory, &error))?;
    let count = write_pages(command, directory)?;
    let pages = if count == 1 { "page" } else { "pages" };
    note(&format!("{count} {pages} written to {}", directory.display()));
    Ok(())
}

/// Returns the number of pages.
fn write_pages(command: &Command, directory: &Path) -> Result<usize, Failure> {
    let path = directory.join(format!("{}.1", title(command)));
    std::fs::write(&path, page(command)).map_err(|error| unwritable(&path, &error))?;
    let below = command.get_subcommands().filter(|it| !it.is_hide_set());
    Ok(1 + below.map(|it| write_pages(it, directory)).sum::<Result<usize, _>>()?)
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("{} cannot be written: {error}", path.display()))
        .hint("name a directory in which you can write with --dir")
}

fn title(command: &Command) -> &str {
    command.get_display_name().unwrap_or(command.get_name())
}

fn page(command: &Command) -> String {
    let mut page = Vec::new();
    render(command, &mut page).expect("writing to memory does not fail");
    // No hyphenation and no justification: a flag that is split over two lines cannot be searched for.
    String::from_utf8_lossy(&page).replacen("\n.SH NAME\n", "\n.nh\n.ad l\n.SH NAME\n", 1)
}

fn render(command: &Command, page: &mut dyn Write) -> io::Result<()> {
    // clap_mangen would run the lines of the closing text together, also those of a table.
    let without_notes = command.clone().after_help(None).after_long_help(None);
    Man::new(without_notes)
        .title(title(command).to_uppercase())
        // An empty argument of a roff request needs its quotes.
        .date("\"\"")
        .source(format!("Chronik {}", env!("CARGO_PKG_VERSION")))
        .manual("Chronik Manual")
        .render(page)?;
    match command.get_after_long_help().or(command.get_after_help()) {
        Some(text) => notes(&text.to_string()).to_writer(page),
        None => Ok(()),
    }
}

/// Indented lines are examples or tables, and keep their form.
fn notes(text: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", ["NOTES"]);
    for line in text.lines() {
        match line {
            "" => roff.control("PP", []),
            _ if line.starts_with(' ') => {
                roff.control("nf", []).text([roman(line)]).control("fi", [])
            }
            _ => roff.text([roman(line)]),
        };
    }
    roff
}
