//! A consumer of either protocol. Each step sends a request or reads a reply.

use std::collections::BTreeMap;

use bytes::Bytes;
use coordinator::{Reply, Request};
use coordinator_runtime::Token;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerProtocolAssignment,
    ConsumerProtocolSubscription, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
    SyncGroupResponse, consumer_protocol_assignment, consumer_protocol_subscription,
};
use protocol::{ErrorCode, PartitionId};

use super::requests::{Partitions, REBALANCE_MS, assigned, embed, extract, is_match, joining, owning, staying};
use crate::support::TestCoordinator;
use crate::support::requests::{GROUP, join_request};

pub const SESSION_MS: i32 = 6_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Consumer,
    /// Classic, and revokes all partitions before each JoinGroup.
    Eager,
    /// Classic, and revokes only the partitions that move (KIP-429).
    Cooperative,
}

#[derive(Debug)]
pub struct Client {
    pub protocol: Protocol,
    pub member_id: String,
    pub instance_id: Option<String>,
    pub topics: Vec<&'static str>,
    pub regex: &'static str,
    pub assignor: Option<&'static str>,
    pub epoch: i32,
    /// The partitions that the application reads.
    pub owned: Partitions,
    /// A removed classic member can join a consumer group with its old id, as in Kafka.
    /// It learns of its loss from SyncGroup.
    pub was_removed: bool,
    /// The next request is a JoinGroup, or a heartbeat with all fields.
    pub must_rejoin: bool,
    /// The next heartbeat reports the owned partitions.
    must_confirm: bool,
    next_sync: Option<SyncGroupRequest>,
    waiting: Option<Token>,
    /// The last time at which the member was in step with its group.
    in_step_at_ms: i64,
    sent_at_ms: i64,
}

impl Client {
    pub fn new(protocol: Protocol, name: &str, topics: &[&'static str]) -> Client {
        Client {
            protocol,
            member_id: if protocol == Protocol::Consumer { name.to_owned() } else { String::new() },
            instance_id: None,
            topics: topics.to_vec(),
            regex: "",
            assignor: None,
            epoch: 0,
            owned: Partitions::new(),
            was_removed: false,
            must_rejoin: true,
            must_confirm: false,
            next_sync: None,
            waiting: None,
            in_step_at_ms: 0,
            sent_at_ms: 0,
        }
    }

    pub fn subscribes_to(&self, topic: &str) -> bool {
        self.topics.contains(&topic) || is_match(self.regex, topic)
    }

    pub fn is_idle(&self) -> bool {
        !self.must_rejoin && !self.must_confirm && self.next_sync.is_none() && self.waiting.is_none()
    }

    pub fn step(&mut self, group: &mut TestCoordinator) {
        match self.waiting.map(|token| group.reply(token)) {
            None => self.waiting = Some(self.send(group)),
            Some(None) => {}
            Some(Some(reply)) => self.receive(reply, group),
        }
    }

    /// Gives up the request in flight, which the coordinator may have executed.
    pub fn disconnect(&mut self) {
        self.must_rejoin |= self.waiting.take().is_some();
    }

    /// A classic group keeps a static member that misses a rebalance. Its `max.poll.interval.ms` ends its reading.
    pub fn check_poll_interval(&mut self, uptime_ms: i64) {
        if self.protocol != Protocol::Consumer && uptime_ms - self.in_step_at_ms >= i64::from(REBALANCE_MS) {
            self.must_rejoin |= !self.owned.is_empty();
            self.owned.clear();
        }
    }

    pub fn close(self, group: &mut TestCoordinator) {
        match (self.protocol, self.instance_id) {
            (Protocol::Consumer, instance_id) => {
                let request = staying(&self.member_id, if instance_id.is_some() { -2 } else { -1 });
                group.send_consumer_heartbeat(ConsumerGroupHeartbeatRequest { instance_id, ..request });
            }
            (_, Some(_)) => {}
            (_, None) => {
                let members = vec![MemberIdentity { member_id: self.member_id, ..Default::default() }];
                let request = LeaveGroupRequest { group_id: GROUP.to_owned(), members, ..Default::default() };
                group.send(Request::LeaveGroup { version: 5, request });
            }
        }
    }

    fn send(&mut self, group: &mut TestCoordinator) -> Token {
        self.sent_at_ms = group.now().uptime_ms;
        if self.protocol == Protocol::Consumer {
            return group.send_consumer_heartbeat(self.heartbeat());
        }
        if let Some(request) = self.next_sync.take() {
            return group.send(Request::SyncGroup { version: 5, request });
        }
        if !std::mem::take(&mut self.must_rejoin) {
            return group.send_heartbeat(&self.member_id, self.epoch);
        }
        if self.protocol == Protocol::Eager {
            self.owned.clear();
        }
        group.send_join(self.join(group))
    }

    fn heartbeat(&mut self) -> ConsumerGroupHeartbeatRequest {
        let confirmation = owning(&self.member_id, self.epoch, &self.owned);
        let request = match (std::mem::take(&mut self.must_rejoin), std::mem::take(&mut self.must_confirm)) {
            (true, _) => ConsumerGroupHeartbeatRequest {
                member_epoch: self.epoch,
                topic_partitions: confirmation.topic_partitions,
                subscribed_topic_regex: Some(self.regex.to_owned()),
                server_assignor: self.assignor.map(str::to_owned),
                ..joining(&self.member_id, &self.topics)
            },
            (false, true) => confirmation,
            (false, false) => staying(&self.member_id, self.epoch),
        };
        ConsumerGroupHeartbeatRequest { instance_id: self.instance_id.clone(), ..request }
    }

    fn join(&self, group: &TestCoordinator) -> JoinGroupRequest {
        let owned = named(&self.owned, group)
            .map(|(topic, partitions)| consumer_protocol_subscription::TopicPartition { topic, partitions });
        let topics = self.topics.iter().map(|topic| (*topic).to_owned()).collect();
        let metadata =
            embed(&ConsumerProtocolSubscription { topics, owned_partitions: owned.collect(), ..Default::default() });
        JoinGroupRequest {
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            protocols: vec![JoinGroupRequestProtocol { name: "range".to_owned(), metadata }],
            ..join_request(&self.member_id, self.instance_id.as_deref())
        }
    }

    fn receive(&mut self, reply: Reply, group: &mut TestCoordinator) {
        self.waiting = None;
        match reply {
            Reply::ConsumerGroupHeartbeat(response, regex) => {
                if let Some(regex) = regex {
                    group.resolve(regex);
                }
                self.reconcile(&response);
            }
            Reply::JoinGroup(response) if response.error_code == 0 => self.prepare_sync(response, group),
            Reply::JoinGroup(response) if response.error_code == ErrorCode::MemberIdRequired.code() => {
                self.member_id = response.member_id;
                self.must_rejoin = true;
            }
            Reply::SyncGroup(response) if response.error_code == 0 => self.synchronize(&response, group),
            Reply::Heartbeat(response) if response.error_code == 0 => self.in_step_at_ms = self.sent_at_ms,
            Reply::JoinGroup(response) => self.fail(response.error_code),
            Reply::SyncGroup(response) => self.fail(response.error_code),
            Reply::Heartbeat(response) => self.fail(response.error_code),
            other => panic!("{other:?}"),
        }
    }

    fn reconcile(&mut self, response: &ConsumerGroupHeartbeatResponse) {
        if response.error_code != 0 {
            return self.fail(response.error_code);
        }
        self.epoch = response.member_epoch;
        if let Some(partitions) = assigned(response) {
            self.owned = partitions;
            self.must_confirm = true;
        }
    }

    fn fail(&mut self, error_code: i16) {
        use ErrorCode::*;
        self.must_rejoin = true;
        match ErrorCode::from(error_code) {
            RebalanceInProgress | NotCoordinator | CoordinatorNotAvailable => return,
            UnknownMemberId | FencedInstanceId if self.protocol != Protocol::Consumer => self.member_id.clear(),
            UnknownMemberId | FencedMemberEpoch | IllegalGeneration => {}
            // These errors stop a real client, and its supervisor starts it again.
            GroupIdNotFound | UnreleasedInstanceId | FencedInstanceId => {}
            other => panic!("unexpected {other:?} for {self:?}"),
        }
        self.epoch = 0;
        self.owned.clear();
    }

    fn prepare_sync(&mut self, response: JoinGroupResponse, group: &TestCoordinator) {
        self.member_id = response.member_id.clone();
        self.epoch = response.generation_id;
        self.next_sync = Some(SyncGroupRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.epoch,
            member_id: self.member_id.clone(),
            assignments: assign(&response, group),
            protocol_type: response.protocol_type,
            protocol_name: response.protocol_name,
            group_instance_id: self.instance_id.clone(),
        });
    }

    fn synchronize(&mut self, response: &SyncGroupResponse, group: &TestCoordinator) {
        let topics =
            Some(&response.assignment).filter(|bytes| !bytes.is_empty()).map(extract::<ConsumerProtocolAssignment>);
        let topics = topics.unwrap_or_default().assigned_partitions;
        let of_topic = |topic: consumer_protocol_assignment::TopicPartition| {
            group.partitions_of(&topic.topic).into_iter().filter(move |id| topic.partitions.contains(&id.partition))
        };
        let partitions: Partitions = topics.into_iter().flat_map(of_topic).collect();
        self.must_rejoin |= !self.owned.is_subset(&partitions);
        self.owned = partitions;
        self.was_removed = false;
        self.in_step_at_ms = self.sent_at_ms;
        self.check_poll_interval(group.now().uptime_ms);
    }
}

fn named(partitions: &Partitions, group: &TestCoordinator) -> impl Iterator<Item = (String, Vec<i32>)> {
    partitions
        .iter()
        .filter_map(|id| Some((group.image.topics.by_id(id.topic_id)?.name.to_string(), vec![id.partition])))
}

/// The leader's round-robin assignment. It omits partitions that another member still owns.
fn assign(response: &JoinGroupResponse, group: &TestCoordinator) -> Vec<SyncGroupRequestAssignment> {
    let subscriptions: BTreeMap<&String, ConsumerProtocolSubscription> =
        response.members.iter().map(|member| (&member.member_id, extract(&member.metadata))).collect();
    let mut shares: BTreeMap<&String, Partitions> = subscriptions.keys().map(|id| (*id, Partitions::new())).collect();
    for topic in group.image.topics.iter() {
        let subscribers = subscriptions
            .iter()
            .filter(|(_, subscription)| subscription.topics.iter().any(|name| **name == *topic.name));
        for ((number, _), (id, _)) in topic.partitions().zip(subscribers.cycle()) {
            let mut others =
                subscriptions.iter().filter(|(other, _)| *other != id).flat_map(|(_, other)| &other.owned_partitions);
            if !others.any(|owned| *owned.topic == *topic.name && owned.partitions.contains(&number)) {
                shares.entry(id).or_default().insert(PartitionId::new(topic.id, number));
            }
        }
    }
    let share = |(id, share): (&String, Partitions)| SyncGroupRequestAssignment {
        member_id: id.clone(),
        assignment: encoded(&share, group),
    };
    shares.into_iter().map(share).collect()
}

fn encoded(partitions: &Partitions, group: &TestCoordinator) -> Bytes {
    let topics = named(partitions, group)
        .map(|(topic, partitions)| consumer_protocol_assignment::TopicPartition { topic, partitions });
    embed(&ConsumerProtocolAssignment { assigned_partitions: topics.collect(), user_data: None })
}

/// Lets all clients work for half a second.
pub fn run_round<'a>(group: &mut TestCoordinator, clients: impl IntoIterator<Item = &'a mut Client>) {
    for client in clients {
        client.step(group);
        if client.waiting.is_some() {
            client.step(group);
        }
    }
    group.advance(500);
}
