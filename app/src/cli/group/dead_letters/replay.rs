//! `group dead-letters replay`: writes the records of the chosen letters to their partitions.
//!
//! It handles the letters strictly in their order, so after a failure one position separates
//! the reported ones from the rest. It writes only to the topic that the user has named.

use std::collections::BTreeMap;

use admin::versions::is_chronik;
use net::text::counted;
use net::ErrorCode;
use serde_json::{json, Value};

use super::letter::{Content, Letter, LetterId};
use super::log::Log;
use super::scan::Scan;
use super::source::{Original, Skip, Source};
use super::writer::{Writer, Written};
use crate::cli::client::connect::{bootstrap, open, Session};
use crate::cli::output::note;
use crate::cli::topic::describe::cleanup_policy;
use crate::cli::topic::results::Format;
use crate::cli::{confirm, progress};
use crate::failure::{Exit, Failure};

pub(super) struct Options {
    pub topic: String,
    pub format: Format,
    pub is_dry_run: bool,
    pub is_confirmed: bool,
    pub is_forced: bool,
}

struct Replay {
    options: Options,
    scan: Scan,
    source: Source,
    /// It is opened for the first record.
    writer: Option<Writer>,
    /// The first letter of each record, by its partition, offset and digest.
    firsts: BTreeMap<(i32, i64, u64), LetterId>,
    rows: Vec<Value>,
}

enum Verdict {
    Replay(Original),
    Repeats(LetterId),
    Skip(Skip),
}

pub(super) async fn replay(scan: Scan, options: Options) -> Result<(), Failure> {
    if options.topic == scan.log.topic {
        return Err(Failure::new(Exit::Usage, "--topic names the dead-letter topic")
            .hint("name the topic that the records came from"));
    }
    // The source is opened after the letters, so its bounds include all their records.
    let session = open(scan.log.metadata.shard().clone(), &bootstrap()).await?;
    let source = open_source(session, &options).await?;
    let (firsts, rows) = Default::default();
    let mut replay = Replay { options, scan, source, writer: None, firsts, rows };
    let worked = replay.run().await;
    progress::end();
    replay.end(worked)
}

async fn open_source(session: Session, options: &Options) -> Result<Source, Failure> {
    session.topic(&options.topic).await?;
    let may_be_compacted = match cleanup_policy(&session, &options.topic).await {
        Ok(policy) => policy.is_none_or(|it| it.contains("compact")),
        Err(failure) if failure.code == Some(ErrorCode::TopicAuthorizationFailed) => {
            note("warning: without DescribeConfigs on the topic, it counts as compacted");
            true
        }
        Err(failure) => return Err(failure),
    };
    let copies_lack_headers = !is_chronik(&session).await?;
    let log = Log::open(session, &options.topic, true).await?;
    Ok(Source { log, may_be_compacted, copies_lack_headers, is_forced: options.is_forced })
}

impl Replay {
    async fn run(&mut self) -> Result<(), Failure> {
        // A user who may not store the progress learns that before the first write.
        self.commit().await?;
        while let Some(run) = self.scan.next().await? {
            let mut rest = &run[..];
            let handled = self.handle(&mut rest).await;
            if let Some(letter) = rest.first() {
                self.scan.stop_at(letter.id);
            }
            handled.and(self.commit().await)?;
        }
        self.commit().await
    }

    async fn commit(&mut self) -> Result<(), Failure> {
        if self.options.is_dry_run {
            Ok(())
        } else {
            self.scan.commit().await
        }
    }

    /// Removes each letter from `rest` when it is reported.
    async fn handle(&mut self, rest: &mut &[Letter]) -> Result<(), Failure> {
        while !rest.is_empty() {
            let originals = self.source.originals(rest).await?;
            let verdicts =
                Vec::from_iter(rest.iter().zip(originals).map(|(it, found)| self.judge(it, found)));
            let mut verdicts = &verdicts[..];
            while !verdicts.is_empty() {
                let count = self.settle(rest, verdicts).await?;
                (*rest, verdicts) = (&rest[count..], &verdicts[count..]);
            }
        }
        Ok(())
    }

    fn judge(&mut self, letter: &Letter, found: Result<Original, Skip>) -> Verdict {
        let original = match found {
            Ok(original) => original,
            Err(skip) => return Verdict::Skip(skip),
        };
        let record = (letter.partition, letter.offset, original.content.digest());
        match *self.firsts.entry(record).or_insert(letter.id) {
            first if first == letter.id => Verdict::Replay(original),
            first => Verdict::Repeats(first),
        }
    }

    /// Carries out and reports the first verdicts, and returns their number.
    async fn settle(&mut self, letters: &[Letter], verdicts: &[Verdict]) -> Result<usize, Failure> {
        if self.scan.is_handled(letters[0].id) {
            return Ok(1);
        }
        if let Verdict::Skip(skip) = &verdicts[0] {
            self.check_passable(&letters[0], skip)?;
        }
        let records = Vec::from_iter(verdicts.iter().map_while(|it| match it {
            Verdict::Replay(original) => Some(&original.content),
            _ => None,
        }));
        let mut count = records.len().max(1);
        if !records.is_empty() && !self.options.is_dry_run {
            match self.write(letters[0].partition, &records).await? {
                Written::First(written) => count = written,
                Written::NotFirst(skip) => {
                    self.report(&letters[0], &Verdict::Skip(skip));
                    return Ok(1);
                }
            }
        }
        letters.iter().zip(&verdicts[..count]).for_each(|(it, verdict)| self.report(it, verdict));
        Ok(count)
    }

    /// `--new` never returns to a letter, so it stops before one that a later command may replay.
    fn check_passable(&self, letter: &Letter, skip: &Skip) -> Result<(), Failure> {
        if !self.scan.choice.is_new_only || self.options.is_forced || !skip.may_be_temporary() {
            return Ok(());
        }
        let message = format!("letter {} cannot be replayed now, because {skip}", letter.id);
        Err(Failure::new(Exit::Failed, message)
            .hint("try again later; if the cause remains, `--new --force` goes past the letter"))
    }

    async fn write(&mut self, partition: i32, records: &[&Content]) -> Result<Written, Failure> {
        if let Some(writer) = &mut self.writer {
            return writer.write(partition, records).await;
        }
        self.warn();
        if self.source.may_be_compacted && !self.options.is_confirmed {
            let message =
                format!("nothing was replayed to the compacted topic `{}`", self.options.topic);
            let refusal = Failure::new(Exit::Failed, message)
                .hint("check the letters with --dry-run, and add --yes to replay them");
            confirm::ask("Replay the letters?", refusal)?;
        }
        let writer = Writer::open(self.source.log.metadata.clone()).await?;
        self.writer.insert(writer).write(partition, records).await
    }

    fn warn(&self) {
        let topic = &self.options.topic;
        note(&format!("note: all other groups that read `{topic}` will see these records again"));
        if self.source.may_be_compacted {
            note(
                "warning: in a compacted topic, a replayed record replaces any newer value of its \
                 key, and brings back a deleted key",
            );
        }
    }

    fn report(&mut self, letter: &Letter, verdict: &Verdict) {
        let mut row = letter.row();
        for field in ["from", "repeats", "cause", "detail"] {
            row[field] = Value::Null;
        }
        let (outcome, text) = match verdict {
            Verdict::Replay(original) => {
                let from = if original.is_copy { "copy" } else { "source" };
                row["from"] = json!(from);
                ("replayed", format!("{} from the {from}", self.replayed()))
            }
            Verdict::Repeats(first) => {
                row["repeats"] = json!(first.to_string());
                ("repeated", format!("repeats letter {first}"))
            }
            Verdict::Skip(skip) => {
                (row["cause"], row["detail"]) = (json!(skip.word()), json!(skip.to_string()));
                ("skipped", format!("skipped, because {}", net::text::line(&skip.to_string())))
            }
        };
        row["outcome"] = json!(outcome);
        self.rows.push(row);
        let Letter { id, partition, offset, .. } = letter;
        let line = format!("letter {id} (partition {partition}, offset {offset}): {text}\n");
        self.options.format.text(&line);
    }

    fn replayed(&self) -> &'static str {
        if self.options.is_dry_run {
            "would be replayed"
        } else {
            "replayed"
        }
    }

    fn end(mut self, worked: Result<(), Failure>) -> Result<(), Failure> {
        let rows = std::mem::take(&mut self.rows);
        if rows.is_empty() && worked.is_err() {
            return worked;
        }
        let [replayed, repeated, skipped] = ["replayed", "repeated", "skipped"]
            .map(|outcome| rows.iter().filter(|it| it["outcome"] == outcome).count());
        let mut document = self.scan.document(rows);
        document["dry_run"] = json!(self.options.is_dry_run);
        (document["replayed"], document["repeated"], document["skipped"]) =
            (json!(replayed), json!(repeated), json!(skipped));
        let (letters, topic) = (counted(replayed, "letter"), &self.options.topic);
        let verb = self.replayed();
        let text = format!("{letters} {verb} to {topic}, {repeated} repeated, {skipped} skipped\n");
        self.options.format.show(&text, &document);
        if replayed > 0 && self.options.is_dry_run {
            self.warn();
        } else if replayed > 0 && !self.scan.choice.is_new_only {
            note(
                "note: the letters stay in their topic, and choosing them again replays them again",
            );
        }
        self.scan.end(worked)?;
        if skipped == 0 {
            return Ok(());
        }
        let message = format!("{} cannot be replayed", counted(skipped, "letter"));
        Err(Failure::new(Exit::Failed, message).hint(
            "the result gives each cause; to try one again, choose it with --letters, and add \
             --force if you trust a letter that cannot be verified",
        ))
    }
}
