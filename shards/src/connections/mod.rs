//! Client connections: accepts and limits them, and passes their requests to the handlers in `api`.

pub(crate) mod dispatch;
mod http_port;
mod initial_user;
pub(crate) mod keys;
pub mod limits;
pub mod listener;
mod login_turns;
mod metrics_port;
mod reason;
mod refusal_log;
pub mod users;
pub mod waiting;

pub use crate::http::{self, operator_requests};
pub use dispatch::respond;
