//! Turns the errors of `object_store` into one line that says what to change.

use object_store::Error;
use rt::ObjectError;

/// The most characters of a server's text that are shown.
const TEXT_MAX: usize = 300;
const NO_BUCKET: [&str; 2] = ["NoSuchBucket", "ContainerNotFound"];
const ARCHIVED: [&str; 2] = ["InvalidObjectState", "BlobArchived"];
const DENIED: [&str; 3] = ["401 Unauthorized", "403 Forbidden", "ExpiredToken"];

pub(crate) fn explained(error: &Error) -> ObjectError {
    let whole = error.to_string();
    let said = said(error, &whole);
    let has = |words: &[&str]| words.iter().any(|word| whole.contains(word));
    if has(&NO_BUCKET) {
        ObjectError::Refused(
            "the bucket does not exist: create it, or correct object_store.bucket".to_owned(),
        )
    } else if has(&ARCHIVED) {
        ObjectError::Refused(
            "the object is archived: restore it to an online tier, and remove the lifecycle rule that archives objects"
                .to_owned(),
        )
    } else if has(&DENIED)
        || matches!(error, Error::PermissionDenied { .. } | Error::Unauthenticated { .. })
    {
        ObjectError::Refused(format!(
            "the store refuses the credentials ({said}): correct them, and allow them to list, read, create and \
             delete objects"
        ))
    } else if has(&["redirect without LOCATION"]) {
        ObjectError::Refused("the bucket is in another region: set object_store.region".to_owned())
    } else {
        ObjectError::Failed(said)
    }
}

/// Whether the store wants a checksum header, as S3 does for a bucket with Object Lock.
pub(crate) fn asks_for_checksum(error: &Error) -> bool {
    let whole = error.to_string().to_ascii_lowercase();
    ["content-md5", "x-amz-checksum"].iter().any(|header| whole.contains(header))
}

/// The code and the message in a server's XML, or else the error with its first cause.
pub(crate) fn said(error: &Error, whole: &str) -> String {
    let element = |name: &str| whole.split_once(&format!("<{name}>"))?.1.split(['<', '\n']).next();
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |it| it.source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    let text = match (element("Code"), element("Message")) {
        (Some(code), Some(message)) => format!("{code}: {message}"),
        _ if whole.contains(&cause) => whole.to_owned(),
        _ => format!("{cause} ({whole})"),
    };
    let text = text.split("://").map(without_login).collect::<Vec<_>>().join("://");
    text.chars().take(TEXT_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}

/// The URL of an endpoint can have a password before its host.
fn without_login(after_scheme: &str) -> &str {
    let authority = after_scheme.split(['/', ' ']).next().unwrap_or_default();
    &after_scheme[authority.rfind('@').map_or(0, |at| at + 1)..]
}
