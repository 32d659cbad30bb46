//! Why something cannot be read from the bucket or written to it. The kind says what the caller must do.

use rt::ObjectError;

use crate::format::FormatError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Try again later.
    #[error("{0}")]
    Unavailable(String),
    /// The operator must change the settings, the credentials or the store.
    #[error("{0}")]
    Refused(String),
    /// Somebody else has written the restore point with this number.
    #[error("another writer has created point {0}")]
    Taken(u64),
    #[error("the object {0} is missing")]
    Missing(String),
    #[error("the object {key} is damaged: {fault}")]
    Corrupt { key: String, fault: FormatError },
    /// The bucket was never given these records, or has lost the trace of them.
    #[error("no object holds these records")]
    Gap,
}

impl Error {
    /// Whether data is lost, so that no further attempt can help.
    pub fn is_loss(&self) -> bool {
        matches!(self, Error::Missing(_) | Error::Corrupt { .. } | Error::Gap)
    }

    pub(crate) fn of_request(key: &str, error: ObjectError) -> Error {
        match error {
            ObjectError::Missing => Error::Missing(key.to_owned()),
            ObjectError::Refused(reason) => Error::Refused(reason),
            other => Error::Unavailable(other.to_string()),
        }
    }

    pub(crate) fn of_format(key: &str, fault: FormatError) -> Error {
        match fault {
            FormatError::Version(_) => Error::Refused(format!("{key}: {fault}")),
            fault => Error::Corrupt { key: key.to_owned(), fault },
        }
    }
}
