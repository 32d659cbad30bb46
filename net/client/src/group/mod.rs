//! Members of consumer groups and share groups, and their requests to the coordinator.

mod assignor;
mod member;
mod membership;
mod received;
mod share;

use std::cell::Cell;
use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, GroupId};
use net::ErrorCode::{FencedMemberEpoch, IllegalGeneration, RebalanceInProgress, UnknownMemberId};

pub use self::member::Member;
pub use self::share::{Process, Worker};
use crate::metadata::Metadata;
use crate::session::CONNECT_LIMIT;
use crate::{checked, text, Error, Sent, Session, BACKOFF};

const RESPONSE_LIMIT: Duration = Duration::from_secs(15);
/// Enough for a failover of the coordinator, and short enough for a user who waits for the exit.
const LEAVE_LIMIT: Duration = Duration::from_secs(2);

/// It repeats no request except a leave. One may be dropped at any time.
struct Coordinator {
    /// With connections of its own, because a share session ends with its connection.
    session: Session,
    group_id: GroupId,
    /// None until it is found, while a request is in flight, and after an error.
    broker: Cell<Option<i32>>,
}

impl Coordinator {
    fn new(metadata: &Metadata, group: &str) -> Coordinator {
        Coordinator {
            session: metadata.session.fork(),
            group_id: text(group),
            broker: Cell::new(None),
        }
    }

    /// The group as a message names it.
    fn what(&self) -> String {
        format!("group `{}`", self.group_id.0)
    }

    async fn send<R: Sent>(&self, request: &R, limit: Duration) -> Result<R::Response, Error> {
        let broker = match self.broker.take() {
            Some(broker) => broker,
            None => self.find().await?,
        };
        let response = self.session.send(Some(broker), request, R::SENT_VERSIONS, limit).await?;
        self.broker.set(Some(broker));
        Ok(response)
    }

    /// Repeats a member's last request until the current coordinator has it. If that fails, the
    /// member's partitions wait for its session timeout.
    async fn leave(&self, request: impl AsyncFn() -> Result<(), Error>) {
        let shard = self.session.shard();
        let attempts = async {
            while request().await.is_err_and(|error| error.is_transient()) {
                shard.sleep(BACKOFF).await;
            }
        };
        let _ = shard.timeout(LEAVE_LIMIT, attempts).await;
    }

    fn check(&self, code: i16) -> Result<(), Error> {
        checked(&self.what(), code, None).inspect_err(|_| self.broker.set(None))
    }

    async fn find(&self) -> Result<i32, Error> {
        // The broker that was asked last may be paused, and the coordinator may have a new address.
        self.session.prefer_another_broker();
        self.session.metadata_within(Some(&[]), false, CONNECT_LIMIT).await?;
        let request = FindCoordinatorRequest::default().with_key(self.group_id.0.clone());
        let found = crate::Cluster::request(&self.session, None, request).await?;
        checked(&self.what(), found.error_code, found.error_message.as_ref())?;
        Ok(found.node_id.0)
    }
}

fn must_rejoin(error: &Error) -> bool {
    let codes = [RebalanceInProgress, IllegalGeneration, UnknownMemberId, FencedMemberEpoch];
    error.code().is_some_and(|it| codes.contains(&it))
}
