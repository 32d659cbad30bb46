//! Decodes the keys and values of one read with the schema registry. It runs on a plain thread.
//!
//! A few bytes can take long to decode, and yield nothing that a budget of bytes would count. So a
//! timer on the shard also ends the scan.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::Arc;

use net::records::Record;
use serde::Serialize;

use crate::api::schemas::{self, Decoder};
use crate::api::Call;

pub(crate) struct Decoding {
    decoder: Decoder,
    /// Of the key and of the value.
    subjects: [String; 2],
    /// The time is over, or the decoder is full. The next request continues with a new one.
    is_exhausted: Arc<AtomicBool>,
}

/// A key or value that names a schema. It has either `json` or `error`.
#[derive(Serialize)]
pub(crate) struct Decoded {
    schema_id: Option<i32>,
    pub json: Option<String>,
    truncated: bool,
    error: Option<String>,
}

impl Decoding {
    /// None on a node without the registry.
    pub(crate) async fn of(call: &Call) -> Option<Decoding> {
        let decoder = schemas::decoder(call).await?;
        let subjects = ["key", "value"].map(|field| format!("{}-{field}", call.name));
        Some(Decoding { decoder, subjects, is_exhausted: Arc::default() })
    }

    /// The timer runs until its task is dropped.
    pub(crate) fn end_at(&self, shard: &rt::Shard, deadline: rt::Instant) -> rt::Task<()> {
        let (sleep, is_exhausted) = (shard.sleep_until(deadline), self.is_exhausted.clone());
        shard.spawn(async move {
            sleep.await;
            is_exhausted.store(true, Ordering::Relaxed);
        })
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Ordering::Relaxed)
    }

    /// The key and the value.
    pub(crate) fn decode(&mut self, record: &Record<'_>) -> [Option<Decoded>; 2] {
        let fields = record_text::schema::fields(record);
        [0, 1].map(|at| {
            let (data, header) = fields[at]?;
            let (schema_id, json, is_full) = (self.decoder)(&self.subjects[at], data, header)?;
            self.is_exhausted.fetch_or(is_full, Ordering::Relaxed);
            let error = json.as_ref().err().cloned();
            Some(Decoded { schema_id, json: json.ok(), truncated: false, error })
        })
    }
}

impl Decoded {
    pub(crate) fn cut(mut self, max_bytes: usize) -> Decoded {
        if let Some(json) = self.json.as_mut().filter(|json| json.len() > max_bytes) {
            json.truncate((0..=max_bytes).rfind(|at| json.is_char_boundary(*at)).unwrap_or(0));
            self.truncated = true;
        }
        self
    }
}
