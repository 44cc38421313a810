//! The new cluster and its store.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use client::{ClientError, Cluster, ConfigResource, ConfigResourceType, OffsetSpec, QuotaEntityType};
use metadata::{Image, ResourceType, Topic};
use protocol::messages::create_acls_request::AclCreation;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::{
    CreateAclsRequest, OffsetCommitRequest, OffsetCommitResponse, RestoreTierRequest, RestoreTierResponse,
    TierGroupOffset,
};
use protocol::{ApiError, ErrorCode, TopicPartition, Uuid};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use store::{Store, StoreError};
use tier::Folder;
use tier::schedule::scan_pause;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::Failure;
use super::access_failure;
use super::report::PartitionEnd;
use super::source::Source;
use super::space::{disks, loaded_bytes};
use super::steps::listed;

const POLL: Duration = Duration::from_millis(100);
/// The topics that ask for their leaders at once.
const POLLS_MAX: usize = 8;
const PROGRESS_POLL: Duration = Duration::from_secs(1);
/// Early producers can add a little to the partitions that are loaded.
const PROGRESS_BYTES_MIN: u64 = 1 << 20;
/// The last version of OffsetCommit with topic names.
const COMMIT_BY_NAME_MAX: i16 = 9;
const ACLS_PER_REQUEST: usize = 5000;

type Changes = Vec<(String, Option<String>)>;

/// The receipt of an unfinished step. A repetition skips the applied items, because the operator can have changed them.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Attempts {
    applied: BTreeSet<String>,
    refused_settings: BTreeSet<String>,
}

pub(super) fn attempts_receipt(step: &str) -> String {
    format!("{step}-attempts")
}

/// When a setting returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Before the topics.
    First,
    /// After the offsets, because the setting could refuse this command.
    Last,
}

impl Phase {
    /// Of the brokers' settings, only those come first that the creation of a topic needs. A group's owner comes first
    /// too: it refuses nobody, and admits the group to a cluster that creates no unknown groups.
    fn of(resource_type: ResourceType, name: &str) -> Phase {
        let is_first = match resource_type {
            ResourceType::BROKER => ["log.", "yeoul.backup.", "min.insync."].iter().any(|it| name.starts_with(it)),
            _ => !name.starts_with("yeoul.group.allowed."),
        };
        if is_first { Phase::First } else { Phase::Last }
    }

    /// Returns the settings that belong to no topic and no single broker, with their resource and its description.
    pub(super) fn settings(self, image: &Image) -> Vec<(ConfigResource, String, Changes)> {
        let mut settings = Vec::new();
        for old in image.configs.resources() {
            let (kind, owner) = match old.resource_type {
                ResourceType::BROKER if old.name.is_empty() => (ConfigResourceType::Broker, "all brokers"),
                ResourceType::GROUP => (ConfigResourceType::Group, "group "),
                ResourceType::CLIENT_METRICS => (ConfigResourceType::ClientMetrics, "the metrics subscription "),
                _ => continue,
            };
            let resource = ConfigResource { kind, name: old.name.clone() };
            let due = image.configs.of(old).filter(|(name, _)| Phase::of(old.resource_type, name) == self);
            let changes: Changes = due.map(|(name, value)| (name.into(), Some(value.into()))).collect();
            if !changes.is_empty() {
                settings.push((resource, format!("{owner}{}", old.name), changes));
            }
        }
        settings
    }
}

pub(super) struct Target {
    pub(super) cluster: Cluster,
    pub(super) store: Arc<dyn Store>,
    described: RestoreTierResponse,
    backup_id: Uuid,
    /// The size of the restored logs at the last look. It grows while replicas load their copies.
    pub(super) log_bytes: Cell<u64>,
    /// Each look lists all logs, so the waiting topics share it.
    next_look: Cell<Instant>,
    polls: Semaphore,
}

/// Checks that a cluster can take a restore, and changes nothing.
pub(super) async fn describe(cluster: &Cluster) -> Result<RestoreTierResponse, Failure> {
    send(cluster, &RestoreTierRequest { validate_only: true, ..Default::default() }).await.map_err(|error| {
        let needs = "It must run Yeoul with `remote.log.storage.system.enable=true` and an `rsm.config.url`";
        match error.code() {
            Some(ErrorCode::ClusterAuthorizationFailed) => error.into(),
            _ => Failure::Refused(format!("the new cluster cannot take a restore. {needs}. {error}")),
        }
    })
}

/// Sends a request until its error is no longer temporary.
pub(super) async fn send(cluster: &Cluster, request: &RestoreTierRequest) -> Result<RestoreTierResponse, ClientError> {
    retry(cluster, async |cluster| {
        let response = cluster.call_any(request).await?;
        check(response.error_code, response.error_message.clone()).map(|()| response)
    })
    .await
}

pub(super) fn check(code: i16, message: Option<String>) -> Result<(), ClientError> {
    if code == 0 { Ok(()) } else { Err(ClientError::Refused(ApiError { code: code.into(), message })) }
}

/// Repeats a call while its error is temporary.
pub(super) async fn retry<T>(
    cluster: &Cluster,
    call: impl AsyncFn(&mut Cluster) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let deadline = Instant::now() + cluster.options().retry_for;
    let mut cluster = cluster.share_connections();
    loop {
        match call(&mut cluster).await {
            Err(error) if error.is_retriable() && Instant::now() < deadline => sleep(POLL).await,
            result => return result,
        }
    }
}

impl Target {
    /// `options` are the `rsm.config.*` without that prefix. The cluster never sends credentials.
    pub(super) async fn prepare(
        cluster: Cluster,
        source: &Source,
        options: Vec<(String, String)>,
    ) -> Result<Target, Failure> {
        let backup_id = source.id;
        let next_producer_id = source.image.producer_ids.next_producer_id;
        send(&cluster, &RestoreTierRequest { backup_id, next_producer_id, ..Default::default() }).await?;
        Target::open(cluster, backup_id, options).await
    }

    /// Like [`prepare`](Target::prepare), but changes nothing. `backup_id` names the folder of the receipts.
    pub(super) async fn open(
        cluster: Cluster,
        backup_id: Uuid,
        mut options: Vec<(String, String)>,
    ) -> Result<Target, Failure> {
        let described = describe(&cluster).await?;
        let url = options.extract_if(.., |(key, _)| key == "url").last().map(|(_, url)| url);
        let url = url.as_ref().unwrap_or(&described.url);
        let store = store::open(url, &options).map_err(|error| access_failure(url, &error))?;
        Ok(Target {
            cluster,
            store,
            described,
            backup_id,
            log_bytes: Cell::new(0),
            next_look: Cell::new(Instant::now()),
            polls: Semaphore::new(POLLS_MAX),
        })
    }

    pub(super) async fn send(&self, request: RestoreTierRequest) -> Result<RestoreTierResponse, Failure> {
        Ok(send(&self.cluster, &RestoreTierRequest { backup_id: self.backup_id, ..request }).await?)
    }

    pub(super) fn cluster_id(&self) -> &str {
        &self.described.cluster_id
    }

    pub(super) fn folder(&self, topic_id: Uuid, partition: i32) -> Folder {
        Folder::new(&self.described.cluster_id, topic_id, self.described.generation, partition)
    }

    /// The brokers delete this folder with their own backups, after the last tiered topic.
    fn receipt_key(&self, name: &str) -> String {
        let backups = tier::backup::prefix(&self.described.cluster_id, self.described.tier_id);
        format!("{backups}/restore-{}/{name}.json", self.backup_id)
    }

    pub(super) async fn receipt<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Failure> {
        let key = self.receipt_key(name);
        match self.store.get(&key).await {
            Err(StoreError::NotFound(_)) => Ok(None),
            Err(error) => {
                Err(Failure::Refused(format!("cannot use the new cluster's store (see --to-config): {error}")))
            }
            Ok(bytes) => {
                serde_json::from_slice(&bytes).map_err(|error| Failure::Refused(format!("`{key}` is damaged: {error}")))
            }
        }
    }

    pub(super) async fn store_receipt(&self, name: &str, receipt: &impl Serialize) -> Result<(), Failure> {
        Ok(self.store.put(&self.receipt_key(name), serde_json::json!(receipt).to_string().into()).await?)
    }

    /// Runs a step unless it has a receipt. Returns its problems, as the step does.
    pub(super) async fn once(
        &self,
        name: &str,
        step: impl AsyncFnOnce(&mut Attempts) -> Result<Vec<String>, Failure>,
    ) -> Result<Vec<String>, Failure> {
        if self.receipt::<bool>(name).await?.is_some() {
            return Ok(Vec::new());
        }

        let mut attempts = self.receipt(&attempts_receipt(name)).await?.unwrap_or_default();
        let outcome = step(&mut attempts).await;
        match &outcome {
            Ok(problems) if problems.is_empty() => self.store_receipt(name, &true).await?,
            _ => self.store_receipt(&attempts_receipt(name), &attempts).await?,
        }
        outcome
    }

    /// Waits until a `read_committed` consumer can read each partition to its end.
    /// Loading can take hours, so only the time without progress has a limit.
    pub(super) async fn await_leaders(
        &self,
        source: &Image,
        topic: &Topic,
        ends: &[PartitionEnd],
    ) -> Result<(), Failure> {
        let wanted = || {
            topic.partitions().map(|(number, _)| (TopicPartition::new(topic.name.clone(), number), OffsetSpec::Latest))
        };

        let _permit = self.polls.acquire().await;
        loop {
            let before = self.log_bytes.get();
            let readable = retry(&self.cluster, async |cluster| {
                for it in cluster.metadata(Some(&[topic.name.to_string()]), false).await?.topics.iter() {
                    check(it.error_code, None)?;
                }
                for (tp, found) in cluster.list_offsets(wanted().collect(), true).await? {
                    if found?.offset < ends.get(tp.partition as usize).map_or(0, |it| it.end_offset) {
                        return check(ErrorCode::OffsetNotAvailable.code(), None);
                    }
                }
                Ok(())
            });
            let Err(error) = self.while_watching_logs(source, readable).await else { return Ok(()) };
            if error.code() == Some(ErrorCode::TopicAuthorizationFailed) {
                let remedy = "Get the permission Describe on the topic, and repeat the command";
                return Err(Failure::Refused(format!("it was created, but you may not check its offsets. {remedy}")));
            }
            if !error.is_retriable() || self.log_bytes.get() < before.saturating_add(PROGRESS_BYTES_MIN) {
                return Err(Failure::Refused(format!(
                    "it was created, but is not readable yet: {error}. `yeoul status` shows what the brokers wait for"
                )));
            }
        }
    }

    async fn while_watching_logs<T>(&self, source: &Image, work: impl Future<Output = T>) -> T {
        // A wait needs several looks before its deadline.
        let pause = scan_pause(PROGRESS_POLL, source.topics.len()).min(self.cluster.options().retry_for / 4);
        let watch = async {
            loop {
                sleep(PROGRESS_POLL).await;
                if Instant::now() < self.next_look.get() {
                    continue;
                }

                self.next_look.set(Instant::now() + pause);
                if let Ok(disks) = disks(&mut self.cluster.share_connections()).await {
                    self.log_bytes.set(loaded_bytes(source, disks.into_values().flatten()));
                }
            }
        };
        tokio::select! {
            result = work => result,
            never = watch => never,
        }
    }

    /// The offsets get no leader epoch, because the old one can name lost records.
    pub(super) async fn commit(&self, group_id: &str, offsets: &[TierGroupOffset]) -> Result<(), ClientError> {
        let mut cluster = self.cluster.share_connections();
        let mut topics = std::collections::BTreeMap::<_, Vec<_>>::new();
        for it in offsets {
            topics.entry(it.topic.clone()).or_default().push(OffsetCommitRequestPartition {
                partition_index: it.partition,
                committed_offset: it.offset,
                committed_leader_epoch: -1,
                committed_metadata: Some(it.metadata.clone()),
            });
        }
        if topics.is_empty() {
            return Ok(());
        }

        let topics = topics.into_iter().map(|(name, partitions)| OffsetCommitRequestTopic {
            name,
            partitions,
            ..Default::default()
        });
        let request =
            OffsetCommitRequest { group_id: group_id.to_owned(), topics: topics.collect(), ..Default::default() };

        let code = |response: &OffsetCommitResponse| {
            response
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .map(|it| it.error_code)
                .find(|code| *code != 0)
                .unwrap_or(0)
        };
        check(code(&cluster.call_group_coordinator(group_id, &request, COMMIT_BY_NAME_MAX, code).await?.1), None)
    }

    /// Returns a problem for each setting that the cluster refuses, until the operator gives it another value.
    pub(super) async fn restore_settings(
        &self,
        image: &Image,
        phase: Phase,
        attempts: &mut Attempts,
    ) -> Result<Vec<String>, Failure> {
        let mut problems = Vec::new();
        for (resource, owner, mut changes) in phase.settings(image) {
            let item = |change: &(String, Option<String>)| serde_json::json!([owner, change]).to_string();
            changes.retain(|it| !attempts.applied.contains(&item(it)));
            if changes.iter().any(|it| attempts.refused_settings.contains(&item(it))) {
                let own = self.own_settings(&resource).await?;
                changes.retain(|(name, _)| !own.contains(name));
            }
            if changes.is_empty() {
                continue;
            }

            let refused = self.alter_all(&resource, changes.clone()).await?;
            for change in &changes {
                let is_refused = refused.iter().any(|(name, _)| *name == change.0);
                let items = if is_refused { &mut attempts.refused_settings } else { &mut attempts.applied };
                items.insert(item(change));
            }
            for (name, error) in refused {
                let bounds = config::group_bounds(&name);
                let mut problem =
                    format!("the setting `{name}` of {owner}: {}.", error.to_string().trim_end_matches('.'));
                if resource.kind == ConfigResourceType::Group && !bounds.is_empty() {
                    problem += &format!(" Copy {} from the files of the old brokers, and restart.", listed(bounds));
                }
                problems.push(problem + " A repetition also accepts another value that you set with `yeoul configs`");
            }
        }
        Ok(problems)
    }

    /// Returns the names of the settings that a resource does not inherit.
    async fn own_settings(&self, resource: &ConfigResource) -> Result<BTreeSet<String>, ClientError> {
        let own = match resource.kind {
            ConfigResourceType::Group => config::Source::Group,
            ConfigResourceType::ClientMetrics => config::Source::ClientMetrics,
            _ => config::Source::DynamicDefaultBroker,
        };
        let described = retry(&self.cluster, async |cluster| cluster.describe_configs(resource).await).await?;
        Ok(described.into_iter().filter(|it| it.config_source == own.code()).map(|it| it.name).collect())
    }

    /// Applies each change that the cluster accepts. Returns the names of the others, with their refusals.
    async fn alter_all(
        &self,
        resource: &ConfigResource,
        mut changes: Changes,
    ) -> Result<Vec<(String, ClientError)>, ClientError> {
        let alter = async |changes: &[(String, Option<String>)]| {
            refusal(retry(&self.cluster, async |cluster| cluster.alter_configs(resource, changes).await).await)
        };
        if alter(&changes).await?.is_none() {
            return Ok(Vec::new());
        }

        // A setting can need another one, so the refused ones get further attempts while any succeeds.
        loop {
            let mut refused = Vec::new();
            for change in &changes {
                refused.extend(alter(std::slice::from_ref(change)).await?.map(|error| (change.0.clone(), error)));
            }
            if refused.len() == changes.len() {
                return Ok(refused);
            }
            changes.retain(|(name, _)| refused.iter().any(|(other, _)| other == name));
        }
    }

    /// Returns the quotas that the cluster refuses.
    pub(super) async fn restore_quotas(&self, image: &Image, attempts: &mut Attempts) -> Result<Vec<String>, Failure> {
        let mut problems = Vec::new();
        for (entity, key, value) in image.quotas.iter() {
            let item = serde_json::json!([entity, key, value]).to_string();
            if attempts.applied.contains(&item) {
                continue;
            }

            let kinds = [QuotaEntityType::User, QuotaEntityType::ClientId, QuotaEntityType::Ip];
            let typed = entity
                .iter()
                .filter_map(|(kind, name)| Some((*kinds.iter().find(|it| it.name() == kind)?, name.clone())));
            let typed = typed.collect();
            let changes = [(key.to_owned(), Some(value))];
            let altered =
                retry(&self.cluster, async |cluster| cluster.alter_client_quotas(&typed, &changes, false).await).await;
            if let Some(error) = refusal(altered)? {
                problems.push(format!("the quota {key} of {}: {error}", serde_json::json!(entity)));
            } else {
                attempts.applied.insert(item);
            }
        }
        Ok(problems)
    }

    /// The ACLs of the cluster itself come in the last request, because they can forbid a further one.
    /// Returns the refusals. The cluster judges each ACL of a request by itself.
    pub(super) async fn restore_acls(&self, image: &Image, attempts: &mut Attempts) -> Result<Vec<String>, Failure> {
        let mut acls =
            Vec::from_iter(image.security.acls().filter(|it| !attempts.applied.contains(&it.id.to_string())));
        acls.sort_by_key(|acl| acl.resource_name == authorizer::CLUSTER_NAME);

        let mut problems = Vec::new();
        for part in acls.rchunks(ACLS_PER_REQUEST).rev() {
            let creations = part.iter().map(|acl| AclCreation {
                resource_type: acl.resource_type,
                resource_name: acl.resource_name.clone(),
                resource_pattern_type: acl.pattern_type,
                principal: acl.principal.clone(),
                host: acl.host.clone(),
                operation: acl.operation,
                permission_type: acl.permission_type,
            });
            let request = CreateAclsRequest { creations: creations.collect() };
            let refusals = retry(&self.cluster, async |cluster| {
                let results = cluster.call_any(&request).await?.results.into_iter();
                results.map(|it| refusal(check(it.error_code, it.error_message))).collect::<Result<Vec<_>, _>>()
            });
            for (acl, refusal) in part.iter().zip(refusals.await?) {
                let Some(error) = refusal else {
                    attempts.applied.insert(acl.id.to_string());
                    continue;
                };
                if error.code() == Some(ErrorCode::SecurityDisabled) {
                    let remedy = "Set `authorizer.class.name`";
                    return Ok(vec![format!(
                        "the ACLs: this cluster has no authorizer, so everyone can read. {remedy}"
                    )]);
                }
                problems.push(format!("an ACL: {error}"));
            }
        }
        problems.dedup();
        Ok(problems)
    }
}

/// Returns the cluster's lasting refusal of a change. Other errors, such as a timeout, stay errors.
fn refusal(result: Result<(), ClientError>) -> Result<Option<ClientError>, ClientError> {
    match result {
        Err(error) if error.code().is_some() && !error.is_retriable() => Ok(Some(error)),
        result => result.map(|()| None),
    }
}
