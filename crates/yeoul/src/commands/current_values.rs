//! Executes a [`Listing`] for `yeoul get` and `yeoul sql`.

use std::fs::File;
use std::io;

use client::reading::{Lack, Remote, Snapshot};
use client::{ClientError, Cluster, ConfigResource, ConfigResourceType};
use columns::Reader;
use config::Overrides;
use config::keys::topic::{CLEANUP_POLICY, DELETE_RETENTION_MS, YEOUL_GROWTH_COMPACTED_MS, YEOUL_VIEW_AGE_MAX_MS};
use formats::decoder::{Decoded, Decoder, Part};
use formats::remote::Client;
use host::Host;
use protocol::ErrorCode;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::messages::{GetValueRequest, ValueRecord};
use server::{LazyRows, ListedTopic, Listing, Selection, ValueList};
use sql::scratch::Scratch;
use yeoul_tools::terminal::failure::{Failure, say};
use yeoul_tools::terminal::units::size;

/// The kept records get a part of the memory, because joining their keys needs as much again.
const MEMORY_PARTS: u64 = 4;
/// The memory of the records that a list sorts at once.
const RUN_BYTES: u64 = 16 << 20;
const UNKNOWN_EXPIRY: &str = "the broker is too old to tell this user which values have expired. Upgrade the broker, \
                              or ask an administrator for DescribeConfigs on the topic";
const NEEDS_PUTS: &str = "--at needs a topic with puts, because only their timestamps never decrease. \
                          `yeoul get --history` shows the records of a key";

/// Where a list keeps its values.
#[derive(Clone, Copy)]
pub enum Room {
    /// The caller needs all rows at once.
    Memory,
    /// A large list uses a temporary file, if the command can create one.
    Disk,
}

/// The lacks that the user has asked to accept.
#[derive(Clone, Copy, Default)]
pub struct Tolerance {
    /// `--partial`.
    pub former_leader: bool,
    /// `--newest`.
    pub limit: bool,
    /// `--stale`.
    pub stale: bool,
}

impl Tolerance {
    /// The records of an open transaction are not committed, so an answer is whole without them.
    pub fn accepts(self, lack: &Lack) -> bool {
        match lack {
            Lack::OpenTransaction { .. } => true,
            Lack::FormerLeader => self.former_leader,
            Lack::Limit => self.limit,
            Lack::Removed { .. } | Lack::UnknownOutcome { .. } => false,
        }
    }
}

/// Names the way on after a lack that was not accepted.
pub fn explain(lack: Lack) -> Failure {
    let way_on = match lack {
        Lack::FormerLeader => "Check the cluster with `yeoul status`, or accept that with --partial",
        Lack::UnknownOutcome { .. } => "`yeoul status` names the repair",
        Lack::Removed { .. } => "Try again. `yeoul sql --newest` avoids the oldest records",
        Lack::OpenTransaction { .. } | Lack::Limit => "Try again",
    };
    Failure::Failed(format!("{lack}. {way_on}"))
}

/// Returns a sentence about a lack that was accepted.
pub fn notice(lack: &Lack) -> String {
    match lack {
        Lack::OpenTransaction { .. } => format!("the records of an open transaction do not count yet: {lack}"),
        _ => lack.to_string(),
    }
}

/// Returns a private file without a name.
pub fn temporary_file() -> io::Result<File> {
    Ok(Scratch::create("yeoul-list-")?.file()?.file)
}

/// Reads the committed records, and returns the selected values. `remedy` is for values that exceed the memory.
pub async fn read(
    source: &mut Remote,
    registry: &Client,
    snapshot: &Snapshot,
    mut selection: Selection,
    tolerance: Tolerance,
    room: Room,
    remedy: &str,
) -> Result<(ValueList<LazyRows>, Vec<Lack>), Failure> {
    let clock = Host::real().clock;
    let name = &snapshot.topic;
    let topic = describe(&mut source.cluster, name).await?;
    if selection.at_ms.is_some() && !server::has_puts(&topic.settings) {
        return Err(Failure::failed(NEEDS_PUTS));
    }
    selection.accepts_stale |= tolerance.stale;
    let bytes_max = sql::confinement::memory_bytes() / MEMORY_PARTS;
    let mut listing = Listing::new(topic, snapshot, selection, bytes_max as usize, clock.now_ms());
    let mut too_large = format!("its current values need more than {} of memory. {remedy}", size(bytes_max));
    if matches!(room, Room::Disk)
        && let Err(error) = listing.allow_spills(temporary_file, RUN_BYTES.min(bytes_max / 2) as usize)
    {
        too_large += &format!(". A temporary file would avoid that, but the command {error}");
    }

    let mut keys = Decoder::new(registry.clone(), name, Part::Key);
    let mut reading = listing.begin(source, snapshot).await;
    while let Some(batches) = reading.next(source).await.map_err(Failure::failed)? {
        for batch in &batches {
            let added = listing.add(batch);
            if listing.is_too_large() {
                return Err(Failure::Failed(too_large));
            }
            added.map_err(Failure::Failed)?;
            if listing.needs_spill() {
                spill(&mut listing, &mut keys).await?;
            }
        }

        listing.steer(&mut reading, clock.now_ms()).map_err(Failure::Failed)?;
        if listing.needs_spill() {
            spill(&mut listing, &mut keys).await?;
            listing.steer(&mut reading, clock.now_ms()).map_err(Failure::Failed)?;
        }
    }
    let answer = reading.finish(source, listing).await.map_err(Failure::failed)?;
    let (listing, lacks) = answer.accept(|lack| tolerance.accepts(lack)).map_err(explain)?;

    if let Some(doubt) = listing.doubt() {
        return Err(Failure::Failed(format!("{doubt}. `yeoul get --history` shows the remaining records of a key")));
    }

    let texts = key_texts(listing.encoded_records(), &mut keys).await?;
    // A partition that the snapshot lacks can have the newer value of a key.
    let partition_count = snapshot.extents.len();
    let topic = describe(&mut source.cluster, name).await?;
    if topic.partition_count != partition_count {
        return Err(Failure::failed("the topic has grown during the read. Try again"));
    }
    let list = listing.finish_lazily(texts, &topic, clock.now_ms()).map_err(Failure::Failed)?;
    if let Some(staleness) = &list.staleness {
        say_staleness(name, staleness);
    }
    Ok((list, lacks))
}

async fn spill(listing: &mut Listing, keys: &mut Decoder) -> Result<(), Failure> {
    let texts = key_texts(listing.encoded_records(), keys).await?;
    listing.spill(texts).map_err(Failure::Failed)
}

/// Warns that `--stale` has accepted old rows.
pub fn say_staleness(view: &str, staleness: &str) {
    say(format_args!("Warning: in `{view}`, {staleness}."));
}

/// Returns `None` if the broker does not tell this user.
pub async fn is_compacted(cluster: &mut Cluster, topic: &str) -> Result<Option<bool>, Failure> {
    let visible = visible_settings(cluster, topic).await?;
    let policy = match visible.into_iter().find(|setting| setting.name == CLEANUP_POLICY.name) {
        Some(setting) => setting.value,
        None => expiry_settings(cluster, topic).await?.remove(CLEANUP_POLICY.name),
    };
    Ok(policy.map(|policy| policy.contains("compact")))
}

async fn describe(cluster: &mut Cluster, name: &str) -> Result<ListedTopic, Failure> {
    let topic = cluster.metadata(Some(&[name.to_owned()]), false).await?.topics.pop().unwrap_or_default();
    if topic.error_code != 0 {
        return Err(ClientError::refused(topic.error_code.into()).into());
    }
    if topic.partitions.is_empty() {
        return Err(Failure::failed("the broker lists no partitions"));
    }

    let visible = visible_settings(cluster, name).await?;
    let retention = visible.iter().find(|setting| setting.name == DELETE_RETENTION_MS.name);
    let delete_retention_ms = retention.and_then(|it| it.value.as_deref()?.parse::<i64>().ok()).unwrap_or(0);
    // DescribeConfigs shows the state of Yeoul's brokers as defaults. In a topic that has grown, the default retention
    // counts too. Only the broker's answer has the age limit of each view, and of no other topic.
    let asks_broker = visible.is_empty() || visible.iter().any(|it| it.name == YEOUL_GROWTH_COMPACTED_MS.name);
    let own = visible.into_iter().filter(|setting| setting.config_source == config::Source::DynamicTopic.code());
    let mut settings: Overrides = own.filter_map(|setting| Some((setting.name, setting.value?))).collect();
    if asks_broker || config::is_view(&settings) || settings.contains_key(YEOUL_VIEW_AGE_MAX_MS.name) {
        settings = expiry_settings(cluster, name).await?;
    }

    Ok(ListedTopic {
        name: name.to_owned(),
        id: topic.topic_id,
        partition_count: topic.partitions.len(),
        settings,
        delete_retention_ms,
    })
}

/// Returns the cleanup policy, and the settings that decide when a value expires. It needs only Read.
pub async fn expiry_settings(cluster: &mut Cluster, topic: &str) -> Result<Overrides, Failure> {
    told_settings(cluster, topic).await?.ok_or_else(|| Failure::failed(UNKNOWN_EXPIRY))
}

/// Like [`expiry_settings`], but an older broker gives `None`.
pub async fn told_settings(cluster: &mut Cluster, topic: &str) -> Result<Option<Overrides>, Failure> {
    let request = GetValueRequest { topic: topic.to_owned(), wait_ms: 0, asks_for_expiry: true, ..Default::default() };
    let response = match cluster.get_value(&request).await {
        // Apache Kafka has no lookups.
        Err(ClientError::UnsupportedApi(_)) => return Ok(Some(Overrides::new())),
        response => response?,
    };
    Ok(response.expiry_settings.map(|told| told.into_iter().map(|setting| (setting.name, setting.value)).collect()))
}

/// Returns no settings if the user lacks DescribeConfigs, because Read must suffice for a list and for a query.
pub async fn visible_settings(
    cluster: &mut Cluster,
    topic: &str,
) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    let resource = ConfigResource { kind: ConfigResourceType::Topic, name: topic.to_owned() };
    match cluster.describe_configs(&resource).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => Ok(Vec::new()),
        described => Ok(described?),
    }
}

/// Fails if the registry is unavailable, because two spellings of a key would then count as two keys.
pub async fn key_texts(records: Vec<&ValueRecord>, decoder: &mut Decoder) -> Result<Vec<Option<String>>, Failure> {
    let mut reader = Reader::default();
    let mut texts = Vec::new();
    for record in records {
        // The text of a key must not depend on the keys before it.
        decoder.forget_longs();

        let headers = record.headers.iter().map(|header| (&*header.key, header.value.as_deref()));
        let decoded = decoder.decode(&record.key, headers, |schema, it| reader.typed_key(&**schema, it)).await;
        texts.push(match decoded.map_err(|why| Failure::Failed(format!("a key needs its schema: {why}")))? {
            Decoded::Value(text) => Some(text),
            Decoded::Plain | Decoded::Unknown(_) | Decoded::Invalid(_) => None,
        });
    }
    Ok(texts)
}
