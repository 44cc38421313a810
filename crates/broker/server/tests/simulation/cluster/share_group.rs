//! The members of a share group (KIP-932) with `read_committed`. They accept records, release them, and let their locks
//! expire. Half of the runs have key order, and some have a back-off and no delivery limit.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use metadata::ResourceType;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData};
use protocol::messages::{
    IncrementalAlterConfigsRequest, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use protocol::{ErrorCode, Uuid};
use tracing::debug;

use super::clients::{Clients, Phase};
use super::connections::{Connections, Leader, accepted, succeeded};
use super::events::Event;
use super::features::Feature;
use super::outcomes::transaction_number;
use super::timeline::Write;
use crate::clients::TOPIC;
use crate::history::{Gap, records_of, verified_batches};
use crate::world::now_ms;

const GROUP_ID: &str = "sharers";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
/// Members accept a record from this delivery on, so that it never reaches the limit of deliveries.
const DELIVERIES_MAX: i16 = 3;
/// A short wait can end during an earlier long one.
const BACKOFF_MS: &str = "100,1500,0,300";
/// The errors after which a member fetches again: its session, its lock or the broker's state of the partition has
/// ended.
const ENDINGS: [ErrorCode; 4] = [
    ErrorCode::ShareSessionNotFound,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::InvalidRecordState,
    ErrorCode::FencedStateEpoch,
];

#[derive(Default)]
pub struct ShareGroup {
    pub orders_keys: Cell<bool>,
    /// The partition and offset of each record that a member has received.
    delivered: RefCell<BTreeSet<(i32, i64)>>,
    /// The partition and offset of each record that a member has accepted, also without a confirmation.
    processed: RefCell<BTreeSet<(i32, i64)>>,
    /// The leader epoch in which a broker has confirmed the acceptance of a record, by partition and offset.
    accepted: RefCell<BTreeMap<(i32, i64), i32>>,
}

impl ShareGroup {
    pub async fn configure(&self, connections: &mut Connections<'_>) -> Option<()> {
        let config = |(name, value): (&str, &str)| AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        };
        let order = ("yeoul.share.order", if self.orders_keys.get() { "key" } else { "none" });
        let mut configs = vec![config(order)];
        if connections.clients.has(Feature::ShareBackoff) {
            configs.push(config(("yeoul.share.retry.backoff.ms", BACKOFF_MS)));
        } else {
            configs.extend([("yeoul.share.retry.backoff.ms", ""), ("share.delivery.count.limit", "10")].map(config));
        }

        let resource =
            AlterConfigsResource { resource_type: ResourceType::GROUP.0, resource_name: GROUP_ID.to_owned(), configs };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        accepted("IncrementalAlterConfigs", connections.ask_any_broker(&request, 1).await?.responses[0].error_code, &[])
    }

    pub async fn run_member(&self, mut connections: Connections<'_>, number: usize) {
        let clients = connections.clients;
        let mut member = self.member(number);
        // The first assignment needs the topic of the share coordinators, which the checks expect.
        connections
            .retry(async |connections| member.heartbeat(connections).await.filter(|()| !member.assigned.is_empty()))
            .await;
        while clients.continues_after(800).await {
            let poll = async |connections: &mut Connections<'_>| {
                member.heartbeat(connections).await?;
                match member.assigned.is_empty() {
                    true => Some(()),
                    false => member.consume(connections, clients.any_of(&member.assigned)).await,
                }
            };
            connections.retry(poll).await;
        }
    }

    /// Waits until the group has received each committed record that no retention, compaction or erasure may remove.
    /// With a back-off, a member must also have accepted it, so each wait must end.
    pub async fn check_deliveries(&self, connections: &mut Connections<'_>) {
        let mut member = self.member(0);
        while let Some((partition, offset)) = self.undelivered(connections.clients) {
            debug!(partition, offset, "the share group waits for a record");
            let poll = async |connections: &mut Connections<'_>| {
                member.heartbeat(connections).await?;
                member.consume(connections, *member.assigned.iter().find(|(_, assigned)| *assigned == partition)?).await
            };
            connections.retry(poll).await;
        }
    }

    fn undelivered(&self, clients: &Clients) -> Option<(i32, i64)> {
        let known = clients.history.known.borrow();
        let delivered = if clients.has(Feature::ShareBackoff) { &self.processed } else { &self.delivered };
        let delivered = delivered.borrow();
        let expired_below_ms = clients.history.expired_below_ms();
        let mut waiting =
            known.iter().filter(|(place, known)| !delivered.contains(place) && clients.is_committed(place.0, known));
        let gap = |partition, offset| Gap {
            partition,
            offsets: offset..offset + 1,
            seen_ms: now_ms(),
            expired_below_ms,
            served: Rc::default(),
        };
        waiting
            .find(|((partition, offset), known)| clients.explain(&gap(*partition, *offset), known).is_none())
            .map(|(place, _)| *place)
    }

    fn member(&self, number: usize) -> Member<'_> {
        Member { group: self, id: format!("member-{number}"), epoch: 0, assigned: Vec::new() }
    }

    /// A deposed leader does not know what its successors have stored, so only it may deliver an accepted record again.
    fn add_delivery(
        &self,
        clients: &Clients,
        (partition, leader): (i32, Leader),
        bytes: &Bytes,
        acquired: &[AcquiredRecords],
        accepted: &BTreeMap<(i32, i64), i32>,
    ) {
        let mut keys = BTreeSet::new();
        for (header, batch) in verified_batches(bytes).expect("a share fetch returns intact batches") {
            // With key order, a batch lacks the records of other members, which would look like a loss.
            if !self.orders_keys.get() || header.records_count > header.last_offset_delta {
                clients.history.add(partition, header.base_offset, &batch);
            }
            let is_acquired =
                |offset| acquired.iter().any(|range| (range.first_offset..=range.last_offset).contains(&offset));
            for record in records_of(&batch).filter(|record| is_acquired(record.offset)) {
                let place = format!("partition={partition} offset={}", record.offset);
                assert!(!header.is_control(), "{leader:?} delivers the marker at {place}");
                let is_done = accepted.get(&(partition, record.offset)).is_some_and(|epoch| *epoch <= leader.epoch);
                assert!(!is_done, "{leader:?} delivers the accepted record at {place} again");
                let is_free = record.key.clone().is_none_or(|key| keys.insert(key));
                assert!(is_free || !self.orders_keys.get(), "a fetch has two records of the key at {place}");
                if header.is_transactional() {
                    clients.outcomes.add(transaction_number(&record), true, &format!("the share fetch at {place}"));
                }
                let is_first = self.delivered.borrow_mut().insert((partition, record.offset));
                clients.events.add_if(!is_first, Event::RedeliveredShareRecord);
            }
        }
    }
}

struct Member<'a> {
    group: &'a ShareGroup,
    id: String,
    epoch: i32,
    /// The topic id and the number of each partition.
    assigned: Vec<(Uuid, i32)>,
}

impl Member<'_> {
    async fn heartbeat(&mut self, connections: &mut Connections<'_>) -> Option<()> {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP_ID.to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
            ..Default::default()
        };
        let response = connections.ask_coordinator(&request, 1).await?;
        if matches!(
            ErrorCode::from(response.error_code),
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound
        ) {
            self.epoch = 0;
            self.assigned = Vec::new();
            return None;
        }
        succeeded("ShareGroupHeartbeat", response.error_code)?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assigned =
                topics.flat_map(|topic| topic.partitions.iter().map(|number| (topic.topic_id, *number))).collect();
        }
        Some(())
    }

    /// Fetches records in a new session, and acknowledges them.
    /// Share requests have no leader epoch, so the member asks the broker for it.
    async fn consume(&self, connections: &mut Connections<'_>, target @ (_, partition): (Uuid, i32)) -> Option<()> {
        let clients = connections.clients;
        let id = connections.leader(partition).await?.id;
        let leader = Leader { id, epoch: connections.epoch_of(id, partition).await? };
        let accepted = self.group.accepted.borrow().clone();
        let fetched = self.fetch(connections, id, target).await?;
        let acquired = &fetched.acquired_records;
        debug!(self.id, partition, ?leader, ?acquired, "a member of the share group receives records");
        self.group.add_delivery(
            clients,
            (partition, leader),
            connections.received(id, (TOPIC, partition), &fetched.records),
            acquired,
            &accepted,
        );
        let may_repeat =
            clients.phase.get() == Phase::Faults && acquired.iter().all(|range| range.delivery_count < DELIVERIES_MAX);
        let answer =
            if may_repeat { clients.any_of(&[Some(ACCEPT), Some(ACCEPT), Some(RELEASE), None]) } else { Some(ACCEPT) };
        let Some(answer) = answer.filter(|_| !acquired.is_empty()) else { return Some(()) };
        let offsets = Vec::from_iter(acquired.iter().flat_map(|range| range.first_offset..=range.last_offset));
        if answer == ACCEPT {
            for offset in &offsets {
                clients.timeline.send(Write::Acceptance(partition, *offset));
                self.group.processed.borrow_mut().insert((partition, *offset));
            }
        }
        self.acknowledge(connections, id, target, acquired, answer).await?;
        if answer == ACCEPT {
            let epoch = connections.epoch_of(id, partition).await?;
            self.group.accepted.borrow_mut().extend(offsets.into_iter().map(|offset| ((partition, offset), epoch)));
            clients.events.add(Event::AcceptedShareRecord);
        }
        Some(())
    }

    async fn fetch(
        &self,
        connections: &mut Connections<'_>,
        broker: i32,
        (topic_id, partition_index): (Uuid, i32),
    ) -> Option<PartitionData> {
        let clients = connections.clients;
        let max_records = if clients.phase.get() == Phase::Faults { clients.any_of(&[1, 10, 500]) } else { 500 };
        let request = ShareFetchRequest {
            group_id: Some(GROUP_ID.to_owned()),
            member_id: Some(self.id.clone()),
            max_wait_ms: 300,
            min_bytes: 1,
            max_records,
            batch_size: max_records,
            share_acquire_mode: clients.any_of(&[0, 1]),
            topics: vec![FetchTopic {
                topic_id,
                partitions: vec![FetchPartition { partition_index, ..Default::default() }],
            }],
            ..Default::default()
        };
        let mut response = connections.request(broker, &request, 2).await?;
        continues(clients, "ShareFetch", response.error_code)?;
        let fetched = response.responses.pop()?.partitions.pop()?;
        continues(clients, "ShareFetch", fetched.error_code).map(|()| fetched)
    }

    async fn acknowledge(
        &self,
        connections: &mut Connections<'_>,
        broker: i32,
        (topic_id, partition_index): (Uuid, i32),
        acquired: &[AcquiredRecords],
        answer: i8,
    ) -> Option<()> {
        let batch = |&AcquiredRecords { first_offset, last_offset, .. }| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![answer],
        };
        let partitions = vec![AcknowledgePartition {
            partition_index,
            acknowledgement_batches: acquired.iter().map(batch).collect(),
        }];
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP_ID.to_owned()),
            member_id: Some(self.id.clone()),
            share_session_epoch: 1,
            topics: vec![AcknowledgeTopic { topic_id, partitions }],
            ..Default::default()
        };
        let response = connections.request(broker, &request, 2).await?;
        continues(connections.clients, "ShareAcknowledge", response.error_code)?;
        continues(connections.clients, "ShareAcknowledge", response.responses[0].partitions[0].error_code)
    }
}

/// A leader that loads its backup reports a storage error too. That is no excuse here: while the members run, only a
/// replica with all records may lead their topic.
fn continues(clients: &Clients, api: &str, error_code: i16) -> Option<()> {
    let error = ErrorCode::from(error_code);
    assert!(
        error != ErrorCode::KafkaStorageError || clients.has_disk_fault.get(),
        "{api} reports a storage error, but all disks work"
    );
    if ENDINGS.contains(&error) { None } else { succeeded(api, error_code) }
}
