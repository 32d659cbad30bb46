//! Maps this broker's errors to Kafka's error codes. Pure functions, any shard.

use kafka_protocol::protocol::StrBytes;
use metadata::{MetaError, SubmitError};
use net::ErrorCode;

use crate::config::ConfigError;

/// An error code, and a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl Refusal {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal { code, message: Some(message.into()) }
    }

    /// An error code without a message: clients have their own text for it.
    pub(crate) fn bare(code: ErrorCode) -> Refusal {
        Refusal { code, message: None }
    }

    /// A request breaks a rule for topics.
    pub(crate) fn by_rule(message: String) -> Refusal {
        Refusal::new(ErrorCode::PolicyViolation, message)
    }

    pub(crate) fn text(&self) -> Option<StrBytes> {
        self.message.clone().map(StrBytes::from_string)
    }
}

impl From<ConfigError> for Refusal {
    fn from(error: ConfigError) -> Refusal {
        use ConfigError as E;
        let code = match error {
            E::UnknownTopicConfig(_)
            | E::UnknownBrokerConfig(_)
            | E::UnknownGroupConfig(_)
            | E::Value { .. }
            | E::NullAtCreation(_)
            | E::NotAList { .. }
            | E::BrokerAppend(_)
            | E::TooLong(_)
            | E::CompactionLags { .. }
            | E::TieredStorage
            | E::InvalidTieredStorage(_)
            | E::NeedsLevel { .. }
            | E::GroupLimit { .. }
            | E::MetricsMatch(_) => ErrorCode::InvalidConfig,
            E::UnknownClientMetricsConfig(_)
            | E::BrokerValue { .. }
            | E::Null(_)
            | E::DuplicateKeys
            | E::UnknownOperation(_)
            | E::Static(_)
            | E::PerBrokerOnly(_)
            | E::AllBrokersOnly(_)
            | E::MetricsInterval(_) => ErrorCode::InvalidRequest,
        };
        Refusal::new(code, error.to_string())
    }
}

impl From<MetaError> for Refusal {
    fn from(error: MetaError) -> Refusal {
        use MetaError as E;
        let code = match error {
            E::TopicExists { .. } => ErrorCode::TopicAlreadyExists,
            E::TopicCollides { .. } => ErrorCode::InvalidTopicException,
            E::UnknownTopic(_) => return Refusal::bare(ErrorCode::UnknownTopicOrPartition),
            E::BadAssignment { .. } | E::UnknownBroker(_) => ErrorCode::InvalidReplicaAssignment,
            E::PartitionCountChanged { .. } => ErrorCode::InvalidPartitions,
            E::BrokerIdTaken { .. } => ErrorCode::DuplicateBrokerRegistration,
            E::FeatureLevel { .. } | E::LevelFalls { .. } | E::TooOld { .. } | E::NoResponse(_) => {
                ErrorCode::InvalidUpdateVersion
            }
            E::NeedsLevel { .. } => ErrorCode::UnsupportedVersion,
            E::Decommissioning(_) => ErrorCode::InvalidReplicaAssignment,
            E::BrokerInUse { .. }
            | E::ReplicasChanged
            | E::RestoreIsRunning
            | E::HasTopics
            | E::Link(_)
            | E::AlreadyFormed
            | E::NotFormed
            | E::NoMember(_)
            | E::NotDecommissioning(_)
            | E::LastBroker(_)
            | E::TooFewBrokers { .. } => ErrorCode::InvalidRequest,
            E::UnknownGroup(_) | E::TopicIdInUse(_) | E::ProducerIdsExhausted => {
                ErrorCode::UnknownServerError
            }
        };
        Refusal::new(code, error.to_string())
    }
}

impl From<SubmitError> for Refusal {
    fn from(error: SubmitError) -> Refusal {
        match error {
            SubmitError::Refused(error) => error.into(),
            SubmitError::TooLarge => Refusal::new(ErrorCode::InvalidRequest, error.to_string()),
            SubmitError::OverLimit { .. } => {
                Refusal::new(ErrorCode::PolicyViolation, error.to_string())
            }
            SubmitError::TimedOut => Refusal::bare(ErrorCode::RequestTimedOut),
            // Retriable: the client tries again, here or at another broker.
            SubmitError::Unavailable(why) => Refusal::new(ErrorCode::NotController, why),
        }
    }
}
