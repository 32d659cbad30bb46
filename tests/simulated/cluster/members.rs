//! Members of a consumer group whose coordinator fails again and again: they join, share the partitions, commit,
//! and vanish. No partition has two owners in one generation, and a generation that is over commits nothing.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{HeartbeatRequest, JoinGroupResponse, SyncGroupRequest};
use kafka_protocol::protocol::StrBytes;
use requests::text;

use crate::cluster::client::{commit_request, coordinator_request, ClusterClient};
use crate::cluster::clients::{Broken, TOPIC};
use crate::cluster::history::Shared;

const GROUP: &str = "members";
const PARTITIONS: usize = 3;
const SESSION_MS: i32 = 6_000;
const BEAT: Duration = Duration::from_millis(300);
const UNKNOWN_MEMBER: i16 = 25;
const MEMBER_ID_REQUIRED: i16 = 79;

/// Who was told to own each partition, by generation.
#[derive(Default)]
pub struct Owners(BTreeMap<i32, BTreeMap<u8, String>>);

pub type SharedOwners = Rc<RefCell<Owners>>;

impl Owners {
    /// The newest generation of which any member knows its part.
    fn newest(&self) -> i32 {
        self.0.keys().next_back().copied().unwrap_or(0)
    }

    fn assigned(&mut self, generation: i32, member: &str, partitions: &[u8]) -> Result<(), String> {
        let owners = self.0.entry(generation).or_default();
        for partition in partitions {
            let owner = owners.entry(*partition).or_insert_with(|| member.to_owned());
            if owner != member {
                return Err(format!(
                    "TWOOWNERS: {owner} and {member} own partition {partition} in generation {generation}"
                ));
            }
        }
        Ok(())
    }
}

struct Member {
    client: ClusterClient,
    history: Shared,
    owners: SharedOwners,
    id: StrBytes,
}

pub async fn run(client: ClusterClient, history: Shared, owners: SharedOwners) {
    let mut member = Member { client, history, owners, id: "".into() };
    loop {
        if member.take_part().await.is_err() {
            member.client.pause_between_requests(&member.history, Duration::from_millis(100)).await;
        }
        if member.client.shard.random().is_multiple_of(6) {
            // It has vanished, and somebody new comes.
            member.id = "".into();
        }
    }
}

/// Gives the group an offset: a group without one is forgotten when its last member has gone, and would begin again
/// with generation 1.
pub async fn create_group(client: &ClusterClient) {
    loop {
        let node = client.coordinator(1, GROUP).await;
        let response = client.call(node, &commit_request(GROUP, TOPIC, 0), 7).await;
        if response.topics[0].partitions[0].error_code == 0 {
            return;
        }
        client.shard.sleep(Duration::from_millis(20)).await;
    }
}

impl Member {
    /// One generation, as long as it lasts.
    async fn take_part(&mut self) -> Result<(), Broken> {
        let any = self.client.any_node();
        let found = self.client.ask(any, &coordinator_request(GROUP), 4).await?;
        let node = usize::try_from(found.coordinators[0].node_id.0).map_err(|_| Broken)?;
        let joined = self.join(node).await?;
        let generation = joined.generation_id;
        self.sync(node, &joined).await?;
        let mut offset = i64::from(generation) * 1_000;
        loop {
            offset += 1;
            let request = commit_request(GROUP, TOPIC, offset)
                .with_generation_id_or_member_epoch(generation)
                .with_member_id(self.id.clone());
            let newest = self.owners.borrow().newest();
            let response = self.client.ask(node, &request, 7).await?;
            self.granted(
                "a commit",
                response.topics[0].partitions[0].error_code,
                generation,
                newest,
            )?;
            self.client.pause_between_requests(&self.history, BEAT).await;
            let request = HeartbeatRequest::default()
                .with_group_id(text(GROUP))
                .with_generation_id(generation)
                .with_member_id(self.id.clone());
            let newest = self.owners.borrow().newest();
            let code = self.client.ask(node, &request, 3).await?.error_code;
            self.granted("a heartbeat", code, generation, newest)?;
            if self.client.shard.random().is_multiple_of(30) {
                return Ok(());
            }
        }
    }

    async fn join(&mut self, node: usize) -> Result<JoinGroupResponse, Broken> {
        let request =
            requests::join_group(GROUP, b"all", SESSION_MS, 2_000).with_member_id(self.id.clone());
        let joined = self.client.ask(node, &request, 5).await?;
        match joined.error_code {
            0 => {
                self.id = joined.member_id.clone();
                Ok(joined)
            }
            code => {
                match code {
                    MEMBER_ID_REQUIRED => self.id = joined.member_id,
                    UNKNOWN_MEMBER => self.id = "".into(),
                    _ => {}
                }
                Err(Broken)
            }
        }
    }

    /// The leader deals the partitions out; each member is told its own.
    async fn sync(&mut self, node: usize, joined: &JoinGroupResponse) -> Result<(), Broken> {
        let count = joined.members.len();
        let assignments = joined.members.iter().enumerate().map(|(at, member)| {
            let own = (0..PARTITIONS).filter(|partition| partition % count == at);
            let own: Vec<u8> = own.map(|partition| partition as u8).collect();
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(own.into())
        });
        let request = SyncGroupRequest::default()
            .with_group_id(text(GROUP))
            .with_generation_id(joined.generation_id)
            .with_member_id(self.id.clone())
            .with_assignments(assignments.collect());
        let newest = self.owners.borrow().newest();
        let synced = self.client.ask(node, &request, 3).await?;
        self.granted("an assignment", synced.error_code, joined.generation_id, newest)?;
        let mut owners = self.owners.borrow_mut();
        let assigned = owners.assigned(joined.generation_id, &self.id, &synced.assignment);
        assigned.map_err(|what| {
            self.history.borrow_mut().violate(what);
            Broken
        })
    }

    /// What a generation is granted after a newer one has begun is a fault of the coordinator.
    fn granted(
        &mut self,
        what: &str,
        code: i16,
        generation: i32,
        newest: i32,
    ) -> Result<(), Broken> {
        if code == 0 && generation < newest {
            self.history.borrow_mut().violate(format!(
                "TWOOWNERS: {what} of generation {generation} is granted after {newest} has begun"
            ));
        }
        if code == UNKNOWN_MEMBER {
            self.id = "".into();
        }
        if code == 0 {
            Ok(())
        } else {
            Err(Broken)
        }
    }
}
