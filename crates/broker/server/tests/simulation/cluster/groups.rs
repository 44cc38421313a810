//! The members of a classic group, and a client that only commits offsets.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use protocol::ErrorCode;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use tracing::debug;

use super::connections::{Connections, succeeded};
use super::events::Event;
use super::timeline::Write;
use crate::clients::{GROUP, PARTITIONS, commit, fetch_offset};

/// The member id of each partition's owner, by generation and partition.
/// In a consumer group, the generation is the member epoch.
#[derive(Default)]
pub struct Owners(RefCell<BTreeMap<(i32, i32), String>>);

impl Owners {
    pub fn add(&self, generation: i32, partition: i32, member_id: &str) {
        let mut owners = self.0.borrow_mut();
        let owner = owners.entry((generation, partition)).or_insert_with(|| member_id.to_owned());
        assert!(owner == member_id, "partition {partition} has two owners in generation {generation}");
    }

    fn newest_generation(&self) -> i32 {
        self.0.borrow().last_key_value().map_or(0, |((generation, _), _)| *generation)
    }

    /// Returns the last generation in which another member has owned a partition.
    pub fn newest_of_others(&self, partition: i32, member_id: &str) -> Option<i32> {
        let owners = self.0.borrow();
        owners
            .iter()
            .rfind(|((_, owned), owner)| *owned == partition && *owner != member_id)
            .map(|((generation, _), _)| *generation)
    }
}

/// The assignments and commits that coordinators have acknowledged.
#[derive(Default)]
pub struct Groups {
    owners: Owners,
    /// The number of commits. Each commit has its own group, because a later commit would hide its loss.
    commits: Cell<i64>,
}

impl Groups {
    pub async fn run_member(&self, mut connections: Connections<'_>) {
        let mut member = Member { groups: self, id: String::new(), generation: None };
        let clients = connections.clients;
        // A member sometimes stalls for longer than its session, and then uses its old generation.
        while clients.continues_after(if clients.random.below(6) == 0 { 5_000 } else { 1_200 }).await {
            connections.retry(async |connections| member.poll(connections).await).await;
        }
    }

    pub async fn commit_offsets(&self, mut connections: Connections<'_>) {
        self.commit_offset(&mut connections).await;
        while connections.clients.continues_after(1_500).await {
            self.commit_offset(&mut connections).await;
        }
    }

    pub async fn commit_offset(&self, connections: &mut Connections<'_>) {
        let timeline = &connections.clients.timeline;
        let offset = self.commits.get();
        let request = OffsetCommitRequest { group_id: offset.to_string(), ..commit(offset) };
        timeline.send(Write::OffsetCommit(offset));
        connections.retry(async |connections| succeeded("OffsetCommit", send(connections, &request).await?)).await;
        timeline.acknowledge(Write::OffsetCommit(offset));
        debug!(offset, "a group receives an acknowledgement of its commit");
        self.commits.set(offset + 1);
    }

    pub async fn check_offsets(&self, connections: &mut Connections<'_>) {
        self.commit_offset(connections).await;
        for offset in 0..self.commits.get() {
            let stored = stable_offset(connections, offset.to_string()).await;
            assert!(stored == offset, "the cluster lost the commit of offset {offset}");
        }
    }
}

struct Member<'a> {
    groups: &'a Groups,
    id: String,
    /// `None` if the member must join.
    generation: Option<i32>,
}

impl Member<'_> {
    async fn poll(&mut self, connections: &mut Connections<'_>) -> Option<()> {
        let Some(generation_id) = self.generation else { return self.join(connections).await };
        self.commit(connections, generation_id).await?;
        let group_id = GROUP.to_owned();
        let member_id = self.id.clone();
        let heartbeat = HeartbeatRequest { group_id, generation_id, member_id, ..Default::default() };
        self.succeeded("Heartbeat", connections.ask_coordinator(&heartbeat, 4).await?.error_code)
    }

    /// A member that can commit still owns its partitions.
    async fn commit(&mut self, connections: &mut Connections<'_>, generation: i32) -> Option<()> {
        let member_id = self.id.clone();
        let newest = self.groups.owners.newest_generation();
        let request = OffsetCommitRequest { member_id, generation_id_or_member_epoch: generation, ..commit(0) };
        self.succeeded("OffsetCommit", send(connections, &request).await?)?;
        assert!(
            generation >= newest,
            "partitions have two owners: generation {generation} commits after {newest} began"
        );
        Some(())
    }

    async fn join(&mut self, connections: &mut Connections<'_>) -> Option<()> {
        let joined = connections.ask_coordinator(&join_request(&self.id), 3).await?;
        self.succeeded("JoinGroup", joined.error_code)?;
        self.id.clone_from(&joined.member_id);
        let synced = connections.ask_coordinator(&sync_request(&joined), 3).await?;
        self.succeeded("SyncGroup", synced.error_code)?;
        debug!(self.id, joined.generation_id, partitions = ?&synced.assignment[..], "a member receives its assignment");
        for partition in synced.assignment.iter() {
            self.groups.owners.add(joined.generation_id, (*partition).into(), &self.id);
        }
        connections.clients.events.add(Event::ClassicAssignment);
        self.generation = Some(joined.generation_id);
        Some(())
    }

    fn succeeded(&mut self, api: &str, error_code: i16) -> Option<()> {
        if error_code == ErrorCode::UnknownMemberId.code() {
            self.id.clear();
        } else if ![ErrorCode::RebalanceInProgress.code(), ErrorCode::IllegalGeneration.code()].contains(&error_code) {
            return succeeded(api, error_code);
        }
        debug!(api, error_code, "a member must join again");
        self.generation = None;
        None
    }
}

/// Returns the committed offset of a group, after its transactions have ended.
pub async fn stable_offset(connections: &mut Connections<'_>, group_id: String) -> i64 {
    let request = OffsetFetchRequest { group_id, require_stable: true, ..fetch_offset() };
    let attempt = async |connections: &mut Connections<'_>| {
        let response = connections.ask_coordinator(&request, 7).await?;
        succeeded("OffsetFetch", response.error_code)?;
        let fetched = &response.topics[0].partitions[0];
        succeeded("OffsetFetch", fetched.error_code).map(|()| fetched.committed_offset)
    };
    connections.retry(attempt).await
}

/// Returns the error code.
async fn send(connections: &mut Connections<'_>, request: &OffsetCommitRequest) -> Option<i16> {
    Some(connections.ask_coordinator(request, 8).await?.topics[0].partitions[0].error_code)
}

fn join_request(member_id: &str) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: GROUP.to_owned(),
        session_timeout_ms: 2_000,
        rebalance_timeout_ms: 1_500,
        member_id: member_id.to_owned(),
        protocol_type: "simulation".to_owned(),
        protocols: vec![JoinGroupRequestProtocol { name: "round-robin".to_owned(), ..Default::default() }],
        ..Default::default()
    }
}

/// Only the leader of the group knows the members. An assignment has one byte for each partition.
fn sync_request(joined: &JoinGroupResponse) -> SyncGroupRequest {
    let assignments = joined.members.iter().zip(0..).map(|(member, first)| SyncGroupRequestAssignment {
        member_id: member.member_id.clone(),
        assignment: (first..PARTITIONS as u8).step_by(joined.members.len()).collect(),
    });
    SyncGroupRequest {
        group_id: GROUP.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: assignments.collect(),
        ..Default::default()
    }
}

#[test]
#[should_panic(expected = "two owners")]
fn a_second_owner_in_a_generation_is_found() {
    let owners = Owners::default();
    for member_id in &["first", "second"] {
        owners.add(3, 0, member_id);
    }
}
