//! The errors of the REST API. Their codes are Confluent's, and the first three digits of each are its HTTP status.

use schemas::SchemaError;

pub(crate) type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub code: Code,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    Denied = 40301,
    UnknownPath = 404,
    UnknownSubject = 40401,
    UnknownVersion = 40402,
    UnknownSchema = 40403,
    SubjectIsDeleted = 40404,
    SubjectIsNotDeleted = 40405,
    VersionIsDeleted = 40406,
    VersionIsNotDeleted = 40407,
    NoLevel = 40408,
    NoMode = 40409,
    Incompatible = 409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    TooLarge = 42209,
    /// A change may have been made.
    Timeout = 50002,
    Unavailable = 50003,
}

impl Code {
    pub(crate) fn because(self, message: impl Into<String>) -> Error {
        Error { code: self, message: message.into() }
    }

    pub(crate) fn status(self) -> u16 {
        let code = self as u32;
        (if code > 999 { code / 100 } else { code }) as u16
    }
}

impl From<SchemaError> for Error {
    fn from(error: SchemaError) -> Error {
        match error {
            SchemaError::TooLarge(_) => {
                Code::TooLarge.because(format!("The schema is too large: {error}"))
            }
            _ => Code::InvalidSchema.because(format!("Invalid schema: {error}")),
        }
    }
}

impl From<rt::BlockingError> for Error {
    fn from(_: rt::BlockingError) -> Error {
        Code::Unavailable.because("This node is stopping. Ask another one.")
    }
}
