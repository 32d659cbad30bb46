//! Every command that the log of `__meta` can hold. Plain values, any shard.
//!
//! Programs match on all variants of [`Command`], so that type never grows. A new command is a
//! variant of [`LogCommand`], with the next kind and a new format level (CONTRIBUTING.md). All code
//! that reads the log decodes this type. `command.rs` has the encoding of an entry.

use bytes::Bytes;
use wal::Fields;

use super::codec::{DecodeError, Writer};
use super::command::{Command, Outcome, COMMAND_VERSION};
use super::error::MetaError;
use super::state::State;

/// One change of the metadata. Its proposer has chosen every id and time in it.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogCommand {
    /// The commands up to format level 9, which have the kinds 1 to 26.
    Base(Command),
    /// Shows what a new command needs.
    #[cfg(test)]
    SkipProducerIds { count: u32 },
}

impl LogCommand {
    /// The level from which on every node knows this command, and applies it in the same way.
    pub fn format_level(&self) -> u16 {
        match self {
            LogCommand::Base(command) => command.format_level(),
            #[cfg(test)]
            LogCommand::SkipProducerIds { .. } => crate::FORMAT_LEVEL + 1,
        }
    }

    /// Encodes a Raft entry's payload. Every replica applies the command with the time `now_ms`.
    pub fn encode(&self, now_ms: i64) -> Bytes {
        match self {
            LogCommand::Base(command) => command.encode(now_ms),
            #[cfg(test)]
            LogCommand::SkipProducerIds { count } => {
                encode_entry(u8::MAX, now_ms, |body| body.u32(*count))
            }
        }
    }

    /// Decodes an entry's payload into its time and command. Trailing bytes are an error.
    pub fn decode(bytes: &[u8]) -> Result<(i64, LogCommand), DecodeError> {
        decode_entry(bytes, |kind, body| match kind {
            #[cfg(test)]
            u8::MAX => Ok(LogCommand::SkipProducerIds { count: body.u32()? }),
            base => Command::decode_body(base, body).map(LogCommand::Base),
        })
    }

    /// Applies a committed command with the time in its entry.
    pub fn apply(self, state: &mut State, now_ms: i64) -> Result<Outcome, MetaError> {
        match self {
            LogCommand::Base(command) => state.apply(command, now_ms),
            #[cfg(test)]
            LogCommand::SkipProducerIds { count } => {
                state.next_producer_id += i64::from(count);
                Ok(Outcome::Done)
            }
        }
    }
}

pub(super) fn encode_entry(kind: u8, now_ms: i64, write_body: impl FnOnce(&mut Writer)) -> Bytes {
    let mut entry = Writer::default();
    entry.u8(COMMAND_VERSION);
    entry.u8(kind);
    entry.i64(now_ms);
    write_body(&mut entry);
    entry.finish()
}

pub(super) fn decode_entry<T>(
    bytes: &[u8],
    read_body: impl FnOnce(u8, &mut Fields<'_>) -> Result<T, DecodeError>,
) -> Result<(i64, T), DecodeError> {
    let mut entry = Fields::new(bytes);
    let version = entry.u8()?;
    if version != COMMAND_VERSION {
        return Err(DecodeError::Version {
            what: "metadata command",
            found: version.into(),
            known: COMMAND_VERSION.into(),
        });
    }
    let kind = entry.u8()?;
    let now_ms = entry.i64()?;
    let command = read_body(kind, &mut entry)?;
    entry.end()?;
    Ok((now_ms, command))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FORMAT_LEVEL;

    #[test]
    fn a_new_command_shares_the_log_with_the_released_ones() {
        let raise = Command::SetFormatLevel { level: FORMAT_LEVEL };
        let new = LogCommand::SkipProducerIds { count: 7 };
        let log = [raise.encode(1), new.encode(2)];
        assert_eq!(LogCommand::Base(raise).encode(1), log[0]);
        assert_eq!(LogCommand::decode(&log[1]), Ok((2, new.clone())));

        let mut state = State::new();
        for entry in &log {
            let (now_ms, command) = LogCommand::decode(entry).unwrap();
            assert_eq!(command.apply(&mut state, now_ms), Ok(Outcome::Done));
        }
        assert_eq!((state.image().format_level(), state.next_producer_id), (FORMAT_LEVEL, 7));

        // A program of 0.4.0 gets an error, and no cluster of today's level proposes the command.
        assert!(matches!(Command::decode(&log[1]), Err(DecodeError::Kind { found: u8::MAX, .. })));
        assert!(state.image().require_level(new.format_level(), "it").is_err());
    }
}
