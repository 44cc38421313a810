//! Erasures of single records: their acceptance, confirmations, completion and expiry.
//! All times are milliseconds since 1970.

mod dropping;
mod room;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::{BrokerConfig, TopicConfig};
use metadata::{ConfigResource, ERASURE_VERSION, Erasure, Image, ResourceType, Topic};
use protocol::messages::{
    ConfigRecord, ConfirmErasureRequest, ConfirmErasureResponse, DescribedErasure, EraseRecordsRequest,
    EraseRecordsResponse, ErasureChangeRecord, ErasureEntry, ErasurePlace, ErasureRecord, FeatureLevelRecord,
    MetadataRecord, PartitionChangeRecord, RemoveErasureRecord,
};
use protocol::{ApiError, ErrorCode};

pub use self::dropping::drop_erasures;
pub use self::room::Requester;
use crate::brokers::check_epoch;
use crate::{Context, Decision, coordinator_topics, kept};

/// So long after the completion, a broker that returns from a backup still erases the records again.
const RETENTION_MS: i64 = 30 * 24 * 3_600_000;
/// The limit for the named locations of a table. Each is a setting of its [`ResourceType::TABLE`], with its principal
/// as the value.
const LOCATIONS_MAX: usize = 8;
const LOCATION_BYTES_MAX: usize = 500;
/// Stands for the locations beyond these limits. No lake confirms it. A refusal would let any reader stop the lake.
const FURTHER_LOCATIONS: &str = "further-locations";
/// Longer principals and obstacles are cut.
const TEXT_BYTES_MAX: usize = 1000;
/// The limit for the texts that one confirmation writes. Each of its erasures gets a copy.
const CONFIRMATION_BYTES_MAX: usize = 1 << 20;

/// Decides EraseRecords of a principal. A repeated request succeeds without records.
/// A request that only validates needs no entries.
pub fn erase_records(
    context: &Context<'_>,
    request: &EraseRecordsRequest,
    requester: Requester<'_>,
    now_ms: i64,
) -> Decision<EraseRecordsResponse> {
    accept(context, request, requester, now_ms).unwrap_or_else(|ApiError { code, message }| {
        let error_code = code.code();
        Decision::unchanged(EraseRecordsResponse { error_code, error_message: message, ..Default::default() })
    })
}

fn accept(
    context: &Context<'_>,
    request: &EraseRecordsRequest,
    requester: Requester<'_>,
    now_ms: i64,
) -> Result<Decision<EraseRecordsResponse>, ApiError> {
    let image = context.image;
    if let Some(known) = image.erasures.get(request.erasure_id) {
        check_repetition(&known.request, request)?;
        return Ok(Decision::unchanged(acceptance(context, request)));
    }

    let topic = check_request(image, request)?;
    let dead_letter_topics = crate::copies::remaining_copies(image, request);
    let request = &EraseRecordsRequest { dead_letter_topics, ..request.clone() };
    check_nodes(image, context.config)?;
    room::check_erasure(image, requester, request)?;

    let reply = acceptance(context, request);
    if request.validate_only {
        return Ok(Decision::unchanged(reply));
    }

    let record = ErasureRecord { waits_for_table: reply.has_table, ..new_record(image, request, requester, now_ms) };
    let places = change(&record, first_places(image, &record), None);
    let mut records: Vec<MetadataRecord> = Vec::new();
    if reply.raised_feature {
        records.push(FeatureLevelRecord { name: ERASURE_VERSION.to_owned(), feature_level: 1 }.into());
    }
    records.extend([record.into(), places]);
    records.extend(new_epochs(topic, &request.entries));
    Ok(Decision { records, reply })
}

fn check_request<'a>(image: &'a Image, request: &EraseRecordsRequest) -> Result<&'a Topic, ApiError> {
    check_form(request)?;
    let topic = find_topic(image, request)?;
    for entry in request.entries.iter() {
        check_entry(topic, entry)?;
    }
    Ok(topic)
}

/// Returns for each partition the highest offset that a future record could match.
/// The broker must check that it exists.
///
/// An entry of an earlier epoch cannot match a future record, and an entry of a key ends its epoch.
///
/// # Errors
/// The request does not fit this image.
pub fn offsets_to_check(image: &Image, request: &EraseRecordsRequest) -> Result<BTreeMap<i32, i64>, ApiError> {
    let mut highest = BTreeMap::new();
    if request.entries.is_empty() {
        return Ok(highest);
    }
    if let Some(known) = image.erasures.get(request.erasure_id) {
        check_repetition(&known.request, request)?;
        return Ok(highest);
    }

    let topic = check_request(image, request)?;
    for entry in request.entries.iter().filter(|entry| entry.key_hash.is_zero()) {
        let current_epoch = topic.partition(entry.partition).map(|known| known.leader_epoch);
        if entry.leader_epoch < 0 || Some(entry.leader_epoch) == current_epoch {
            let offset = highest.entry(entry.partition).or_insert(0);
            *offset = entry.offset.max(*offset);
        }
    }
    Ok(highest)
}

/// Returns the records that add an erasure of a lost cluster to its restored topic. The new nodes confirm it again.
pub(crate) fn import(context: &Context<'_>, old: &ErasureRecord) -> Result<Vec<MetadataRecord>, ApiError> {
    let ErasureRecord { erasure_id, topic_id, topic_name, reason, entries, has_all_groups, .. } = old.clone();
    let request = EraseRecordsRequest {
        erasure_id,
        topic_id,
        topic_name,
        reason,
        entries,
        has_all_groups,
        passed_groups: old.passed_groups.clone(),
        dead_letter_topics: old.dead_letter_topics.clone(),
        ..Default::default()
    };

    let restored = context.image.tiers.id().map(crate::restored_generation);
    if context.image.erasures.get(erasure_id).is_none() && context.image.tiers.generation(topic_id) != restored {
        return invalid("Only a restored topic can import an erasure.");
    }
    accept(context, &request, Requester::administrator(&old.principal), old.time_ms).map(|decision| decision.records)
}

/// Ends the current leader epoch of each key's partition.
/// Otherwise an offset beyond the log's end would match later records of the key.
///
/// Without a leading broker, the partition accepts no records before its next epoch.
fn new_epochs(topic: &Topic, entries: &[ErasureEntry]) -> impl Iterator<Item = MetadataRecord> {
    let of_keys = entries.iter().filter(|entry| !entry.key_hash.is_zero());
    let epochs: BTreeSet<_> = of_keys.map(|entry| (entry.partition, entry.leader_epoch)).collect();
    epochs.into_iter().filter_map(|(partition_id, epoch)| end_epoch(topic, partition_id, epoch))
}

/// Returns the record that ends a leader epoch, if it is the current one.
fn end_epoch(topic: &Topic, partition_id: i32, epoch: i32) -> Option<MetadataRecord> {
    let leader = topic.partition(partition_id).filter(|known| known.leader_epoch == epoch)?.leading_broker()?;
    Some(PartitionChangeRecord { topic_id: topic.id, partition_id, leader, ..Default::default() }.into())
}

fn acceptance(context: &Context<'_>, request: &EraseRecordsRequest) -> EraseRecordsResponse {
    let configs = &context.image.configs;
    let resource = ConfigResource::topic(&request.topic_name);
    let overrides = configs.of(&resource).map(|(name, value)| (name.to_owned(), value.to_owned())).collect();

    let topic = context.image.topics.by_name(&request.topic_name);
    EraseRecordsResponse {
        raised_feature: context.image.features.level(ERASURE_VERSION) == 0,
        is_compacted: TopicConfig::resolve(context.config, &overrides).cleanup_policy.compact,
        is_backed_up: topic.is_some_and(|topic| context.image.tiers.is_backed_up(topic.id)),
        has_table: configs.may_have_table(&request.topic_name),
        ..Default::default()
    }
}

/// Returns the names of the registered tables whose topics are deleted. No erasure reaches their rows.
pub fn tables_without_topic(image: &Image) -> impl Iterator<Item = &str> {
    let tables = image.configs.of_type(ResourceType::TABLE).map(|table| table.name.as_str());
    tables.filter(|name| image.topics.by_name(name).is_none())
}

/// Returns each location of a topic's table, with the principal that has registered it.
fn registrations(image: &Image, topic: &str) -> Vec<(String, String)> {
    let table = ConfigResource::table(topic);
    image.configs.of(&table).map(|(location, value)| (location.to_owned(), value.to_owned())).collect()
}

fn locations(image: &Image, topic: &str) -> Vec<String> {
    registrations(image, topic).into_iter().map(|(location, _)| location).collect()
}

fn missing_locations(image: &Image, topic: &str, place: &ErasurePlace) -> Vec<String> {
    locations(image, topic).into_iter().filter(|location| !place.is_confirmed_at(location)).collect()
}

/// Without a principal, the record removes the registration.
fn location_record(topic: &str, location: &str, principal: Option<&str>) -> MetadataRecord {
    let resource_name = topic.to_owned();
    let name = location.to_owned();
    let value = principal.map(cut);
    ConfigRecord { resource_type: ResourceType::TABLE.0, resource_name, name, value }.into()
}

/// Returns the name under which to register a location, or `None` if it needs no record.
fn new_location<'a>(
    image: &Image,
    topic: &str,
    location: &'a str,
    requester: Requester<'_>,
) -> Result<Option<&'a str>, ApiError> {
    let known = registrations(image, topic);
    let is_printable = (1..=LOCATION_BYTES_MAX).contains(&location.len()) && !location.contains(char::is_control);
    let has_room = requester.room(LOCATIONS_MAX, known.iter().map(|(_, principal)| (principal.as_str(), 1))) > 0;
    let name = if is_printable && has_room { location } else { FURTHER_LOCATIONS };

    if known.iter().any(|(it, _)| it == location || it == name) {
        return Ok(None);
    }
    room::check_table(image, requester, topic, name)?;
    Ok(Some(name))
}

fn refused(ApiError { code, message }: ApiError) -> Decision<ConfirmErasureResponse> {
    let error_code = code.code();
    Decision::unchanged(ConfirmErasureResponse { error_code, error_message: message, ..Default::default() })
}

/// Decides a ConfirmErasure with `new_table`. All pending and later erasures of topics with this name then wait for
/// this location.
///
/// Replies with `UNSUPPORTED_VERSION` while the cluster cannot erase, because Apache Kafka drops the record from its
/// snapshots.
pub fn register_table(
    image: &Image,
    config: &BrokerConfig,
    topic: &str,
    location: &str,
    requester: Requester<'_>,
) -> Decision<ConfirmErasureResponse> {
    let reply = |error: ErrorCode| ConfirmErasureResponse { error_code: error.code(), ..Default::default() };
    match check_nodes(image, config).and_then(|()| new_location(image, topic, location, requester)) {
        Err(refusal) => refused(refusal),
        Ok(None) => Decision::unchanged(reply(ErrorCode::None)),
        Ok(_) if image.topics.by_name(topic).is_none() => {
            Decision::unchanged(reply(ErrorCode::UnknownTopicOrPartition))
        }
        Ok(Some(name)) => {
            Decision { records: registration(image, topic, name, requester.principal), reply: reply(ErrorCode::None) }
        }
    }
}

/// Answers a ConfirmErasure with `new_table` and `skips_table`, which registers nothing.
///
/// Replies with `DUPLICATE_RESOURCE` if any table has this location.
/// A lake that finds no tables there then knows that its volume is missing.
pub fn find_location(image: &Image, location: &str) -> ConfirmErasureResponse {
    let mut registered = image.configs.of_type(ResourceType::TABLE).flat_map(|table| image.configs.of(table));
    let error =
        if registered.any(|(name, _)| name == location) { ErrorCode::DuplicateResource } else { ErrorCode::None };
    ConfirmErasureResponse { error_code: error.code(), error_message: None, ..Default::default() }
}

/// A broker with late metadata can still send the records of a pending erasure to the new table.
fn registration(image: &Image, topic: &str, location: &str, principal: &str) -> Vec<MetadataRecord> {
    let pending = image.erasures.iter().filter(|it| it.request.topic_name == topic && it.completed_ms.is_none());
    let changes = pending.filter_map(|erasure| {
        let known = match erasure.places.get(&ErasurePlace::TABLE) {
            Some(it) if it.state != ErasurePlace::ERASED || it.is_confirmed_at(location) => return None,
            known => known.cloned().unwrap_or_default(),
        };
        Some(change(&erasure.request, vec![pending_table(known)], None))
    });
    changes.chain([location_record(topic, location, Some(principal))]).collect()
}

/// Keeps what the locations have confirmed.
fn pending_table(ErasurePlace { confirmed_locations, keeps_versions, .. }: ErasurePlace) -> ErasurePlace {
    ErasurePlace {
        node_id: ErasurePlace::TABLE,
        state: ErasurePlace::PENDING,
        confirmed_locations,
        keeps_versions,
        ..Default::default()
    }
}

fn invalid<T>(message: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

fn check_repetition(known: &ErasureRecord, request: &EraseRecordsRequest) -> Result<(), ApiError> {
    let is_same = known.topic_id == request.topic_id
        && known.topic_name == request.topic_name
        && known.entries == request.entries;
    if !is_same {
        return invalid(format!("Erasure {} exists with other records. Use a new id.", known.erasure_id));
    }
    Ok(())
}

fn check_form(request: &EraseRecordsRequest) -> Result<(), ApiError> {
    if !request.validate_only && (request.erasure_id.is_zero() || request.entries.is_empty()) {
        return invalid("An erasure needs an id and at least one record.");
    }
    if request.entries.len() > EraseRecordsRequest::ENTRIES_MAX {
        return invalid(format!("An erasure has at most {} records. Split it.", EraseRecordsRequest::ENTRIES_MAX));
    }
    if request.reason.len() > EraseRecordsRequest::REASON_BYTES_MAX {
        return invalid(format!(
            "The reason has more than {} bytes. Shorten it.",
            EraseRecordsRequest::REASON_BYTES_MAX
        ));
    }
    Ok(())
}

/// The permissions depend on the name, and the offsets on the id. So both must match.
fn find_topic<'a>(image: &'a Image, request: &EraseRecordsRequest) -> Result<&'a Topic, ApiError> {
    let name = cut(&request.topic_name);
    if coordinator_topics::is_internal(&name) {
        let message = format!("Topic {name} is internal. The brokers need its records, so they cannot be erased.");
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    let unknown = || ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("Topic {name} does not exist."));
    let topic = image.topics.by_name(&name).ok_or_else(unknown)?;
    if topic.id != request.topic_id {
        let message = format!("Topic {name} was deleted and created again. Select the records again.");
        return Err(ApiError::new(ErrorCode::InconsistentTopicId, message));
    }
    Ok(topic)
}

fn check_entry(topic: &Topic, entry: &ErasureEntry) -> Result<(), ApiError> {
    let name = &topic.name;
    let ErasureEntry { partition, offset, leader_epoch, .. } = entry;
    let (error, message) = match topic.partition(*partition) {
        None => (ErrorCode::UnknownTopicOrPartition, format!("Topic {name} has no partition {partition}.")),
        Some(_) if !(0..i64::MAX).contains(offset) => {
            (ErrorCode::OffsetOutOfRange, format!("Offset {offset} of {name}-{partition} is out of range."))
        }
        Some(known) if !(-1..=known.leader_epoch).contains(leader_epoch) => {
            (ErrorCode::UnknownLeaderEpoch, format!("{name}-{partition} never had the leader epoch {leader_epoch}."))
        }
        Some(_) => return Ok(()),
    };
    Err(ApiError::new(error, message))
}

fn check_nodes(image: &Image, config: &BrokerConfig) -> Result<(), ApiError> {
    let obstacle = crate::update_features::obstacle_to_raising(image, config, ERASURE_VERSION, "erase records");
    obstacle.map_or(Ok(()), |message| Err(ApiError::new(ErrorCode::UnsupportedVersion, message)))
}

fn new_record(image: &Image, request: &EraseRecordsRequest, requester: Requester<'_>, time_ms: i64) -> ErasureRecord {
    let bytes_max =
        room::list_bytes_max(image, requester, request.passed_groups.iter().chain(&request.dead_letter_topics));
    let passed_groups = cut_list(&request.passed_groups, bytes_max);
    let dead_letter_topics = cut_list(&request.dead_letter_topics, bytes_max);
    let is_uncut = passed_groups == request.passed_groups && dead_letter_topics == request.dead_letter_topics;

    ErasureRecord {
        erasure_id: request.erasure_id,
        topic_id: request.topic_id,
        topic_name: request.topic_name.clone(),
        principal: cut(requester.principal),
        time_ms,
        reason: request.reason.clone(),
        waits_for_table: false,
        entries: request.entries.clone(),
        passed_groups,
        dead_letter_topics,
        has_all_groups: request.has_all_groups && is_uncut,
    }
}

fn cut(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}

fn cut_list(names: &[String], bytes_max: usize) -> Vec<String> {
    let mut room_left = bytes_max;
    let mut fitting = Vec::new();
    for name in names {
        let Some(rest) = room_left.checked_sub(room::name_bytes(name)) else { break };
        room_left = rest;
        fitting.push(name.clone());
    }
    fitting
}

/// A node without a replica must confirm too, because it can have a former replica.
fn first_places(image: &Image, record: &ErasureRecord) -> Vec<ErasurePlace> {
    let place = |node_id, state| ErasurePlace {
        node_id,
        is_witness: image.cluster.is_witness(node_id),
        state,
        ..Default::default()
    };
    let registered = image.cluster.brokers_and_witness().map(|broker| broker.broker_id);
    let awaited = registered.chain(record.waits_for_table.then_some(ErasurePlace::TABLE));
    let gone = replicas(image, record).into_iter().filter(|id| image.cluster.broker(*id).is_none());
    awaited
        .map(|id| place(id, ErasurePlace::PENDING))
        .chain(gone.map(|id| place(id, ErasurePlace::NOT_CHECKED)))
        .chain(has_folder(image, record).then(|| tier_place(record)))
        .chain(views::changed_place(image, &record.topic_name, None, record.time_ms))
        .chain(kept::other_copies(image, &record.topic_name))
        .collect()
}

/// A later folder cannot get the records, because each broker that learns of it already knows the erasure.
fn has_folder(image: &Image, record: &ErasureRecord) -> bool {
    let topic_id = record.topic_id;
    kept::copies_of(image, &record.topic_name).next().is_some()
        || image.tiers.generation(topic_id).is_some()
        || image.tiers.deletions().any(|it| it.topic_id == topic_id)
}

fn tier_place(record: &ErasureRecord) -> ErasurePlace {
    let pending_partitions = Vec::from_iter(BTreeSet::from_iter(record.entries.iter().map(|entry| entry.partition)));
    ErasurePlace { node_id: ErasurePlace::TIER, state: ErasurePlace::PENDING, pending_partitions, ..Default::default() }
}

/// Returns the partitions whose leaders must still erase in the tier.
/// If there is none, the caretaker of the store must confirm.
///
/// `None` if the erasure does not wait for the tier, while a broker can still upload the records, or while only a
/// kept copy remains.
pub fn partitions_to_rewrite<'a>(image: &Image, erasure: &'a Erasure) -> Option<&'a [i32]> {
    let tier = erasure.places.get(&ErasurePlace::TIER).filter(|place| place.is_pending())?;
    let can_upload = erasure.places.range(0..).any(|(_, place)| place.is_pending() && !place.is_witness);
    let is_tiered = image.tiers.generation(erasure.request.topic_id).is_some();
    let open: &[i32] = if is_tiered { &tier.pending_partitions } else { &[] };
    let awaits_purge = open.is_empty() && kept::copies_of(image, &erasure.request.topic_name).next().is_some();
    (!can_upload && !awaits_purge).then_some(open)
}

/// Returns the tier's place after a report, if it changes.
/// A folder stays clean, so the report of a former leader counts too.
fn tier_after(
    image: &Image,
    erasure: &Erasure,
    request: &ConfirmErasureRequest,
    reported: &ErasurePlace,
) -> Option<ErasurePlace> {
    let known = erasure.places.get(&ErasurePlace::TIER)?;
    let open = partitions_to_rewrite(image, erasure)?;
    if request.tier_partitions.is_empty() && !reported.is_pending() {
        return open.is_empty().then(|| ErasurePlace { keeps_versions: request.keeps_versions, ..reported.clone() });
    }

    let rewritten = BTreeSet::from_iter(&request.tier_partitions);
    let pending_partitions = open.iter().copied().filter(|number| !rewritten.contains(number)).collect();
    let place = ErasurePlace { pending_partitions, obstacle: reported.obstacle.clone(), ..known.clone() };
    (place != *known).then_some(place)
}

/// Returns the brokers to which the affected partitions are assigned.
fn replicas(image: &Image, record: &ErasureRecord) -> BTreeSet<i32> {
    let topic = image.topics.by_id(record.topic_id);
    let runs = record.entries.chunk_by(|a, b| a.partition == b.partition);
    runs.filter_map(|run| topic?.partition(run[0].partition)).flat_map(|it| it.replicas.iter().copied()).collect()
}

fn change(record: &ErasureRecord, places: Vec<ErasurePlace>, completed_ms: Option<i64>) -> MetadataRecord {
    ErasureChangeRecord { erasure_id: record.erasure_id, places, completed_ms: completed_ms.unwrap_or(-1) }.into()
}

/// Decides ConfirmErasure. Repetitions and expired erasures cause no record.
/// The receipt names the principal if it skips the table.
///
/// A skip with a `location` also removes that registration from the topic of the first erasure.
pub fn confirm_erasure(
    image: &Image,
    request: &ConfirmErasureRequest,
    requester: Requester<'_>,
    now_ms: i64,
) -> Decision<ConfirmErasureResponse> {
    let accepted = |records| Decision { records, reply: ConfirmErasureResponse::default() };
    confirmation(image, request, requester, now_ms).map_or_else(refused, accepted)
}

fn confirmation(
    image: &Image,
    request: &ConfirmErasureRequest,
    requester: Requester<'_>,
    now_ms: i64,
) -> Result<Vec<MetadataRecord>, ApiError> {
    if request.node_id == ErasurePlace::VIEWS {
        return views::confirmation(image, request, now_ms);
    }

    check_confirmation(image, request)?;
    let reported = reported_place(image, request, requester.principal, now_ms);
    let ids = BTreeSet::from_iter(&request.erasure_ids);
    let erasures = Vec::from_iter(ids.into_iter().filter_map(|id| image.erasures.get(*id)));

    let mut records = Vec::new();
    let mut text_bytes = 0;
    for erasure in &erasures {
        let place = match reported.node_id {
            ErasurePlace::TABLE => table_after(image, erasure, reported.clone(), request),
            ErasurePlace::TIER => tier_after(image, erasure, request, &reported),
            _ => is_news(erasure, &reported).then(|| reported.clone()),
        };
        let Some(place) = place else { continue };

        text_bytes += place.obstacle.len() + room::list_bytes(&place.strays);
        if text_bytes > CONFIRMATION_BYTES_MAX {
            let count = ConfirmErasureRequest::ERASURES_AT_ONCE;
            return invalid(format!("The confirmation is too large. Send it for {count} erasures at a time."));
        }

        // A pending place opens a completed erasure again.
        let completed_ms = if place.is_pending() { None } else { erasure.completed_ms };
        records.push(change(&erasure.request, vec![place], completed_ms));
    }

    if reveals_table(&reported, &request.location) {
        records.extend(reveal_location(image, &erasures, &request.location, requester)?);
    }
    records.extend(forget_location(image, request)?);
    Ok(records)
}

fn reveal_location(
    image: &Image,
    erasures: &[&Erasure],
    location: &str,
    requester: Requester<'_>,
) -> Result<Option<MetadataRecord>, ApiError> {
    let Some(topic) = erasures.first().map(|first| &first.request.topic_name) else { return Ok(None) };
    if erasures.iter().any(|erasure| erasure.request.topic_name != *topic) {
        return invalid("An obstacle with a location is about one table. Send a request for each topic.");
    }
    // Without room for the registration, the obstacle must still keep the erasures pending.
    let name = new_location(image, topic, location, requester).unwrap_or(None);
    Ok(name.map(|name| location_record(topic, name, Some(requester.principal))))
}

/// A table can lack its registration. A lake names its location in an obstacle only if it has found the table there.
fn reveals_table(reported: &ErasurePlace, location: &str) -> bool {
    reported.node_id == ErasurePlace::TABLE && reported.is_pending() && !location.is_empty()
}

/// Returns the table's place after the report of one location, if it changes. It is erased when all registered
/// locations have confirmed.
fn table_after(
    image: &Image,
    erasure: &Erasure,
    mut place: ErasurePlace,
    request: &ConfirmErasureRequest,
) -> Option<ErasurePlace> {
    let location = &*request.location;
    let known = erasure.places.get(&ErasurePlace::TABLE);
    place.confirmed_locations = known.map(|it| it.confirmed_locations.clone()).unwrap_or_default();
    place.keeps_versions = request.keeps_versions || known.is_some_and(|it| it.keeps_versions);
    let was_overlooked = known.is_some_and(|it| it.state == ErasurePlace::ERASED && !it.is_confirmed_at(location));
    if !(is_news(erasure, &place) || (was_overlooked && reveals_table(&place, location))) {
        return None;
    }

    if place.state == ErasurePlace::ERASED && !place.is_confirmed_at(location) {
        // A lake can confirm before it registers. If its hash drops out, it confirms again.
        place.confirmed_locations.insert(0, ErasurePlace::location_hash(location));
        place.confirmed_locations.truncate(2 * LOCATIONS_MAX);
    }
    if place.state == ErasurePlace::ERASED && !missing_locations(image, &erasure.request.topic_name, &place).is_empty()
    {
        place = match known.filter(|it| !it.is_pending()) {
            Some(skipped) => ErasurePlace {
                state: skipped.state,
                time_ms: skipped.time_ms,
                obstacle: skipped.obstacle.clone(),
                ..place
            },
            None => pending_table(place),
        };
    }

    (known != Some(&place)).then_some(place)
}

fn forget_location(image: &Image, request: &ConfirmErasureRequest) -> Result<Option<MetadataRecord>, ApiError> {
    if !request.skips_table || request.location.is_empty() {
        return Ok(None);
    }
    let Some(erasure) = request.erasure_ids.first().and_then(|id| image.erasures.get(*id)) else { return Ok(None) };

    let topic = &erasure.request.topic_name;
    if !locations(image, topic).contains(&request.location) {
        return invalid(format!("Topic {topic} has no table at this location. Copy the location from the receipt."));
    }
    Ok(Some(location_record(topic, &request.location, None)))
}

fn check_confirmation(image: &Image, request: &ConfirmErasureRequest) -> Result<(), ApiError> {
    let unknown = request.erasure_ids.iter().find(|id| image.erasures.get(**id).is_none());
    match (request.node_id, request.skips_table, unknown) {
        (ErasurePlace::TABLE, true, Some(id)) => Err(ApiError::new(
            ErrorCode::ResourceNotFound,
            format!("Erasure {id} does not exist. See `yeoul erase --bootstrap-server BROKER --list`."),
        )),
        (ErasurePlace::TABLE, ..) | (ErasurePlace::TIER, false, _) => Ok(()),
        (_, true, _) => invalid("Only the table can be skipped."),
        (node_id, false, _) => check_epoch(image, node_id, request.broker_epoch).map(drop),
    }
}

fn reported_place(image: &Image, request: &ConfirmErasureRequest, principal: &str, now_ms: i64) -> ErasurePlace {
    let (state, time_ms, obstacle) = match (request.skips_table, &*request.obstacle) {
        (true, _) => (
            ErasurePlace::NOT_CHECKED,
            now_ms,
            format!("{} skipped the table. It can still have the records.", cut(principal)),
        ),
        (false, "") => (ErasurePlace::ERASED, now_ms, String::new()),
        (false, obstacle) => (ErasurePlace::PENDING, -1, cut(obstacle)),
    };

    let strays = if request.node_id >= 0 { cut_strays(image, &request.strays) } else { Vec::new() };
    let is_witness = image.cluster.is_witness(request.node_id);
    ErasurePlace { node_id: request.node_id, is_witness, state, time_ms, obstacle, strays, ..Default::default() }
}

fn cut_strays(image: &Image, all: &[String]) -> Vec<String> {
    let mut strays = cut_list(all, room::list_bytes_max(image, Requester::NODE, all));
    let omitted = all.len() - strays.len();
    if omitted > 0 {
        strays.push(format!("and {omitted} more"));
    }
    strays
}

fn is_news(erasure: &Erasure, reported: &ErasurePlace) -> bool {
    match erasure.places.get(&reported.node_id) {
        Some(known) if known.is_pending() => known != reported,
        // A broker checks again at each start, because a restored disk has the records again.
        Some(_) if reported.is_pending() => reported.node_id != ErasurePlace::TABLE,
        Some(known) => known.state == ErasurePlace::NOT_CHECKED && reported.state == ErasurePlace::ERASED,
        // A table can lack its registration, and a broker can join with an old disk.
        // Their obstacles show that a copy may exist.
        None => reported.state != ErasurePlace::NOT_CHECKED,
    }
}

/// Follows new and deleted views, completes the erasures that wait for no place, and removes the expired ones.
/// Replies with the completed requests.
pub fn settle_erasures(image: &Image, now_ms: i64) -> Decision<Vec<Arc<ErasureRecord>>> {
    let mut decision = Decision::unchanged(Vec::new());
    for erasure in image.erasures.iter() {
        let known_views = erasure.places.get(&ErasurePlace::VIEWS);
        match erasure.completed_ms {
            None if let Some(place) = views::changed_place(image, &erasure.request.topic_name, known_views, now_ms) => {
                decision.records.push(change(&erasure.request, vec![place], None));
            }
            None if !erasure.places.values().any(ErasurePlace::is_pending) => {
                decision.records.push(change(&erasure.request, Vec::new(), Some(now_ms)));
                decision.reply.push(Arc::clone(&erasure.request));
            }
            Some(at_ms)
                if now_ms.saturating_sub(at_ms) >= RETENTION_MS
                    && !kept::needs(image, erasure)
                    && unchecked_replica(image, erasure).is_none() =>
            {
                decision.records.push(RemoveErasureRecord { erasure_id: erasure.request.erasure_id }.into());
            }
            _ => {}
        }
    }
    decision
}

/// Returns a broker that would serve the records again if it returned after the erasure was dropped.
fn unchecked_replica(image: &Image, erasure: &Erasure) -> Option<i32> {
    let unchecked = erasure.places.values().filter(|place| place.state == ErasurePlace::NOT_CHECKED);
    unchecked.map(|place| place.node_id).find(|id| replicas(image, &erasure.request).contains(id))
}

/// Returns the reason why the feature cannot be lowered, which drops all erasures.
pub(crate) fn obstacle_to_lowering(image: &Image, is_unsafe: bool) -> Option<String> {
    image.erasures.iter().find_map(|erasure| {
        let id = erasure.request.erasure_id;
        if erasure.completed_ms.is_none() {
            return Some(format!(
                "Erasure {id} is pending. `yeoul erase --bootstrap-server BROKER --status {id}` says why."
            ));
        }
        if kept::needs(image, erasure) {
            return Some(format!("A restore of a kept copy needs erasure {id}. See `yeoul backup deleted`."));
        }
        if is_unsafe {
            return None;
        }
        let broker = unchecked_replica(image, erasure)?;
        Some(format!(
            "The unregistered broker {broker} is still a replica, and could bring back the records of erasure {id}. \
             Reassign its partitions, or add --unsafe if its disk is destroyed."
        ))
    })
}

/// Returns an erasure for DescribeErasures. Each place that has not confirmed gets a reason.
/// The reason names the locations of the table, and other topics, only with `shows_paths`.
pub fn describe_erasure(
    image: &Image,
    erasure: &Erasure,
    includes_entries: bool,
    shows_paths: bool,
) -> DescribedErasure {
    let known = &*erasure.request;
    let explained = |place: &ErasurePlace| match (place.state, place.node_id) {
        (ErasurePlace::PENDING, ErasurePlace::TABLE) => explain_table(image, known, place.clone(), shows_paths),
        (ErasurePlace::PENDING, ErasurePlace::TIER) => {
            let obstacle = tier_obstacle(image, erasure, place, shows_paths);
            ErasurePlace { obstacle, pending_partitions: Vec::new(), ..place.clone() }
        }
        (_, ErasurePlace::VIEWS) => place.clone(),
        _ => ErasurePlace { obstacle: obstacle(image, place), ..place.clone() },
    };

    let request = ErasureRecord {
        topic_name: known.topic_name.clone(),
        principal: known.principal.clone(),
        reason: known.reason.clone(),
        entries: if includes_entries { known.entries.clone() } else { Vec::new() },
        passed_groups: known.passed_groups.clone(),
        dead_letter_topics: known.dead_letter_topics.clone(),
        ..*known
    };
    DescribedErasure {
        request,
        record_count: ErasureEntry::record_count(&known.entries) as i32,
        completed_ms: erasure.completed_ms.unwrap_or(-1),
        places: erasure.places.values().map(explained).collect(),
        hides_key_hashes: false,
        hides_copy_topics: false,
    }
}

/// Any reader of the topic can register a location, so no command in the text contains one.
fn explain_table(image: &Image, record: &ErasureRecord, mut place: ErasurePlace, shows_paths: bool) -> ErasurePlace {
    let topic = &record.topic_name;
    let id = record.erasure_id;
    let missing = missing_locations(image, topic, &place);
    let names =
        if shows_paths { cut(&missing.join("`, `")) } else { "(hidden without Describe on the cluster)".to_owned() };
    let (at, forget) = if missing.is_empty() {
        // The last missing location can have been forgotten. The lakes must then confirm again.
        place.confirmed_locations.clear();
        (String::new(), "")
    } else {
        (format!(" for `{names}`"), " --forget-location LOCATION")
    };

    if place.obstacle.is_empty() || locations(image, topic).len() > 1 {
        let stop = if place.obstacle.is_empty() { "" } else { ". " };
        place.obstacle += &format!(
            "{stop}The lake has not confirmed yet{at}. Check that `yeoul lake` runs with the table's --location. \
             If it will never run there again, delete the table, also a moved one, with \
             `yeoul lake drop --location LOCATION --topic {topic} --execute`, and run \
             `yeoul erase --bootstrap-server BROKER --status {id} --skip-table{forget}`."
        );
    }

    for (location, principal) in registrations(image, topic).iter().filter(|(it, _)| missing.contains(it)) {
        let stop = if place.obstacle.ends_with('.') { "" } else { "." };
        let table = if shows_paths && missing.len() > 1 { format!("`{location}`") } else { "The table".to_owned() };
        place.obstacle += &format!("{stop} {table} was registered by {principal}.");
    }
    place
}

fn tier_obstacle(image: &Image, erasure: &Erasure, place: &ErasurePlace, shows_names: bool) -> String {
    match partitions_to_rewrite(image, erasure) {
        None if let Some(obstacle) = kept::obstacle(image, &erasure.request.topic_name, shows_names) => obstacle,
        None => "The brokers must confirm first, because they can still upload the records.".to_owned(),
        Some(_) if image.cluster.tier_caretaker().is_none() => {
            "No running broker has a store. Start one with remote.log.storage.system.enable=true and rsm.config.url."
                .to_owned()
        }
        Some(_) if !place.obstacle.is_empty() => place.obstacle.clone(),
        Some([]) => "The last check of the store has not finished yet.".to_owned(),
        Some([first, ..]) => format!("The leader of partition {first} has not rewritten its objects yet."),
    }
}

fn obstacle(image: &Image, place: &ErasurePlace) -> String {
    match (place.state, place.node_id) {
        (ErasurePlace::PENDING, id) if image.cluster.broker(id).is_some_and(|broker| broker.fenced) => format!(
            "Node {id} is down. Start it. If it is gone for good, run `yeoul cluster unregister --bootstrap-server BROKER --id {id}`."
        ),
        (state, _) if state == ErasurePlace::ERASED || !place.obstacle.is_empty() => place.obstacle.clone(),
        (ErasurePlace::PENDING, id) => format!("Node {id} has not confirmed yet."),
        (_, id) => format!("Node {id} was unregistered before it confirmed. Its disk can still have the records."),
    }
}
