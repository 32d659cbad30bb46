//! A forced formation: one node goes on alone with what it has, after the others are lost for good.
//!
//! For a stopped node, whose data directory the caller has locked. The caller also has to make sure that no other
//! node runs, and that an operator wants this.

use formation::Address;
use rt::{Dir, Shard};
use shards::config::PeerOptions;
use shards::metadata::NodeId;
use shards::repair::{NodeInspection, RepairError, Site};
use thiserror::Error;
use wal::directories::Directories;
use wal::WalOptions;

use crate::formation_driver::{self, FormationError};
use crate::identity::{random_uuid, Identity, IdentityError};

/// Why a node cannot go on alone.
#[derive(Debug, Error)]
pub enum AloneError {
    #[error(
        "this data directory belongs to no cluster: `bootstrap` founds one with this node alone"
    )]
    NoCluster,
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Formation(#[from] FormationError),
    #[error(transparent)]
    Repair(#[from] RepairError),
    #[error("data directory: {0}")]
    Directory(#[from] std::io::Error),
}

/// What a forced formation would work on.
pub struct Remains {
    site: Site,
    stored: formation::Stored,
    pub inspection: NodeInspection,
}

impl Remains {
    /// Reads the directory of a stopped node, and changes nothing.
    pub async fn read(shard: &Shard, directories: &Directories) -> Result<Remains, AloneError> {
        let data = directories.first();
        let identity = Identity::load(data).await?.ok_or(AloneError::NoCluster)?;
        let stored = formation_driver::stored(data).await?.ok_or(AloneError::NoCluster)?;
        let site = Site::open(shard, directories.clone(), NodeId(identity.node_id)).await?;
        let site = site.ok_or(AloneError::NoCluster)?;
        let inspection = site.inspect_alone()?;
        Ok(Remains { site, stored, inspection })
    }

    /// Leaves only this node in the cluster; the next start finds it so. `own` is this node as others reach it,
    /// `log_options` gives the options of each log for a number of shards.
    pub async fn stand_alone(
        &self,
        shard: &Shard,
        data: &Dir,
        own: &PeerOptions,
        log_options: impl Fn(u16) -> WalOptions,
    ) -> Result<(), AloneError> {
        let PeerOptions { host, kafka_port, raft_port, .. } = own.clone();
        let address = Address { host, kafka_port, raft_port };
        // From now on the other nodes are refused. Until the logs say the same, this one waits for them in vain.
        let stored = self.stored.alone(random_uuid(shard), address).ok_or(AloneError::NoCluster)?;
        data.replace(formation_driver::FILE, &stored.encode()).await?;
        let options = log_options(self.site.shards());
        Ok(self.site.stand_alone(&self.inspection, options).await?)
    }
}
