//! `chronik-server link promote`: waits until mirrors can become ordinary topics, and makes them so.

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};
use links::documents::{AllLinks, LinkStatus, Promotion};
use net::text::counted;
use rt::Shard;
use serde_json::json;
use shards::http::documents::Verbatim;

use super::{ask, name, name_argument, path, switch, RETRY_PAUSE};
use crate::cli::client::connect::on_shard;
use crate::cli::duration;
use crate::cli::output::{list, note, or_dash, plain, Table};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
    let topic = Arg::new("topic")
        .long("topic")
        .value_name("TOPIC")
        .action(ArgAction::Append)
        .value_delimiter(',');
    let timeout =
        Arg::new("timeout").long("timeout").value_name("TIME").value_parser(duration::with_unit);
    Command::new("promote")
        .about("Make mirrors writable, once they have all that the source has")
        .long_about(
            "Make mirrors writable. The command waits until the source has taken no writes for five seconds, the \
             mirrors have all its records, and no transaction is open. Stop or move the producers first. A promotion \
             cannot be undone.",
        )
        .arg(name_argument())
        .arg(topic.help("A mirror to promote; may be repeated [default: all of the link]"))
        .arg(switch(
            "force",
            "Do not ask the source: give up what is not copied yet, and abort open transactions",
        ))
        .arg(switch("accept-loss", "Promote mirrors that have missed records, or may have keys which the source has deleted"))
        .arg(timeout.default_value("2m").help("How long to wait"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let topics = matches
        .get_many::<String>("topic")
        .map(|all| Vec::from_iter(all.map(|it| it.trim().to_owned())));
    let (forces, format) = (matches.get_flag("force"), Format::of(matches));
    let parameters = [
        ("name", Some(name(matches))),
        ("topics", topics.as_ref().map(|all| all.join(","))),
        ("force", Some(forces.to_string())),
        ("accept_loss", Some(matches.get_flag("accept-loss").to_string())),
    ];
    let (order, status) = (path("promote", &parameters), path("status", &parameters[..1]));
    let timeout = *matches.get_one("timeout").expect("it has a default");
    let (before, done, after) = on_shard(async move |shard| {
        let before = ask::<AllLinks>(&shard, "GET", &status).await?;
        let done = promote(&shard, &order, timeout).await?;
        Ok((before, done, ask::<AllLinks>(&shard, "GET", &status).await.ok()))
    })?;
    after.as_ref().unwrap_or(&before).links.iter().for_each(warn);
    let (mut text, mut document) = (String::new(), json!(done));
    for link in &before.links {
        for skipped in link.skipped.iter().filter(|_| topics.is_none()) {
            note(&format!(
                "warning: topic {} was not copied: {}",
                plain(&skipped.topic),
                plain(&skipped.reason)
            ));
        }
        for refused in link.mirrors.iter().filter(|it| topics.is_none() && it.state == "refused") {
            note(&format!(
                "warning: topic {} was not adopted, and lacks the newer records of the source: {}",
                plain(&refused.topic),
                plain(refused.problem.as_deref().unwrap_or_default())
            ));
        }
        if forces {
            text += &losses(link, &done.promoted);
            document["before"] = json!(Vec::from_iter(
                link.mirrors.iter().filter(|it| done.promoted.contains(&it.topic))
            ));
        }
    }
    for (topic, why) in done.write_restrictions.iter().flatten() {
        note(&plain(&format!("warning: topic {topic}: {why}")));
    }
    format.show(&(text + &outcome(&done)), &document);
    Ok(())
}

/// Says that clients can write only if the controller has checked the ACLs.
fn outcome(done: &Promotion) -> String {
    let is_open = done.write_restrictions.as_ref().is_some_and(|it| it.is_empty());
    let claim = if is_open { "clients can write to " } else { "" };
    format!("{} promoted: {claim}{}\n", counted(done.promoted.len(), "topic"), list(&done.promoted))
}

/// Names what applications would miss after they move.
fn warn(link: &LinkStatus) {
    super::status::warn(link);
    let promoted = link.mirrors.iter().filter(|it| it.state == "promoted");
    let topics = promoted.map(|it| ("topic", &it.topic, it.problem.as_ref()));
    let groups = link
        .groups
        .iter()
        .map(|it| ("group", &it.group, it.problem.as_ref().or(it.missing.as_ref())));
    for (kind, name, why) in topics.chain(groups) {
        why.inspect(|why| note(&plain(&format!("warning: {kind} {name}: {why}"))));
    }
}

async fn promote(
    shard: &Shard,
    path: &str,
    timeout: Duration,
) -> Result<Verbatim<Promotion>, Failure> {
    let (until, mut told) = (shard.now() + timeout, String::new());
    loop {
        let promotion = ask::<Promotion>(shard, "POST", path).await?;
        let Some(reason) = promotion.waiting.as_deref().map(plain) else { return Ok(promotion) };
        if shard.now() >= until {
            let hint = "repeat the command. `link status` shows the state; one that is `promoting` goes on by itself";
            return Err(Failure::new(
                Exit::Failed,
                format!("the promotion is not finished: {reason}"),
            )
            .hint(hint));
        }
        if reason != told {
            note(&format!("waiting: {reason}"));
            told = reason;
        }
        shard.sleep(RETRY_PAUSE).await;
    }
}

/// What a forced promotion has given up, as the status before it shows.
fn losses(link: &LinkStatus, promoted: &[String]) -> String {
    let mut table =
        Table::new(&["TOPIC", "PARTITION", "END", "LAST-KNOWN-LAG", "ABORTED-TRANSACTIONS-FROM"]);
    let (mirrors, mut count) = (
        link.mirrors.iter().filter(|it| it.lag_seconds.is_some() && promoted.contains(&it.topic)),
        0,
    );
    for mirror in mirrors {
        for it in &mirror.details {
            let lag = it.source_end.zip(it.end).map(|(source, own)| (source - own).max(0));
            table.row([
                mirror.topic.clone(),
                it.partition.to_string(),
                or_dash(it.end),
                or_dash(lag),
                list(&it.open_transactions),
            ]);
            count += 1;
        }
        if mirror.lag.or(mirror.last_known_lag).is_none() {
            table.row([mirror.topic.clone(), "-".into(), "-".into(), "unknown".into(), "-".into()]);
            count += 1;
        }
    }
    let resume = if link.paused { " and you run `link resume`" } else { "" };
    let late = format!(
        "partitions that are not listed had no lag at the last contact. What the source took after that is \
         missing; `link status` shows it if the source returns{resume}\n"
    );
    if count > 0 {
        format!("{table}{late}")
    } else {
        late
    }
}
