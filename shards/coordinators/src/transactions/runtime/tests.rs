//! When a coordinator sends markers: in simulated time, against a log in memory and a partition
//! whose responses the test chooses.

use super::*;
use crate::consumer_groups::runtime::tests::MemoryLog;

const P: i32 = 7;
const EPOCH: i32 = 6;
/// Time for several attempts.
const A_WHILE: Duration = Duration::from_secs(2);

/// A cluster with one partition, which keeps every marker that is sent to it.
struct OnePartition {
    response: Cell<Result<(), MarkerError>>,
    sent: Rc<RefCell<Vec<Decision>>>,
}

impl Cluster for OnePartition {
    fn producer_id(&self) -> LocalFuture<Option<i64>> {
        Box::pin(async { Some(1) })
    }

    fn may_commit(&self, _: i32, _: &BTreeSet<TopicPartition>) -> bool {
        true
    }

    fn write_marker(
        &self,
        _: &TopicPartition,
        decision: Decision,
    ) -> LocalFuture<Result<Option<LogPosition>, MarkerError>> {
        let (sent, response) = (self.sent.clone(), self.response.get());
        Box::pin(async move {
            sent.borrow_mut().push(decision);
            response.map(|()| None)
        })
    }
}

/// A coordinator that has decided to commit, and whose partition has refused the marker so far.
async fn ending(
    shard: &Shard,
    refusal: MarkerError,
) -> (Transactions, Rc<MemoryLog>, Rc<OnePartition>) {
    let config =
        TransactionsConfig { timeout_check: A_WHILE, expiry_check: A_WHILE, expiration_ms: 60_000 };
    let (transactions, log) = (Transactions::new(shard, config), MemoryLog::new(shard));
    let cluster = Rc::new(OnePartition { response: Cell::new(Err(refusal)), sent: Rc::default() });
    transactions.lead(P, EPOCH, log.clone(), cluster.clone());
    let producer = transactions.init(P, ("t", "User:ANONYMOUS"), 60_000, None).await.unwrap();
    let partitions = vec![("topic".to_owned(), 0)];
    let addition = Addition { id: "t".to_owned(), producer, partitions, verify_only: false };
    transactions.add(P, addition).await.unwrap();
    transactions.end(P, ("t", producer), Marker::Commit, false).await.unwrap();
    shard.sleep(A_WHILE).await;
    (transactions, log, cluster)
}

async fn state(transactions: &Transactions) -> State {
    transactions.describe(P, "t").await.unwrap().unwrap().state
}

/// Its successor may have completed the transaction, and the producer begun the next one.
#[test]
fn a_coordinator_sends_a_marker_again_only_if_it_is_confirmed() {
    rt::sim::run(1, |shard| async move {
        let (transactions, log, cluster) = ending(&shard, MarkerError::Unavailable).await;
        assert!(cluster.sent.take().len() > 1);
        log.lost.set(true);
        cluster.response.set(Ok(()));
        shard.sleep(A_WHILE).await;
        assert_eq!(cluster.sent.take(), []);
        log.lost.set(false);
        shard.sleep(A_WHILE).await;
        assert_eq!(cluster.sent.take().len(), 1);
        assert_eq!(state(&transactions).await, State::CompleteCommit);
    });
}

#[test]
fn a_coordinator_that_was_replaced_while_it_loaded_sends_no_marker() {
    rt::sim::run(1, |shard| async move {
        let (transactions, log, cluster) = ending(&shard, MarkerError::Unavailable).await;
        cluster.sent.take();
        log.lost.set(true);
        transactions.lead(P, EPOCH + 1, log.clone(), cluster.clone());
        shard.sleep(A_WHILE).await;
        assert_eq!(cluster.sent.take(), []);
    });
}

#[test]
fn a_marker_of_an_operator_does_not_fence_the_coordinator() {
    rt::sim::run(1, |shard| async move {
        let (transactions, _, cluster) = ending(&shard, MarkerError::CoordinatorFenced(99)).await;
        cluster.response.set(Ok(()));
        shard.sleep(A_WHILE).await;
        let sent = cluster.sent.take();
        assert_eq!(sent[0].coordinator_epoch, EPOCH);
        assert_eq!(sent.last(), Some(&Decision { coordinator_epoch: 99, ..sent[0] }));
        assert_eq!(state(&transactions).await, State::CompleteCommit);
    });
}
