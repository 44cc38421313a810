//! What the runner asks the clusters each second: the ends and settings of the inputs, and the erasures.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use client::reading::{Lack, ReadError, Remote, Snapshot, Source};
use client::{ClientError, ClientOptions, Cluster, REPORT_CLIENT_ID, now_ms};
use config::keys::topic::CLEANUP_POLICY;
use config::{Overrides, own_retention_ms};
use protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use protocol::messages::{DescribedErasure, OffsetForLeaderEpochRequest};
use protocol::{ErrorCode, Uuid};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Job;
use super::cursor::Position;
use super::stop::{Result, Stop};

const INTERVAL: Duration = Duration::from_secs(1);
/// The settings that begin with these words decide the rows of an input.
const ROW_SETTINGS: [&str; 5] =
    ["yeoul.table.", "yeoul.put.enable", "yeoul.get.enable", "cleanup.policy", "retention.ms"];

pub struct Survey {
    /// The inputs' ends are behind each record that was acknowledged before this time.
    pub time_ms: i64,
    /// In the order of their names.
    pub inputs: Vec<(Snapshot, Settings)>,
    /// Only the first survey of a session has their entries.
    pub erasures: Vec<DescribedErasure>,
    /// The topic id of each view, or zero.
    pub view_ids: Vec<Uuid>,
}

#[derive(Clone)]
pub struct Settings {
    /// With the defaults.
    pub all: Overrides,
    pub own: Overrides,
}

impl Settings {
    pub fn is_compacted(&self) -> bool {
        self.all.get(CLEANUP_POLICY.name).is_some_and(|policy| policy.contains("compact"))
    }

    /// Returns the timestamps of the values that a list omits at this time.
    pub fn expired_times(&self, lacks_old_records: bool, now_ms: i64) -> Range<i64> {
        // Lookups ignore a default retention, but a topic that has grown without them does not.
        let counts_defaults = !lookup::has_lookups(&self.own) && own_retention_ms(&self.all).is_some();
        lookup::expired_times(if counts_defaults { &self.all } else { &self.own }, lacks_old_records, now_ms)
    }

    pub fn gives_same_rows(&self, other: &Settings) -> bool {
        let decides = |(name, _): &(&String, &String)| ROW_SETTINGS.iter().any(|start| name.starts_with(start));
        self.all.iter().filter(decides).eq(other.all.iter().filter(decides))
    }
}

pub struct Surveyor {
    source: Cluster,
    cluster: Cluster,
    inputs: BTreeSet<String>,
    views: Vec<String>,
}

impl Surveyor {
    pub fn new(job: &Job) -> Surveyor {
        // With this id, the requests that only Yeoul knows need no new connection.
        let own = |cluster: &Cluster| {
            cluster.with_options(ClientOptions { client_id: REPORT_CLIENT_ID.to_owned(), ..cluster.options().clone() })
        };
        let inputs = job.views.iter().flat_map(|view| &view.inputs).filter(|input| !input.is_view);
        Surveyor {
            source: own(job.source()),
            cluster: own(&job.cluster),
            inputs: inputs.map(|input| input.topic.clone()).collect(),
            views: job.views.iter().map(|view| view.name.clone()).collect(),
        }
    }

    pub async fn survey(&mut self, is_first: bool) -> Result<Survey> {
        let time_ms = now_ms();
        // A session must not read the inputs before the erasures that it confirms.
        let erasures = self.cluster.erasures(is_first).await?;
        let topics = self.cluster.metadata(Some(&self.views), false).await?.topics;
        let id = |name| topics.iter().find(|it| it.name.as_ref() == Some(name)).map_or(Uuid::ZERO, |it| it.topic_id);
        let view_ids = self.views.iter().map(id).collect();

        let mut remote = Remote::new(&self.source);
        let mut inputs = Vec::new();
        for topic in &self.inputs {
            inputs.push(describe(&mut remote, topic).await.map_err(|stop| stop.about_input(topic))?);
        }
        // It has the open connections.
        self.source = remote.cluster;
        Ok(Survey { time_ms, inputs, erasures, view_ids })
    }

    /// Continues in a task of `tasks`, so that no step waits for a survey.
    pub fn repeat(mut self, tasks: &mut JoinSet<()>) -> mpsc::Receiver<Result<Survey>> {
        let (sender, surveys) = mpsc::channel(1);
        tasks.spawn(async move {
            loop {
                sleep(INTERVAL).await;
                let Ok(permit) = sender.reserve().await else { return };
                permit.send(self.survey(false).await);
            }
        });
        surveys
    }
}

async fn describe(remote: &mut Remote, topic: &str) -> Result<(Snapshot, Settings)> {
    let snapshot = Snapshot::take(remote, topic, None).await?;
    if !snapshot.is_confirmed {
        return Err(Stop::Temporary(Lack::FormerLeader.to_string()));
    }
    Ok((snapshot, settings(&mut remote.cluster, topic).await?.ok_or(ReadError::Deleted)?))
}

/// Returns `None` if the topic does not exist.
pub async fn settings(cluster: &mut Cluster, topic: &str) -> Result<Option<Settings>> {
    let described = match cluster.topic_configs(&[topic.to_owned()]).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
        described => described?,
    };

    let mut settings = Settings { all: Overrides::new(), own: Overrides::new() };
    for setting in described.into_iter().flatten() {
        let Some(value) = setting.value else { continue };
        if setting.config_source == config::Source::DynamicTopic.code() {
            settings.own.insert(setting.name.clone(), value.clone());
        }
        settings.all.insert(setting.name, value);
    }
    Ok(Some(settings))
}

/// Whether an unclean election or a restore has removed records before these positions of the partitions.
pub async fn is_truncated(cluster: &Cluster, input: &Snapshot, positions: &[Position]) -> Result<bool> {
    let mut remote = Remote::new(cluster);
    // The client learns the addresses of the leaders.
    remote.leaders(&input.topic).await?;

    for (led, position) in input.leaders.partitions.iter().zip(positions) {
        if position.epoch > led.leader_epoch
            || (position.epoch < 0 && position.offset > input.extents[&led.partition].end)
        {
            return Ok(true);
        }
        if position.epoch < 0 {
            continue;
        }

        let (partition, current_leader_epoch) = (led.partition, led.leader_epoch);
        let partitions =
            vec![OffsetForLeaderPartition { partition, current_leader_epoch, leader_epoch: position.epoch }];
        let topics = vec![OffsetForLeaderTopic { topic: input.topic.clone(), partitions }];
        let response = remote.send(led.leader, &OffsetForLeaderEpochRequest { replica_id: -1, topics }).await?;
        for end in response.topics.iter().flat_map(|topic| &topic.partitions) {
            if end.error_code != 0 {
                return Err(ClientError::refused(end.error_code.into()).into());
            }
            if end.end_offset >= 0 && (end.end_offset < position.offset || end.leader_epoch < position.epoch) {
                return Ok(true);
            }
        }
    }
    Ok(positions.len() > input.extents.len())
}
