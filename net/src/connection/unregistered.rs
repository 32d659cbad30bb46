//! Starts the requests that the registry lacks: those to streams groups, and those that only get an error.

use std::rc::Rc;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;

use super::Connection;
use crate::frames::Ended;
use crate::header::HeaderError;
use crate::limits::Charge;
use crate::login::Login;
use crate::pipeline::{Entry, State};
use crate::service::{Answer, Request};
use crate::{api_versions, registry, streams};

/// The memory budget charges a request one element per this number of bytes.
const ELEMENT_MIN_BYTES: usize = 4;

impl Connection {
    pub(super) async fn start_unregistered(
        &self,
        error: HeaderError,
        frame: Bytes,
        mut charge: Charge,
        login: Option<&mut Login>,
    ) -> Result<(), Ended> {
        match error {
            HeaderError::Refused { correlation_id } if streams::is_request(&frame) => {
                self.start_streams(frame, correlation_id, charge, login).await
            }
            error => {
                let (correlation_id, answer) = refusal(error, &frame, login)?;
                charge.set(charge.bytes() + answer.len());
                self.refuse(answer, correlation_id, frame.len(), charge).await
            }
        }
    }

    /// Sends `answer` right after the correlation id. The metrics count it as one of ApiVersions.
    async fn refuse(
        &self,
        answer: Bytes,
        correlation_id: i32,
        size_bytes: usize,
        charge: Charge,
    ) -> Result<(), Ended> {
        self.turn(ApiKey::ApiVersions, size_bytes).await?;
        let Some(api) = registry::api(ApiKey::ApiVersions) else {
            return Err(Ended::BadBody);
        };
        let state = State::Done(Box::new(Answer::Encoded(vec![answer])));
        let started = self.shard.now();
        let entry = Entry {
            api,
            version: 0,
            correlation_id,
            size_bytes,
            started,
            state,
            charge,
            loan: None,
        };
        self.pipeline.borrow_mut().started(entry);
        Ok(())
    }

    async fn start_streams(
        &self,
        frame: Bytes,
        correlation_id: i32,
        mut charge: Charge,
        login: Option<&mut Login>,
    ) -> Result<(), Ended> {
        if login.as_ref().is_some_and(|it| !it.is_authenticated()) {
            return Err(Ended::Header(HeaderError::Refused { correlation_id }));
        }
        login.map_or(Ok(()), Login::check_session).map_err(Ended::Stopped)?;
        let elements = frame.len().min(streams::REQUEST_MAX_BYTES) / ELEMENT_MIN_BYTES;
        let size_bytes = frame.len() + self.afford(&mut charge, elements as u32, false).await;
        let (version, client_id, body) =
            streams::decode_frame(&frame).map_err(|_| Ended::BadBody)?;
        let (api_key, empty) = body.counterpart();
        self.turn(api_key, size_bytes).await?;
        self.count_request(client_id.as_deref(), frame.len());
        self.stay_muted().await?;
        let started = self.round_time();
        let request = Request {
            api_key,
            version,
            correlation_id,
            client_id: client_id.map(Into::into),
            body: empty,
            size_bytes: frame.len() as u32,
            context: Rc::clone(&self.context),
        };
        let (api, state) = (
            registry::api(api_key).ok_or(Ended::BadBody)?,
            State::Running(self.service.call_streams(request, body)),
        );
        let entry =
            Entry { api, version, correlation_id, size_bytes, started, state, charge, loan: None };
        self.pipeline.borrow_mut().started(entry);
        Ok(())
    }
}

/// The correlation id and the answer for a request that is not served, if it gets an answer.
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
            Ok((correlation_id, crate::refused::answer(frame).map_err(|_| Ended::BadBody)?))
        }
        error => Err(Ended::Header(error)),
    }
}
