//! The state of `__meta` as bytes: what a checkpoint stores and a new voter receives. Shard 0.
//!
//! ```text
//! magic "CHRMETA\n" [8] | version u32 | body length u64 | body | crc32c u32 of all before it
//! body (encodings of command.rs):
//!   image version u64, cluster id [16], feature level i16
//!   next group u64, next replica u64, next producer id i64, broker configurations' version u64
//!   first term u64, largest leader epoch u64
//!   list<member{node i32, uuid [16], replica u64}>                                               by node
//!   list<decommissioning node i32>                                          from version 2 on,   by node
//!   list<broker{node i32, uuid [16], list<endpoint>, rack option<str>, registered_ms i64}>       by node
//!   list<topic{id [16], name str, created_ms i64, configs version u64, list<config{str, str}>,
//!        list<partition>}>                                                                       by name
//!        partition: group u64, first term u64, list<replica{id u64, node i32}>, list<first voter u64>,
//!                   option<reassignment{began u64, from list<node i32>, to list<node i32>}>
//!   list<{resource, list<config{str, str}>}>                                                     by resource
//!   list<change>: users, ACLs and quotas (access/codec.rs)                  from version 3 on
//!   format level u16                                                        from version 4 on
//!   list<node i32 that stands by>, list<ruler{group u64, replica u64, term u64}>,
//!   bytes per second of reassignments u64                                   from version 5 on
//!   restore (restore.rs)                                                    in version 6
//!   option<restore>, mark (backup_mark.rs)                                  in version 7
//!   option<restore>, option<mark>, list<{name str, link}>, list<mirror> (links.rs)   from version 8 on
//!   grants and maintenance (stops.rs)                                       from version 9 on
//!   manual topics, cordoned nodes and recent reassignments (balancing.rs)   from version 10 on
//!   strictness and groups of users (policy.rs)                              from version 11 on
//!   defaults for retention (retention.rs)                                   from version 12 on
//!   topics with a provisional placement (provisional.rs)                    from version 13 on
//!   protection (policy.rs)                                                  from version 14 on
//! ```
//! The frame around the body (magic, version, length, checksum) stays as it is in later versions,
//! so that an older release can report the version that it found. The checksum is verified before
//! the version.

use std::sync::Arc;

use bytes::Bytes;
use uuid::Uuid;
use wal::{FieldError, Fields};

use super::access::codec::{read_change, write_change};
use super::backup_mark::BackupMark;
use super::balancing::Balancing;
use super::codec::{read_level, DecodeError, Writer};
use super::command::{
    read_assignment, read_config, read_endpoint, read_member, read_resource, read_topic_id,
    write_assignment, write_endpoint, write_member, write_resource,
};
use super::ids::{GroupId, NodeId, ReplicaId, Term};
use super::image::{Broker, Configs, Image, Partition, Reassignment, Replica, Topic};
use super::links::Links;
use super::policy::{Policy, Protection};
use super::provisional::{read_marks, write_marks};
use super::replica_recovery::ReplicaRecovery;
use super::restore::Restore;
use super::retention::Retention;
use super::state::State;
use super::stops::Stops;
use super::topics::Topics;

/// The newest version that this build writes. It reads this one and all before.
pub(crate) const SNAPSHOT_VERSION: u32 = 14;
/// The first version that says which nodes are being decommissioned.
const HAS_DECOMMISSIONING: u32 = 2;
/// The first version with users, ACLs and quotas. A state without any is written in the version
/// before, which older releases read.
const HAS_ACCESS: u32 = 3;
/// The first version with a format level. It is written at level 1.
const HAS_LEVEL: u32 = 4;
/// The version of format level 2.
const HAS_REPLICA_RECOVERY: u32 = 5;
/// It is written only while a restore is under way.
const HAS_RESTORE: u32 = 6;
/// It is written once there is a backup mark, which needs format level 6.
const HAS_MARK: u32 = 7;
/// It is written while there is a link, which needs format level 8.
const HAS_LINKS: u32 = 8;
/// It is written while a node may stop or is in maintenance, which needs format level 10.
const HAS_STOPS: u32 = 9;
/// It is written while [`Balancing`] holds anything, which also needs format level 10.
const HAS_BALANCING: u32 = 10;
/// It is written while the [`Policy`] holds anything, which needs format level 11.
const HAS_POLICY: u32 = 11;
/// It is written once a member has declared its [`Retention`], which needs format level 13.
const HAS_RETENTION: u32 = 12;
/// It is written while a topic has a provisional placement, which also needs format level 13.
const HAS_PROVISIONAL: u32 = 13;
/// It is written while the cluster has a [`Protection`], which also needs format level 13.
const HAS_PROTECTION: u32 = 14;

const MAGIC: &[u8; 8] = b"CHRMETA\n";

impl State {
    /// Encodes the whole state; equal states give equal bytes.
    pub fn snapshot(&self) -> Bytes {
        let mut body = Writer::default();
        self.encode_body(&mut body);
        let access = self.image.access.as_changes();
        let version = match self.image.format_level {
            _ if self.image.policy.protection != Protection::Open => HAS_PROTECTION,
            _ if !self.image.provisional.is_empty() => HAS_PROVISIONAL,
            _ if *self.image.retention != Retention::default() => HAS_RETENTION,
            _ if *self.image.policy != Policy::default() => HAS_POLICY,
            _ if *self.image.balancing != Balancing::default() => HAS_BALANCING,
            _ if *self.image.stops != Stops::default() => HAS_STOPS,
            _ if !self.image.links.by_name.is_empty() => HAS_LINKS,
            _ if self.backup_mark.is_some() => HAS_MARK,
            _ if self.image.restore.is_some() => HAS_RESTORE,
            0 if access.is_empty() => HAS_DECOMMISSIONING,
            0 => HAS_ACCESS,
            1 => HAS_LEVEL,
            _ => HAS_REPLICA_RECOVERY,
        };
        if version >= HAS_ACCESS {
            body.list(&access, write_change);
        }
        if version >= HAS_LEVEL {
            body.u16(self.image.format_level);
        }
        if version >= HAS_REPLICA_RECOVERY {
            self.image.replica_recovery.write(&mut body);
        }
        if version >= HAS_MARK {
            body.bool(self.image.restore.is_some());
        }
        self.image.restore.iter().for_each(|restore| restore.write(&mut body));
        if version >= HAS_LINKS {
            body.bool(self.backup_mark.is_some());
        }
        self.backup_mark.iter().for_each(|mark| mark.write(&mut body));
        if version >= HAS_LINKS {
            self.image.links.write(&mut body);
        }
        if version >= HAS_STOPS {
            self.image.stops.write(&mut body);
        }
        if version >= HAS_BALANCING {
            self.image.balancing.write(&mut body);
        }
        if version >= HAS_POLICY {
            self.image.policy.write(&mut body);
        }
        if version >= HAS_RETENTION {
            self.image.retention.write(&mut body);
        }
        if version >= HAS_PROVISIONAL {
            write_marks(&mut body, &Vec::from_iter(self.image.provisional.clone()));
        }
        if version >= HAS_PROTECTION {
            body.u8(self.image.policy.protection as u8);
        }
        let body = body.finish();
        let mut w = Writer::default();
        w.raw(MAGIC);
        w.u32(version);
        w.u64(body.len() as u64);
        w.raw(&body);
        w.u32(crc32c::crc32c(w.written()));
        w.finish()
    }

    /// Restores a state. Corrupt data, other formats and newer versions are refused with different
    /// errors.
    pub fn restore(bytes: &[u8]) -> Result<State, DecodeError> {
        let mut r = Fields::new(bytes);
        if r.bytes(MAGIC.len())? != MAGIC {
            return Err(DecodeError::Magic("metadata snapshot"));
        }
        let version = r.u32()?;
        let length = usize::try_from(r.u64()?).map_err(|_| FieldError::Short)?;
        let body = r.bytes(length)?;
        let sealed = &bytes[..bytes.len() - r.remaining()];
        let found = r.u32()?;
        r.end()?;
        let computed = crc32c::crc32c(sealed);
        if found != computed {
            return Err(DecodeError::Checksum { found, computed });
        }
        if !(1..=SNAPSHOT_VERSION).contains(&version) {
            let known = SNAPSHOT_VERSION;
            return Err(DecodeError::Version { what: "metadata snapshot", found: version, known });
        }
        let mut r = Fields::new(body);
        let state = decode_body(&mut r, version)?;
        r.end()?;
        Ok(state)
    }

    fn encode_body(&self, w: &mut Writer) {
        let image = &self.image;
        w.u64(image.version);
        w.uuid(image.cluster_id);
        w.i16(image.feature_level);
        w.u64(self.next_group.0);
        w.u64(self.next_replica.0);
        w.i64(self.next_producer_id);
        w.u64(image.broker_configs_version);
        w.u64(self.first_term.0);
        w.u64(image.epochs_max.0);
        w.list(image.members(), write_member);
        w.list(image.decommissioning(), |w, node| w.i32(node.0));
        w.list(image.brokers(), |w, broker| {
            w.i32(broker.id.0);
            w.uuid(broker.uuid);
            w.list(&broker.endpoints, write_endpoint);
            w.option(broker.rack.as_deref(), Writer::str);
            w.i64(broker.registered_ms);
        });
        w.list(image.topics(), |w, topic| {
            w.uuid(topic.id.0);
            w.str(&topic.name);
            w.i64(topic.created_ms);
            w.u64(topic.configs_version);
            write_configs(w, &topic.configs);
            w.list(&topic.partitions, write_partition);
        });
        w.list(image.configs.iter(), |w, (resource, configs)| {
            write_resource(w, resource);
            write_configs(w, configs);
        });
    }
}

fn write_configs(w: &mut Writer, configs: &Configs) {
    w.list(configs, |w, (name, value)| {
        w.str(name);
        w.str(value);
    });
}

fn write_partition(w: &mut Writer, partition: &Partition) {
    w.u64(partition.group.0);
    w.u64(partition.first_term.0);
    w.list(&partition.replicas, |w, replica| {
        w.u64(replica.id.0);
        w.i32(replica.node.0);
    });
    w.list(&partition.first_voters, |w, id| w.u64(id.0));
    w.option(partition.reassignment.as_ref(), |w, reassignment| {
        w.u64(reassignment.began);
        write_assignment(w, &reassignment.from);
        write_assignment(w, &reassignment.to);
    });
}

fn decode_body(r: &mut Fields<'_>, version: u32) -> Result<State, DecodeError> {
    let mut image = Image::empty();
    image.version = r.u64()?;
    image.cluster_id = Uuid::from_bytes(r.array()?);
    image.feature_level = r.i16()?;
    let next_group = GroupId(r.u64()?);
    image.next_group = next_group;
    let next_replica = ReplicaId(r.u64()?);
    image.next_replica = next_replica;
    let next_producer_id = r.i64()?;
    image.broker_configs_version = r.u64()?;
    let first_term = Term(r.u64()?);
    image.epochs_max = Term(r.u64()?);

    let members = r.list(read_member)?;
    if members.iter().any(|member| member.replica >= next_replica) {
        return Err(DecodeError::Contradiction("a member has a replica that was never assigned"));
    }
    image.members = Arc::new(members.into_iter().map(|member| (member.node, member)).collect());

    if version >= HAS_DECOMMISSIONING {
        image.decommissioning = Arc::new(r.list(|r| r.i32().map(NodeId))?.into_iter().collect());
    }

    let brokers = r.list(read_broker)?;
    image.brokers = Arc::new(brokers.into_iter().map(|b| (b.id, Arc::new(b))).collect());

    let mut topics = Topics::default();
    for topic in r.list(read_topic)? {
        check_topic(&topic, next_group, next_replica)?;
        if topics.by_id.contains_key(&topic.id) || topics.by_name.contains_key(&topic.name) {
            return Err(DecodeError::Contradiction("a topic occurs twice in the snapshot"));
        }
        topics.insert(Arc::new(topic));
    }
    image.topics = Arc::new(topics);

    let configs = r.list(|r| Ok::<_, DecodeError>((read_resource(r)?, read_configs(r)?)))?;
    configs.into_iter().for_each(|(resource, configs)| image.set_configs(resource, configs));
    if version >= HAS_ACCESS {
        let access = Arc::make_mut(&mut image.access);
        r.list(read_change)?.into_iter().for_each(|change| access.apply(change));
    }
    if version >= HAS_LEVEL {
        image.format_level = read_level(r)?;
    }
    if version >= HAS_REPLICA_RECOVERY {
        image.replica_recovery = Arc::new(ReplicaRecovery::read(r)?);
    }
    if version == HAS_RESTORE || (version >= HAS_MARK && r.bool()?) {
        image.restore = Some(Arc::new(Restore::read(r)?));
    }
    let has_mark = version == HAS_MARK || (version >= HAS_LINKS && r.bool()?);
    let backup_mark = has_mark.then(|| BackupMark::read(r).map(Arc::new)).transpose()?;
    if version >= HAS_LINKS {
        image.links = Arc::new(Links::read(r)?);
    }
    decode_operations(r, version, &mut image)?;
    let image = Arc::new(image);
    Ok(State { image, next_group, next_replica, next_producer_id, first_term, backup_mark })
}

fn decode_operations(
    r: &mut Fields<'_>,
    version: u32,
    image: &mut Image,
) -> Result<(), DecodeError> {
    if version >= HAS_STOPS {
        image.stops = Arc::new(Stops::read(r)?);
    }
    if version >= HAS_BALANCING {
        image.balancing = Arc::new(Balancing::read(r)?);
    }
    if version >= HAS_POLICY {
        image.policy = Arc::new(Policy::read(r)?);
    }
    if version >= HAS_RETENTION {
        image.retention = Arc::new(Retention::read(r)?);
    }
    if version >= HAS_PROVISIONAL {
        image.provisional = read_marks(r)?.into_iter().collect();
    }
    if version >= HAS_PROTECTION {
        Arc::make_mut(&mut image.policy).protection = Protection::read(r)?;
    }
    Ok(())
}

fn read_broker(r: &mut Fields<'_>) -> Result<Broker, FieldError> {
    Ok(Broker {
        id: NodeId(r.i32()?),
        uuid: Uuid::from_bytes(r.array()?),
        endpoints: r.list(read_endpoint)?,
        rack: r.option(Fields::string)?,
        registered_ms: r.i64()?,
    })
}

fn read_topic(r: &mut Fields<'_>) -> Result<Topic, FieldError> {
    Ok(Topic {
        id: read_topic_id(r)?,
        name: r.str()?.into(),
        created_ms: r.i64()?,
        configs_version: r.u64()?,
        configs: Arc::new(read_configs(r)?),
        partitions: r.list(read_partition)?,
    })
}

fn read_partition(r: &mut Fields<'_>) -> Result<Partition, FieldError> {
    Ok(Partition {
        group: GroupId(r.u64()?),
        first_term: Term(r.u64()?),
        replicas: r.list(read_replica)?,
        first_voters: r.list(|r| r.u64().map(ReplicaId))?,
        reassignment: r.option(read_reassignment)?,
    })
}

fn read_reassignment(r: &mut Fields<'_>) -> Result<Reassignment, FieldError> {
    Ok(Reassignment { began: r.u64()?, from: read_assignment(r)?, to: read_assignment(r)? })
}

fn read_replica(r: &mut Fields<'_>) -> Result<Replica, FieldError> {
    Ok(Replica { id: ReplicaId(r.u64()?), node: NodeId(r.i32()?) })
}

fn read_configs(r: &mut Fields<'_>) -> Result<Configs, FieldError> {
    Ok(r.list(read_config)?.into_iter().collect())
}

fn check_topic(
    topic: &Topic,
    next_group: GroupId,
    next_replica: ReplicaId,
) -> Result<(), DecodeError> {
    let fits = |p: &Partition| {
        p.group < next_group
            && !p.replicas.is_empty()
            && p.replicas.iter().all(|r| r.id < next_replica)
    };
    if topic.partitions.is_empty() || !topic.partitions.iter().all(fits) {
        return Err(DecodeError::Contradiction("a partition has ids that were never assigned"));
    }
    Ok(())
}
