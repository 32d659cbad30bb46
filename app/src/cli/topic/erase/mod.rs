//! `topic erase-key`: writes a tombstone to each partition of a compacted topic that holds a key.
//!
//! It trusts no partitioner, and reads the whole topic. It succeeds only if it has found the key, and
//! a last read shows that no partition has a value after its tombstone.

mod search;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use admin::configs::{self, Scope, Settings};
use admin::offsets::{self, EARLIEST_LOCAL};
use clap::{ArgMatches, Command};
use client::metadata::Metadata;
use net::records::Record;
use net::ErrorCode;
use serde_json::{json, Value};

use self::search::Search;
use super::flags::switch;
use super::results::{table, Format};
use super::{names, one_topic};
use crate::cli::client::connect::{in_session, Session};
use crate::cli::consume::{key_argument, key_encoding_flag, key_of, Filter};
use crate::cli::convert::Decoder;
use crate::cli::output::{list, note};
use crate::cli::{confirm, progress, schema};
use crate::failure::{Exit, Failure};

const COLUMNS: [(&str, &str); 4] = [
    ("PARTITION", "partition"),
    ("RECORDS", "records"),
    ("LAST OFFSET", "last_offset"),
    ("ERASED", "erased"),
];

/// These decide when the records and the tombstones go.
const TIMING: [&str; 5] = [
    "segment.ms",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "delete.retention.ms",
];

pub(crate) fn command() -> Command {
    let decode = schema::consume_flags().map(|flag| match flag.get_id().as_str() {
        "decode" => flag.help("Also find keys that have a schema, if their JSON equals KEY"),
        _ => flag,
    });
    Command::new("erase-key")
        .about("Erase a key from a compacted topic, with a tombstone in each partition that holds it")
        .long_about(
            "Erase a key from a compacted topic, with a tombstone in each partition that holds it. \
             The command reads the whole topic, shows what it has found, and prompts for \
             confirmation. It fails if no record has the key. The records stay readable until the \
             topic is compacted, and backups keep them.\n\nRequires Read, Write and \
             DescribeConfigs on the topic.",
        )
        .arg(one_topic())
        .arg(key_argument().required(true).allow_negative_numbers(true).help("The exact key"))
        .arg(key_encoding_flag())
        .args(decode)
        .arg(switch("dry-run", "Show the partitions that hold the key without erasing it"))
        .arg(confirm::flag("Erase the key without confirmation"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Erase {
        topic: names(matches).remove(0),
        dry_run: matches.get_flag("dry-run"),
        yes: confirm::is_given(matches),
        format: Format::of(matches),
        undecoded: Arc::default(),
    };
    let key = key_of(matches)?;
    let decoder = schema::decoder(matches, true)?.map(|it| counting(it, job.undecoded.clone()));
    in_session(move |session| erase(session, job, Filter::new(key, decoder)))
}

struct Erase {
    topic: String,
    dry_run: bool,
    yes: bool,
    format: Format,
    /// The number of keys that name a schema and could not be decoded.
    undecoded: Arc<AtomicU64>,
}

fn counting(mut decoder: Decoder, undecoded: Arc<AtomicU64>) -> Decoder {
    Box::new(move |topic: &str, partition, record: &Record<'_>| {
        let decoded = decoder(topic, partition, record)?;
        undecoded.fetch_add(decoded[0].is_none().into(), Ordering::Relaxed);
        Ok(decoded)
    })
}

async fn erase(session: Session, job: Erase, filter: Filter) -> Result<(), Failure> {
    let (topic, format) = (&job.topic, job.format);
    let settings = configs::describe(&session, Scope::Topic(topic), false).await?;
    check_policy(topic, value(&settings, "cleanup.policy"))?;
    let metadata = Metadata::new(session, std::slice::from_ref(topic), note);
    let mut search = Search::new(metadata.clone(), topic, filter);
    let unread =
        |it: Failure| it.detail("the topic was not read to its end; no tombstone was written");
    search.catch_up().await.map_err(unread)?;
    search.distrust_uncommitted().await.map_err(unread)?;
    progress::end();
    let live = search.live_partitions().len();
    let writes = live > 0 && !job.dry_run;
    if writes && !job.yes {
        format.tell(&table(COLUMNS, &rows(&search)));
        let refusal = Failure::new(Exit::Failed, "the key was not erased")
            .hint("`--yes` erases it without asking");
        confirm::ask(
            &format!("Erase the key from {live} partition(s) of topic {topic}?"),
            refusal,
        )?;
    }
    let written = if writes { write(&mut search).await } else { Ok(()) };
    let outcome = written.and_then(|()| check_complete(&job, &search));
    let warnings = match outcome {
        Ok(()) => obstacles(&metadata, topic, &search).await,
        Err(_) => Vec::new(),
    };
    progress::end();
    let tombstones: u64 = search.holders.values().map(|it| it.tombstones).sum();
    let summary = match live {
        _ if outcome.is_err() => String::new(),
        0 => format!("topic {topic}: the key already has its tombstones\n{}", timing(&settings)),
        _ if job.dry_run => format!("dry run: {live} partition(s) would get a tombstone\n"),
        _ => format!("topic {topic}: {tombstones} tombstone(s) written\n{}", timing(&settings)),
    };
    let rows = rows(&search);
    let shown = if rows.is_empty() { String::new() } else { table(COLUMNS, &rows) };
    let document = json!({
        "topic": topic,
        "dry_run": job.dry_run,
        "erased": outcome.is_ok() && search.live_partitions().is_empty(),
        "tombstones": tombstones,
        "partitions": rows,
        "warnings": warnings,
    });
    format.show(&(shown + &summary), &document);
    if format == Format::Json && document["erased"] == true {
        format.tell(&timing(&settings));
    }
    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
    outcome
}

fn check_policy(topic: &str, policy: &str) -> Result<(), Failure> {
    if policy.contains("compact") {
        return Ok(());
    }
    let message = format!("topic `{topic}` is not compacted, so a tombstone would erase nothing");
    Err(Failure::new(Exit::Failed, message).detail(format!("its cleanup.policy is `{policy}`")).hint(
        "`consume --key KEY --position -e` finds the records, and `topic trim` deletes all records up to an offset",
    ))
}

/// Reads on before it writes, because the prompt may have taken long, and afterwards as the proof.
async fn write(search: &mut Search) -> Result<(), Failure> {
    let attempt = async {
        search.catch_up().await?;
        search.distrust_uncommitted().await?;
        search.write_tombstones().await?;
        search.catch_up().await
    };
    attempt.await.map_err(|failure: Failure| {
        let failure = failure.detail("the key may not be erased; it is safe to repeat the command");
        match failure.code {
            Some(ErrorCode::NotEnoughReplicas) => failure.hint(
                "erase the key of a mirror in its source; otherwise `cluster status` shows the missing replicas",
            ),
            Some(ErrorCode::InvalidRecord) => failure.hint(
                "if the key is older than the topic's validation, set schema.validation.mode=count while you erase it",
            ),
            _ => failure,
        }
    })?;
    match &search.live_partitions()[..] {
        [] => Ok(()),
        live => {
            let message = format!("the key was written again to partition(s) {}", list(live));
            Err(Failure::new(Exit::Failed, message)
                .hint("stop its producer, and repeat the command"))
        }
    }
}

/// A key that was mistyped, or may be in a record that was not understood, must not look erased.
fn check_complete(job: &Erase, search: &Search) -> Result<(), Failure> {
    let undecoded = job.undecoded.load(Ordering::Relaxed);
    if undecoded > 0 {
        let message = format!("{undecoded} key(s) could not be decoded, and may be this key");
        return Err(Failure::new(Exit::Failed, message).hint(
            "restore their schemas, or erase such a key by its bytes with --key-encoding base64",
        ));
    }
    if search.holders.is_empty() {
        let message = format!("no record of topic `{}` has this key", job.topic);
        return Err(Failure::new(Exit::Failed, message)
            .hint("a binary key needs --key-encoding, and a key with a schema needs --decode"));
    }
    Ok(())
}

/// What keeps compaction from removing the records.
async fn obstacles(metadata: &Metadata, topic: &str, search: &Search) -> Vec<String> {
    let mut warnings = Vec::new();
    match search.blocked_partitions().await {
        Ok(blocked) if blocked.is_empty() => {}
        Ok(blocked) => warnings.push(format!(
            "an open transaction in partition(s) {} delays compaction, and hides tombstones from read_committed consumers; see `transaction list`",
            list(blocked)
        )),
        Err(failure) => warnings.push(format!("open transactions are unknown: {}", failure.message)),
    }
    let mut remote = Vec::from_iter(search.holders.keys().copied());
    // A broker without tiered storage may not know this request.
    let locals = offsets::of(&metadata.session, topic, &remote, EARLIEST_LOCAL).await;
    let locals = locals.unwrap_or_default();
    remote.retain(|it| locals.get(it).is_some_and(|at| search.holders[it].first_offset < *at));
    if !remote.is_empty() {
        warnings.push(format!(
            "the key has records that exist only in the bucket in partition(s) {}; compaction never removes those, only retention or `topic trim` does",
            list(remote)
        ));
    }
    warnings
}

fn timing(settings: &Settings) -> String {
    let [segment, ratio, min_lag, max_lag, retention] = TIMING.map(|name| {
        let text = value(settings, name);
        format!("{name}={}", if text.parse() == Ok(i64::MAX) { "unlimited" } else { text })
    });
    format!(
        "The records stay readable until compaction removes them. That needs all of these:\n  \
         - a later write to the partition closes the segment, after {segment}, max.compaction.lag.ms or segment.bytes\n  \
         - {min_lag} has passed\n  \
         - {ratio} or {max_lag} is reached\n\
         The tombstone contains the key, and then stays for {retention}.\n\
         Backups keep the records until their restore points expire, and so may other copies of the topic.\n"
    )
}

fn value<'a>(settings: &'a Settings, name: &str) -> &'a str {
    settings.get(name).and_then(|it| it.value.as_deref()).unwrap_or_default()
}

fn rows(search: &Search) -> Vec<Value> {
    let rows = search.holders.iter().map(|(number, holder)| {
        json!({
            "partition": number,
            "records": holder.records,
            "last_offset": holder.last_offset,
            "tombstones": holder.tombstones,
            "erased": holder.is_erased(),
        })
    });
    rows.collect()
}
