//! Responds to the requests that only get an error: those of refused APIs, and unknown versions of ApiVersions.

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;

use super::Connection;
use crate::frames::Ended;
use crate::header::HeaderError;
use crate::limits::Charge;
use crate::login::Login;
use crate::pipeline::{Entry, State};
use crate::service::Response;
use crate::{api_versions, registry};

impl Connection {
    /// Sends the error right after the correlation id. The metrics count it as a response to ApiVersions.
    pub(super) async fn refuse(
        &self,
        error: HeaderError,
        frame: Bytes,
        mut charge: Charge,
        login: Option<&mut Login>,
    ) -> Result<(), Ended> {
        let (correlation_id, response) = refusal(error, &frame, login)?;
        let size_bytes = frame.len();
        charge.set(charge.bytes() + response.len());
        self.turn(ApiKey::ApiVersions, size_bytes).await?;
        let Some(api) = registry::api(ApiKey::ApiVersions) else {
            return Err(Ended::BadBody);
        };
        let state = State::Done(Box::new(Response::Encoded(vec![response])));
        let started = self.shard.now();
        let entry = Entry::new(api, 0, correlation_id, size_bytes, started, state, charge);
        self.pipeline.borrow_mut().started(entry);
        Ok(())
    }
}

/// The correlation id and the response for a request that is not served, if it gets a response.
fn refusal(
    error: HeaderError,
    frame: &[u8],
    login: Option<&mut Login>,
) -> Result<(i32, Bytes), Ended> {
    match error {
        HeaderError::UnknownApiVersions { correlation_id, .. } => {
            login.map_or(Ok(()), Login::admit_unknown_version).map_err(Ended::Stopped)?;
            Ok((correlation_id, api_versions::unknown_version_body()))
        }
        HeaderError::Refused { correlation_id }
            if login.as_ref().is_none_or(|it| it.is_authenticated()) =>
        {
            login.map_or(Ok(()), Login::check_session).map_err(Ended::Stopped)?;
            Ok((correlation_id, crate::refused::response(frame).map_err(|_| Ended::BadBody)?))
        }
        error => Err(Ended::Header(error)),
    }
}
