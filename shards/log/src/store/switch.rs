//! The directories of a move between data directories, and the renames that complete it after any crash.
//!
//! Each step is durable before the next one. `P` is the partition's directory within its topic's.
//!
//! | step | source | target | after a crash |
//! |---|---|---|---|
//! | copy | `P` | `P.future` | the copy begins again |
//! | commit | `P.old` | `P.future` | the next lookup of `P` promotes the copy |
//! | promote | `P.old` | `P` | `P.old` is removed |
//!
//! A move first removes what earlier ones have left. So `P.old` beside `P.future` proves that the
//! copy was complete. Belongs to one shard.

use std::io;

use rt::Dir;

use crate::store::disks::{Disks, Home};
use crate::store::files::existing;
use crate::types::PartitionIdentity;

const FUTURE: &str = ".future";
const OLD: &str = ".old";

impl Disks {
    /// Makes an empty future directory with a durable name, and returns the replica's directory in it.
    pub(crate) async fn make_future(
        &self,
        identity: &PartitionIdentity,
        disk: usize,
    ) -> io::Result<Dir> {
        self.remove_move_leftovers(identity).await?;
        self.moved.borrow_mut().insert((identity.topic, identity.partition));
        let topic = self.make_topic(identity, disk).await?;
        // A crash can bring back the directory of an earlier replica. The rename replaces an empty one.
        if let Some(other) = existing(topic.open_subdir(&identity.partition_directory()).await)?
            && !other.list().await?.is_empty()
        {
            let what = format!("{} has the files of an earlier replica", other.path().display());
            return Err(io::Error::other(what));
        }
        let future = topic.make_subdir(&name(identity, FUTURE)).await?;
        future.make_subdir(&identity.replica_directory()).await
    }

    /// The target of a move that is not committed.
    pub(crate) async fn future_disk(
        &self,
        identity: &PartitionIdentity,
    ) -> io::Result<Option<usize>> {
        self.find(identity).await?;
        Ok(self.having(identity, FUTURE).await?.first().map(|(disk, _)| *disk))
    }

    /// Makes the complete future directory the partition's, and returns the replica's directory in it. After
    /// the outer error nothing has changed. After the inner one, it is unknown where the partition is.
    pub(crate) async fn switch(
        &self,
        identity: &PartitionIdentity,
        from: &Home,
    ) -> io::Result<io::Result<Dir>> {
        let partition = identity.partition_directory();
        if let Err(error) = from.topic.rename(&partition, &name(identity, OLD)).await {
            let is_unchanged = from.topic.exists(&partition).await.unwrap_or(false);
            return if is_unchanged { Err(error) } else { Ok(Err(error)) };
        }
        let promote = async {
            self.promote(identity, true).await?;
            let home = self.find(identity).await?.ok_or(io::ErrorKind::NotFound)?;
            home.partition.open_subdir(&identity.replica_directory()).await
        };
        Ok(promote.await)
    }

    /// Completes a committed move, if there is one. Only the mover completes one of this process:
    /// another task might have seen the source of one move and the unfinished copy of the next.
    pub(crate) async fn promote(
        &self,
        identity: &PartitionIdentity,
        is_mover: bool,
    ) -> io::Result<()> {
        let Some((_, source)) = self.having(identity, OLD).await?.pop() else { return Ok(()) };
        let Some((_, target)) = self.having(identity, FUTURE).await?.pop() else { return Ok(()) };
        source.sync().await?;
        if !is_mover && self.moved.borrow().contains(&(identity.topic, identity.partition)) {
            return Ok(());
        }
        // Another task may do the same.
        existing(target.rename(&name(identity, FUTURE), &identity.partition_directory()).await)?;
        target.sync().await
    }

    /// Removes an unfinished copy, and the source of a finished one.
    pub(crate) async fn remove_move_leftovers(
        &self,
        identity: &PartitionIdentity,
    ) -> io::Result<()> {
        if self.count() == 1 {
            return Ok(());
        }
        let home = self.find(identity).await?;
        for suffix in [OLD, FUTURE] {
            for (_, topic) in self.having(identity, suffix).await? {
                match &home {
                    // A process that was killed may not have synced the promotion.
                    Some(home) => home.topic.sync().await?,
                    None if suffix == OLD => {
                        let path = topic.path().join(name(identity, OLD));
                        let what =
                            format!("{} is the only copy; remove its suffix", path.display());
                        return Err(io::Error::other(what));
                    }
                    None => {}
                }
                existing(topic.remove_subdir_all(&name(identity, suffix)).await)?;
                topic.sync().await?;
            }
        }
        Ok(())
    }

    /// The disks and topic directories that have a directory of the partition with this suffix.
    async fn having(
        &self,
        identity: &PartitionIdentity,
        suffix: &str,
    ) -> io::Result<Vec<(usize, Dir)>> {
        let mut found = Vec::new();
        for disk in 0..self.count() {
            let Some(topic) = existing(self.topic(identity, disk).await)? else { continue };
            if existing(topic.exists(&name(identity, suffix)).await)? == Some(true) {
                found.push((disk, topic));
            }
        }
        Ok(found)
    }
}

fn name(identity: &PartitionIdentity, suffix: &str) -> String {
    identity.partition_directory() + suffix
}
