//! Shows that the owner of a prefix is running while it writes no restore points, for example during a long upload.
//!
//! A heartbeat is an object with a new name, which replaces the earlier ones. It holds no data. Its name begins with the
//! time, only so that a slow heartbeat does not delete its successor.

use std::time::Duration;

use bytes::Bytes;

use crate::{Error, Store};

const DIRECTORY: &str = "heartbeats";
const LIST_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn write(store: &Store) -> Result<(), Error> {
    let name = format!("{:016x}{:016x}", store.shard().wall_ms(), store.shard().random());
    let key = |name: &String| format!("{DIRECTORY}/{name}");
    // Before the listing, which the delete markers of earlier heartbeats can make slow.
    store.create(&key(&name), vec![Bytes::from_static(b"alive")]).await?;
    let earlier = read(store).await?;
    store.delete(&Vec::from_iter(earlier.iter().filter(|it| **it < name).map(key))).await
}

/// The result changes with each heartbeat.
pub async fn read(store: &Store) -> Result<Vec<String>, Error> {
    let mut names = store.list(DIRECTORY, "", LIST_TIMEOUT).await?;
    names.sort();
    Ok(names)
}
