//! Client connections: accepts and limits them, and passes their requests to the handlers in `api`.

mod cluster_status;
pub(crate) mod dispatch;
pub mod http;
mod leader_requests;
mod leaving;
pub mod limits;
pub mod listener;
mod member_requests;
pub mod orders;
mod parameters;
pub mod users;
pub mod waiting;
