//! Changes or resets settings of a topic.

use client::{ClientError, Cluster, ConfigResource, ConfigResourceType};
use config::keys::topic::{
    CLEANUP_POLICY, DELETE_RETENTION_MS, MIN_COMPACTION_LAG_MS, REMOTE_STORAGE_ENABLE, RETENTION_BYTES, RETENTION_MS,
    YEOUL_GET_ENABLE, YEOUL_PUT_ENABLE, YEOUL_RETENTION_ARRIVAL_ENABLE,
};
use config::keys::{OfTopic, ValueType};
use config::{Key, Overrides, Scope, Source};
use protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::retention::{self, Held};
use super::{Failure, Loss, Refusal, Topic, find, in_time, refuse};

/// The settings that decide what a change deletes.
const DECIDING: [&str; 9] = [
    CLEANUP_POLICY.name,
    DELETE_RETENTION_MS.name,
    MIN_COMPACTION_LAG_MS.name,
    REMOTE_STORAGE_ENABLE.name,
    RETENTION_BYTES.name,
    RETENTION_MS.name,
    YEOUL_GET_ENABLE.name,
    YEOUL_PUT_ENABLE.name,
    YEOUL_RETENTION_ARRIVAL_ENABLE.name,
];

/// The values that delete the most. They stand for a default that the user may not read.
const STRICTEST: [(&str, &str); 3] =
    [(CLEANUP_POLICY.name, "compact,delete"), (RETENTION_BYTES.name, "0"), (RETENTION_MS.name, "0")];

/// The settings of a topic. The default knows none.
#[derive(Clone, Default)]
pub(super) struct Settings {
    /// The effective values.
    pub values: Overrides,
    /// The values that the topic sets itself.
    pub own: Overrides,
}

impl Settings {
    pub async fn read(cluster: &mut Cluster, topic: &str) -> Result<Settings, ClientError> {
        let mut settings = Settings::default();
        for row in cluster.topic_configs(&[topic.to_owned()]).await?.concat() {
            let value = row.value.unwrap_or_default();
            if row.config_source == Source::DynamicTopic.code() {
                settings.own.insert(row.name.clone(), value.clone());
            }
            settings.values.insert(row.name, value);
        }
        Ok(settings)
    }

    /// A user who may delete or grow a topic does not need the permission to read its settings.
    pub async fn read_if_permitted(cluster: &mut Cluster, topic: &str) -> Result<Settings, ClientError> {
        match Settings::read(cluster, topic).await {
            Err(error) if error.is_denied() => Ok(Settings::default()),
            settings => settings,
        }
    }

    pub fn get<T: ValueType>(&self, key: Key<OfTopic, T>) -> Option<T> {
        T::from_text(self.values.get(key.name)?.trim())
    }

    pub fn has_policy(&self, policy: &str) -> bool {
        self.get(CLEANUP_POLICY).is_some_and(|policies| policies.iter().any(|it| it == policy))
    }

    /// Returns the values on which the plan for these changes depends.
    fn basis(&self, changes: &[(String, Option<String>)]) -> Overrides {
        let mut basis = self.values.clone();
        basis.retain(|name, _| DECIDING.contains(&name.as_str()) || changes.iter().any(|(other, _)| other == name));
        basis
    }
}

/// What a topic loses for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastingLoss {
    /// Its puts.
    Puts {
        /// The number of waiting expiries, which stop. It needs the permission `Read`.
        expiries: Option<i64>,
    },
    /// Its lookups.
    Lookups,
}

/// The effects of changing settings.
#[derive(Debug, Serialize, Deserialize)]
pub struct Plan {
    /// The name of the topic.
    pub topic: String,
    /// `None` if the user may not describe the topic.
    pub topic_id: Option<Uuid>,
    /// The new values. `None` resets a setting.
    pub changes: Vec<(String, Option<String>)>,
    /// The effective values of these settings, and of those that decide the effects.
    pub from: Overrides,
    /// Their values after the change. It lacks a default that the user may not read.
    pub to: Overrides,
    /// The most that the change deletes now. `None` if it deletes no message earlier than before.
    pub loss: Option<Loss>,
    /// The messages that only their arrival keeps from that loss.
    pub held: Option<Held>,
    /// Whether the topic starts to delete each message that a newer message with the same key follows.
    pub starts_compaction: bool,
    /// The abilities that end.
    pub lasting_losses: Vec<LastingLoss>,
}

/// Whether the changes cause a [`LastingLoss`]. It reads the settings only if one of the changes can.
pub async fn is_lasting(
    cluster: &mut Cluster,
    topic: &str,
    changes: &[(String, Option<String>)],
) -> Result<bool, ClientError> {
    for (name, value) in changes {
        if [YEOUL_PUT_ENABLE.name, YEOUL_GET_ENABLE.name].contains(&name.as_str())
            && value.as_deref().and_then(bool::from_text) != Some(true)
            && bool::from_text(&cluster.topic_setting(topic, name).await?) == Some(true)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Lets the controller check the changes, and returns their effects. `defaults` are the values that a topic inherits,
/// as far as the caller knows them. The others need `DescribeConfigs` on the cluster.
pub async fn plan(
    cluster: &mut Cluster,
    topic: &str,
    changes: &[(String, Option<String>)],
    defaults: &Overrides,
    now_ms: i64,
) -> Result<Plan, ClientError> {
    cluster.validate_configs(&resource(topic), changes).await?;
    let topic_id = match in_time(find_published(cluster, topic)).await {
        Err(error) if error.is_denied() => None,
        found => Some(found?.topic_id),
    };

    let before = Settings::read(cluster, topic).await?;
    let mut after = before.clone();
    for (name, value) in changes {
        if let Some(value) = value {
            after.own.insert(name.clone(), value.trim().to_owned());
            after.values.insert(name.clone(), value.trim().to_owned());
        } else if after.own.remove(name).is_some() {
            after.values.remove(name);
            let default = match defaults.get(name) {
                Some(known) => Some(known.clone()),
                None => inherited(cluster, name).await,
            };
            after.values.extend(default.map(|default| (name.clone(), default)));
        }
    }
    let to = after.basis(changes);
    for (name, value) in STRICTEST {
        after.values.entry(name.to_owned()).or_insert_with(|| value.to_owned());
    }

    let mut lasting_losses = Vec::new();
    let ends = |key: Key<OfTopic, bool>| before.get(key) == Some(true) && after.get(key) != Some(true);
    if ends(YEOUL_PUT_ENABLE) {
        let expiries = in_time(async { Ok(cluster.expiry_count(topic).await) }).await.ok().flatten();
        lasting_losses.push(LastingLoss::Puts { expiries });
    }
    if ends(YEOUL_GET_ENABLE) {
        lasting_losses.push(LastingLoss::Lookups);
    }

    let (loss, held) = retention::loss(cluster, topic, (&before, &after), now_ms).await?.unzip();
    Ok(Plan {
        topic: topic.to_owned(),
        topic_id,
        changes: changes.to_vec(),
        from: before.basis(changes),
        to,
        loss,
        held: held.flatten(),
        starts_compaction: retention::starts_compaction(&before, &after),
        lasting_losses,
    })
}

/// Waits for a topic that the controller has, because a broker learns of it a moment later.
async fn find_published(cluster: &mut Cluster, name: &str) -> Result<Topic, ClientError> {
    loop {
        match find(cluster, name).await {
            Err(error) if error.is_retriable() => tokio::time::sleep(cluster.options().retry_backoff.first).await,
            found => return found,
        }
    }
}

/// Returns the default of a topic's setting. The synonyms in the topic's description omit `log.retention.hours`.
async fn inherited(cluster: &mut Cluster, name: &str) -> Option<String> {
    let setting = config::setting(Scope::Topic, name)?;
    let mut rows = Vec::new();
    if !setting.synonyms.is_empty() {
        let broker = cluster.metadata(Some(&[]), false).await.ok()?.brokers.first()?.node_id;
        let resource = ConfigResource { kind: ConfigResourceType::Broker, name: broker.to_string() };
        rows = in_time(cluster.describe_configs(&resource)).await.ok()?;
    }

    let mut layers = config::Layers::default();
    layers.node.extend(rows.into_iter().filter_map(|row| Some((row.name, row.value?))));
    config::inherited(&layers, setting)
}

/// Changes the settings.
pub async fn apply(cluster: &mut Cluster, previewed: &Plan, now_ms: i64) -> Result<(), Failure> {
    let now = plan(cluster, &previewed.topic, &previewed.changes, &previewed.to, now_ms).await?;
    if (now.topic_id, &now.from) != (previewed.topic_id, &previewed.from) {
        return refuse(Refusal::Changed);
    }
    if let Some((loss, new)) = previewed.loss.as_ref().zip(now.loss.as_ref()) {
        loss.check_arrivals(new)?;
        loss.check_groups(cluster, &now.topic).await?;
    }
    Ok(cluster.alter_configs(&resource(&now.topic), &now.changes).await?)
}

fn resource(topic: &str) -> ConfigResource {
    ConfigResource { kind: ConfigResourceType::Topic, name: topic.to_owned() }
}
