//! Reads a topic at chosen offsets, within the bounds that it had when it was opened.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use admin::offsets::{self, EARLIEST, LATEST};
use client::fetch::Fetcher;
use client::metadata::{named, Metadata, Offsets};
use client::{checked, with_retries, Cluster, Error, OUTAGE_LIMIT};
use net::ErrorCode;
use record_text::output::{Fetched, Problem};

use crate::cli::client::connect::Session;
use crate::cli::output::note;
use crate::failure::{Exit, Failure};

pub(super) struct Log {
    pub topic: String,
    pub metadata: Rc<Metadata>,
    /// By partition.
    pub bounds: BTreeMap<i32, Bounds>,
    fetcher: Fetcher,
}

#[derive(Clone)]
pub(super) struct Bounds {
    /// The offsets that can be read. With read_committed, they end at the last stable offset.
    pub readable: Range<i64>,
    pub end: i64,
}

impl Log {
    /// Fails if the topic does not exist.
    pub(super) async fn open(
        session: Session,
        topic: &str,
        reads_committed: bool,
    ) -> Result<Log, Failure> {
        let metadata = Metadata::new(session, &[topic.to_owned()], note);
        metadata.refresh(false).await?;
        let fetcher = Fetcher::new(metadata.clone(), reads_committed);
        let mut log = Log { topic: topic.to_owned(), metadata, bounds: BTreeMap::new(), fetcher };
        let numbers = Vec::from_iter(log.metadata.partitions().into_iter().map(|it| it.1));
        let session = &log.metadata.session;
        let starts = offsets::of(session, topic, &numbers, EARLIEST).await?;
        let stable = with_retries(session, async || log.readable_ends().await).await?;
        for (number, end) in offsets::of(session, topic, &numbers, LATEST).await? {
            let readable = starts[&number]..stable.get(&number).copied().unwrap_or(end);
            log.bounds.insert(number, Bounds { readable, end });
        }
        Ok(log)
    }

    async fn readable_ends(&self) -> Result<offsets::Offsets, Error> {
        let (session, topic) = (&self.metadata.session, &self.topic);
        let leaders = BTreeMap::from([(topic.clone(), session.leaders(topic).await?)]);
        let found = offsets::of_topics(session, &leaders, LATEST, self.fetcher.reads_committed);
        let ends = found.await?.into_values().flatten().map(|(number, end)| {
            checked(&named(&(topic.clone(), number)), end.err().unwrap_or(0), None)?;
            Ok((number, end.unwrap_or(0)))
        });
        ends.collect()
    }

    /// The batches from a readable offset on. `None` if retention has deleted that offset
    /// meanwhile, in which case the bounds show it.
    pub(super) async fn read(
        &mut self,
        number: i32,
        offset: i64,
    ) -> Result<Option<Fetched>, Failure> {
        let partition = (self.topic.clone(), number);
        let (what, wanted) = (named(&partition), Offsets::from([(partition, offset)]));
        let deadline = self.metadata.shard().now() + 2 * OUTAGE_LIMIT;
        while self.metadata.shard().now() < deadline {
            let Some((_, data)) = self.fetcher.poll(&wanted).await?.pop() else { continue };
            if data.error_code == ErrorCode::OffsetOutOfRange.code() {
                let session = &self.metadata.session;
                let start = offsets::of(session, &self.topic, &[number], EARLIEST).await?[&number];
                if let Some(bounds) = self.bounds.get_mut(&number).filter(|_| start > offset) {
                    bounds.readable.start = start;
                    return Ok(None);
                }
            }
            checked(&what, data.error_code, None)?;
            let aborted = data.aborted_transactions.unwrap_or_default();
            let records = data.records.unwrap_or_default();
            return Ok(Some(Fetched { partition: number, records, aborted }));
        }
        Err(Failure::new(Exit::Failed, format!("{what} returns no records at offset {offset}")))
    }

    pub(super) fn unreadable(&self, number: i32, problem: &Problem) -> Failure {
        Failure::new(Exit::Failed, format!("{}: {problem}", named(&(self.topic.clone(), number))))
    }
}
