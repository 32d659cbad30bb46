//! Applies a topic's schema rules to a batch that has passed all other checks.
//!
//! This precedes the batch's way to its partition, so a refusal changes no sequence state. A batch that
//! cannot be checked gets a retriable error. The counting mode refuses nothing and waits for nothing:
//! it checks a copy of such a batch later. A check ends with its request's timeout. Runs on the shard of the connection.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use net::batch::Batch;
use net::{ConnectionContext, ErrorCode};
use rt::{Either, Instant, Shard};

use crate::metrics::violations::{self, Client};
use crate::partition::validation::{Effort, Refused};
use crate::shard::validators::{Confirmation, Findings, ValidatedTopic};
use crate::shard::Broker;

/// What a detached check takes besides its batch.
const TASK_BYTES: u64 = 4096;
/// How long a check may wait and run if no request sets a limit.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// How often a long check looks whether its client has left.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);
const TIMED_OUT: &str = "its check has not ended in time";

/// For how long anybody waits for a check.
#[derive(Clone, Copy)]
pub(super) struct WaitLimit<'a> {
    pub deadline: Instant,
    /// It ends early if this client leaves.
    pub context: Option<&'a ConnectionContext>,
}

impl WaitLimit<'_> {
    pub(crate) fn has_ended(self, shard: &Shard) -> bool {
        shard.now() >= self.deadline
            || self.context.is_some_and(|it| it.retry_order().is_abandoned())
    }
}

/// The check of one batch.
pub(super) struct SchemaCheck<'a> {
    pub broker: &'a Broker,
    pub topic: &'a Rc<ValidatedTopic>,
    pub client: Client<'a>,
    pub effort: &'a Effort,
}

impl SchemaCheck<'_> {
    /// None if the batch needs [`SchemaCheck::run`].
    pub(crate) fn at_once(&self, batch: &Batch) -> Option<Result<(), Refused>> {
        let SchemaCheck { broker, topic, .. } = *self;
        let judged = topic.validator(broker.features()).map(|it| it.judge_at_once(batch));
        let (findings, cost_bytes) = judged.unwrap_or_default();
        broker.validation_workers().count(cost_bytes);
        match findings {
            Some(findings) => Some(self.conclude(batch, Ok(findings))),
            None if topic.rules.only_counts => Some(self.detach(batch)),
            None => None,
        }
    }

    pub(crate) async fn run(
        &self,
        batch: &Batch,
        confirmation: &mut Confirmation,
        wait_limit: WaitLimit<'_>,
    ) -> Result<(), Refused> {
        let SchemaCheck { broker, topic, .. } = *self;
        broker.validation_workers().count_and_yield(broker.shard(), 0).await;
        if let Some(result) = self.at_once(batch) {
            return result;
        }
        self.conclude(batch, judge(broker, topic, batch, confirmation, wait_limit).await)
    }

    fn detach(&self, batch: &Batch) -> Result<(), Refused> {
        let size_bytes = batch.bytes.len() as u64 + TASK_BYTES;
        let Some(memory) = self.broker.validators().detached_bytes.try_acquire(size_bytes) else {
            return self.conclude(batch, Err("too many batches wait for their check".to_owned()));
        };
        // A slice would keep the whole request in memory.
        let batch = Batch { header: batch.header, bytes: Bytes::copy_from_slice(&batch.bytes) };
        let (broker, topic) = (self.broker.clone(), self.topic.clone());
        let (user, id) = self.client.names();
        let counting = async move {
            let wait_limit = WaitLimit { deadline: broker.shard().now() + TIMEOUT, context: None };
            let judged =
                judge(&broker, &topic, &batch, &mut Confirmation::NotAsked, wait_limit).await;
            let client = Client { user: &user, id: &id };
            violations::note(broker.shard(), broker.validators(), &topic, client, &batch, &judged);
            drop(memory);
        };
        self.broker.shard().spawn(counting).detach();
        Ok(())
    }

    fn conclude(&self, batch: &Batch, judged: Result<Findings, String>) -> Result<(), Refused> {
        let SchemaCheck { broker, topic, client, .. } = *self;
        violations::note(broker.shard(), broker.validators(), topic, client, batch, &judged);
        match judged {
            _ if self.topic.rules.only_counts => Ok(()),
            Ok(Findings { count, named, .. }) => {
                let Some((place, reason)) = named.first() else { return Ok(()) };
                let total = batch.header.record_count;
                let message = format!(
                    "Schema validation has rejected {count} of {total} records. Record {place}: \
                     {reason}"
                );
                let refused = Refused::with_message(ErrorCode::InvalidRecord, message);
                let refused = Refused { hides_log_start: false, record_errors: named, ..refused };
                Err(self.effort.shortened(refused))
            }
            Err(why) => Err(retriable(&why)),
        }
    }
}

/// For the other batches of a request that has timed out. Its client sends all of them again.
pub(super) fn timed_out() -> Refused {
    retriable("the checks of its request have not ended in time")
}

fn retriable(why: &str) -> Refused {
    let message = format!("the batch cannot be validated now; send it again: {why}");
    Refused::with_message(ErrorCode::NotEnoughReplicas, message)
}

async fn judge(
    broker: &Broker,
    topic: &ValidatedTopic,
    batch: &Batch,
    confirmation: &mut Confirmation,
    wait_limit: WaitLimit<'_>,
) -> Result<Findings, String> {
    let validator =
        topic.validator(broker.features()).ok_or("this build has no schema registry")?;
    let ended = async {
        while !wait_limit.has_ended(broker.shard()) {
            broker
                .shard()
                .sleep_until(wait_limit.deadline.min(broker.shard().now() + WATCH_INTERVAL))
                .await;
        }
    };
    match rt::either(validator.judge(broker, batch, confirmation), ended).await {
        Either::Left(judged) => judged,
        Either::Right(()) => Err(TIMED_OUT.to_owned()),
    }
}
