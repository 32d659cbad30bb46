//! Applies a topic's schema rules to a batch that has passed all other checks.
//!
//! This precedes the batch's way to its partition, so a refusal changes no sequence state. A batch that
//! cannot be checked gets a retriable error. The counting mode refuses nothing and waits for nothing:
//! it checks a copy of such a batch later. Runs on the shard of the connection.

use std::rc::Rc;

use bytes::Bytes;
use net::batch::Batch;
use net::ErrorCode;

use crate::metrics::violations::{self, Client};
use crate::partition::validation::{Effort, Refused};
use crate::shard::validators::{Confirmation, Findings, ValidatedTopic};
use crate::shard::Broker;

/// What a detached check takes besides its batch.
const TASK_BYTES: u64 = 4096;

/// The check of one batch.
pub(super) struct SchemaCheck<'a> {
    pub broker: &'a Broker,
    pub topic: &'a Rc<ValidatedTopic>,
    pub client: Client<'a>,
    pub effort: &'a Effort,
}

impl SchemaCheck<'_> {
    /// None if the batch needs [`SchemaCheck::run`].
    pub fn at_once(&self, batch: &Batch) -> Option<Result<(), Refused>> {
        let SchemaCheck { broker, topic, .. } = *self;
        let judged = topic.validator(broker).map(|it| it.judge_at_once(batch));
        let (findings, cost_bytes) = judged.unwrap_or_default();
        broker.validation_workers().count(cost_bytes);
        match findings {
            Some(Findings { count: 0, .. }) => Some(Ok(())),
            Some(findings) => Some(self.conclude(batch, Ok(findings))),
            None if topic.rules.only_counts => Some(self.detach(batch)),
            None => None,
        }
    }

    pub async fn run(&self, batch: &Batch, confirmation: &mut Confirmation) -> Result<(), Refused> {
        self.broker.validation_workers().pace(self.broker.shard(), 0).await;
        match self.at_once(batch) {
            Some(result) => result,
            None => self.conclude(batch, judge(self.broker, self.topic, batch, confirmation).await),
        }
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
            let judged = judge(&broker, &topic, &batch, &mut Confirmation::NotAsked).await;
            violations::note(&broker, &topic, Client { user: &user, id: &id }, &batch, &judged);
            drop(memory);
        };
        self.broker.shard().spawn(counting).detach();
        Ok(())
    }

    fn conclude(&self, batch: &Batch, judged: Result<Findings, String>) -> Result<(), Refused> {
        violations::note(self.broker, self.topic, self.client, batch, &judged);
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
            Err(why) => {
                let message = format!("the batch cannot be validated now; send it again: {why}");
                Err(Refused::with_message(ErrorCode::NotEnoughReplicas, message))
            }
        }
    }
}

async fn judge(
    broker: &Broker,
    topic: &ValidatedTopic,
    batch: &Batch,
    confirmation: &mut Confirmation,
) -> Result<Findings, String> {
    let validator = topic.validator(broker).ok_or("this build has no schema registry")?;
    validator.judge(broker, batch, confirmation).await
}
