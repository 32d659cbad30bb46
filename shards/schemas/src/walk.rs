//! What the walks through records share: their budget, and reading bytes.
//!
//! Errors are boxed and built out of line, so that a valid record passes only small results around.

use std::fmt::Display;

use prost_reflect::prost::encoding::decode_varint;

use crate::limits::{check_depth, DEPTH_MAX};
use crate::DataError;

pub(crate) type Walked<T = ()> = Result<T, Box<DataError>>;

/// The steps between two yields.
const SLICE_STEPS: usize = 1 << 15;
/// The validation of a JSON record pauses after about this many steps.
pub(crate) const PAUSE_STEPS: usize = 1 << 15;
/// The limit for one record. Usual ones take at most a few steps for each byte.
const RECORD_STEPS: usize = 64_000_000;
const RECORD_BYTE_STEPS: usize = 256;

/// The work that checks may still do. A step takes a few nanoseconds, as one value of an Avro or
/// Protobuf record does.
#[derive(Debug)]
pub struct Budget {
    /// `None` once it has been exceeded.
    left: Option<usize>,
    /// The thread yields when fewer steps are left.
    yield_at: usize,
}

impl Budget {
    #[inline]
    pub fn new(steps: usize) -> Budget {
        Budget { left: Some(steps), yield_at: 0 }
    }

    /// All that one key or value of this size may take.
    #[inline]
    pub fn of_record(size_bytes: usize) -> Budget {
        Budget::new(RECORD_STEPS + RECORD_BYTE_STEPS * size_bytes)
    }

    /// For a plain thread, which then yields its CPU several times in a millisecond. Otherwise it
    /// would keep the kernel's workers from completing writes until the next tick.
    #[inline]
    pub fn yielding(self) -> Budget {
        Budget { yield_at: self.left().saturating_sub(SLICE_STEPS), ..self }
    }

    #[inline]
    pub fn left(&self) -> usize {
        self.left.unwrap_or(0)
    }

    /// Whether something has needed more steps than were left.
    #[inline]
    pub fn is_spent(&self) -> bool {
        self.left.is_none()
    }

    /// Returns whether the steps were left.
    #[inline]
    pub(crate) fn take(&mut self, steps: usize) -> bool {
        if self.left() < self.yield_at {
            self.yield_at = self.left().saturating_sub(SLICE_STEPS);
            std::thread::yield_now();
        }
        self.left = self.left.and_then(|left| left.checked_sub(steps));
        self.left.is_some()
    }

    #[inline]
    pub(crate) fn spend(&mut self, steps: usize) -> Walked {
        match self.take(steps) {
            true => Ok(()),
            false => Err(too_much_work()),
        }
    }
}

#[inline(always)]
pub(crate) fn varint(rest: &mut &[u8]) -> Walked<u64> {
    match *rest {
        [only @ ..0x80, after @ ..] => {
            *rest = after;
            Ok(u64::from(*only))
        }
        [] => Err(ended()),
        _ => decode_varint(rest).map_err(|_| invalid("a number is malformed or cut off")),
    }
}

#[inline(always)]
pub(crate) fn take<'a>(rest: &mut &'a [u8], count: u64) -> Walked<&'a [u8]> {
    let split = usize::try_from(count).ok().and_then(|count| rest.split_at_checked(count));
    let (taken, after) = split.ok_or_else(ended)?;
    *rest = after;
    Ok(taken)
}

#[inline(always)]
pub(crate) fn text(bytes: &[u8]) -> Walked {
    match bytes.is_ascii() || str::from_utf8(bytes).is_ok() {
        true => Ok(()),
        false => Err(invalid("the string is not UTF-8")),
    }
}

#[inline(always)]
pub(crate) fn nest(depth: usize) -> Walked {
    match depth <= DEPTH_MAX {
        true => Ok(()),
        false => check_depth(depth).map_err(|exceeded| Box::new(exceeded.into())),
    }
}

#[cold]
#[inline(never)]
pub(crate) fn invalid(reason: impl Display) -> Box<DataError> {
    Box::new(DataError::invalid(reason))
}

/// Prepends the enclosing field or position to the error's path.
#[cold]
#[inline(never)]
pub(crate) fn within(mut error: Box<DataError>, parent: impl Display) -> Box<DataError> {
    *error = error.within(parent);
    error
}

#[cold]
fn ended() -> Box<DataError> {
    invalid("the record ends before this value does")
}

#[cold]
fn too_much_work() -> Box<DataError> {
    Box::new(DataError::TooLarge("the limit of work is exceeded".to_owned()))
}
