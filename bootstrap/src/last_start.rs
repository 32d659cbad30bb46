//! Compares new settings with those of the node that runs, or ran last.
//!
//! The file [`FILE`] says what anonymous clients could do, and what the cluster demanded. It serves
//! `config check`, which cannot read the metadata of a running node. A node without a cluster also
//! goes by it at its start, so it stays secured at any format level, and is refused before anything
//! has changed. Earlier releases ignore the file. Written on shard 0.

use std::time::Duration;

use rt::Dir;
use serde::{Deserialize, Serialize};
use shards::config::{Options, Profile, SecurityOptions};
use shards::protection::Enforcement;
use shards::Broker;

use crate::copies::ADDRESS_FILE;
use crate::demands::Demand;
use crate::{formation_driver, membership, StartError, IDENTITY_FILE};

pub(crate) const FILE: &str = "security";
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct LastStart {
    /// Those of the listeners that admit anonymous clients.
    anonymous_ports: Vec<u16>,
    anonymous_rights: Rights,
    demands: Vec<Demand>,
}

#[derive(Clone, Copy, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Rights {
    ByAcl,
    AlsoWithoutAcl,
    All,
}

impl Rights {
    fn of(security: &SecurityOptions) -> Rights {
        match (security.is_anonymous_unlimited(), security.allows_without_acl) {
            (true, _) => Rights::All,
            (false, true) => Rights::AlsoWithoutAcl,
            (false, false) => Rights::ByAcl,
        }
    }
}

fn anonymous_ports(options: &Options) -> Vec<u16> {
    options.listeners().iter().filter(|it| it.admits_anonymous()).map(|it| it.bind.port()).collect()
}

/// Writes the file, and keeps it current for as long as the shard runs.
pub(crate) async fn record(broker: &Broker) {
    let (broker, mut stored) = (broker.clone(), read(broker.directories().first()).await);
    // A full disk must not prevent the start.
    if let Err(error) = update(&broker, &mut stored).await {
        tracing::warn!("cannot record the security settings in the data directory yet: {error}");
    }
    let shard = broker.shard().clone();
    let following = async move {
        loop {
            broker.shard().sleep(INTERVAL).await;
            let _ = update(&broker, &mut stored).await;
        }
    };
    shard.spawn(following).detach();
}

async fn update(broker: &Broker, stored: &mut Option<LastStart>) -> std::io::Result<()> {
    let options = broker.options();
    let mut demands = broker.metadata().with_image(|it| Demand::of_cluster(it.policy()));
    let own = Demand::of_protection(Enforcement::of(&options.security).protection());
    demands.extend(own.filter(|it| options.cluster.is_none() && !demands.contains(it)));
    let anonymous_rights = Rights::of(&options.security);
    let current =
        LastStart { anonymous_ports: anonymous_ports(options), anonymous_rights, demands };
    if stored.as_ref() != Some(&current) {
        broker.directories().first().replace(FILE, &serde_json::to_vec(&current)?).await?;
        *stored = Some(current);
    }
    Ok(())
}

/// Fails if a node that has had no cluster lacks the security of its last start.
pub(crate) async fn check_if_alone(data: &Dir, options: &Options) -> Result<(), StartError> {
    // The cluster of a member may have lowered its demands meanwhile.
    if formation_driver::stored(data).await?.is_some() {
        return Ok(());
    }
    // `security profile --relax` may be newer than the file, so the metadata decides about the profile.
    match unmet(read(data).await.as_ref(), options, Profile::STRICT) {
        Some(demand) if !options.security.lowers_security => Err(StartError::Lacks(demand)),
        Some(_) => {
            tracing::warn!(target: "audit", "lower_security gives up the security of the last start");
            Ok(())
        }
        None => Ok(()),
    }
}

fn unmet(last: Option<&LastStart>, options: &Options, profile: Profile) -> Option<Demand> {
    let met = Demand::met_by(&options.security, profile);
    last?.demands.iter().copied().find(|it| !met.contains(it))
}

async fn read(data: &Dir) -> Option<LastStart> {
    serde_json::from_slice(&data.read(FILE).await.ok()?).ok()
}

/// Fails if the cluster would refuse this node. Returns what a restart with these options would break.
pub async fn compare_with_last_start(
    shard: &rt::Shard,
    options: &Options,
    profile: Profile,
) -> Result<Vec<String>, StartError> {
    let Ok(data) = shard.open_dir(&options.data_dir).await else { return Ok(Vec::new()) };
    if !data.exists(IDENTITY_FILE).await? {
        return Ok(Vec::new());
    }
    let last = read(&data).await;
    if let Some(demand) =
        unmet(last.as_ref(), options, profile).filter(|_| !options.security.lowers_security)
    {
        return Err(StartError::Lacks(demand));
    }
    let mut warnings = lockouts(last.as_ref(), options);
    warnings.extend(moved_raft_port(&data, options).await);
    Ok(warnings)
}

/// Without the file, the node may have been open.
fn lockouts(last: Option<&LastStart>, options: &Options) -> Vec<String> {
    let ports = anonymous_ports(options);
    let (old_ports, old_rights) =
        last.map_or((&ports, Rights::All), |it| (&it.anonymous_ports, it.anonymous_rights));
    // Port 0 stands for any.
    let (kept, closed): (Vec<u16>, Vec<u16>) =
        old_ports.iter().partition(|port| ports.contains(port) || ports.contains(&0));
    let closing = |port| {
        format!("anonymous clients on port {port} would lose their access; `chronik-server cluster clients` shows whether any are left")
    };
    let mut warnings = Vec::from_iter(closed.into_iter().map(closing));
    if !kept.is_empty() && Rights::of(&options.security) < old_rights {
        warnings.push(
            "anonymous clients would lose the access that no ACL gives to User:ANONYMOUS; to keep it \
             until they have moved, add User:ANONYMOUS to super_users"
                .to_owned(),
        );
    }
    warnings
}

async fn moved_raft_port(data: &Dir, options: &Options) -> Option<String> {
    let address = data.read(ADDRESS_FILE).await.ok()?;
    let old: u16 = str::from_utf8(&address).ok()?.rsplit_once(':')?.1.parse().ok()?;
    let new = membership::raft_endpoint(options)?.port;
    (old != new).then(|| {
        format!(
            "the Raft port would move from {old} to {new}, and DNS records, `join` and firewalls may \
             still name the old one; to keep it, set raft.port = {old}"
        )
    })
}
