//! EraseRecords, ConfirmErasure and DescribeErasures: Yeoul's own APIs for the erasure of single records.

use std::sync::Arc;

use authorizer::checks::{confirm_erasure, describe_erasures, erase_records};
use metadata::{Erasure, Image};
use protocol::messages::{
    ConfirmErasureRequest, ConfirmErasureResponse, DescribeErasuresRequest, DescribeErasuresResponse, DescribedErasure,
    EraseRecordsRequest, EraseRecordsResponse, ErasureEntry, ErasurePlace,
};
use protocol::{ErrorCode, Uuid};

use crate::Broker;
use crate::api::forwarding::{Forwardable, forward_change};
use crate::api::guards::Guard;
use crate::api::{Call, Handle};
use crate::membership::health;
use crate::network::Started;
use crate::node::internal_topics::is_internal;
use crate::node::long_work::{self, LARGE_REQUEST_BYTES};
use crate::node::{ChangeError, topic_settings};
use crate::security::access::Access;

/// Replaces a hash, so that the receipt still shows that an entry includes older values.
const HIDDEN_HASH: Uuid = Uuid([0xff; 16]);
/// The memory of a described erasure or place besides its texts, including the explanation of a pending place.
const DESCRIPTION_BYTES: usize = 512;
/// The further memory of the table's place, for the names and hashes of its locations.
const LOCATIONS_BYTES: usize = 2048;

impl Guard for EraseRecordsRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<EraseRecordsResponse> {
        let check = |check| access.check(check, &self.topic_name);
        let error = check(erase_records::READ).and_then(|()| check(erase_records::DELETE)).err()?;
        let message = "An erasure needs the permissions Read and Delete on the topic.";
        Some(self.refused(call.version, error, Some(message.to_owned())))
    }
}

/// Adds what a preview must know about other topics. Metadata omits the topics that a client may not describe, and does not say so.
fn with_topics(
    mut response: EraseRecordsResponse,
    request: &EraseRecordsRequest,
    image: &Image,
    access: &Access,
) -> EraseRecordsResponse {
    let is_visible = |topic: &str| access.allows(describe_erasures::TOPIC, topic);
    response
        .copy_topics
        .extend(controller::copy_topics(image, &request.topic_name).into_iter().filter(|it| is_visible(it)));
    let mut names = image.topics.iter().map(|topic| &*topic.name);
    response.sees_all_topics =
        request.checks_all_topics && names.all(|name| is_visible(name) || name == registry::TOPIC || is_internal(name));
    response
}

impl Forwardable for EraseRecordsRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<EraseRecordsResponse, ChangeError> {
        let (principal, now_ms) = (call.peer.identity.principal.as_str(), broker.node.host.clock.now_ms());
        let response =
            broker.node.change(|context, _| controller::erase_records(context, self, principal, now_ms)).await?;
        Ok(with_topics(response, self, &broker.node.quorum.image(), &call.access(broker)))
    }

    /// The file of a separate controller can have another default for the cleanup policy than the brokers.
    async fn delegate(&self, broker: &Broker, call: &Call) -> EraseRecordsResponse {
        let response = forward_change(self, broker, call).await;
        let settings = topic_settings(&broker.node.quorum.image(), &broker.node.config(), &self.topic_name);
        EraseRecordsResponse { is_compacted: settings.cleanup_policy.compact, ..response }
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> EraseRecordsResponse {
        EraseRecordsResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}

/// Returns the topic of a request that only registers a table.
fn new_table(request: &ConfirmErasureRequest) -> Option<&str> {
    Some(&*request.new_table).filter(|topic| !topic.is_empty() && request.erasure_ids.is_empty())
}

impl Guard for ConfirmErasureRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<ConfirmErasureResponse> {
        if self.is_copy() && self.node_id < 0 {
            let read = access.check(confirm_erasure::COPY_SOURCE, &self.copy_source);
            let error = read.and_then(|()| access.check(confirm_erasure::COPY_TARGET, &self.copy_target)).err()?;
            return Some(self.refused(call.version, error, None));
        }
        if let Some(topic) = new_table(self) {
            return Some(self.refused(call.version, access.check(confirm_erasure::NEW_TABLE, topic).err()?, None));
        }
        let check_table = |id: &Uuid| {
            access.check(confirm_erasure::TABLE, access.erased_topic(*id).ok_or(ErrorCode::ResourceNotFound)?)
        };
        let checked = match self.node_id {
            ErasurePlace::TABLE => self.erasure_ids.iter().try_for_each(check_table),
            _ => access.check_cluster(confirm_erasure::BROKER),
        };
        let error = checked.err()?;
        let message = "Confirming or skipping the table needs the permission Alter on the topic.";
        Some(self.refused(call.version, error, (error == confirm_erasure::TABLE.error).then(|| message.to_owned())))
    }
}

impl Forwardable for ConfirmErasureRequest {
    async fn decide(&self, broker: &Broker, call: &Call) -> Result<ConfirmErasureResponse, ChangeError> {
        if self.is_copy() {
            return broker
                .node
                .change(|context, _| controller::register_copy(context.image, context.config, self))
                .await;
        }
        let (principal, now_ms) = (call.peer.identity.principal.as_str(), broker.node.host.clock.now_ms());
        let decided = broker.node.change(|context, _| match new_table(self) {
            Some(topic) => controller::register_table(context.image, context.config, topic, &self.location),
            None => controller::confirm_erasure(context.image, self, principal, now_ms),
        });
        decided.await
    }

    /// The lake must also start while the controller is down, or runs Apache Kafka.
    async fn delegate(&self, broker: &Broker, call: &Call) -> ConfirmErasureResponse {
        let register = |topic| {
            controller::register_table(&broker.node.published().image, &broker.node.config(), topic, &self.location)
        };
        match new_table(self).map(register).filter(|decision| decision.records.is_empty()) {
            Some(decision) => decision.reply,
            None => forward_change(self, broker, call).await,
        }
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> ConfirmErasureResponse {
        ConfirmErasureResponse { error_code: error.code(), error_message }
    }
}

impl Handle for DescribeErasuresRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if health::refuses_reads(&broker.node) {
            let error_code = ErrorCode::NotController.code();
            let error_message = Some(client::OUTDATED_BROKER.to_owned());
            return call.done(&DescribeErasuresResponse { error_code, error_message, ..Default::default() });
        }
        let (published, access) = (broker.node.published(), call.access(broker));
        let answer = || call.done(&describe(&self, &published.image, &access));
        if response_bytes(&self, &published.image) > LARGE_REQUEST_BYTES {
            long_work::run_blocking(answer)
        } else {
            answer()
        }
    }
}

fn selected<'a>(request: &DescribeErasuresRequest, image: &'a Image) -> impl Iterator<Item = &'a Erasure> {
    image.erasures.iter().filter(|it| request.erasure_id.is_zero() || it.request.erasure_id == request.erasure_id)
}

/// Estimates the memory of the response and of its encoding.
pub(in crate::api) fn response_bytes(request: &DescribeErasuresRequest, image: &Image) -> usize {
    let bytes = |Erasure { request: record, places, .. }: &Erasure| {
        let of_places = places.values().flat_map(|place| place.strays.iter().chain([&place.obstacle]));
        let texts = of_places.chain(&record.passed_groups).chain(&record.dead_letter_topics).chain([&record.reason]);
        let entries = if request.include_entries { record.entries.len() * size_of::<ErasureEntry>() } else { 0 };
        entries
            + places.get(&ErasurePlace::TABLE).map_or(0, |_| LOCATIONS_BYTES)
            + (1 + places.len()) * DESCRIPTION_BYTES
            + texts.map(|text| size_of::<String>() + text.len()).sum::<usize>()
    };
    2 * selected(request, image).map(bytes).sum::<usize>()
}

fn describe(request: &DescribeErasuresRequest, image: &Image, access: &Access) -> DescribeErasuresResponse {
    let visible = selected(request, image).filter(|it| access.allows(describe_erasures::TOPIC, &it.request.topic_name));
    let shows_paths = access.allows(describe_erasures::PATHS, "");
    let described =
        visible.map(|erasure| controller::describe_erasure(image, erasure, request.include_entries, shows_paths));
    let mut erasures: Vec<_> = described.map(|erasure| restricted(erasure, access)).collect();
    erasures.sort_by_key(|erasure| erasure.request.time_ms);
    DescribeErasuresResponse { erasures, ..Default::default() }
}

fn restricted(mut erasure: DescribedErasure, access: &Access) -> DescribedErasure {
    let record = &mut erasure.request;
    let names = record.passed_groups.len() + record.dead_letter_topics.len();
    record.passed_groups.retain(|group| access.allows(describe_erasures::GROUP, group));
    record.dead_letter_topics.retain(|topic| access.allows(describe_erasures::TOPIC, topic));
    record.has_all_groups &= names == record.passed_groups.len() + record.dead_letter_topics.len();
    // With a hash, a client could test whether a guessed key was erased.
    erasure.hides_key_hashes = !access.allows(describe_erasures::KEY_HASHES, &record.topic_name);
    for entry in record.entries.iter_mut().filter(|entry| erasure.hides_key_hashes && !entry.key_hash.is_zero()) {
        (entry.key_hash, entry.table_key_hash) = (HIDDEN_HASH, Uuid::ZERO);
    }
    if erasure.hides_key_hashes {
        erasure.places.iter_mut().for_each(|place| place.confirmed_locations.clear());
    }
    if !access.allows(describe_erasures::PATHS, "") {
        for text in erasure.places.iter_mut().flat_map(|place| place.strays.iter_mut().chain([&mut place.obstacle])) {
            *text = without_directories(text);
        }
    }
    erasure
}

/// Shortens each absolute path or URL in a text to its last name.
fn without_directories(text: &str) -> String {
    let shortened = text.split_inclusive(' ').map(|word| match word.rsplit_once('/') {
        Some((_, name)) if word.starts_with('/') || word.contains("://") => name,
        _ => word,
    });
    shortened.collect()
}
