//! `group dead-letters`: lists the dead letters of a share group (KIP-1191), and replays them.
//!
//! It needs only Kafka's protocol, and never changes the dead-letter topic.

mod choice;
mod letter;
mod list;
mod log;
mod mark;
mod replay;
mod scan;
mod source;
mod writer;

use clap::{Arg, ArgGroup, ArgMatches, Command};

use self::choice::{Choice, FILTERS};
use self::scan::Scan;
use crate::cli::client::connect::in_session;
use crate::cli::confirm;
use crate::cli::topic::flags::switch;
use crate::cli::topic::results::Format;
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    let topic = Arg::new("topic").long("topic").value_name("TOPIC");
    let list = Command::new("list")
        .about("List a group's dead letters with their reasons")
        .arg(topic.clone().help("Only letters of records from this topic"))
        .args(choice::flags());
    let chosen = ArgGroup::new("chosen").args(FILTERS).args(["new", "all"]);
    let replay = Command::new("replay")
        .about("Write the records of dead letters to their original partitions again")
        .long_about(
            "Write the records of dead letters to their original partitions again, with their \
             keys, values and headers. All groups that read the topic see them again. Each chosen \
             letter is replayed or reported, and the exit code is 1 if one cannot be replayed. \
             Only --new remembers what it has replayed.",
        )
        .arg(topic.required(true).help(
            "The topic to write to. Letters that name another topic are left out, because they \
             can be forged",
        ))
        .args(choice::flags())
        .arg(
            switch("all", "All letters, even if they were replayed before")
                .conflicts_with_all(FILTERS)
                .conflicts_with("new"),
        )
        .group(chosen.required(true).multiple(true))
        .arg(switch("dry-run", "Show what would be replayed, without writing"))
        .arg(switch(
            "force",
            "Also replay a copy that cannot be verified or may lack headers, and a record that is \
             newer than its letter. With --new, go past letters that cannot be replayed yet",
        ))
        .arg(confirm::flag("Write to a compacted topic without asking"));
    Command::new("dead-letters")
        .about("List and replay the dead letters of a share group")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommands([list, replay])
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (name, matches) = matches.subcommand().expect("clap requires one");
    let (choice, format) = (Choice::read(matches), Format::of(matches));
    let options = (name == "replay").then(|| replay::Options {
        topic: choice.topic.clone().expect("clap requires it"),
        format,
        is_dry_run: matches.get_flag("dry-run"),
        is_confirmed: confirm::is_given(matches),
        is_forced: matches.get_flag("force"),
    });
    in_session(move |session| async move {
        let scan = Scan::open(session, choice).await?;
        match options {
            Some(options) => replay::replay(scan, options).await,
            None => list::list(scan, format).await,
        }
    })
}
