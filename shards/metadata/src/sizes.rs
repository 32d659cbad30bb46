//! Estimates how much memory an image takes, and how much a command adds to it. Pure.
//!
//! The constants include what the shards keep for each thing. Growth is never too small, and is 0 for a command that only
//! removes, so that a full cluster can be cleaned up.

use std::collections::BTreeMap;

use crate::access::{Access, Acl, Change, QuotaEntity, QuotaName, Token};
use crate::{
    is_internal, Assignment, Command, ConfigResource, Configs, Image, Link, LinkStep, NodeId, Topic,
};

const TOPIC_BYTES: usize = 1024;
const PARTITION_BYTES: usize = 192;
/// For a user, a quota, an ACL, and the first configuration of a resource. A map takes space for several entries at once.
const THING_BYTES: usize = 768;
const CONFIG_BYTES: usize = 128;
/// With its name, and the reason for a stop.
const MIRROR_BYTES: usize = 1536;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// Of the image.
    pub version: u64,
    pub bytes: usize,
    pub replicas: BTreeMap<NodeId, usize>,
}

impl Sizes {
    pub fn of(image: &Image) -> Sizes {
        let mut sizes = Sizes {
            version: image.version(),
            bytes: image.tally().bytes + image.configs_bytes + of_access(image.access()),
            replicas: image.tally().replicas.clone(),
        };
        sizes.bytes += image.links().by_name.values().map(|link| of_link(link)).sum::<usize>();
        sizes.bytes += image.links().mirrors.len() * MIRROR_BYTES;
        let members = image.policy().groups.iter();
        sizes.bytes +=
            members.map(|(user, groups)| of_membership(user, groups.iter())).sum::<usize>();
        sizes
    }

    /// What a client's command adds. The internal topics are always allowed.
    pub fn added_by(command: &Command, image: &Image) -> Sizes {
        let mut sizes = Sizes::default();
        match command {
            Command::CreateTopics { topics } => {
                for topic in topics.iter().filter(|topic| !is_internal(&topic.name)) {
                    let configs =
                        topic.configs.iter().map(|(name, value)| of_config((name, value)));
                    sizes.bytes += of_topic(&topic.name) + configs.sum::<usize>();
                    sizes.add_partitions(&topic.partitions);
                }
            }
            Command::OnShards { command, .. } => return Sizes::added_by(command, image),
            Command::Provisional { creation, .. } => return Sizes::added_by(creation, image),
            Command::CreatePartitions { topics } => {
                topics.iter().for_each(|more| sizes.add_partitions(&more.added));
            }
            Command::AlterConfigs { resources } => {
                for altered in resources {
                    let known = image.configs(&altered.resource);
                    let grown = altered.changes.iter().filter_map(|it| {
                        let old = known.and_then(|known| known.get_key_value(&it.name));
                        Some(
                            of_config((&it.name, it.value.as_ref()?))
                                .saturating_sub(old.map_or(0, of_config)),
                        )
                    });
                    let grown: usize = grown.sum();
                    let is_first = grown > 0 && known.is_none();
                    sizes.bytes +=
                        grown + if is_first { of_resource(&altered.resource) } else { 0 };
                }
            }
            Command::ChangeAccess { changes } => {
                sizes.bytes = changes.iter().map(|change| of_change(change, image.access())).sum();
            }
            Command::Link { step: LinkStep::Put { link, .. } } => sizes.bytes = of_link(link),
            Command::Link { step: LinkStep::Create { sources, creation, .. } } => {
                sizes = Sizes::added_by(creation, image);
                sizes.bytes += sources.len() * MIRROR_BYTES;
            }
            Command::Link { step: LinkStep::Adopt(mirrors) } => {
                sizes.bytes = mirrors.len() * MIRROR_BYTES
            }
            _ => {}
        }
        sizes
    }

    fn add_partitions(&mut self, partitions: &[Assignment]) {
        self.bytes += partitions.len() * PARTITION_BYTES;
        partitions.iter().flatten().for_each(|node| *self.replicas.entry(*node).or_default() += 1);
    }
}

pub(crate) fn of_whole_topic(topic: &Topic) -> usize {
    let configs: usize = topic.configs.iter().map(of_config).sum();
    of_topic(&topic.name) + configs + topic.partitions.len() * PARTITION_BYTES
}

pub fn of_membership<'a>(user: &str, groups: impl Iterator<Item = &'a String>) -> usize {
    THING_BYTES + user.len() + groups.map(|group| CONFIG_BYTES + group.len()).sum::<usize>()
}

fn of_link(link: &Link) -> usize {
    THING_BYTES + link.texts().map(String::len).into_iter().sum::<usize>()
}

fn of_topic(name: &str) -> usize {
    TOPIC_BYTES + 2 * name.len()
}

fn of_config((name, value): (&String, &String)) -> usize {
    CONFIG_BYTES + name.len() + value.len()
}

fn of_resource(resource: &ConfigResource) -> usize {
    match resource {
        ConfigResource::Group(name) | ConfigResource::ClientMetrics(name) => {
            THING_BYTES + name.len()
        }
        _ => THING_BYTES,
    }
}

pub(crate) fn of_configured(resource: &ConfigResource, configs: &Configs) -> usize {
    of_resource(resource) + configs.iter().map(of_config).sum::<usize>()
}

pub(crate) fn of_acl(acl: &Acl) -> usize {
    // Its name has a set of its own.
    2 * THING_BYTES + acl.name.len() + acl.grant.principal.len()
}

fn of_quota(QuotaEntity { user, client_id, ip }: &QuotaEntity) -> usize {
    let length = |name: &QuotaName| if let QuotaName::Exact(name) = name { name.len() } else { 0 };
    THING_BYTES + length(user) + length(client_id) + length(ip)
}

fn of_token(token: &Token) -> usize {
    2 * THING_BYTES + token.managers().map(|name| CONFIG_BYTES + name.len()).sum::<usize>()
}

fn of_access(access: &Access) -> usize {
    let users = access.users.keys().map(|user| THING_BYTES + user.len());
    let quotas = access.quotas.keys().map(|(entity, _)| of_quota(entity));
    let tokens = access.tokens.values().map(|token| of_token(token));
    users.chain(quotas).chain(tokens).sum::<usize>() + access.acls.bytes
}

fn of_change(change: &Change, access: &Access) -> usize {
    match change {
        Change::AddAcl(acl) => of_acl(acl),
        Change::SetCredential(user, _) if !access.users.contains_key(user) => {
            THING_BYTES + user.len()
        }
        Change::SetQuota(entity, rate, Some(_))
            if !access.quotas.contains_key(&(entity.clone(), *rate)) =>
        {
            of_quota(entity)
        }
        Change::AddToken(_, token) => of_token(token),
        _ => 0,
    }
}
