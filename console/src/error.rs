//! The errors of the JSON interface, and the one table from Kafka's codes to HTTP's.
//!
//! The status says what the caller must do: mend the request (400, 404, 409, 413), sign in or get
//! an ACL (401, 403), or try again (429, 503). Nodes send errors to each other as they are.

use net::{ErrorCode, StrBytes};

pub(crate) type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Error {
    #[prost(uint32, tag = 1)]
    pub status: u32,
    #[prost(string, tag = 2)]
    pub name: String,
    #[prost(string, tag = 3)]
    pub message: String,
    /// The request may have had its effect.
    #[prost(bool, tag = 4)]
    pub is_uncertain: bool,
    #[prost(uint64, optional, tag = 5)]
    pub retry_after_seconds: Option<u64>,
}

impl Error {
    pub(crate) fn new(status: u32, name: &str, message: impl Into<String>) -> Error {
        Error { status, name: name.to_owned(), message: message.into(), ..Error::default() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Error {
        Error::new(400, ErrorCode::InvalidRequest.name(), message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Error {
        Error::new(503, "UNAVAILABLE", message)
    }

    pub(crate) fn busy() -> Error {
        Error::new(503, "BUSY", "This node has too many requests over HTTP. Try again.")
    }

    pub(crate) fn malformed_response() -> Error {
        let text = "A node has given a malformed response. Its log may say more.";
        Error { is_uncertain: true, ..Error::new(500, ErrorCode::UnknownServerError.name(), text) }
    }

    pub(crate) fn saying(self, message: impl Into<String>) -> Error {
        Error { message: message.into(), ..self }
    }

    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.name == code.name()
    }
}

/// Turns the error fields of a Kafka response into a result.
pub(crate) fn checked(code: i16, message: &Option<StrBytes>) -> Result<()> {
    let error = match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => return Ok(()),
        code => Error::from(code.unwrap_or(ErrorCode::UnknownServerError)),
    };
    // Kafka's text of a denial does not say what to do.
    Err(match message.as_deref().filter(|text| !text.is_empty() && error.status != 403) {
        Some(text) => error.saying(text),
        None => error,
    })
}

/// The result for the one item of a request.
pub(crate) fn only<T>(results: Vec<T>) -> Result<T> {
    results.into_iter().next().ok_or_else(Error::malformed_response)
}

impl From<ErrorCode> for Error {
    fn from(code: ErrorCode) -> Error {
        use ErrorCode as E;
        let denied = |what: &str| {
            let text = format!("Your ACLs do not allow this on {what}. Ask an administrator.");
            Error::new(403, code.name(), text)
        };
        let (status, text) = match code {
            E::TopicAuthorizationFailed => return denied("the topic"),
            E::GroupAuthorizationFailed => return denied("the group"),
            E::ClusterAuthorizationFailed => return denied("the cluster"),
            E::TransactionalIdAuthorizationFailed => return denied("the transactional id"),
            E::UnknownTopicOrPartition | E::UnknownTopicId => {
                (404, "There is no such topic or partition.")
            }
            E::GroupIdNotFound => (404, "There is no such consumer group."),
            E::TransactionalIdNotFound => (404, "There is no such transactional id."),
            E::ResourceNotFound => (404, "It does not exist."),
            E::TopicAlreadyExists => (409, "The topic exists already."),
            E::NonEmptyGroup | E::UnknownMemberId | E::RebalanceInProgress => {
                (409, "The group has members. Stop its consumers first.")
            }
            E::SecurityDisabled => (409, "ACLs are not enabled on this cluster."),
            E::TopicDeletionDisabled => (409, "delete.topic.enable is false on this cluster."),
            E::InvalidTopicException => (400, "The topic is internal, or its name is not valid."),
            E::MessageTooLarge | E::RecordListTooLarge => {
                (413, "The records of a partition exceed max.message.bytes. Send less at once.")
            }
            E::ThrottlingQuotaExceeded => (429, "Your quota is used up. Try again later."),
            E::NotEnoughReplicas | E::NotEnoughReplicasAfterAppend => {
                (503, "Too few replicas can take records. Start the nodes that are down.")
            }
            E::LeaderNotAvailable | E::NotLeaderOrFollower => {
                (503, "The partition has no leader now. Try again.")
            }
            E::NotCoordinator | E::CoordinatorNotAvailable | E::CoordinatorLoadInProgress => {
                (503, "The coordinator is not available now. Try again.")
            }
            E::RequestTimedOut => (503, "The time has run out. A change may still take effect."),
            E::KafkaStorageError => (503, "A disk is full or damaged. See the cluster's problems."),
            E::UnknownServerError => (500, "The request has failed. The node's log says why."),
            _ if code.is_retriable() => (503, "The cluster cannot do this now. Try again."),
            _ => return Error::new(400, code.name(), format!("It is refused: {}.", code.name())),
        };
        let is_refusal = matches!(code, E::NotEnoughReplicas | E::LeaderNotAvailable);
        Error {
            is_uncertain: status >= 500 && !is_refusal,
            ..Error::new(status, code.name(), text)
        }
    }
}

impl From<client::Error> for Error {
    fn from(error: client::Error) -> Error {
        let client::Error::Refused { code, message, .. } = error else {
            return Error::malformed_response();
        };
        checked(code, &message).err().unwrap_or_else(Error::malformed_response)
    }
}

impl client::ClusterError for Error {
    fn is_retriable(&self) -> bool {
        self.status == 503
    }
}

impl From<admin::names::BadName> for Error {
    fn from(error: admin::names::BadName) -> Error {
        Error::invalid(format!("{error}: {}.", error.remedy().unwrap_or("correct it")))
    }
}

impl From<rt::BlockingError> for Error {
    fn from(_: rt::BlockingError) -> Error {
        Error::unavailable("This node is stopping. Ask another one.")
    }
}
