//! The connection of a member to the coordinator of its group, and what the coordinator's errors
//! mean for the member.
//!
//! A request may be dropped at any time; the next one then connects anew. Nothing is repeated here.

use std::time::Duration;

use admin::groups::{coordinator, Coordinated};
use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::Request;
use net::ErrorCode;
use rt::Shard;

use super::assignor::Counts;
use crate::cli::client::connect::{broken, refused, text, Session};
use crate::failure::{Exit, Failure};

/// Why a request to the coordinator has failed, by what the member must do.
pub enum Setback {
    /// Join again.
    Rebalance,
    /// Join as a new member: the group has given up on this one.
    Expelled,
    /// Ask again.
    Passing(Failure),
    Lasting(Failure),
}

pub struct Link {
    session: Session,
    group: String,
    /// None until it is found, while a request is under way, and after one has failed.
    coordinator: Option<i32>,
    /// Whether a coordinator was ever found. From then on, a failure to find one is expected to pass.
    was_found: bool,
}

impl Link {
    pub fn new(session: Session, group: &str) -> Link {
        Link { session, group: group.to_owned(), coordinator: None, was_found: false }
    }

    pub fn shard(&self) -> &Shard {
        self.session.shard()
    }

    pub fn group_id(&self) -> GroupId {
        GroupId(text(&self.group))
    }

    /// The group in the words of a message.
    pub fn what(&self) -> String {
        format!("group `{}`", self.group)
    }

    /// Sends a request to the coordinator, and waits for the answer up to `limit`.
    pub async fn ask<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        limit: Duration,
    ) -> Result<R::Response, Setback> {
        let (broker, shard) = (self.take_coordinator().await?, self.shard().clone());
        let client = self.session.client(broker).await.map_err(Setback::Passing)?;
        let Ok(answer) = shard.timeout(limit, client.call(request, version)).await else {
            let message = format!(
                "{}: no answer from its coordinator within {} s",
                self.what(),
                limit.as_secs()
            );
            return Err(Setback::Passing(Failure::new(Exit::Failed, message)));
        };
        let answer = answer.map_err(|error| by_connection(broken(&broker.to_string(), error)))?;
        self.coordinator = Some(broker);
        Ok(answer)
    }

    /// The number of partitions of those topics that exist and that this user may see.
    pub async fn partition_counts(&mut self, topics: &[String]) -> Result<Counts, Setback> {
        let broker = self.take_coordinator().await?;
        let answer = self.session.metadata(Some(topics), false).await.map_err(by_connection)?;
        self.coordinator = Some(broker);
        let known = answer.topics.into_iter().filter(|topic| !topic.partitions.is_empty());
        Ok(known
            .filter_map(|it| Some((it.name?.to_string(), it.partitions.len() as i32)))
            .collect())
    }

    /// Fails if the code in an answer of the coordinator is an error.
    pub fn check(&mut self, code: i16) -> Result<(), Setback> {
        let failure = match code {
            0 => return Ok(()),
            code => refused(&self.what(), code, None),
        };
        Err(match ErrorCode::from_code(code) {
            Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration) => Setback::Rebalance,
            Some(ErrorCode::UnknownMemberId) => Setback::Expelled,
            Some(ErrorCode::InconsistentGroupProtocol) => Setback::Lasting(failure.hint(
                "it is a share or streams group (see `chronik-server group list`), or its members offer neither `range` nor `roundrobin`; \
                 add one to their partition.assignment.strategy, or use another group",
            )),
            Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable) => {
                self.coordinator = None;
                Setback::Passing(failure)
            }
            Some(code) if code.is_retriable() => Setback::Passing(failure),
            _ => Setback::Lasting(failure),
        })
    }

    async fn take_coordinator(&mut self) -> Result<i32, Setback> {
        if let Some(broker) = self.coordinator.take() {
            return Ok(broker);
        }
        if self.was_found {
            self.session.reconnect().await.map_err(Setback::Passing)?;
        }
        let found = async {
            // The coordinator may have a new address.
            self.session.metadata(Some(&[]), false).await?;
            coordinator(&self.session, Coordinated::Group, &self.group).await
        };
        let found = found.await;
        let broker =
            found.map_err(if self.was_found { Setback::Passing } else { Setback::Lasting })?;
        self.was_found = true;
        Ok(broker)
    }
}

pub fn by_connection(failure: Failure) -> Setback {
    match failure.is_disconnect {
        true => Setback::Passing(failure),
        false => Setback::Lasting(failure),
    }
}
