//! `consume --share-group`: a worker that accepts each record after it has printed it.

use std::cell::Cell;
use std::rc::Rc;

use client::group::{Process, Worker};
use client::metadata::Metadata;
use net::ErrorCode;
use record_text::output::{Fetched, Place};
use rt::thread_channel::ThreadReceiver;

use super::sink::Sink;
use super::Places;
use crate::failure::Failure;

pub(crate) async fn run(
    metadata: Rc<Metadata>,
    group: &str,
    count: Option<u64>,
    sink: Sink,
    stop: &ThreadReceiver<()>,
) -> Result<(), Failure> {
    // A wrong name must not create the group.
    metadata.refresh(false).await?;
    let output_failure = Rc::new(Cell::new(None));
    let failure = output_failure.clone();
    let print: Process = Box::new(move |partition, records, offsets, wanted| {
        let place = Place { next: offsets.start, end: Some(offsets.end) };
        let fetched = Fetched { partition: partition.1, records, aborted: Vec::new() };
        let work = vec![(partition.clone(), place, Ok(fetched))];
        let mut reached = Places::new();
        let mut left = Some(wanted.get());
        let ended = sink.print(work, &mut reached, &mut left);
        wanted.set(left.filter(|_| matches!(ended, Ok(Ok(())))).unwrap_or(0));
        failure.set(ended.err());
        reached.get(partition).unwrap_or(&place).next
    });
    let worker = Worker::new(metadata, group, count.unwrap_or(u64::MAX), print);
    let outcome = worker.run(|| stop.try_recv().is_some()).await;
    output_failure.take().map_or(Ok(()), Err)?;
    outcome.map_err(|error| match error.code() {
        Some(ErrorCode::GroupIdNotFound) => Failure::from(error)
            .hint("use another name, or remove that group with `chronik-server group delete`"),
        _ => error.into(),
    })
}
