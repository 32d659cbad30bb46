//! What a start falls back to when a choice that the broker has made for the operator does not work.
//!
//! A default must never keep a node from starting that could start without it. These failures happen
//! before the node serves or changes its data, so it can try again. An explicit setting is never
//! replaced. Runs on the main thread, while no shard of the broker runs.

use std::time::Duration;

use bootstrap::{FormationError, StartError};
use rt::preflight::{Finding, Severity};
use rt::uring::LaunchError;
use wal::layout::{Layout, LayoutError};

use crate::cli::client::connect::on_shard;
use crate::config::{another_node_id, Config, Sizing};
use crate::failure::{Exit, Failure};
use crate::host::backend::Backend;

/// io_uring releases a socket a moment after it is closed.
const SOCKET_PAUSE: Duration = Duration::from_millis(300);

/// The choices with which the shards are started.
pub(crate) struct Attempt {
    pub config: Config,
    pub sizing: Sizing,
    pub backend: Backend,
}

/// Why the shards have not started, or have ended.
pub(crate) enum Setback {
    /// No shard has run.
    Launch(LaunchError),
    /// The logs could not be moved to another number of shards. The old ones are unchanged.
    Move(Failure),
    /// Another node has the id that this one has tried.
    IdInUse,
    Final(Failure),
}

impl Setback {
    /// `failure` is what the operator is told about `error`.
    pub(crate) fn of_start(error: &StartError, failure: Failure) -> Setback {
        match error {
            StartError::Layout(LayoutError::Lost { .. } | LayoutError::Wal { .. }) => {
                Setback::Move(failure)
            }
            StartError::Layout(_) if error.is_no_space() => Setback::Move(failure),
            StartError::Formation(FormationError::IdInUse(_)) => Setback::IdInUse,
            _ => Setback::Final(failure),
        }
    }
}

impl Attempt {
    /// Changes the choice that has caused the setback, or gives up. Only the id changes more than once.
    pub(crate) fn retreat(&mut self, setback: Setback) -> Result<(), Failure> {
        match setback {
            Setback::Launch(error) if self.backend == Backend::Available => {
                let obstacle = Finding {
                    what: "io_uring",
                    severity: Severity::Warning,
                    detail: format!("not every shard gets an io_uring ({error})"),
                    hint: "raise the limit of locked memory (`ulimit -l`), or use fewer shards"
                        .into(),
                };
                self.backend = Backend::Unavailable(obstacle);
                Ok(())
            }
            Setback::Launch(error) => Err(Failure::new(Exit::Machine, error.to_string())
                .hint("`chronik-server doctor` shows what to change on this machine")),
            Setback::IdInUse => {
                let taken = self.config.node_id;
                self.config.node_id = another_node_id(taken);
                tracing::info!(
                    "another node has the id {taken}: this one tries {}",
                    self.config.node_id
                );
                std::thread::sleep(SOCKET_PAUSE);
                Ok(())
            }
            Setback::Move(failure) if self.sizing.follows_quota => self.keep_shards(failure),
            Setback::Move(failure) | Setback::Final(failure) => Err(failure),
        }
    }

    /// Takes the number of shards from the data directory.
    fn keep_shards(&mut self, failure: Failure) -> Result<(), Failure> {
        let directory = self.config.broker.data_dir.clone();
        let stored = on_shard(move |shard| async move {
            let Ok(data) = shard.open_dir(&directory).await else { return Ok(None) };
            Ok(Layout::load(&data).await.ok().flatten().map(|layout| layout.shards))
        })?;
        let wanted = std::mem::replace(&mut self.config.shards, stored);
        let Some(shards) = stored.filter(|_| stored != wanted) else { return Err(failure) };
        tracing::warn!(
            "the node keeps its {shards} shards, and tries to follow the host's limits again at its next \
             start; with another number {}",
            failure.message
        );
        self.sizing.follows_quota = false;
        self.sizing.shards.text = "as before: the logs could not be moved".to_owned();
        Ok(())
    }
}
