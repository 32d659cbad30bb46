//! Why a request has failed. The command line and the console each turn it into their own advice.

use std::time::Duration;

use net::client::ClientError;
use net::{ApiKey, ErrorCode, StrBytes};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The response has an error code. `what` says what has not happened.
    #[error("{what}: {}", ErrorCode::from_code(*code).map_or(format!("error {code}"), |it| it.name().into()))]
    Refused { what: String, code: i16, message: Option<StrBytes> },
    #[error("{0}: the broker's response does not contain it")]
    Missing(String),
    /// Nothing was sent. Without a broker, none of those that are known can be reached.
    #[error("{}", broker.map_or("cannot connect to any broker".into(), |it| format!("broker {it} cannot be reached")))]
    Unreachable { broker: Option<i32>, attempts: Vec<FailedAttempt> },
    #[error("broker {0} is not part of the cluster now")]
    UnknownBroker(i32),
    /// The request may have had its effect, as after a timeout.
    #[error("broker {address}: {error}")]
    Connection { address: String, error: ClientError },
    #[error("broker {address}: no response within {} s", limit.as_secs())]
    Timeout { address: String, limit: Duration },
    #[error("broker {address} serves no version of {api:?} that this client knows")]
    Unsupported { address: String, api: ApiKey },
}

/// Why there is no connection to one address.
#[derive(Debug)]
pub struct FailedAttempt {
    pub reason: String,
    /// The TLS handshake or the login has failed.
    pub is_login: bool,
}

/// The error type of a [`crate::Cluster`].
pub trait ClusterError: From<Error> {
    fn is_retriable(&self) -> bool;
}

impl Error {
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Refused { code, .. } => ErrorCode::from_code(*code),
            _ => None,
        }
    }

    /// A retry may succeed after the metadata is refreshed.
    pub fn is_transient(&self) -> bool {
        self.is_retriable() || matches!(self, Error::UnknownBroker(_))
    }

    /// A connection was lost, or none could be made. Perhaps only one broker is down.
    pub fn is_disconnect(&self) -> bool {
        match self {
            Error::Connection { error, .. } => {
                matches!(error, ClientError::Closed | ClientError::Io(_))
            }
            _ => matches!(self, Error::Unreachable { .. } | Error::Timeout { .. }),
        }
    }
}

impl ClusterError for Error {
    fn is_retriable(&self) -> bool {
        self.is_disconnect() || self.code().is_some_and(ErrorCode::is_retriable)
    }
}

/// Turns the error fields of a response into a result.
pub fn checked(what: &str, code: i16, message: Option<&StrBytes>) -> Result<(), Error> {
    match code {
        0 => Ok(()),
        code => Err(Error::Refused { what: what.to_owned(), code, message: message.cloned() }),
    }
}

pub(crate) fn refusal(what: impl Into<String>, code: i16) -> Error {
    Error::Refused { what: what.into(), code, message: None }
}

/// An error that the client has found itself.
pub(crate) fn explained(what: String, code: ErrorCode, message: &str) -> Error {
    Error::Refused { what, code: code.code(), message: Some(crate::text(message)) }
}
