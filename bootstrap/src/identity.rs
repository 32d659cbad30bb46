//! The identity of this node: a small file in the data directory, durable before anything else is
//! written.
//!
//! `node` is text, so that an operator can read it:
//!
//! ```text
//! chronik-node 1
//! node_id = 1
//! node_uuid = 6f9619ff-8b86-4d01-b42d-00cf4fc964ff
//! cluster_id = 2b1c…            the same UUID that clients see in base64url
//! founded = true                set once the metadata group is durable
//! metadata_replica = 65536       only if the node has joined a cluster that existed already
//! format_level = 1              only from level 1 on
//! crc32c = 9d3a0b17             of everything above this line
//! ```
//! With a format level the first line is `chronik-node 2`, so that release 26be897 refuses the directory.

use std::io;

use rt::{Dir, Shard};
use shards::metadata::FORMAT_LEVEL;
use thiserror::Error;
use uuid::Uuid;
use wal::layout::WAL_DIRECTORY;
use wal::ReplicaId;

use crate::formation_driver;

/// Name of the file within the data directory.
pub const FILE: &str = "node";
const FIRST_LINE: &str = "chronik-node 1";
const FIRST_LINE_WITH_LEVEL: &str = "chronik-node 2";
const FIRST_WORD: &str = "chronik-node ";
const REPLICA: &str = "metadata_replica";
const LEVEL: &str = "format_level";

/// The identity of a node, which is known without any log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub node_id: i32,
    pub node_uuid: Uuid,
    pub cluster_id: Uuid,
    /// The metadata group is durable. If the log does not contain it later, the log is corrupt.
    pub founded: bool,
    /// The replica of `__meta` with which the cluster has admitted this node; none for an initial member.
    pub metadata_replica: Option<ReplicaId>,
    /// The cluster has reached this format level, or a higher one.
    pub format_level: u16,
}

/// Why the data directory cannot be used by this node.
#[derive(Debug, Error)]
pub enum IdentityError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error(
        "the file `{FILE}` of the data directory is damaged ({0}); restore it from a backup of the \
         same node, or move the data directory away to start as a new node"
    )]
    Corrupt(&'static str),
    #[error(
        "the data directory was written by a newer version of Chronik (its format is `{0}`); start \
         that version, or a newer one"
    )]
    Newer(String),
    #[error(
        "the data directory has logs but no file `{FILE}`, which names their node; restore it from a \
         backup of the same node, or move the data directory away to start as a new node"
    )]
    Missing,
    #[error(
        "the files `{FILE}` and `layout` of the data directory belong to different nodes: parts of \
         two directories were mixed; restore the directory from a backup of one node"
    )]
    Mixed,
    #[error(
        "the data directory belongs to node {found}, and this node is configured as {configured}; \
         start it with --node-id {found}, or with another data directory"
    )]
    OtherNode { found: i32, configured: i32 },
}

impl Identity {
    /// Reads the identity in the directory, or creates a new one and makes it durable. `node_uuid` is
    /// that of the directory's layout.
    pub async fn load_or_create(
        shard: &Shard,
        data: &Dir,
        node_id: i32,
        node_uuid: Uuid,
    ) -> Result<Identity, IdentityError> {
        if let Some(mut identity) = Identity::load_for(data, node_id, node_uuid).await? {
            if std::mem::replace(&mut identity.node_id, node_id) != node_id {
                identity.store(data).await?;
            }
            return Ok(identity);
        }
        let (cluster_id, metadata_replica) = (random_uuid(shard), None);
        let identity = Identity {
            node_id,
            node_uuid,
            cluster_id,
            founded: false,
            metadata_replica,
            format_level: 0,
        };
        identity.store(data).await?;
        Ok(identity)
    }

    /// As [`Identity::load`], but fails unless this node may use the directory.
    pub(crate) async fn load_for(
        data: &Dir,
        node_id: i32,
        node_uuid: Uuid,
    ) -> Result<Option<Identity>, IdentityError> {
        let Some(identity) = Identity::load(data).await? else {
            return if has_logs(data).await? { Err(IdentityError::Missing) } else { Ok(None) };
        };
        if identity.node_uuid != node_uuid {
            return Err(IdentityError::Mixed);
        }
        // Until it has voted, or belongs to a cluster, its id can be corrected.
        let is_known = identity.founded || identity.metadata_replica.is_some();
        if identity.node_id != node_id && (is_known || data.exists(formation_driver::FILE).await?) {
            return Err(IdentityError::OtherNode { found: identity.node_id, configured: node_id });
        }
        Ok(Some(identity))
    }

    /// The identity that the directory holds, if it has one.
    pub async fn load(data: &Dir) -> Result<Option<Identity>, IdentityError> {
        match data.exists(FILE).await? {
            true => Identity::parse(&data.read(FILE).await?).map(Some),
            false => Ok(None),
        }
    }

    /// The node id in the contents of the file, unless they are corrupt.
    pub fn node_id_in(bytes: &[u8]) -> Option<i32> {
        Identity::parse(bytes).ok().map(|identity| identity.node_id)
    }

    /// Replaces the file; durable when this returns.
    pub(crate) async fn store(&self, data: &Dir) -> Result<(), IdentityError> {
        data.replace(FILE, self.text().as_bytes()).await?;
        Ok(())
    }

    fn text(&self) -> String {
        let first = if self.format_level == 0 { FIRST_LINE } else { FIRST_LINE_WITH_LEVEL };
        let mut body = format!(
            "{first}\nnode_id = {}\nnode_uuid = {}\ncluster_id = {}\nfounded = {}\n",
            self.node_id, self.node_uuid, self.cluster_id, self.founded
        );
        if let Some(replica) = self.metadata_replica {
            body += &format!("{REPLICA} = {replica}\n");
        }
        if self.format_level > 0 {
            body += &format!("{LEVEL} = {}\n", self.format_level);
        }
        let crc = crc32c::crc32c(body.as_bytes());
        format!("{body}crc32c = {crc:08x}\n")
    }

    fn parse(bytes: &[u8]) -> Result<Identity, IdentityError> {
        let corrupt = IdentityError::Corrupt;
        let text = std::str::from_utf8(bytes).map_err(|_| corrupt("it is not text"))?;
        let first = text.lines().next().unwrap_or_default();
        if first != FIRST_LINE && first != FIRST_LINE_WITH_LEVEL {
            return Err(match first.strip_prefix(FIRST_WORD) {
                Some(version) => IdentityError::Newer(version.to_owned()),
                None => corrupt("its first line is unknown"),
            });
        }
        let end = text.find("crc32c = ").ok_or(corrupt("its checksum is missing"))?;
        let (body, checksum) = text.split_at(end);
        let stored = checksum.trim_end().strip_prefix("crc32c = ").unwrap_or_default();
        if stored != format!("{:08x}", crc32c::crc32c(body.as_bytes())) {
            return Err(corrupt("its checksum is wrong"));
        }
        let field = |name: &str| {
            let mut lines = body.lines();
            let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(" = "));
            value.ok_or(corrupt("a field is missing"))
        };
        let uuid =
            |name: &str| Uuid::parse_str(field(name)?).map_err(|_| corrupt("a UUID is malformed"));
        let replica = field(REPLICA).ok().map(str::parse).transpose();
        let replica = replica.map_err(|_| corrupt("the id of a replica is no number"))?;
        let level = if first == FIRST_LINE { "0" } else { field(LEVEL)? };
        let format_level = level.parse().map_err(|_| corrupt("the format level is no number"))?;
        if format_level > FORMAT_LEVEL {
            return Err(IdentityError::Newer(format!("level {format_level}")));
        }
        Ok(Identity {
            format_level,
            node_id: field("node_id")?.parse().map_err(|_| corrupt("node_id is no number"))?,
            node_uuid: uuid("node_uuid")?,
            cluster_id: uuid("cluster_id")?,
            founded: field("founded")? == "true",
            metadata_replica: replica.map(ReplicaId),
        })
    }
}

/// Whether the directory has anything that a node writes only after its identity. A new node would
/// delete the segments, because its metadata lacks their topics.
async fn has_logs(data: &Dir) -> io::Result<bool> {
    for name in [WAL_DIRECTORY, shards::storage::DIRECTORY, shards::shard::controller::DIRECTORY] {
        if data.exists(name).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A random UUID whose text form does not start with `-`, which tools would take for an option.
pub(crate) fn random_uuid(shard: &Shard) -> Uuid {
    loop {
        let uuid = uuid::Builder::from_random_bytes(shard.entropy()).into_uuid();
        if uuid.as_bytes()[0] >> 2 != 62 {
            return uuid;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity {
            node_id: 3,
            node_uuid: Uuid::from_u128(0x1111),
            cluster_id: Uuid::from_u128(0x2222),
            founded: true,
            metadata_replica: None,
            format_level: 0,
        }
    }

    #[test]
    fn the_text_is_read_back() {
        let late = Identity { metadata_replica: Some(ReplicaId(1 << 16)), ..identity() };
        for identity in [identity(), late] {
            assert_eq!(Identity::parse(identity.text().as_bytes()).unwrap(), identity);
        }
    }

    #[test]
    fn every_flipped_byte_is_noticed() {
        let text = identity().text().into_bytes();
        // The line end behind the checksum carries nothing.
        for at in 0..text.len() - 1 {
            let mut bytes = text.clone();
            bytes[at] ^= 1;
            assert!(Identity::parse(&bytes).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_newer_format_is_named() {
        let error = Identity::parse(b"chronik-node 3\n").unwrap_err();
        assert!(matches!(error, IdentityError::Newer(version) if version == "3"));
    }

    #[test]
    fn an_identity_is_made_once_and_belongs_to_its_node() {
        rt::sim::run(7, |shard| async move {
            let data = shard.create_dir("/data").await.unwrap();
            let uuid = Uuid::from_u128(7);
            let made = Identity::load_or_create(&shard, &data, 1, uuid).await.unwrap();
            let read = Identity::load_or_create(&shard, &data, 1, uuid).await.unwrap();
            assert_eq!(made, read);
            let mixed = Identity::load_or_create(&shard, &data, 1, Uuid::nil()).await.unwrap_err();
            assert!(matches!(mixed, IdentityError::Mixed));
            let corrected = Identity::load_or_create(&shard, &data, 2, uuid).await.unwrap();
            assert_eq!(corrected, Identity { node_id: 2, ..made });
            Identity { founded: true, ..corrected }.store(&data).await.unwrap();
            let other = Identity::load_or_create(&shard, &data, 1, uuid).await.unwrap_err();
            assert!(matches!(other, IdentityError::OtherNode { found: 2, configured: 1 }));
        });
    }

    /// A new cluster beside old logs: clients would be told another cluster id, and the metadata
    /// group would be formed twice.
    #[test]
    fn logs_without_an_identity_are_nobodys() {
        rt::sim::run(8, |shard| async move {
            let data = shard.create_dir("/data").await.unwrap();
            data.create_subdir(WAL_DIRECTORY).await.unwrap();
            let made = Identity::load_or_create(&shard, &data, 1, Uuid::nil()).await;
            assert!(matches!(made.unwrap_err(), IdentityError::Missing));
            assert!(!data.exists(FILE).await.unwrap());
        });
    }

    #[test]
    fn a_format_level_is_read_back_unless_it_is_too_high() {
        let at = |format_level| Identity { format_level, ..identity() };
        assert!(at(1).text().starts_with("chronik-node 2\n"));
        assert_eq!(Identity::parse(at(1).text().as_bytes()).unwrap(), at(1));
        let newer = Identity::parse(at(FORMAT_LEVEL + 1).text().as_bytes());
        assert!(matches!(newer, Err(IdentityError::Newer(_))));
    }
}
