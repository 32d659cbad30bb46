//! Keeps nodes out of a cluster that demands more security than they have. On shard 0.
//!
//! A member tells a new node the reason of a [`Demand`]. If that node meets it, it asks again with the
//! demand's mark before its request. So no older release ever gets a request that it cannot read.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shards::api::audit::Origin;
use shards::config::{Profile, SecurityOptions};
use shards::metadata::policy::{Policy, PolicyStep, Protection, Strictness};
use shards::metadata::Command;
use shards::protection::{self, Enforcement};
use shards::Broker;

use crate::{wait_after, StartError};

/// Something that every node of a cluster must have. A new node compares the reasons, so they must stay as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Demand {
    #[error(
        "the cluster is secured with ACLs, and this node has them off or authenticates nobody: give it the cluster's \
         `listeners`, `super_users` and other security settings"
    )]
    Acls,
    #[error(
        "the cluster authenticates its clients, and this node does not: give it the cluster's \
         `listeners` and other security settings"
    )]
    Authentication,
    #[error(
        "the cluster is strict, and this node is not: set security_profile = \"strict\", \
         or run `chronik-server security profile --relax`"
    )]
    Strict,
}

impl Demand {
    const ALL: [Demand; 3] = [Demand::Acls, Demand::Authentication, Demand::Strict];

    pub(crate) fn of_cluster(policy: &Policy) -> Vec<Demand> {
        let strict = (policy.strictness == Strictness::Strict).then_some(Demand::Strict);
        Demand::of_protection(policy.protection).into_iter().chain(strict).collect()
    }

    pub(crate) fn of_protection(protection: Protection) -> Option<Demand> {
        match protection {
            Protection::Open => None,
            Protection::Authentication => Some(Demand::Authentication),
            Protection::Acls => Some(Demand::Acls),
        }
    }

    pub(crate) fn met_by(security: &SecurityOptions, profile: Profile) -> Vec<Demand> {
        let is_met = |demand: &Demand| match demand {
            Demand::Acls => Enforcement::of(security).meets(Protection::Acls),
            Demand::Authentication => Enforcement::of(security).meets(Protection::Authentication),
            Demand::Strict => profile.fits_strict_cluster,
        };
        Demand::ALL.into_iter().filter(is_met).collect()
    }

    pub(crate) fn with_reason(reason: &str) -> Option<Demand> {
        Demand::ALL.into_iter().find(|demand| demand.to_string() == reason)
    }

    /// No message of the formation begins with a mark.
    fn mark(self) -> &'static [u8] {
        match self {
            Demand::Acls => b"\xffacls\xff",
            Demand::Authentication => b"\xffauthentication\xff",
            Demand::Strict => b"\xffstrict\xff",
        }
    }
}

/// The demands of the cluster that are not among `met`.
pub(crate) fn unmet(broker: &Broker, met: &[Demand]) -> Vec<Demand> {
    let mut made = Demand::of_cluster(broker.controller().image().policy());
    made.retain(|demand| !met.contains(demand));
    made
}

/// Fails if this node must not open its ports. With `lower_security`, the cluster gives up what it lacks instead.
pub(crate) async fn check(broker: &Broker) -> Result<(), StartError> {
    let security = &broker.options().security;
    while let Some(demand) = unmet(broker, &Demand::met_by(security, *broker.profile())).first() {
        let step = match demand {
            _ if !security.lowers_security => return Err(StartError::Lacks(*demand)),
            Demand::Strict => PolicyStep::Strictness { from: None, to: Strictness::Off },
            _ => PolicyStep::Protect(Enforcement::of(security).protection()),
        };
        let origin = Origin::Setting("lower_security");
        if let Err(error) = broker.submit_for(origin, Command::Policy(step)).await {
            wait_after(broker, error).await?;
        }
    }
    Ok(())
}

/// A node without a cluster is remembered as secured before it serves its first client.
pub(crate) async fn raise_if_alone(broker: &Broker) -> Result<(), StartError> {
    if broker.nodes().network().is_none()
        && let Some(step) = protection::next_step(broker).await
    {
        broker.submit_for(Origin::Start, Command::Policy(step)).await?;
    }
    Ok(())
}

pub(crate) fn marked(request: &[u8], met: &[Demand]) -> Bytes {
    let marks = Demand::ALL.into_iter().filter(|demand| met.contains(demand)).map(Demand::mark);
    marks.flatten().copied().chain(request.iter().copied()).collect()
}

/// The demands that the sender of a request meets, and the rest.
pub(crate) fn unmarked(mut request: &[u8]) -> (Vec<Demand>, &[u8]) {
    let mut take =
        |demand: &Demand| request.strip_prefix(demand.mark()).map(|rest| request = rest).is_some();
    (Demand::ALL.into_iter().filter(|demand| take(demand)).collect(), request)
}
