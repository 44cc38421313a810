//! The entries for replicas, leaders, features and nodes.

use protocol::ErrorCode;
use protocol::messages::{
    AddRaftVoterRequest, AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, ElectLeadersRequest,
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UnregisterControllerRequest, UpdateFeaturesRequest,
};

use super::{Audited, Before, Results, cut, partition};
use crate::security::audit::{Change, Entries, Resource};

const UNCLEAN_ELECTION: i8 = 1;

impl Audited for AlterPartitionReassignmentsRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let results = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| ((&topic.name, result.partition_index), result.error_code))
        });
        let results = Results::new(response.error_code, results);
        for topic in &self.topics {
            for target in &topic.partitions {
                let change = target
                    .replicas
                    .clone()
                    .map_or(Change::CancelReassignment, |replicas| Change::Reassign { replicas });
                let index = target.partition_index;
                entries.add(partition(&topic.name, index), change, results.of((&topic.name, index)));
            }
        }
    }
}

impl Audited for AlterReplicaLogDirsRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let results = response.results.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| ((&topic.topic_name, result.partition_index), result.error_code))
        });
        let results = Results::new(0, results);
        for (dir, topic) in self.dirs.iter().flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic))) {
            for index in &topic.partitions {
                let change = Change::MoveReplica { log_dir: cut(&dir.path) };
                entries.add(partition(&topic.name, *index), change, results.of((&topic.name, *index)));
            }
        }
    }
}

impl Audited for ElectLeadersRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let change = Change::ElectLeader { unclean: self.election_type == UNCLEAN_ELECTION };
        // Only the results name the partitions of a request for all partitions.
        for topic in &response.replica_election_results {
            for result in
                topic.partition_result.iter().filter(|it| it.error_code != ErrorCode::ElectionNotNeeded.code())
            {
                entries.add(partition(&topic.topic, result.partition_id), change.clone(), Some(result.error_code));
            }
        }
        if response.replica_election_results.is_empty() && (response.error_code != 0 || !entries.is_answered) {
            entries.add(Resource::Cluster, change, Some(response.error_code));
        }
    }
}

impl Audited for UpdateFeaturesRequest {
    fn is_dry_run(&self) -> bool {
        self.validate_only
    }

    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let results = Results::new(response.error_code, response.results.iter().map(|it| (&it.feature, it.error_code)));
        for update in &self.feature_updates {
            let name = cut(&update.feature);
            let level = update.max_version_level;
            // The newest version has only the error code of the whole request.
            entries.add(
                Resource::Feature { name },
                Change::SetFeature { level },
                results.of(&update.feature).or(Some(0)),
            );
        }
    }
}

impl Audited for AddRaftVoterRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let change = Change::AddVoter { directory_id: self.voter_directory_id.to_string() };
        entries.add(controller(self.voter_id), change, Some(response.error_code));
    }
}

impl Audited for RemoveRaftVoterRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        let change = Change::RemoveVoter { directory_id: self.voter_directory_id.to_string() };
        entries.add(controller(self.voter_id), change, Some(response.error_code));
    }
}

impl Audited for UnregisterBrokerRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        entries.add(
            Resource::Broker { name: self.broker_id.to_string() },
            Change::Unregister,
            Some(response.error_code),
        );
    }
}

impl Audited for UnregisterControllerRequest {
    fn describe(&self, response: &Self::Response, _: &Before, entries: &mut Entries<'_>) {
        entries.add(controller(self.controller_id), Change::Unregister, Some(response.error_code));
    }
}

fn controller(id: i32) -> Resource {
    Resource::Controller { name: id.to_string() }
}
