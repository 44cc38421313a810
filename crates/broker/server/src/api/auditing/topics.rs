//! The entries for topics and their records.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{ConfigResource, ResourceType};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::create_topics_response::CreatableTopicResult;
use protocol::messages::{
    CallRegistryRequest, CallRegistryResponse, ConfirmErasureRequest, ConfirmErasureResponse, CreatePartitionsRequest,
    CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, EraseRecordsRequest, EraseRecordsResponse, ErasureEntry, ErasurePlace,
    RestoreTierRequest, RestoreTierResponse,
};
use protocol::{ErrorCode, Uuid};

use super::{Audited, Before, Results, cut, partition, settings};
use crate::api::call_registry::TARGET_BYTES_MAX;
use crate::api::records::erasures::new_table;
use crate::security::audit::{Change, Entries, Resource, SettingOperation};

impl Audited for CreateTopicsRequest {
    fn is_dry_run(&self) -> bool {
        self.validate_only
    }

    fn describe(&self, response: &CreateTopicsResponse, _: &Before, entries: &mut Entries<'_>) {
        let results: BTreeMap<&str, _> = response.topics.iter().map(|result| (&*result.name, result)).collect();
        for topic in &self.topics {
            let result = results.get(&*topic.name).copied();
            let (resource, change) = creation(topic, result);
            entries.add(resource, change, result.map(|result| result.error_code));
        }
    }
}

/// Takes the numbers from the result if it has them, because the request can leave them to the defaults.
pub(super) fn creation(topic: &CreatableTopic, result: Option<&CreatableTopicResult>) -> (Resource, Change) {
    let (partitions, replication_factor) = match result {
        Some(result) if result.num_partitions > 0 => (result.num_partitions, result.replication_factor),
        _ => (topic.num_partitions, topic.replication_factor),
    };
    let settings = topic.configs.iter().map(|config| {
        settings::setting(ResourceType::TOPIC, &config.name, SettingOperation::Set, config.value.as_deref(), None)
    });
    let change = Change::CreateTopic { partitions, replication_factor, settings: settings.collect() };
    (Resource::Topic { name: cut(&topic.name) }, change)
}

impl Audited for DeleteTopicsRequest {
    fn describe(&self, response: &DeleteTopicsResponse, before: &Before, entries: &mut Entries<'_>) {
        let mut add = |name: Option<&str>, id, error_code| {
            let name = name.map_or_else(|| before.topic_name("", id), cut);
            entries.add(Resource::Topic { name }, Change::DeleteTopic, error_code);
        };
        // The results contain all details of this request.
        for result in response.responses.iter() {
            add(result.name.as_deref(), result.topic_id, Some(result.error_code));
        }
        if response.responses.is_empty() {
            for name in self.topic_names.iter() {
                add(Some(name), Uuid::ZERO, None);
            }
            for topic in self.topics.iter() {
                add(topic.name.as_deref(), topic.topic_id, None);
            }
        }
    }
}

impl Audited for CreatePartitionsRequest {
    fn is_dry_run(&self) -> bool {
        self.validate_only
    }

    fn describe(&self, response: &CreatePartitionsResponse, _: &Before, entries: &mut Entries<'_>) {
        let results = Results::new(0, response.results.iter().map(|result| (&result.name, result.error_code)));
        for topic in &self.topics {
            let change = Change::AddPartitions { total: topic.count };
            entries.add(Resource::Topic { name: cut(&topic.name) }, change, results.of(&topic.name));
        }
    }
}

impl Audited for DeleteRecordsRequest {
    fn describe(&self, response: &DeleteRecordsResponse, _: &Before, entries: &mut Entries<'_>) {
        let results = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|result| ((&topic.name, result.partition_index), result.error_code))
        });
        let results = Results::new(0, results);
        for topic in &self.topics {
            for requested in &topic.partitions {
                let index = requested.partition_index;
                let change = Change::DeleteRecords { before_offset: requested.offset };
                entries.add(partition(&topic.name, index), change, results.of((&topic.name, index)));
            }
        }
    }
}

impl Audited for RestoreTierRequest {
    fn describe(&self, response: &RestoreTierResponse, _: &Before, entries: &mut Entries<'_>) {
        if self.lists_kept {
            return;
        }
        // The command validates first, so a denied attempt never gets further.
        if self.validate_only && response.error_code != ErrorCode::ClusterAuthorizationFailed.code() {
            return;
        }
        if self.purges_kept {
            let topic = Resource::Topic { name: cut(&self.topic_name) };
            return entries.add(topic, Change::PurgeCopy, Some(response.error_code));
        }
        if self.claims_store {
            return entries.add(Resource::Cluster, Change::ClaimStore, Some(response.error_code));
        }

        let erasure = self.erasure();
        let name = erasure.as_ref().map_or(&self.topic_name, |it| &it.topic_name);
        let resource = if name.is_empty() { Resource::Cluster } else { Resource::Topic { name: cut(name) } };
        let change = Change::Restore {
            backup: self.backup_id.to_string(),
            erasure: erasure.map(|it| it.erasure_id.to_string()),
        };
        entries.add(resource, change, Some(response.error_code));
    }
}

impl Audited for CallRegistryRequest {
    fn describe(&self, response: &CallRegistryResponse, _: &Before, entries: &mut Entries<'_>) {
        let error = match response.status {
            200..300 => ErrorCode::None,
            403 => ErrorCode::TopicAuthorizationFailed,
            400..500 => ErrorCode::InvalidRequest,
            _ => ErrorCode::RequestTimedOut,
        };
        let whole = |text: &str| if text.len() > TARGET_BYTES_MAX { cut(text) } else { text.to_owned() };
        let change =
            Change::ChangeSchemas { method: cut(&self.method), path: whole(&self.path), query: whole(&self.query) };
        entries.add(Resource::Topic { name: registry::TOPIC.to_owned() }, change, Some(error.code()));
    }
}

impl Audited for EraseRecordsRequest {
    fn describe(&self, response: &EraseRecordsResponse, _: &Before, entries: &mut Entries<'_>) {
        // `yeoul erase` validates first, so a denied attempt never gets further.
        if self.validate_only && response.error_code != ErrorCode::TopicAuthorizationFailed.code() {
            return;
        }
        let records = ErasureEntry::record_count(&self.entries);
        let change = Change::EraseRecords { id: self.erasure_id.to_string(), records, reason: cut(&self.reason) };
        entries.add(Resource::Topic { name: cut(&self.topic_name) }, change, Some(response.error_code));
    }
}

/// A lake repeats its registrations at each start. An obstacle with a location also registers a table.
fn topic_of_new_location<'a>(request: &'a ConfirmErasureRequest, before: &'a Before) -> Option<&'a str> {
    let image = before.image();
    let is_obstacle = request.node_id == ErasurePlace::TABLE && !request.skips_table && !request.obstacle.is_empty();
    let mut revealed =
        request.erasure_ids.iter().filter_map(|id| Some(image.erasures.get(*id)?.request.topic_name.as_str()));
    let topic = match new_table(request) {
        Some(topic) => topic,
        None if is_obstacle && !request.location.is_empty() => revealed.next()?,
        None => return None,
    };
    image.configs.get(&ConfigResource::table(topic), &request.location).is_none().then_some(topic)
}

/// Any client with the permission can speak for the table, so the trail records who did.
impl Audited for ConfirmErasureRequest {
    fn describe(&self, response: &ConfirmErasureResponse, before: &Before, entries: &mut Entries<'_>) {
        let error = ErrorCode::from(response.error_code);
        if !self.dropped_topic.is_empty() {
            if !self.previews_drop || error == ErrorCode::ClusterAuthorizationFailed {
                let change =
                    Change::DropErasures { count: response.dropped_count.max(0), forgets_tables: self.forgets_tables };
                entries.add(Resource::Topic { name: cut(&self.dropped_topic) }, change, Some(response.error_code));
            }
            return;
        }

        // After these errors, the lake repeats its request every few seconds.
        let is_deferred = matches!(error, ErrorCode::UnsupportedVersion | ErrorCode::UnknownTopicOrPartition);
        if !is_deferred && let Some(topic) = topic_of_new_location(self, before) {
            let change = Change::RegisterTable { location: cut(&self.location) };
            entries.add(Resource::Topic { name: cut(topic) }, change, Some(response.error_code));
        }

        let is_view = self.node_id == ErasurePlace::VIEWS;
        if !is_view && (self.node_id != ErasurePlace::TABLE || !(self.skips_table || self.obstacle.is_empty())) {
            return;
        }
        let ids: BTreeSet<_> = self.erasure_ids.iter().collect();
        for request in ids.into_iter().filter_map(|id| Some(&before.image().erasures.get(*id)?.request)) {
            let id = request.erasure_id.to_string();
            let location = if is_view { format!("view {}", cut(&self.location)) } else { cut(&self.location) };
            let change = if self.skips_table {
                Change::SkipTable { id, location }
            } else {
                Change::ConfirmTable { id, location }
            };
            entries.add(Resource::Topic { name: request.topic_name.clone() }, change, Some(response.error_code));
        }
    }
}
