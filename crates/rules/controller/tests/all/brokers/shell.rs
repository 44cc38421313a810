//! The shell of an active controller, with a log that commits at once and a clock that the test moves.

use std::collections::BTreeMap;

use controller::*;
use metadata::{Image, Partition, ResourceType};
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_partition_request::{BrokerState as Member, PartitionData, TopicData};
use protocol::messages::broker_registration_request::Feature;
use protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::messages::*;
use protocol::{ErrorCode, Listener, Uuid};

use crate::support::TestCluster;

/// The nodes with these ids register as witnesses.
pub const WITNESS: i32 = 40;
pub const SECOND_WITNESS: i32 = 41;

pub struct Shell {
    pub cluster: TestCluster,
    pub active: ActiveController,
    pub uptime_ms: i64,
    pub next_offset: i64,
    /// The `broker.rack` with which each node registers.
    pub racks: BTreeMap<i32, &'static str>,
    /// The log loses the records for which this function returns true.
    pub loses: fn(&MetadataRecord) -> bool,
}

impl Shell {
    pub fn new(settings: &[(&str, &str)]) -> Shell {
        let mut cluster = TestCluster::new(0, settings);
        let active = cluster.run(|context| Decision::unchanged(ActiveController::new(context, "ours", 0)));
        Shell { cluster, active, uptime_ms: 0, next_offset: 10, racks: BTreeMap::new(), loses: |_| false }
    }

    pub fn image(&self) -> &Image {
        self.cluster.image()
    }

    pub fn run<R>(
        &mut self,
        decide: impl FnOnce(&mut ActiveController, &mut Context<'_>, Arrival) -> Decision<R>,
    ) -> R {
        self.cluster.run(|context| {
            let mut decision =
                decide(&mut self.active, context, Arrival { uptime_ms: self.uptime_ms, next_offset: self.next_offset });
            self.next_offset += decision.records.len() as i64;
            decision.records.retain(|record| !(self.loses)(record));
            decision
        })
    }

    pub fn change_controller(&mut self) {
        self.active = self
            .run(|_, context, arrival| Decision::unchanged(ActiveController::new(context, "ours", arrival.uptime_ms)));
    }

    pub fn is_tick_due(&self) -> bool {
        self.active.next_tick_ms(self.image()) <= self.uptime_ms
    }

    pub fn tick(&mut self) -> Option<i32> {
        self.run(|active, context, arrival| active.tick(context, arrival.uptime_ms))
    }

    pub fn register(&mut self, request: &BrokerRegistrationRequest) -> BrokerRegistrationResponse {
        let rack = self.racks.get(&request.broker_id).map(ToString::to_string).or_else(|| request.rack.clone());
        let request = &BrokerRegistrationRequest { rack, ..request.clone() };
        // The static voters do not include a witness.
        let witness_feature = request.features.iter().find(|feature| feature.name == metadata::WITNESS_VERSION);
        let kraft_version = witness_feature.map_or(0, |feature| feature.min_supported_version);
        self.run(|active, context, arrival| active.register_broker(context, request, kraft_version, arrival)).0
    }

    /// Sends a heartbeat on the connection that has the id of its broker.
    pub fn heartbeat(&mut self, request: &BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        self.heartbeat_on(request, HeartbeatConnection { id: request.broker_id as u64, is_yeoul: true })
    }

    pub fn heartbeat_on(
        &mut self,
        request: &BrokerHeartbeatRequest,
        connection: HeartbeatConnection,
    ) -> BrokerHeartbeatResponse {
        self.run(|active, context, arrival| active.heartbeat(context, request, connection, arrival))
    }

    pub fn epoch(&self, broker_id: i32) -> i64 {
        self.image().cluster.broker(broker_id).map_or(-1, |broker| broker.broker_epoch)
    }

    /// Creates the topic `t`.
    pub fn create(&mut self, replicas: &[&[i32]]) {
        let assignment = |(partition_index, ids): (i32, &&[i32])| CreatableReplicaAssignment {
            partition_index,
            broker_ids: ids.to_vec(),
        };
        let assignments = (0..).zip(replicas).map(assignment).collect();
        let topic = CreatableTopic {
            name: "t".into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments,
            configs: Vec::new(),
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        assert_eq!(self.run(|_, context, _| create_topics(context, &request)).topics[0].error_code, 0);
    }

    pub fn configure(&mut self, name: &str, value: impl ToString) {
        let configs = vec![AlterableConfig { name: name.into(), config_operation: 0, value: Some(value.to_string()) }];
        let resources =
            vec![AlterConfigsResource { resource_type: ResourceType::TOPIC.0, resource_name: "t".into(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let response = self.run(|_, context, _| incremental_alter_configs(context, &request, Listener::Controller, 0));
        assert_eq!(response.responses[0].error_code, 0);
    }

    pub fn topic(&self) -> &metadata::Topic {
        self.image().topics.by_name("t").expect("the topic exists")
    }

    pub fn partition(&self, number: i32) -> &Partition {
        self.topic().partition(number).expect("the partition exists")
    }

    /// The request of the current leader for this ISR.
    pub fn proposal(&self, partition_index: i32, isr: &[i32]) -> AlterPartitionRequest {
        let Partition { leader, leader_epoch, partition_epoch, .. } = *self.partition(partition_index);
        let new_isr_with_epochs =
            isr.iter().map(|id| Member { broker_id: *id, broker_epoch: self.epoch(*id) }).collect();
        let partition =
            PartitionData { partition_index, leader_epoch, partition_epoch, new_isr_with_epochs, ..Default::default() };
        let topics = vec![TopicData { topic_id: self.topic().id, partitions: vec![partition] }];
        AlterPartitionRequest { broker_id: leader, broker_epoch: self.epoch(leader), topics }
    }

    pub fn alter(&mut self, request: &AlterPartitionRequest) {
        self.run(|_, context, _| alter_partition(context, request));
    }

    /// Sends targets for partition 0 in a single request, with `None` to cancel. Returns the result of the last target.
    pub fn reassign(&mut self, targets: &[Option<&[i32]>]) -> ErrorCode {
        let partition =
            |target: &Option<&[i32]>| ReassignablePartition { partition_index: 0, replicas: target.map(Vec::from) };
        let topics = vec![ReassignableTopic { name: "t".into(), partitions: targets.iter().map(partition).collect() }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let response = self.run(|_, context, _| alter_partition_reassignments(context, &request));
        response.responses[0].partitions[targets.len() - 1].error_code.into()
    }

    /// Reports that a broker has partition 0 in its first directory.
    pub fn assign(&mut self, broker_id: i32) {
        let assignment = Assignment { topic_id: self.topic().id, partition: 0, directory: directory(broker_id, 0) };
        let request = assignment_request(broker_id, self.epoch(broker_id), vec![assignment]);
        assert_eq!(self.run(|_, context, _| assign_replicas_to_dirs(context, &request)).error_code, 0);
    }
}

pub fn directory(broker_id: i32, index: u8) -> Uuid {
    Uuid([broker_id as u8 * 2 + index; 16])
}

pub fn registration(broker_id: i32, incarnation: u64, previous_broker_epoch: i64) -> BrokerRegistrationRequest {
    let feature = |(name, min_supported_version, max_supported_version): (&str, i16, i16)| Feature {
        name: name.to_owned(),
        min_supported_version,
        max_supported_version,
    };
    BrokerRegistrationRequest {
        broker_id,
        cluster_id: "ours".into(),
        incarnation_id: Uuid(u128::from(incarnation).to_be_bytes()),
        features: metadata::registered_features([WITNESS, SECOND_WITNESS].contains(&broker_id)).map(feature).collect(),
        log_dirs: vec![directory(broker_id, 0), directory(broker_id, 1)],
        previous_broker_epoch,
        ..Default::default()
    }
}
