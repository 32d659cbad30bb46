//! The coordinator's events after a recovery, which may have cost a partition a marker, or the
//! coordinator its last records. Pure.
//!
//! An outcome is given only with proof that it is that of the transaction in question. Where a marker
//! might otherwise complete two transactions, the current one is aborted and its producer fenced.

use std::collections::BTreeSet;

use net::builder::Marker;

use super::{Coordinator, EPOCH_MAX};
use crate::transactions::outcomes::{Fate, Inquiry, Order};
use crate::transactions::{Producer, State, Transaction, TransactionError};
use crate::Now;

impl Coordinator {
    /// The fate of each transaction, in the same order.
    pub(crate) fn inquire(
        &mut self,
        now: Now,
        inquiries: &[Inquiry],
    ) -> Result<Vec<Fate>, TransactionError> {
        let asked: BTreeSet<i64> = inquiries.iter().map(|it| it.producer.id).collect();
        let mut owners = Vec::new();
        for (id, known) in &self.transactions {
            let producers = [Some(known.producer.id), known.former_id].into_iter().flatten();
            owners.extend(producers.filter(|it| asked.contains(it)).map(|it| (it, id.clone())));
        }
        let fate = |inquiry: &Inquiry| match owners.iter().find(|it| it.0 == inquiry.producer.id) {
            Some((_, id)) => self.fate(now, id, inquiry),
            None => Ok(Fate::UnknownProducer),
        };
        inquiries.iter().map(fate).collect()
    }

    /// A client adds partitions itself, so it has no epoch for each transaction. If the end of its
    /// ongoing transaction may have been lost, this request may begin the next one.
    pub(crate) fn check_not_recovered(
        &mut self,
        now: Now,
        id: &str,
        producer: Producer,
    ) -> Result<(), TransactionError> {
        if !self.recovered.contains(id) || self.transactions[id].producer != producer {
            return Ok(());
        }
        self.abort(now, id, None)?;
        tracing::warn!(
            "the transaction of {id:?} is aborted: a recovery may have lost its end, and its producer \
             may have begun the next one"
        );
        Err(TransactionError::Fenced)
    }

    fn fate(&mut self, now: Now, id: &str, inquiry: &Inquiry) -> Result<Fate, TransactionError> {
        let known = &self.transactions[id];
        let may_be_current = known.may_be(inquiry);
        let is_unfenced = known.producer.id == inquiry.producer.id
            && known.producer.epoch <= inquiry.producer.epoch;
        match known.history.order_of(inquiry) {
            Order::Same(Marker::Commit) => return Ok(Fate::Committed),
            Order::Same(Marker::Abort) => return Ok(Fate::Aborted),
            _ if may_be_current && !inquiry.may_lack_marker => return Ok(Fate::Pending),
            Order::Later if may_be_current => return Ok(Fate::Pending),
            // The partition aborts it. If it is the current transaction, that must not commit elsewhere.
            Order::Unknown if may_be_current => self.fence(now, id, inquiry.producer)?,
            // This coordinator has lost its records of the transaction, and would take the producer's
            // commit for one that it has carried out.
            Order::Later if is_unfenced => self.fence(now, id, inquiry.producer)?,
            Order::Earlier | Order::Later | Order::Unknown => {}
        }
        Ok(Fate::Unproven)
    }

    /// Keeps this producer from committing, unless its transaction is decided already.
    fn fence(&mut self, now: Now, id: &str, producer: Producer) -> Result<(), TransactionError> {
        let known = &self.transactions[id];
        if known.state == State::Ongoing {
            self.abort(now, id, None)?;
        } else if known.state.is_idle() {
            let epoch = producer.epoch.saturating_add(1).min(EPOCH_MAX);
            let fenced = Transaction {
                producer: Producer { epoch, ..producer },
                state: State::Empty,
                started_ms: -1,
                allows_retry: true,
                ..known.clone()
            };
            self.store(now, id, fenced);
        }
        Ok(())
    }
}

impl Transaction {
    /// Whether it will send a marker to that partition, for batches of that producer.
    fn may_be(&self, inquiry: &Inquiry) -> bool {
        let Producer { id, epoch } = inquiry.producer;
        let has_epoch = match self.state {
            State::Ongoing => epoch == self.producer.epoch,
            State::PrepareCommit => epoch.saturating_add(1) == self.epoch_above_batches(),
            // An abort does not record whether it has raised the epoch.
            State::PrepareAbort => [epoch, epoch.saturating_add(1)].contains(&self.producer.epoch),
            State::Empty | State::CompleteCommit | State::CompleteAbort => false,
        };
        id == self.producer.id && has_epoch && self.partitions.contains(&inquiry.partition)
    }
}

#[cfg(test)]
mod tests {
    use rt::Instant;

    use super::*;
    use crate::transactions::idle::User;
    use crate::transactions::outcomes::LogPosition;
    use crate::transactions::{records, TopicPartition};

    const NOW: Now = Now { mono: Instant::ZERO, wall_ms: 0 };
    const PRODUCER: Producer = Producer { id: 1, epoch: 0 };

    fn partition(number: i32) -> TopicPartition {
        ("topic".to_owned(), number)
    }

    fn at(offset: i64) -> LogPosition {
        LogPosition { leader_epoch: 6, offset }
    }

    fn begun() -> Coordinator {
        let mut coordinator = Coordinator { spare_id: Some(1), ..Coordinator::default() };
        coordinator.init(NOW, ("t", User::ANONYMOUS), 1000, None).unwrap();
        begin(&mut coordinator, 0);
        coordinator
    }

    fn begin(coordinator: &mut Coordinator, number: i32) {
        coordinator.add(NOW, ("t", PRODUCER), &[partition(number)], 1 << 20).unwrap();
    }

    /// Ends the transaction without a new epoch, and continues from the stored record.
    fn end(coordinator: &mut Coordinator, number: i32, start: Option<i64>, marker: Marker) {
        coordinator.end(NOW, ("t", PRODUCER), marker, false).unwrap();
        coordinator.marked("t", &partition(number), start.map(at));
        coordinator.complete(NOW, "t");
        let (key, value) = coordinator.records.last().unwrap();
        let (id, found) = records::decode(key, value.as_deref()).unwrap();
        *coordinator = Coordinator::restore(NOW, [(id, found.unwrap())].into());
    }

    fn fate(coordinator: &mut Coordinator, number: i32, start: i64) -> Fate {
        let inquiry = Inquiry {
            partition: partition(number),
            producer: PRODUCER,
            start: at(start),
            may_lack_marker: true,
        };
        coordinator.inquire(NOW, &[inquiry]).unwrap()[0]
    }

    #[test]
    fn an_outcome_is_given_only_for_the_transaction_that_had_it() {
        let mut coordinator = begun();
        assert_eq!(fate(&mut coordinator, 0, 10), Fate::Pending);
        end(&mut coordinator, 0, Some(10), Marker::Abort);
        begin(&mut coordinator, 0);
        assert_eq!(fate(&mut coordinator, 0, 10), Fate::Aborted);
        assert_eq!(fate(&mut coordinator, 0, 12), Fate::Pending);
        end(&mut coordinator, 0, Some(12), Marker::Commit);
        begin(&mut coordinator, 1);
        end(&mut coordinator, 1, Some(12), Marker::Abort);
        coordinator.init(NOW, ("t", User::ANONYMOUS), 1000, None).unwrap();
        assert_eq!(fate(&mut coordinator, 0, 10), Fate::Unproven);
        assert_eq!(fate(&mut coordinator, 0, 12), Fate::Committed);
        assert_eq!(fate(&mut Coordinator::default(), 0, 12), Fate::UnknownProducer);
    }

    #[test]
    fn without_a_history_the_current_transaction_is_aborted_everywhere() {
        let mut unreported = begun();
        end(&mut unreported, 0, None, Marker::Abort);
        let mut crowded = begun();
        end(&mut crowded, 0, Some(10), Marker::Abort);
        for number in 1..=128 {
            begin(&mut crowded, number);
            end(&mut crowded, number, Some(0), Marker::Commit);
        }
        for mut coordinator in [unreported, crowded] {
            begin(&mut coordinator, 0);
            assert_eq!(fate(&mut coordinator, 0, 10), Fate::Unproven);
            assert_eq!(coordinator.transactions["t"].state, State::PrepareAbort);
        }
    }

    #[test]
    fn a_producer_is_fenced_if_the_coordinator_has_lost_its_transaction() {
        let mut coordinator = begun();
        end(&mut coordinator, 0, Some(10), Marker::Commit);
        assert_eq!(fate(&mut coordinator, 0, 12), Fate::Unproven);
        let commit = coordinator.end(NOW, ("t", PRODUCER), Marker::Commit, false);
        assert_eq!(commit, Err(TransactionError::Fenced));
    }
}
