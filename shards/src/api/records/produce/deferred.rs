//! Completes the checks of a Produce request that have to wait: decompression and schema validation.
//!
//! They may call shard 0 and the schema registry, so they take the whole [`Broker`]. No other request of the
//! connection starts meanwhile. Runs on the shard of the connection.

use kafka_protocol::messages::ProduceRequest;
use net::retry_order::Sent;
use rt::Instant;

use super::check::{batches, Checked, Checks};
use super::schemas::{timed_out, SchemaCheck, WaitLimit, TIMEOUT};
use super::PartitionRequest;
use crate::shard::validators::Confirmation;
use crate::shard::Broker;

/// Completes the deferred results, in order. If the request times out or its client leaves while it waits for a schema's
/// check, nothing of it is stored.
pub(super) async fn complete(
    checks: &Checks,
    broker: &Broker,
    client_id: &str,
    body: &ProduceRequest,
    read_at: Instant,
    results: &mut [Checked],
) {
    let shard = broker.shard();
    let workers = broker.validation_workers();
    let mut effort = checks.effort.clone();
    let mut confirmation = Confirmation::NotAsked;
    let context = (body.acks != 0).then_some(&*checks.context);
    let timeout = Some(super::timeout(body)).filter(|it| body.acks != 0 && !it.is_zero());
    let wait_limit = WaitLimit { deadline: read_at + timeout.unwrap_or(TIMEOUT), context };
    let mut is_late = false;
    for ((_, data), result) in batches(body).zip(&mut *results) {
        let Checked::Deferred(group, terms, name, config, schemas) = result else { continue };
        let produced = checks.produced(name, config, data);
        let mut verdict = Ok(());
        let on_shard = match produced.needs_codec() {
            true => produced.validate_on_shard(shard, workers, &mut effort).await,
            false => Some(produced.run(&effort)),
        };
        let validated = match on_shard {
            Some(validated) => validated,
            None => Box::pin(produced.validate_on_threads(broker, &mut effort)).await,
        };
        if let (Some(topic), Ok(stored)) = (&*schemas, &validated) {
            let client = checks.client(client_id);
            let check = SchemaCheck { broker, topic, client, effort: &effort };
            verdict = check.run(&stored.batch, &mut confirmation, wait_limit).await;
            is_late |= !topic.rules.only_counts && wait_limit.has_ended(shard);
        }
        *result =
            checks.validated(&broker.stats().refusals, *group, *terms, data, (validated, verdict));
    }
    for result in results.iter_mut().filter(|_| is_late) {
        if let Checked::For(_, PartitionRequest::Append(append)) = result {
            append.sent.iter().for_each(Sent::refused);
            *result = Checked::Refused(timed_out());
        }
    }
}
