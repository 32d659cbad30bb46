//! The conversions between JSON and records with a schema, as `consume` and `produce` call them.
//!
//! `schema` makes them, if this binary has the schema registry. Each pair is a key and a value, and
//! None in a result leaves that field as it is.

use std::thread;

use net::records::Record;

use crate::failure::{Exit, Failure};

/// Deeply nested schemas and records need up to 2 MiB, which is all that a shard's thread has.
const STACK_BYTES: usize = 8 << 20;

/// Takes the topic and the partition of a record too. It may wait for the registry.
pub(crate) type Decoder =
    Box<dyn FnMut(&str, i32, &Record<'_>) -> Result<[Option<String>; 2], Failure> + Send>;

/// The message of its failure follows the words "line N".
pub(crate) type Encoder =
    Box<dyn Fn([Option<&[u8]>; 2]) -> Result<[Option<Vec<u8>>; 2], Failure> + Send + Sync>;

/// Runs conversions on a thread with enough stack, and waits for it.
pub(crate) fn with_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, Failure> {
    thread::scope(|scope| {
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work);
        let thread =
            thread.map_err(|error| Failure::new(Exit::Machine, format!("a thread: {error}")))?;
        Ok(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}
