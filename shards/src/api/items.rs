//! Requests with several items: each is checked by itself, and one command of `__meta` changes all
//! that passed. Runs on the shard of the connection.

use std::time::Duration;

use metadata::{Command, Outcome};
use net::audit::Origin;

use super::admin::Admin;
use super::errors::Refusal;

/// Executes the command of the items that are not refused yet. Those that `__meta` refuses get its
/// reason.
pub(super) async fn submit<'a, A: Admin, T: Clone + 'a>(
    admin: &A,
    origin: Origin,
    planned: impl Iterator<Item = &'a mut Result<T, Refusal>>,
    timeout: Duration,
    command: impl FnOnce(Vec<T>) -> Command,
) {
    let valid: Vec<_> = planned.filter(|item| item.is_ok()).collect();
    let items: Vec<T> = valid.iter().filter_map(|item| item.as_ref().ok()).cloned().collect();
    if items.is_empty() {
        return;
    }
    let outcome = admin.submit(origin, command(items), timeout).await;
    let results: Vec<Result<(), Refusal>> = match outcome {
        Ok(Outcome::Each(results)) => {
            results.into_iter().map(|result| result.map_err(Refusal::from)).collect()
        }
        Ok(_) => return,
        Err(error) => vec![Err(error.into()); valid.len()],
    };
    for (item, result) in valid.into_iter().zip(results) {
        if let Err(refusal) = result {
            *item = Err(refusal);
        }
    }
}
