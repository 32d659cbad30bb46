//! `chronik-server produce`: writes lines of standard input as records to a topic.
//!
//! All lines that are available at a time are sent together, in one batch per partition. The next
//! ones are sent when those are acknowledged. A failure says which lines are written and how to go
//! on. The work for each record is in the crate `lines`.

mod guard;
mod job;
mod source;

use clap::ArgMatches;
use client::metadata::Metadata;
use client::produce::{Batch, Batches, Producer};
use net::builder::BatchBuilder;
use record_text::input::{block_bytes, Spread, BATCH_BYTES};
use record_text::json::{NoRecord, Unpacker};
use record_text::output::Enough;
use record_text::pack::{BadLine, Packer, Round, Syntax};
use record_text::resume::Resume;
use record_text::schema::Encode;
use record_text::splitter::Block;
use serde_json::json;

use self::guard::Guard;
pub(crate) use self::job::{command, number_in};
use self::job::{Job, Target};
use self::source::Source;
use super::client::connect::{in_session, Session};
use super::convert::{with_stack, Encoder};
use super::{output, progress, schema, topic};
use crate::failure::{Exit, Failure};

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Job::read(matches)?;
    let topic = job.target.topic.clone();
    let encoder = schema::encoder(matches, job.may_have_keys())?;
    let written = in_session(move |session| async move {
        let is_compacted = is_compacted(&session, &job).await;
        // If the broker does not tell, it still refuses lines without a key itself.
        let needs_keys = is_compacted == Some(true)
            && !matches!(job.syntax, Syntax::Text { null_marker: None, .. });
        // This also reports problems with the topic before the first line is typed.
        let writer = open(session, &job.target).await?;
        let partitions = writer.metadata.partitions().len();
        let resume = job.from.clone();
        let guard = Guard::new(&writer.metadata, &job, is_compacted);
        let unpacker = matches!(job.syntax, Syntax::Json { .. }).then(Unpacker::default);
        let mut import = Import {
            job,
            writer,
            resume,
            unpacker,
            encoder,
            guard,
            batch_bytes: BATCH_BYTES,
            needs_keys,
            partitions,
        };
        let mut source = Source::open(import.writer.metadata.shard().clone(), &import.job)?;
        import.check_ahead(&mut source).await?;
        match import.write_all(source).await {
            Ok(()) => Ok(import.writer.written),
            Err(failure) => Err(import.with_way_on(failure)),
        }
    })?;
    progress::end();
    let records = if written == 1 { "record" } else { "records" };
    match output::is_json(matches) {
        true => output::print_json(&json!({ "topic": topic, "records": written })),
        false => output::note(&format!("{written} {records} written to topic {topic}")),
    }
    Ok(())
}

async fn open(session: Session, target: &Target) -> Result<Producer, Failure> {
    let Target { topic, partition, acks, .. } = target;
    let metadata = Metadata::new(session, std::slice::from_ref(topic), output::note);
    let producer = Producer::open(metadata, *acks).await?;
    let missing = partition.filter(|it| *it as usize >= producer.metadata.partitions().len());
    let Some(number) = missing else { return Ok(producer) };
    Err(Failure::new(Exit::Failed, format!("topic `{topic}` has no partition {number}"))
        .hint("`topic describe` shows its partitions, `topic alter` adds some"))
}

/// None if the broker does not tell, or if the input has neither tombstones nor null keys among others.
async fn is_compacted(session: &Session, job: &Job) -> Option<bool> {
    if matches!(job.syntax, Syntax::Text { null_marker: None, is_empty_value_null: false, .. }) {
        return None;
    }
    let policy = topic::describe::cleanup_policy(session, &job.target.topic).await;
    policy.ok()?.map(|it| it.contains("compact"))
}

struct Import {
    job: Job,
    writer: Producer,
    resume: Resume,
    /// Only for JSON.
    unpacker: Option<Unpacker>,
    encoder: Option<Encoder>,
    guard: Option<Guard>,
    /// It shrinks when the topic refuses a batch for its size.
    batch_bytes: usize,
    needs_keys: bool,
    /// The number by which keys are spread. The positions of single partitions depend on it.
    partitions: usize,
}

impl Import {
    async fn write_all(&mut self, mut source: Source) -> Result<(), Failure> {
        let (mut lines, max_bytes) = (0, self.block_bytes());
        loop {
            source.show_progress(self.writer.written);
            let Some(mut block) = source.next(max_bytes).await? else { break };
            if let Some(unpacker) = &mut self.unpacker {
                block = unpacker.unpack(&block);
            }
            self.write(&block).await?;
            lines = block.next_line() - 1;
        }
        if self.job.from.line() > lines + 1 {
            output::note(&format!("warning: the input ends at line {lines}, before --from-line"));
        }
        Ok(())
    }

    /// If a tombstone would stop the command, looks for one before anything is written.
    async fn check_ahead(&mut self, source: &mut Source) -> Result<(), Failure> {
        let max_bytes = self.block_bytes();
        let Some(mut guard) = self.guard.take() else { return Ok(()) };
        source.wait_for_lines(max_bytes).await;
        // Input that is complete already needs a sample only if it has a tombstone.
        if source.has_ended() || guard.other_partitioner().await.is_some() {
            let spread = Spread::ByKey { partitions: self.partitions, keyless: 0 };
            let packer = packer(&self.job, spread, &|_| BatchBuilder::new());
            let mut unpacker = self.unpacker.as_ref().map(|_| Unpacker::default());
            let find = |block: &Block| {
                let unpacked = unpacker.as_mut().map(|it| it.unpack(block));
                packer.hashed_tombstone(unpacked.as_ref().unwrap_or(block), &self.resume)
            };
            if let Some(line) = source.look_ahead(max_bytes, find).await? {
                guard.check(line).await.map_err(|it| it.detail("nothing was written"))?;
            }
        }
        self.guard = Some(guard);
        Ok(())
    }

    async fn write(&mut self, block: &Block) -> Result<(), Failure> {
        let now_ms = self.writer.metadata.shard().wall_ms();
        while self.resume.line() < block.next_line() {
            let spread = self.next_spread().await;
            let (mut round, failure) = self.pack(block, spread, now_ms)?;
            if let Some((guard, line)) = self.guard.as_mut().zip(round.hashed_tombstone) {
                guard.check(line).await?;
            }
            let sealed = round.batches.iter_mut().map(|(number, packed)| {
                Batch::seal(std::mem::take(&mut packed.builder)).map(|batch| (*number, batch))
            });
            let failed = |error| Failure::new(Exit::Failed, format!("a batch: {error}"));
            let mut batches = sealed.collect::<Result<Batches, _>>().map_err(failed)?;
            let sent = self.writer.send(&mut batches).await;
            round.settle(&mut self.resume, &|number| !batches.contains_key(&number));
            match (sent, failure) {
                (Err(error), _) => self.shrink_batches(&round, &batches, error.into())?,
                (Ok(()), Some(failure)) => return Err(failure),
                (Ok(()), None) => {}
            }
        }
        Ok(())
    }

    fn block_bytes(&self) -> usize {
        let is_spread = self.job.may_have_keys() && self.job.target.partition.is_none();
        block_bytes(if is_spread { self.partitions } else { 1 })
    }

    async fn next_spread(&mut self) -> Spread {
        let (partitions, keyless) = self.writer.next_partition().await;
        if self.resume.last_line_ahead().is_none() {
            self.partitions = partitions;
        }
        let by_key = Spread::ByKey { partitions: self.partitions, keyless };
        self.job.target.partition.map_or(by_key, Spread::Only)
    }

    /// The next round, and what is wrong with the line after it.
    fn pack(
        &self,
        block: &Block,
        spread: Spread,
        now_ms: i64,
    ) -> Result<(Round, Option<Failure>), Failure> {
        let Import { job, resume, .. } = self;
        let Import { batch_bytes, needs_keys, .. } = *self;
        let builder = self.writer.builders();
        let begin = &|number| builder(number).codec(job.target.codec);
        let pack = |encode: Option<Encode<'_>>| {
            Packer { now_ms, batch_bytes, needs_keys, ..packer(job, spread, begin) }
                .pack(block, resume, encode)
        };
        let mut mismatch = None;
        let round = match &self.encoder {
            None => pack(None),
            Some(encoder) => with_stack(|| {
                pack(Some(&mut |fields: [Option<&[u8]>; 2]| {
                    encoder(fields).map_err(|cause| {
                        mismatch = Some(cause);
                        Enough
                    })
                }))
            })?,
        };
        let line = round.next_line;
        let mismatch =
            mismatch.map(|it| Failure { message: format!("line {line} {}", it.message), ..it });
        let failure = mismatch.or(round.bad_line.as_ref().map(|cause| bad_line(line, cause)));
        Ok((round, failure))
    }

    /// Fails unless the lines of the round may pass in smaller batches.
    fn shrink_batches(
        &mut self,
        round: &Round,
        batches: &Batches,
        mut failure: Failure,
    ) -> Result<(), Failure> {
        let lines = |number| (round.batches[number].first_line, round.batches[number].last_line());
        let doubtful = batches
            .iter()
            .filter(|(_, batch)| batch.may_be_stored)
            .map(|(number, _)| lines(number));
        if let Some((first, last)) = doubtful.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))) {
            return Err(failure.detail(format!(
                "the broker did not say whether it stored lines {first} to {last}; going on may repeat them"
            )));
        }
        for (number, batch) in batches.iter().filter(|(_, batch)| batch.is_too_large) {
            if batch.records > 1 {
                self.batch_bytes = self.batch_bytes.min(batch.plain_bytes) / 2;
                return Ok(());
            }
            failure =
                failure.detail(format!("the record of line {} is too large", lines(number).0));
        }
        Err(failure)
    }

    /// Adds what is written, and how to write the rest.
    fn with_way_on(&self, failure: Failure) -> Failure {
        let (resume, line) = (&self.resume, self.resume.line());
        let earlier = match self.job.target.acks {
            _ if line == self.job.from.line() => {
                format!("line {line} is the first that is not confirmed")
            }
            0 => format!(
                "the lines before line {line} were sent, but with --acks 0 some may be lost"
            ),
            _ => format!("the lines before line {line} are written"),
        };
        let later = resume.last_line_ahead().map(|last| {
            format!(", and other partitions have stored some later lines, up to line {last}, so keys and partitions must stay the same")
        });
        let failure = match self.unpacker.as_ref().is_some_and(Unpacker::has_added_lines) {
            true => failure.detail("if a line has several records, each of them counts as a line"),
            false => failure,
        };
        failure.detail(earlier + &later.unwrap_or_default()).detail(format!(
            "to go on at line {line}, give the same input with --from-line {resume}"
        ))
    }
}

fn packer<'a>(job: &'a Job, spread: Spread, begin: &'a dyn Fn(i32) -> BatchBuilder) -> Packer<'a> {
    Packer {
        syntax: &job.syntax,
        headers: &job.headers,
        spread,
        partitioner: job.partitioner.unwrap_or_default(),
        now_ms: 0,
        batch_bytes: BATCH_BYTES,
        needs_keys: false,
        begin,
    }
}

fn bad_line(line: u64, cause: &BadLine) -> Failure {
    Failure::new(Exit::Failed, format!("line {line} {cause}")).hint(match cause {
        BadLine::NoKey(_) => "correct the line, or leave out --key-separator if lines have no keys",
        BadLine::NoPartition(_) => "add partitions with `topic add-partitions`, or spread the records by key with --ignore-partitions",
        BadLine::Keyless => "give the line a key",
        BadLine::Json(NoRecord::Truncated(_)) => "read the record again without max_field_bytes",
        BadLine::Json(NoRecord::IncompleteHeaders) => "read the record with `consume --output json`",
        BadLine::Json(NoRecord::NotUtf8) => "save the file as UTF-8, and write binary data as base64",
        BadLine::Json(NoRecord::Syntax(_)) => {
            "write each object on one line, as `jq -c` does; without --input json the whole line is the value"
        }
        BadLine::Json(_) => {
            "a line is one object such as {\"key\":\"k\",\"value\":\"v\"}, and may have headers, partition and \
             timestamp_ms; without --input json the whole line is the value"
        }
    })
}
