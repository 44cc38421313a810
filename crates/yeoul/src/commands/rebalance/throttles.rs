//! Throttles the active moves, and restores the operator's settings afterwards.
//!
//! The topics list only the replicas of active moves.
//! The traffic of other listed replicas would count against the rate.

use std::collections::{BTreeMap, BTreeSet};

use client::{ClientError, Cluster, ConfigResource, ConfigResourceType};
use protocol::ErrorCode;
use serde::{Deserialize, Serialize};
use yeoul_tools::reassignment::plan::joined;
use yeoul_tools::reassignment::throttle::{self, FOLLOWER_RATE, LEADER_RATE, TOPIC_CONFIGS};
use yeoul_tools::terminal::failure::{Failure, say};

use super::plan::Move;
use super::retry;
use super::state_file::{State, StateFile};
use super::survey::live_brokers;

/// 50 MiB/s leaves more than half of a gigabit link to clients.
const DEFAULT_RATE: u64 = 50 << 20;
/// The sources in DescribeConfigs for a dynamic setting of the topic or the broker itself.
const OWN_SOURCES: [i8; 2] = [1, 2];

/// The throttle settings of a resource for leaders and for followers.
pub type Values = [Option<String>; 2];

/// A broker, which has throttled rates, or a topic, which has throttled replicas.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub enum Resource {
    Broker(i32),
    Topic(String),
}

impl Resource {
    fn settings(&self) -> (ConfigResource, [&'static str; 2]) {
        let (kind, name, keys) = match self {
            Resource::Broker(id) => (ConfigResourceType::Broker, id.to_string(), [LEADER_RATE, FOLLOWER_RATE]),
            Resource::Topic(name) => (ConfigResourceType::Topic, name.clone(), TOPIC_CONFIGS),
        };
        (ConfigResource { kind, name }, keys)
    }

    async fn read(&self, cluster: &mut Cluster, with_defaults: bool) -> Result<Option<Values>, ClientError> {
        let (resource, keys) = self.settings();
        let configs = self.request(cluster, async |cluster| cluster.describe_configs(&resource).await).await?;
        Ok(configs.map(|mut configs| {
            configs.retain(|config| with_defaults || OWN_SOURCES.contains(&config.config_source));
            keys.map(|key| configs.iter().find(|config| config.name == key)?.value.clone())
        }))
    }

    async fn write(&self, cluster: &mut Cluster, values: &Values) -> Result<Option<()>, ClientError> {
        let (resource, keys) = self.settings();
        let changes: Vec<_> = keys.map(str::to_owned).into_iter().zip(values.clone()).collect();
        self.request(cluster, async |cluster| cluster.alter_configs(&resource, &changes).await).await
    }

    /// Returns `None` for a deleted topic or a fenced broker. Only a broker itself accepts requests for its settings.
    async fn request<T>(
        &self,
        cluster: &mut Cluster,
        request: impl AsyncFn(&mut Cluster) -> Result<T, ClientError>,
    ) -> Result<Option<T>, ClientError> {
        let attempt = async || match self {
            Resource::Broker(id) if !live_brokers(cluster).await?.contains(id) => Ok(None),
            _ => match request(cluster).await {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
                result => result.map(Some),
            },
        };
        retry(attempt).await
    }
}

/// The bytes per second that each broker may send and receive for moves.
#[derive(Debug)]
pub struct Rates {
    default: u64,
    by_broker: BTreeMap<i32, [u64; 2]>,
}

impl Rates {
    /// Uses the same rate for all brokers.
    pub fn uniform(rate: u64) -> Rates {
        Rates { default: rate, by_broker: BTreeMap::new() }
    }

    /// Uses the current throttle of each broker that has a throttle.
    pub async fn read(cluster: &mut Cluster, brokers: impl Iterator<Item = i32>) -> Result<Rates, ClientError> {
        let limit = |value: Option<String>| value?.parse().ok().filter(|rate| (1..i64::MAX as u64).contains(rate));
        let mut rates = Rates::uniform(DEFAULT_RATE);
        for id in brokers {
            let values = Resource::Broker(id).read(cluster, true).await?.unwrap_or_default();
            rates.by_broker.insert(id, values.map(|value| limit(value).unwrap_or(DEFAULT_RATE)));
        }
        Ok(rates)
    }

    /// Returns the rate of a broker as a leader.
    pub fn sending(&self, id: i32) -> u64 {
        self.of(id)[0]
    }

    /// Returns the rate of a broker as a follower.
    pub fn receiving(&self, id: i32) -> u64 {
        self.of(id)[1]
    }

    fn of(&self, id: i32) -> [u64; 2] {
        self.by_broker.get(&id).copied().unwrap_or([self.default; 2])
    }
}

/// The throttles of a run.
pub struct Throttles<'a> {
    file: &'a mut StateFile,
    /// The values that this run has written last.
    written: BTreeMap<Resource, Values>,
}

impl Throttles<'_> {
    /// Takes over the throttles of earlier runs.
    pub fn new(file: &mut StateFile) -> Throttles<'_> {
        Throttles { file, written: BTreeMap::new() }
    }

    /// Throttles exactly these moves, except for the reassignments of other tools.
    pub async fn limit<'m>(
        &mut self,
        cluster: &mut Cluster,
        moves: impl Iterator<Item = &'m Move>,
        rates: &Rates,
        live: &BTreeSet<i32>,
    ) -> Result<(), Failure> {
        let mut state = self.file.state().clone();
        let is_own = |it: &Move| it.replicas != it.before.replicas || state.moves.contains(&it.partition);
        let own = moves.filter(|it| it.changes_brokers() && is_own(it));
        let own: BTreeMap<_, _> = own.map(|it| (it.partition.clone(), throttled_replicas(it))).collect();
        state.moves = own.keys().cloned().collect();

        let lists = throttle::topic_configs(&own);
        let brokers = (&throttle::brokers(&own) & live).into_iter().map(Resource::Broker);
        for resource in brokers.chain(lists.keys().cloned().map(Resource::Topic)) {
            if !state.originals.contains_key(&resource)
                && let Some(values) = resource.read(cluster, false).await?
            {
                state.originals.insert(resource, values);
            }
        }

        // Save the original values before the first change. Otherwise a crash would lose them.
        self.file.save(state.clone())?;
        for (resource, original) in state.originals {
            let values = match &resource {
                Resource::Broker(id) => rates.of(*id).map(|rate| Some(rate.to_string())),
                Resource::Topic(name) => match lists.get(name) {
                    Some(lists) => [0, 1].map(|side| Some(merged(original[side].as_deref(), &lists[side].1))),
                    None => original,
                },
            };
            self.write(cluster, resource, values).await?;
        }
        Ok(())
    }

    /// Restores the original settings. The settings of a fenced broker stay in the file for a later run.
    pub async fn remove(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        let mut rest = State::default();
        for (resource, original) in self.file.state().originals.clone() {
            if !self.write(cluster, resource.clone(), original.clone()).await?
                && let Resource::Broker(id) = resource
            {
                say(format_args!(
                    "Warning: broker {id} is fenced and keeps its throttle. Use --cancel when it runs again."
                ));
                rest.originals.insert(resource, original);
            }
        }
        self.file.save(rest)
    }

    /// Drops the original settings of an unregistered broker.
    pub fn forget(&mut self, id: i32) -> Result<(), Failure> {
        let mut state = self.file.state().clone();
        state.originals.remove(&Resource::Broker(id));
        self.file.save(state)
    }

    /// Returns whether the resource has the values now.
    async fn write(&mut self, cluster: &mut Cluster, resource: Resource, values: Values) -> Result<bool, ClientError> {
        let is_set = self.written.get(&resource) == Some(&values) || resource.write(cluster, &values).await?.is_some();
        if is_set {
            self.written.insert(resource, values);
        }
        Ok(is_set)
    }
}

fn throttled_replicas(it: &Move) -> throttle::Move {
    throttle::Move { sources: it.before.original_replicas().collect(), destinations: it.added().collect() }
}

/// Adds throttled replicas to the operator's list.
pub fn merged(original: Option<&str>, added: &str) -> String {
    let entries = original.unwrap_or_default().split(',').chain(added.split(',')).map(str::trim);
    let entries: BTreeSet<&str> = entries.filter(|entry| !entry.is_empty()).collect();
    if entries.contains("*") { "*".to_owned() } else { joined(entries, ",") }
}
