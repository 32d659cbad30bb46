//! Starts the requests to streams groups, which the codec cannot decode.

use std::rc::Rc;

use bytes::Bytes;

use super::Connection;
use crate::frames::Ended;
use crate::header::HeaderError;
use crate::limits::Charge;
use crate::login::Login;
use crate::pipeline::{Entry, State};
use crate::service::Request;
use crate::{registry, streams};

/// So many bytes of a request are charged as one element.
const ELEMENT_MIN_BYTES: usize = 4;

impl Connection {
    pub(super) async fn start_streams(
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
        self.turn(false, size_bytes).await?;
        if let Some(until) = self.context.muted_until.take() {
            self.stay_muted(until).await?;
        }
        let ((api_key, empty), started) = (body.counterpart(), self.round_time());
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
        let entry = Entry { api, version, correlation_id, size_bytes, started, state, charge };
        self.pipeline.borrow_mut().started(entry, false);
        Ok(())
    }
}
