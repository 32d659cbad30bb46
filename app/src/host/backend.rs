//! Chooses between io_uring and epoll, and says why.
//!
//! With `io_backend = epoll` nothing here calls io_uring: some sandboxes kill a process for that.

use rt::preflight::{io_uring_obstacle, Finding};
use rt::IoBackend;

use crate::failure::{Exit, Failure};

/// The backend of the shards, by the reason for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Backend {
    /// `io_backend` names it.
    Configured(IoBackend),
    /// io_uring, because it works here.
    Available,
    /// epoll, because of this obstacle to io_uring.
    Unavailable(Finding),
}

impl Backend {
    /// `wanted` is `io_backend`, with `None` for `auto`. The error is the obstacle to the io_uring
    /// that it demands.
    pub(crate) fn choose(wanted: Option<IoBackend>) -> Result<Backend, Finding> {
        match wanted {
            None => Ok(io_uring_obstacle().map_or(Backend::Available, Backend::Unavailable)),
            Some(IoBackend::Epoll) => Ok(Backend::Configured(IoBackend::Epoll)),
            Some(wanted) => io_uring_obstacle().map_or(Ok(Backend::Configured(wanted)), Err),
        }
    }

    pub(crate) fn kind(&self) -> IoBackend {
        match self {
            Backend::Configured(kind) => *kind,
            Backend::Available => IoBackend::IoUring,
            Backend::Unavailable(_) => IoBackend::Epoll,
        }
    }

    /// The label `reason` of the metric `chronik_io_backend`.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Backend::Configured(_) => "configured",
            Backend::Available => "io_uring_available",
            Backend::Unavailable(_) => "io_uring_unavailable",
        }
    }

    /// Which backend runs, and why.
    pub(crate) fn text(&self) -> String {
        let why = match self {
            Backend::Configured(_) => "io_backend says so",
            Backend::Available => "this machine allows it",
            Backend::Unavailable(obstacle) => &obstacle.detail,
        };
        format!("{}, because {why}", self.kind().name())
    }

    /// How to get io_uring, unless it runs.
    pub(crate) fn way_to_io_uring(&self) -> Option<&str> {
        match self {
            Backend::Configured(IoBackend::Epoll) => Some("set io_backend = auto"),
            Backend::Unavailable(obstacle) => Some(&obstacle.hint),
            _ => None,
        }
    }
}

/// The failure of a start that demands io_uring.
pub(crate) fn refusal(obstacle: &Finding) -> Failure {
    Failure::new(Exit::Machine, format!("io_backend is io_uring, but {}", obstacle.detail))
        .hint(format!("{}; or set io_backend = auto to run on epoll", obstacle.hint))
}
