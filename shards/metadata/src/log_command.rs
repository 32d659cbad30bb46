//! Every command that the log of `__meta` can hold. Plain values, any shard.
//!
//! A new command takes the next kind and a new format level (CONTRIBUTING.md). All code that reads
//! the log decodes [`LogCommand`]. `command.rs` has the encoding of an entry.

use bytes::Bytes;
use wal::Fields;

use super::balancing::BalanceStep;
use super::codec::{DecodeError, Writer};
use super::command::{Command, Outcome, COMMAND_VERSION};
use super::error::MetaError;
use super::level::{BALANCING_LEVEL, POLICY_LEVEL, SAFE_DEFAULTS_LEVEL, STOPS_LEVEL};
use super::policy::PolicyStep;
use super::retention::RetentionStep;
use super::state::State;
use super::stops::StopStep;

/// The kind of [`LogCommand::Stop`].
const STOP: u8 = 27;
/// The kind of [`LogCommand::Balance`].
const BALANCE: u8 = 28;
/// The kind of [`LogCommand::Policy`].
const POLICY: u8 = 29;
/// The kind of [`LogCommand::Retention`].
const RETENTION: u8 = 30;

/// One change of the metadata. Its proposer has chosen every id and time in it.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogCommand {
    /// The commands that have the kinds 1 to 26, and 31.
    Base(Command),
    Stop(StopStep),
    Balance(BalanceStep),
    Policy(PolicyStep),
    Retention(RetentionStep),
}

impl LogCommand {
    /// The level from which on every node knows this command, and applies it in the same way.
    pub fn format_level(&self) -> u16 {
        match self {
            LogCommand::Base(command) => command.format_level(),
            LogCommand::Stop(_) => STOPS_LEVEL,
            LogCommand::Balance(BalanceStep::Confirm { .. }) => SAFE_DEFAULTS_LEVEL,
            LogCommand::Balance(_) => BALANCING_LEVEL,
            LogCommand::Policy(PolicyStep::Protect(_)) => SAFE_DEFAULTS_LEVEL,
            LogCommand::Policy(_) => POLICY_LEVEL,
            LogCommand::Retention(_) => SAFE_DEFAULTS_LEVEL,
        }
    }

    /// Encodes a Raft entry's payload. Every replica applies the command with the time `now_ms`.
    pub fn encode(&self, now_ms: i64) -> Bytes {
        match self {
            LogCommand::Base(command) => command.encode(now_ms),
            LogCommand::Stop(step) => encode_entry(STOP, now_ms, |body| step.write(body)),
            LogCommand::Balance(step) => encode_entry(BALANCE, now_ms, |body| step.write(body)),
            LogCommand::Policy(step) => encode_entry(POLICY, now_ms, |body| step.write(body)),
            LogCommand::Retention(step) => encode_entry(RETENTION, now_ms, |body| step.write(body)),
        }
    }

    /// Decodes an entry's payload into its time and command. Trailing bytes are an error.
    pub fn decode(bytes: &[u8]) -> Result<(i64, LogCommand), DecodeError> {
        decode_entry(bytes, |kind, body| match kind {
            STOP => StopStep::read(body).map(LogCommand::Stop),
            BALANCE => BalanceStep::read(body).map(LogCommand::Balance),
            POLICY => PolicyStep::read(body).map(LogCommand::Policy),
            RETENTION => RetentionStep::read(body).map(LogCommand::Retention),
            base => Command::decode_body(base, body).map(LogCommand::Base),
        })
    }

    /// Applies a committed command with the time in its entry.
    pub fn apply(self, state: &mut State, now_ms: i64) -> Result<Outcome, MetaError> {
        match self {
            LogCommand::Base(command) => state.apply(command, now_ms),
            LogCommand::Stop(step) => Ok(state.take_stop_step(step)),
            LogCommand::Balance(step) => Ok(state.take_balance_step(step, now_ms)),
            LogCommand::Policy(step) => Ok(state.take_policy_step(step)),
            LogCommand::Retention(step) => Ok(state.take_retention_step(&step)),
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
