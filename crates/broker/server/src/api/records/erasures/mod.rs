//! EraseRecords, ConfirmErasure and DescribeErasures: Yeoul's own APIs for the erasure of single records.

mod log_ends;

use std::sync::Arc;

use authorizer::checks::{confirm_erasure, describe_erasures, erase_records, restore_tier};
use metadata::{ConfigResource, Erasure, Image};
use protocol::messages::{
    ConfirmErasureRequest, ConfirmErasureResponse, DescribeErasuresRequest, DescribeErasuresResponse, DescribedErasure,
    EraseRecordsRequest, EraseRecordsResponse, ErasureEntry, ErasurePlace, ErasureView,
};
use protocol::records::ALL_KEYS;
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
/// The further memory of the table's place, for its advice and the hashes of its locations.
const LOCATIONS_BYTES: usize = 1024;
/// A page ends with the erasure that reaches this memory.
const PAGE_BYTES: usize = 1 << 20;

impl Guard for EraseRecordsRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<EraseRecordsResponse> {
        let check = |check| access.check(check, &self.topic_name);
        let error = check(erase_records::READ).and_then(|()| check(erase_records::DELETE)).err()?;
        let message = "An erasure needs the permissions Read and Delete on the topic.";
        Some(self.refused(call.version, error, Some(message.to_owned())))
    }
}

/// Adds what a preview must know about other topics.
/// Metadata omits the topics that a client may not describe, and does not say so.
fn with_topics(
    mut response: EraseRecordsResponse,
    request: &EraseRecordsRequest,
    image: &Image,
    access: &Access,
) -> EraseRecordsResponse {
    let is_visible = |topic: &str| access.allows(describe_erasures::TOPIC, topic);
    let (visible, hidden): (Vec<_>, Vec<_>) =
        controller::copy_topics(image, &request.topic_name).into_iter().partition(|it| is_visible(it));
    response.copy_topics = visible;
    response.hides_copy_topics = !hidden.is_empty();
    response.views = controller::dependent_views(image, &request.topic_name);
    hide_names(&mut response.views, access);
    // The prefix of all topics stands for a hidden source.
    let shown = |source: String| if is_visible(&source) { source } else { "*".to_owned() };
    if image.topics.by_name(&request.topic_name).is_some_and(|topic| topic.id == request.topic_id) {
        response.copy_sources = controller::copy_sources(image, request.topic_id).into_iter().map(shown).collect();
    }

    if request.checks_all_topics {
        let tables = controller::tables_without_topic(image).filter(|name| is_visible(name));
        response.tables_without_topic = tables.map(str::to_owned).collect();
    }
    let mut names = image.topics.iter().map(|topic| &*topic.name).chain(controller::tables_without_topic(image));
    let sees_kept = image.tiers.kept().next().is_none() || access.allows(restore_tier::KEPT, "");
    response.sees_all_topics = request.checks_all_topics
        && sees_kept
        && names.all(|name| is_visible(name) || name == registry::TOPIC || is_internal(name));
    response
}

fn hide_names(views: &mut [ErasureView], access: &Access) {
    for view in views.iter_mut().filter(|view| !access.allows(describe_erasures::TOPIC, &view.name)) {
        view.name = "*".to_owned();
    }
}

impl Forwardable for EraseRecordsRequest {
    async fn early_refusal(&self, broker: &Broker, call: &Call) -> Option<EraseRecordsResponse> {
        // The broker that forwards a request has checked it.
        if call.is_in_envelope {
            return None;
        }
        let refusal = log_ends::check(broker, self).await.err()?;
        Some(self.refused(call.version, refusal.code, refusal.message))
    }

    async fn decide(&self, broker: &Broker, call: &Call) -> Result<EraseRecordsResponse, ChangeError> {
        let requester = call.requester(broker);
        let now_ms = broker.node.host.clock.now_ms();
        let response =
            broker.node.change(|context, _| controller::erase_records(context, self, requester, now_ms)).await?;
        Ok(with_topics(response, self, &broker.node.quorum.image().image, &call.access(broker)))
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
pub(in crate::api) fn new_table(request: &ConfirmErasureRequest) -> Option<&str> {
    let has_other_purpose = !request.erasure_ids.is_empty() || !request.dropped_topic.is_empty();
    Some(&*request.new_table).filter(|topic| !topic.is_empty() && !has_other_purpose)
}

impl Guard for ConfirmErasureRequest {
    fn denial(&self, access: &Access, call: &Call) -> Option<ConfirmErasureResponse> {
        if self.is_copy() && self.node_id < 0 {
            let read = access.check(confirm_erasure::COPY_SOURCE, &self.copy_source);
            let error = read.and_then(|()| access.check(confirm_erasure::COPY_TARGET, &self.copy_target)).err()?;
            return Some(self.refused(call.version, error, None));
        }
        if !self.dropped_topic.is_empty() {
            let error = access.check_cluster(confirm_erasure::DROP).err()?;
            let message = "Dropping erasures needs the permission Alter on the cluster.";
            return Some(self.refused(call.version, error, Some(message.to_owned())));
        }
        if let Some(topic) = new_table(self) {
            return Some(self.refused(call.version, access.check(confirm_erasure::NEW_TABLE, topic).err()?, None));
        }

        let check_table = |id: &Uuid| {
            access.check(confirm_erasure::TABLE, access.erased_topic(*id).ok_or(ErrorCode::ResourceNotFound)?)
        };
        let checked = match self.node_id {
            ErasurePlace::TABLE | ErasurePlace::VIEWS => self.erasure_ids.iter().try_for_each(check_table),
            _ => access.check_cluster(confirm_erasure::BROKER),
        };
        let error = checked.err()?;
        let message = "Confirming or skipping the table or a view needs the permission Alter on the topic.";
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

        let requester = call.requester(broker);
        let now_ms = broker.node.host.clock.now_ms();
        let decided = broker.node.change(|context, _| match new_table(self) {
            Some(_) if self.skips_table => {
                controller::Decision::unchanged(controller::find_location(context.image, &self.location))
            }
            Some(topic) => {
                let decision =
                    controller::register_table(context.image, context.config, topic, &self.location, requester);
                if !decision.records.is_empty() {
                    tracing::info!(
                        topic,
                        principal = requester.principal,
                        "registering a table, for which erasures wait"
                    );
                }
                decision
            }
            None if !self.dropped_topic.is_empty() => controller::drop_erasures(context.image, self),
            None => controller::confirm_erasure(context.image, self, requester, now_ms),
        });
        decided.await
    }

    /// A registration that needs no record must also work while the controller is down, or runs Apache Kafka.
    async fn delegate(&self, broker: &Broker, call: &Call) -> ConfirmErasureResponse {
        if self.is_copy() {
            let decision = controller::register_copy(&broker.node.published().image, &broker.node.config(), self);
            if decision.records.is_empty() {
                return decision.reply;
            }
        }
        if new_table(self).is_some() && self.skips_table {
            return controller::find_location(&broker.node.published().image, &self.location);
        }

        let register = |topic| {
            controller::register_table(
                &broker.node.published().image,
                &broker.node.config(),
                topic,
                &self.location,
                call.requester(broker),
            )
        };
        match new_table(self).map(register).filter(|decision| decision.records.is_empty()) {
            Some(decision) => decision.reply,
            None => forward_change(self, broker, call).await,
        }
    }

    fn refused(&self, _: i16, error: ErrorCode, error_message: Option<String>) -> ConfirmErasureResponse {
        ConfirmErasureResponse { error_code: error.code(), error_message, ..Default::default() }
    }
}

impl Handle for DescribeErasuresRequest {
    fn start(self, broker: &Arc<Broker>, call: Call) -> Started {
        if health::refuses_reads(&broker.node) {
            let error_code = ErrorCode::NotController.code();
            let error_message = Some(client::OUTDATED_BROKER.to_owned());
            return call.done(&DescribeErasuresResponse { error_code, error_message, ..Default::default() });
        }

        let published = broker.node.published();
        let access = call.access(broker);
        let answer = || call.done(&describe(&self, &published.image, &access));
        if response_bytes(&self, &published.image) > LARGE_REQUEST_BYTES {
            long_work::run_blocking(answer)
        } else {
            answer()
        }
    }
}

fn selected<'a>(request: &DescribeErasuresRequest, image: &'a Image) -> impl Iterator<Item = &'a Erasure> {
    let id = request.erasure_id;
    let first = if id.is_zero() { request.cursor } else { id };
    image.erasures.iter_from(first).take_while(move |it| id.is_zero() || it.request.erasure_id == id)
}

/// Estimates the memory of a described erasure.
fn description_bytes(request: &DescribeErasuresRequest, image: &Image, erasure: &Erasure) -> usize {
    let Erasure { request: record, places, .. } = erasure;
    let of_places = places.values().flat_map(|place| place.strays.iter().chain([&place.obstacle]));
    let of_lists = record.passed_groups.iter().chain(&record.dead_letter_topics);
    let of_views = places.values().flat_map(|place| &place.views).map(|view| &view.name);
    let texts = of_places.chain(of_lists).chain(of_views).chain([&record.reason, &record.principal]);

    let mut bytes = (1 + places.len()) * DESCRIPTION_BYTES;
    bytes += texts.map(|text| size_of::<String>() + text.len()).sum::<usize>();
    if request.include_entries {
        bytes += record.entries.len() * size_of::<ErasureEntry>();
    }
    if erasure.awaits(ErasurePlace::TABLE) {
        let table = ConfigResource::table(&record.topic_name);
        let names = image.configs.of(&table).map(|(location, principal)| 2 * location.len() + principal.len());
        bytes += LOCATIONS_BYTES + names.sum::<usize>();
    }
    bytes
}

/// Takes the erasures of one response. Also returns their memory.
fn take_page<'a>(
    request: &DescribeErasuresRequest,
    image: &Image,
    erasures: &mut impl Iterator<Item = &'a Erasure>,
) -> (Vec<&'a Erasure>, usize) {
    let mut page = Vec::new();
    let mut bytes = 0;
    while bytes < PAGE_BYTES
        && let Some(erasure) = erasures.next()
    {
        bytes += description_bytes(request, image, erasure);
        page.push(erasure);
    }
    (page, bytes)
}

/// Estimates the memory of the response and of its encoding.
pub(in crate::api) fn response_bytes(request: &DescribeErasuresRequest, image: &Image) -> usize {
    2 * take_page(request, image, &mut selected(request, image)).1
}

fn describe(request: &DescribeErasuresRequest, image: &Image, access: &Access) -> DescribeErasuresResponse {
    let mut visible =
        selected(request, image).filter(|it| access.allows(describe_erasures::TOPIC, &it.request.topic_name));
    let (page, _) = take_page(request, image, &mut visible);
    let next_cursor = visible.next().map_or(Uuid::ZERO, |next| next.request.erasure_id);
    if !request.is_paged && !next_cursor.is_zero() {
        let error_code = ErrorCode::MessageTooLarge.code();
        let error_message =
            Some("The erasures do not fit into one response. Use a newer `yeoul`, which asks for pages.".to_owned());
        return DescribeErasuresResponse { error_code, error_message, ..Default::default() };
    }

    let shows_paths = access.allows(describe_erasures::PATHS, "");
    let described = page
        .into_iter()
        .map(|erasure| controller::describe_erasure(image, erasure, request.include_entries, shows_paths));
    let mut erasures: Vec<_> = described.map(|erasure| restricted(erasure, access)).collect();
    erasures.sort_by_key(|erasure| erasure.request.time_ms);
    DescribeErasuresResponse { erasures, next_cursor, ..Default::default() }
}

fn restricted(mut erasure: DescribedErasure, access: &Access) -> DescribedErasure {
    let record = &mut erasure.request;
    let names = record.passed_groups.len() + record.dead_letter_topics.len();
    erasure.hides_copy_topics =
        record.dead_letter_topics.iter().any(|topic| !access.allows(describe_erasures::TOPIC, topic));
    record.passed_groups.retain(|group| access.allows(describe_erasures::GROUP, group));
    record.dead_letter_topics.retain(|topic| access.allows(describe_erasures::TOPIC, topic));
    record.has_all_groups &= names == record.passed_groups.len() + record.dead_letter_topics.len();
    for place in &mut erasure.places {
        hide_names(&mut place.views, access);
    }
    // With a hash, a client could test whether a guessed key was erased.
    erasure.hides_key_hashes = !access.allows(describe_erasures::KEY_HASHES, &record.topic_name);

    if erasure.hides_key_hashes {
        let has_key = |entry: &ErasureEntry| ![Uuid::ZERO, ALL_KEYS].contains(&entry.key_hash);
        for entry in record.entries.iter_mut().filter(|entry| has_key(entry)) {
            entry.key_hash = HIDDEN_HASH;
            entry.table_key_hash = Uuid::ZERO;
        }
        for place in erasure.places.iter_mut() {
            place.confirmed_locations.clear();
        }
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
