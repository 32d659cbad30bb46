//! Transactions (KIP-98, KIP-360, KIP-890): a producer's writes to several partitions count together
//! or not at all.
//!
//! A transactional id belongs to one partition of `__transaction_state`. Its leader records which
//! partitions a transaction writes to, and then the decision. Once the decision is committed, it
//! writes a *marker* to each of these partitions, and so does every later leader until all have one.
//! `coordinator` holds the rules, [`records`] the bytes of the topic, and [`runtime`] the I/O. `idle`
//! chooses the ids that expire early, and [`outcomes`] serves partitions that have lost a marker.

mod coordinator;
mod idle;
pub mod outcomes;
mod pause;
pub mod records;
pub mod runtime;

use std::collections::BTreeSet;

use thiserror::Error;

pub use idle::Expired;

/// The topic that keeps transactional ids.
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// A producer id with its epoch. A higher epoch fences all lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

/// The name of a topic and the number of a partition.
pub type TopicPartition = (String, i32);

/// Kafka's states, with their numbers in records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl State {
    pub const ALL: [State; 6] = [
        State::Empty,
        State::Ongoing,
        State::PrepareCommit,
        State::PrepareAbort,
        State::CompleteCommit,
        State::CompleteAbort,
    ];

    /// Kafka's name.
    pub fn name(self) -> String {
        format!("{self:?}")
    }

    /// Whether no transaction is open or prepared.
    fn is_idle(self) -> bool {
        self != State::Ongoing && !self.is_ending()
    }

    /// Whether the transaction is decided and some markers are missing.
    pub(crate) fn is_ending(self) -> bool {
        matches!(self, State::PrepareCommit | State::PrepareAbort)
    }
}

/// The state of a transactional id. Times are wall-clock milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub producer: Producer,
    pub timeout_ms: i32,
    pub state: State,
    /// The partitions that still need a marker.
    pub partitions: BTreeSet<TopicPartition>,
    pub updated_ms: i64,
    /// -1 before the first transaction of a producer.
    pub started_ms: i64,
    /// The producer id before the epochs were used up last.
    pub former_id: Option<i64>,
    /// The epochs are used up: the producer has this id once the markers are written.
    pub next_id: Option<i64>,
    /// Whether a request with the previous epoch is a retry. If not, that producer is fenced.
    pub allows_retry: bool,
    pub history: outcomes::History,
}

/// Why a coordinator refuses a request. Nodes send these to each other by their numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TransactionError {
    #[error("this is not the coordinator of the transactional id")]
    NotCoordinator = 1,
    #[error("the transaction coordinator is being loaded")]
    Loading = 2,
    #[error("the transaction coordinator is not available")]
    Unavailable = 3,
    #[error("the transactional id is empty")]
    InvalidId = 4,
    #[error("the transactional id is unknown or has another producer id")]
    UnknownProducer = 5,
    #[error("a newer producer has the transactional id, or the transaction has timed out")]
    Fenced = 6,
    #[error("the previous transaction has not ended yet")]
    Concurrent = 7,
    #[error("the transaction is not in a state that allows this")]
    InvalidState = 8,
    #[error("Partition was not added to the transaction")]
    NotAdded = 9,
    #[error(
        "the transaction has too many partitions; raise max.message.bytes of __transaction_state"
    )]
    TooLarge = 10,
    #[error("the coordinator has reached transactions_max_bytes")]
    NodeIsFull = 11,
}

impl TransactionError {
    pub fn from_number(number: u8) -> TransactionError {
        use TransactionError::*;
        let all = [
            NotCoordinator,
            Loading,
            InvalidId,
            UnknownProducer,
            Fenced,
            Concurrent,
            InvalidState,
            NotAdded,
            TooLarge,
            NodeIsFull,
        ];
        all.into_iter().find(|error| *error as u8 == number).unwrap_or(Unavailable)
    }
}
