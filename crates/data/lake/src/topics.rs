//! Finds the topics that need a table, and keeps a worker running for each that this process owns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use client::http::Endpoint;
use client::{ClientError, Cluster, ConfigResourceType};
use columns::property::{CLUSTER_ID, DECLARATIONS, WIDENING};
use config::{Origin, Pattern, Source};
use parking_lot::Mutex;
use protocol::ErrorCode;
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResult;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tracing::warn;

use crate::erasures::Listing;
use crate::error::LakeError;
use crate::group::Group;
use crate::group::plan::{Contact, Offer, Plan};
use crate::iceberg::metadata::Metadata;
use crate::reader::Topic;
use crate::registration::Registrar;
use crate::settings::{self, Settings};
use crate::worker::tables::{Kind, check_cluster};
use crate::worker::{self, Control, Handle, Shared};
use crate::writer::newest_version;

pub const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// How long a request of the catalog waits for a discovery.
const DISCOVERY_WAIT_MAX: Duration = Duration::from_secs(5);
/// The memory for the uncommitted records of all topics, and the limits for each topic.
const BYTES_MAX: usize = 1 << 30;
const TOPIC_BYTES: (usize, usize) = (1 << 20, 96 << 20);

/// The running workers, by topic.
pub struct Workers {
    pub shared: Arc<Shared>,
    /// The erasures of the last discovery, after it has started its workers.
    pub listings: watch::Sender<Listing>,
    pub group: Group,
    /// Has the trusted certificates for requests to other processes.
    pub peer_client: Endpoint,
    /// The topics that this process leaves to others. `None` until the group has chosen an owner.
    pub elsewhere: Mutex<BTreeMap<String, Option<Contact>>>,
    /// A sentence for each other process that does not answer.
    pub peer_problems: Mutex<Vec<String>>,
    /// The time of the last successful discovery, and the number of its problems.
    pub discovered: Mutex<Option<(Instant, usize)>>,
    cluster: Cluster,
    handles: Mutex<BTreeMap<String, Handle>>,
    discoveries: mpsc::Sender<oneshot::Sender<()>>,
}

impl Workers {
    pub fn get(&self, topic: &str) -> Option<Handle> {
        self.handles.lock().get(topic).cloned()
    }

    /// Whether this process or another one fills the topic's table.
    pub fn is_filled(&self, topic: &str) -> bool {
        self.elsewhere.lock().contains_key(topic) || self.get(topic).is_some()
    }

    pub fn all(&self) -> Vec<Handle> {
        self.handles.lock().values().cloned().collect()
    }

    /// Looks for new topics now, so that a query finds a table that was enabled just before it.
    pub async fn discover(&self) {
        let (done, finished) = oneshot::channel();
        let _ = timeout(DISCOVERY_WAIT_MAX, async { (self.discoveries.send(done).await, finished.await) }).await;
    }

    /// Whether a broker confirms that the topic of a table does not exist.
    pub async fn is_deleted(&self, topic: &str, table: &Metadata) -> bool {
        let mut cluster = self.cluster.share_connections();
        let names = [topic.to_owned()];
        let answer = timeout(DISCOVERY_WAIT_MAX, cluster.confirmed_metadata(Some(&names))).await;
        let Ok(Ok((_, metadata))) = answer else { return false };

        let is_unknown = metadata.topics.iter().any(|it| it.error_code == ErrorCode::UnknownTopicOrPartition.code());
        is_unknown && check_cluster(table, &metadata.cluster_id.unwrap_or_default()).is_ok()
    }

    /// Lets all workers commit their records, and waits until they have ended.
    pub async fn stop(&self) {
        self.shared.is_exiting.store(true, Ordering::Relaxed);
        let handles = self.all();
        for handle in handles.iter() {
            handle.control.send_modify(|control| {
                control.is_stopping = true;
                control.is_retired = false;
            })
        }

        for mut handle in handles {
            while handle.status.changed().await.is_ok() {}
        }
    }
}

/// Which topics get a table.
pub struct Selection {
    /// Replaces the setting `yeoul.table.enable`.
    pub pattern: Option<Pattern>,
    /// The settings of topics that do not have their own.
    pub defaults: Settings,
}

impl Selection {
    fn admits(&self, name: &str) -> bool {
        is_topic_name(name) && self.pattern.as_ref().is_none_or(|pattern| pattern.is_match(name))
    }

    /// Returns the warning for a cluster in which no topic is selected.
    fn advice(&self) -> &'static str {
        match self.pattern {
            Some(_) => {
                "no topic matches --topics yet. The pattern must match a whole name. Separate names with |. \
                 With ACLs, the lake needs Read and DescribeConfigs on the topics"
            }
            None => {
                "no topic has a table yet. Run `yeoul topics alter NAME --bootstrap-server BROKER --config yeoul.table.enable=true`, \
                 or select topics with --topics. With ACLs, the lake needs Read and DescribeConfigs on the topics"
            }
        }
    }
}

/// Starts and stops workers.
pub struct Supervisor {
    /// Lists the topics and their settings.
    cluster: Cluster,
    /// The workers copy this client, so their fetches do not delay a listing.
    for_workers: Cluster,
    registrar: Registrar,
    selection: Selection,
    workers: Arc<Workers>,
    requests: mpsc::Receiver<oneshot::Sender<()>>,
    /// The problems of the last discovery, which are not logged again.
    warned: Vec<String>,
    /// The topics with a table that are not known to be deleted.
    expected: BTreeSet<String>,
}

impl Supervisor {
    pub fn new(
        cluster: Cluster,
        for_workers: Cluster,
        registrar: Registrar,
        selection: Selection,
        shared: Shared,
        group: Group,
        peer_client: Endpoint,
    ) -> (Supervisor, Arc<Workers>) {
        let (discoveries, requests) = mpsc::channel(64);
        let workers = Arc::new(Workers {
            shared: Arc::new(shared),
            listings: Default::default(),
            group,
            peer_client,
            elsewhere: Mutex::default(),
            peer_problems: Mutex::default(),
            discovered: Mutex::default(),
            cluster: cluster.share_connections(),
            handles: Mutex::default(),
            discoveries,
        });
        let warned = Vec::new();
        let expected = BTreeSet::new();
        let supervisor = Supervisor {
            cluster,
            for_workers,
            registrar,
            selection,
            workers: workers.clone(),
            requests,
            warned,
            expected,
        };
        (supervisor, workers)
    }

    /// Never returns. `private` has the client id for the requests that only Yeoul knows.
    pub async fn run(mut self, mut private: Cluster) {
        let mut waiting = Vec::new();
        let mut plans = self.workers.group.plan.subscribe();
        let mut resumed_with_peers = None;
        let mut offer = Offer::default();
        loop {
            let mut problems = self.workers.peer_problems.lock().clone();
            match self.find(&mut problems).await {
                Ok((cluster_id, mut topics)) => {
                    // A table must apply its erasures before it gets the rows of a topic that was created again.
                    let mut listing = Listing { cluster_id: cluster_id.clone(), ..Listing::default() };
                    let admits = |name: &str| self.selection.admits(name);
                    let listed = listing.fetch(&mut private, &self.workers.shared, admits, &mut problems).await;

                    offer.fills = topics.iter().map(|(topic, _)| topic.name.clone()).collect();
                    if listed.is_ok() {
                        offer.erases = listing.by_topic.keys().cloned().collect();
                    }
                    let plan = self.workers.group.offer(offer.clone()).await;
                    listing.by_topic.retain(|name, _| plan.owns(name));
                    // Without the erasures, only the workers that already run continue.
                    topics.retain(|(topic, _)| {
                        listed.is_ok() || self.workers.get(&topic.name).is_some_and(|it| it.topic == *topic)
                    });
                    self.apply(topics, &plan, &mut problems).await;

                    // A process that has left can have interrupted a widening.
                    let peers = BTreeSet::from_iter(plan.peers.iter().map(|peer| peer.contact.id.clone()));
                    if !plan.is_pending() && resumed_with_peers.as_ref() != Some(&peers) {
                        let resumed = self.resume_tables(&cluster_id).await;
                        resumed_with_peers = resumed.is_ok().then_some(peers);
                        if let Err(error) = resumed {
                            problems.push(format!("cannot list the tables: {error}"));
                        }
                    }

                    match listed {
                        Ok(()) => {
                            self.workers.listings.send_replace(listing);
                            let count = problems.iter().filter(|problem| *problem != self.selection.advice()).count();
                            *self.workers.discovered.lock() = Some((Instant::now(), count));
                        }
                        Err(error) => problems.push(format!("cannot list the erasures: {error}")),
                    }
                }
                Err(error) => problems.push(format!("cannot list the topics: {error}")),
            }

            for problem in problems.iter().filter(|problem| !self.warned.contains(problem)) {
                warn!("{problem}");
            }
            self.warned = problems;

            // Dropping a sender ends the wait of its request.
            waiting.clear();
            tokio::select! {
                _ = timeout(DISCOVERY_INTERVAL, self.requests.recv_many(&mut waiting, 64)) => {}
                _ = plans.changed() => {}
            }
        }
    }

    /// Returns the id of the cluster, and its selected topics.
    async fn find(&mut self, problems: &mut Vec<String>) -> Result<(String, Vec<(Topic, Settings)>), ClientError> {
        // An old topic id would fill a table again, and old settings could delete its rows.
        let (broker, metadata) = self.cluster.confirmed_metadata(None).await?;
        let cluster_id = metadata.cluster_id.unwrap_or_default();
        let exists = |code: i16| code != ErrorCode::UnknownTopicOrPartition.code();
        let listed = metadata.topics.into_iter().filter(|topic| !topic.is_internal && exists(topic.error_code));
        let mut ids: BTreeMap<_, _> = listed.filter_map(|topic| Some((topic.name?, topic.topic_id))).collect();
        ids.retain(|name, _| self.selection.admits(name));

        let missing = Vec::from_iter(self.expected.iter().filter(|name| !ids.contains_key(*name)).cloned());
        let denied = self.denied(&missing).await?;
        problems.extend(denied.iter().map(|name| denial(name)));

        let mut found = Vec::new();
        for result in broker.call(&settings_request(ids.keys())).await?.results {
            let Some(id) = ids.remove(&result.resource_name) else { continue };
            let settings = match self.settings(&result) {
                Ok(settings) => Some(settings),
                Err(why) => {
                    problems.push(format!("topic {}: {why}", result.resource_name));
                    // A table continues with its last valid settings.
                    self.workers.get(&result.resource_name).map(|handle| handle.control.borrow().settings.clone())
                }
            };
            if let Some(settings) = settings
                && settings.is_enabled
            {
                found.push((Topic { name: result.resource_name, id, cluster_id: cluster_id.clone() }, settings));
            }
        }

        if found.is_empty() && problems.is_empty() {
            problems.push(self.selection.advice().to_owned());
        }
        self.expected.retain(|name| !missing.contains(name) || denied.contains(name));
        self.expected.extend(found.iter().map(|(topic, _)| topic.name.clone()));
        Ok((cluster_id, found))
    }

    /// Returns those topics that ACLs hide, unless their table is dropped. Only a request by name reveals a denial.
    async fn denied(&mut self, missing: &[String]) -> Result<Vec<String>, ClientError> {
        if missing.is_empty() {
            return Ok(Vec::new());
        }

        let mut topics = self.cluster.metadata(Some(missing), false).await?.topics;
        topics.retain(|topic| topic.error_code == ErrorCode::TopicAuthorizationFailed.code());
        let mut denied = Vec::from_iter(topics.into_iter().filter_map(|topic| topic.name));
        let store = &self.workers.shared.store;
        if !denied.is_empty()
            && let Ok(Ok(tables)) = timeout(DISCOVERY_WAIT_MAX, store.folders(&Kind::Records.folder(store))).await
        {
            denied.retain(|name| tables.contains(name));
        }
        Ok(denied)
    }

    fn settings(&self, result: &DescribeConfigsResult) -> Result<Settings, String> {
        if result.error_code != 0 {
            let error = ClientError::refused(ErrorCode::from(result.error_code));
            return Err(format!("cannot read the settings, which requires the permission DescribeConfigs: {error}"));
        }

        let mut settings = self.selection.defaults.clone();
        let own = result
            .configs
            .iter()
            .filter(|it| it.config_source == Source::DynamicTopic.code() && settings::KEYS.contains(&&*it.name));
        for config in own {
            settings.set(&config.name, config.value.as_deref().unwrap_or_default())?;
        }
        settings.check()?;

        let value = |key: &str| result.configs.iter().find(|it| it.name == key)?.value.as_deref();
        let first_origin = Origin::parse_list(value(settings::ORIGINS).unwrap_or_default()).next();
        settings.first_topic_id = first_origin.map(|origin| origin.topic_id.to_string());
        let [policy, retention, puts] = settings::TOPIC_KEYS.map(value);
        settings.has_puts = puts.is_some_and(|puts| puts.trim().eq_ignore_ascii_case("true"));
        settings.is_compacted = policy.is_none_or(|policy| policy.contains("compact"));
        settings.tombstone_retention_ms = retention.and_then(|it| it.parse().ok()).unwrap_or(0);
        settings.is_enabled |= self.selection.pattern.is_some();
        Ok(settings)
    }

    async fn apply(&mut self, mut topics: Vec<(Topic, Settings)>, plan: &Plan, problems: &mut Vec<String>) {
        let elsewhere = plan.elsewhere(topics.iter().map(|(topic, _)| &topic.name));
        topics.retain(|(topic, _)| plan.owns(&topic.name));
        // A query must find a moving table in at least one place.
        self.workers.elsewhere.lock().extend(elsewhere.clone());

        for handle in self.workers.all() {
            let is_moved = elsewhere.contains_key(&handle.topic.name);
            if is_moved {
                handle.control.send_modify(|control| control.is_moved = true);
            }
            let is_ending = handle.control.borrow().is_stopping || handle.status.has_changed().is_err();
            if is_ending || !topics.iter().any(|(topic, _)| *topic == handle.topic) {
                let has_successor = is_moved || topics.iter().any(|(topic, _)| topic.name == handle.topic.name);
                self.retire(handle, has_successor).await;
            }
        }

        let bytes_max = (BYTES_MAX / topics.len().max(1)).clamp(TOPIC_BYTES.0, TOPIC_BYTES.1);
        for (topic, settings) in topics {
            let name = topic.name.clone();
            if let Some(handle) = self.workers.get(&name) {
                handle.control.send_if_modified(|control| {
                    control.bytes_max = bytes_max;
                    std::mem::replace(&mut control.settings, settings) != control.settings
                });
                continue;
            }
            let control = Control { settings, bytes_max, ..Control::default() };
            if let Err(error) = self.spawn(topic, control) {
                problems.push(format!("cannot start a thread for topic {name}: {error}"));
            }
        }

        *self.workers.elsewhere.lock() = elsewhere;
    }

    fn spawn(&mut self, topic: Topic, control: Control) -> std::io::Result<()> {
        let shared = self.workers.shared.clone();
        let cluster = self.for_workers.share_connections();
        let handle = worker::spawn(shared, cluster, self.registrar.share(), topic, control)?;
        self.workers.handles.lock().insert(handle.topic.name.clone(), handle);
        Ok(())
    }

    /// Registers the tables of deleted and disabled topics, and finishes the widenings that a stop has interrupted
    /// there.
    async fn resume_tables(&mut self, cluster_id: &str) -> Result<(), LakeError> {
        let store = &self.workers.shared.store;
        for name in store.folders(&Kind::Records.folder(store)).await? {
            if let Err(error) = self.resume_table(&name, cluster_id).await {
                warn!("cannot check the table {name}: {error}");
            }
        }
        Ok(())
    }

    async fn resume_table(&mut self, name: &str, cluster_id: &str) -> Result<(), LakeError> {
        // Another process can fill a table outside of the selection.
        if !self.selection.admits(name) || self.workers.is_filled(name) {
            return Ok(());
        }

        let store = &self.workers.shared.store;
        let version = newest_version(store, &Kind::Records.location(store, name)).await?;
        if version.as_ref().is_some_and(|it| check_cluster(&it.metadata, cluster_id).is_ok()) {
            self.registrar.defer(name);
            self.expected.insert(name.to_owned());
        }

        if let Some((topic, settings)) = version.and_then(|it| unfinished(name, cluster_id, &it.metadata)) {
            self.spawn(topic, Control { settings, is_stopping: true, is_retired: true, ..Control::default() })?;
        }
        Ok(())
    }

    /// Stops a worker. If it needs longer, a later discovery removes it.
    /// A successor continues its widening, so new records do not wait.
    async fn retire(&self, mut handle: Handle, has_successor: bool) {
        // A long widening must not delay each discovery.
        let is_widening = handle.control.borrow().is_retired && !has_successor;
        let wait_max = if is_widening { Duration::ZERO } else { Duration::from_secs(1) };
        handle.control.send_modify(|control| {
            control.is_stopping = true;
            control.is_retired = !has_successor;
        });
        let ended = async { while handle.status.changed().await.is_ok() {} };
        if timeout(wait_max, ended).await.is_ok() {
            self.workers.handles.lock().remove(&handle.topic.name);
        }
    }
}

/// Returns the topic of this cluster's table if a column is hidden, with settings that change no type and delete no
/// row.
fn unfinished(name: &str, cluster_id: &str, metadata: &Metadata) -> Option<(Topic, Settings)> {
    let properties = &metadata.properties;
    if !properties.contains_key(WIDENING) {
        return None;
    }
    let cluster_id = properties.get(CLUSTER_ID).filter(|stored| *stored == cluster_id)?.clone();
    let id = metadata.snapshot()?.summary.progress.topic_id.parse().ok()?;
    let declarations = properties.get(DECLARATIONS).cloned().unwrap_or_default();
    Some((Topic { name: name.to_owned(), id, cluster_id }, Settings { declarations, ..Settings::default() }))
}

fn denial(topic: &str) -> String {
    format!(
        "topic {topic}: ACLs hide it from the lake, so its table gets no rows and no erasures. Run `yeoul acls \
         --bootstrap-server BROKER --add --allow-principal User:NAME --operation Read --operation DescribeConfigs \
         --topic {topic}`, also if the topic is deleted. Or remove the table with `yeoul lake drop`"
    )
}

fn settings_request<'a>(topics: impl Iterator<Item = &'a String>) -> DescribeConfigsRequest {
    let keys = || settings::KEYS.into_iter().chain(settings::TOPIC_KEYS).chain([settings::ORIGINS]);
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: name.clone(),
        configuration_keys: Some(keys().map(str::to_owned).collect()),
    };
    DescribeConfigsRequest { resources: topics.map(resource).collect(), ..DescribeConfigsRequest::default() }
}

/// Whether Kafka allows this name. Such a name is safe as the name of a folder.
pub fn is_topic_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    !matches!(name, "" | "." | "..") && name.len() <= 249 && name.bytes().all(is_allowed)
}
