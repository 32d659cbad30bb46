//! Gets records and offsets for the places of `consume`.

use std::cell::Cell;
use std::rc::Rc;

use client::fetch::{self, Responses};
use client::metadata::{grouped, Metadata};
use client::{checked, Cluster, Error, Retries, Session, BACKOFF, OUTAGE_LIMIT};
use kafka_protocol::messages::fetch_response::PartitionData;
use record_text::output::Fetched;

use super::{named, Offsets, Partition, Places};
use crate::failure::Failure;

pub(crate) struct Fetcher {
    pub metadata: Rc<Metadata>,
    records: fetch::Fetcher,
    /// Whether a request for offsets waits through an outage. A command that has just started waits only for a change of leader.
    waits_through_outages: bool,
}

impl Fetcher {
    pub(crate) fn new(
        metadata: Rc<Metadata>,
        waits_through_outages: bool,
        reads_committed: bool,
    ) -> Fetcher {
        let records = fetch::Fetcher::new(metadata.clone(), reads_committed);
        Fetcher { metadata, records, waits_through_outages }
    }

    pub(crate) async fn fetch(&mut self, places: &Places) -> Result<Responses, Error> {
        self.waits_through_outages = true;
        let open = places.iter().filter(|(_, place)| !place.is_done());
        self.records.poll(&open.map(|(it, place)| (it.clone(), place.next)).collect()).await
    }

    /// The offset of each partition at a timestamp (-1 where no record is that young), or at one end of its log.
    pub(crate) async fn offsets(
        &self,
        partitions: &[Partition],
        time: i64,
    ) -> Result<Offsets, Error> {
        let limit =
            if self.waits_through_outages { OUTAGE_LIMIT } else { Session::<Error>::RETRY_LIMIT };
        let is_retry = Cell::new(false);
        let attempt = async || {
            if is_retry.replace(true) {
                self.metadata.expire();
                // The request for offsets shows any problem.
                let _ = self.metadata.refresh(false).await;
            }
            self.ask_offsets(partitions, time).await
        };
        let retries = Retries { limit, pause: BACKOFF };
        retries.run(self.metadata.shard(), Error::is_transient, attempt).await
    }

    async fn ask_offsets(&self, partitions: &[Partition], time: i64) -> Result<Offsets, Error> {
        let Fetcher { metadata, records: fetch::Fetcher { reads_committed, .. }, .. } = self;
        let led = grouped(partitions.iter().map(|it| (it.0.clone(), (it.1, metadata.leader(it)))));
        let leaders = led.into_iter().map(|(name, it)| (name, it.into_iter().collect())).collect();
        let found =
            admin::offsets::of_topics(&metadata.session, &leaders, time, *reads_committed).await?;
        let mut offsets = Offsets::new();
        for partition @ (name, number) in partitions {
            let what = format!("partition {number} of topic `{name}`");
            let offset = found[name].get(number).ok_or_else(|| Error::Missing(what.clone()))?;
            checked(&what, offset.err().unwrap_or(0), None)?;
            offsets.insert(partition.clone(), offset.unwrap_or(-1));
        }
        Ok(offsets)
    }
}

/// The records in the response for a partition, or its error.
pub(crate) fn records_of(partition: &Partition, data: PartitionData) -> Result<Fetched, Failure> {
    checked(&named(partition), data.error_code, None)?;
    let aborted = data.aborted_transactions.unwrap_or_default();
    Ok(Fetched { partition: partition.1, records: data.records.unwrap_or_default(), aborted })
}
