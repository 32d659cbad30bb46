//! What operators do to a cluster through Kafka's protocol, and the rules for what they type.
//!
//! The command line and the console both call it, so they accept the same input and send the same requests. They
//! only differ in how they ask and what they print. All but [`versions`] work on any [`client::Cluster`].

pub mod acls;
pub mod amounts;
pub mod configs;
pub mod deletions;
pub mod groups;
pub mod moment;
pub mod names;
pub mod offsets;
pub mod quotas;
pub mod rates;
pub mod replicas;
pub mod reset;
pub mod settings;
pub mod share_groups;
mod streams_groups;
pub mod topics;
pub mod transactions;
pub mod untimed;
pub mod users;
pub mod versions;

/// The result for the one item of a request.
fn only<T>(what: &str, results: Vec<T>) -> Result<T, client::Error> {
    results.into_iter().next().ok_or_else(|| client::Error::Missing(what.to_owned()))
}

/// Works on several items at once, until one fails. A session reuses its connections if items for
/// the same broker follow each other.
pub async fn concurrently<T, E>(
    at_once: usize,
    items: impl IntoIterator<Item = T>,
    work: impl AsyncFn(T) -> Result<(), E>,
) -> Result<(), E> {
    let items = std::cell::RefCell::new(Some(items.into_iter()));
    let next = || items.borrow_mut().as_mut()?.next();
    let worker = async |_| {
        while let Some(item) = next() {
            work(item).await.inspect_err(|_| _ = items.take())?;
        }
        Ok(())
    };
    rt::join_all((0..at_once).map(worker)).await.into_iter().collect()
}
