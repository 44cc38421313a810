//! Follows the partitions of the inputs, with one waiting fetch for each leader.
//!
//! The client's consumer hides batches and leader epochs, and a reading ends with its snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::reading::{Leaders, PARTITION_BYTES, ReadError, Remote, Source};
use client::{ClientError, Cluster};
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, FetchResponse};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use super::cursor::{Change, Cursor};
use super::stop::{Result, Stop, is_temporary};

const RESPONSE_BYTES: i32 = 4 << 20;
const FETCH_WAIT_MS: i32 = 500;
/// The wait for the other leaders after the first response. A response that misses a step waits for all of it.
const GATHER_WAIT: Duration = Duration::from_millis(1);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// An input.
pub struct Followed {
    pub name: String,
    pub leaders: Leaders,
    /// By partition.
    pub cursors: Vec<Cursor>,
}

/// A finished fetch.
pub struct Exchange {
    leader: i32,
    client: Cluster,
    request: FetchRequest,
    response: std::result::Result<FetchResponse, ClientError>,
}

pub struct Fetcher {
    pub topics: Vec<Followed>,
    remote: Remote,
    /// A waiting fetch blocks its connection, so each leader has its own client. `None` during a fetch.
    clients: BTreeMap<i32, Option<Cluster>>,
    running: JoinSet<Exchange>,
    /// The leaders whose last fetch has failed.
    failed: BTreeSet<i32>,
    /// Rotates the partitions, because those at the start of a request can fill its response.
    turn: usize,
}

impl Fetcher {
    pub fn new(cluster: &Cluster, topics: Vec<Followed>) -> Fetcher {
        let remote = Remote::new(cluster);
        Fetcher { topics, remote, clients: BTreeMap::new(), running: JoinSet::new(), failed: BTreeSet::new(), turn: 0 }
    }

    pub fn cluster(&mut self) -> &mut Cluster {
        &mut self.remote.cluster
    }

    pub fn cursors(&self) -> impl Iterator<Item = &Cursor> {
        self.topics.iter().flat_map(|topic| &topic.cursors)
    }

    /// Waits for a response. Cancelling the call loses none.
    pub async fn wait(&mut self) -> Exchange {
        self.send_fetches();
        match self.running.join_next().await {
            Some(exchange) => exchange.expect("a fetch does not panic"),
            None => std::future::pending().await,
        }
    }

    /// Returns the changes of this response, and of those that follow at once, with the indexes of their topics.
    pub async fn receive(&mut self, first: Exchange) -> Result<Vec<(usize, Change)>> {
        let mut changes = Vec::new();
        self.accept(first, &mut changes).await?;
        let deadline = Instant::now() + GATHER_WAIT;
        while let Ok(Some(exchange)) = timeout_at(deadline, self.running.join_next()).await {
            self.accept(exchange.expect("a fetch does not panic"), &mut changes).await?;
        }

        // At the end of the logs, an early fetch would return a single record, and delay all later ones by a step.
        if self.cursors().any(Cursor::is_behind) {
            self.send_fetches();
        }
        Ok(changes)
    }

    fn send_fetches(&mut self) {
        self.turn += 1;
        let partitions = self.topics.iter().flat_map(|topic| &topic.leaders.partitions);
        for leader in BTreeSet::from_iter(partitions.map(|partition| partition.leader)) {
            let cluster = &self.remote.cluster;
            let idle =
                self.clients.entry(leader).or_insert_with(|| Some(cluster.with_options(cluster.options().clone())));
            let Some(mut client) = idle.take() else { continue };

            let request = self.request(leader);
            let has_failed = self.failed.remove(&leader);
            self.running.spawn(async move {
                if has_failed {
                    sleep(RETRY_PAUSE).await;
                }
                let response = async { client.node(leader).await?.call(&request).await }.await;
                Exchange { leader, client, request, response }
            });
        }
    }

    fn request(&self, leader: i32) -> FetchRequest {
        let mut topics = Vec::new();
        for Followed { name, leaders, cursors } in &self.topics {
            let mut partitions = Vec::new();
            for (led, cursor) in leaders.partitions.iter().zip(cursors).filter(|(it, _)| it.leader == leader) {
                partitions.push(FetchPartition {
                    partition: led.partition,
                    current_leader_epoch: led.leader_epoch,
                    fetch_offset: cursor.position.offset,
                    last_fetched_epoch: cursor.position.epoch,
                    partition_max_bytes: PARTITION_BYTES,
                    ..Default::default()
                });
            }
            if let Some(first) = self.turn.checked_rem(partitions.len()) {
                partitions.rotate_left(first);
                topics.push(FetchTopic { topic: name.clone(), topic_id: leaders.topic_id, partitions });
            }
        }

        let first = self.turn % topics.len();
        topics.rotate_left(first);
        let max_wait_ms = FETCH_WAIT_MS;
        FetchRequest {
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES,
            max_wait_ms,
            isolation_level: 1,
            topics,
            ..Default::default()
        }
    }

    async fn accept(&mut self, exchange: Exchange, changes: &mut Vec<(usize, Change)>) -> Result<()> {
        let Exchange { leader, client, request, response } = exchange;
        let response = match response {
            Err(error) if !is_temporary(&error) => return Err(error.into()),
            response => response.unwrap_or_default(),
        };

        let mut has_failed = response.responses.is_empty() && response.throttle_time_ms == 0;
        for answered in response.responses {
            // A version of Fetch has either names or ids.
            let is_same = |it: &&FetchTopic| {
                it.topic == answered.topic || (answered.topic.is_empty() && it.topic_id == answered.topic_id)
            };
            let Some(asked) = request.topics.iter().find(is_same) else { continue };
            let Some(index) = self.topics.iter().position(|it| it.name == asked.topic) else { continue };
            let offsets = BTreeMap::from_iter(asked.partitions.iter().map(|it| (it.partition, it.fetch_offset)));
            let about = |stop: Stop| stop.about_input(&asked.topic);

            for data in answered.partitions {
                let Some(offset) = offsets.get(&data.partition_index) else { continue };
                let cursor = &mut self.topics[index].cursors[data.partition_index as usize];
                match ErrorCode::from(data.error_code) {
                    // A new leader has answered earlier.
                    _ if *offset != cursor.position.offset => {}
                    ErrorCode::None => {
                        let accepted = cursor.accept(leader, data).map_err(about)?;
                        changes.extend(accepted.into_iter().map(|change| (index, change)));
                    }
                    ErrorCode::OffsetOutOfRange => {
                        return Err(about(Stop::Temporary(format!("it no longer has offset {offset}"))));
                    }
                    code if code.is_retriable() => has_failed = true,
                    code => return Err(about(ClientError::refused(code).into())),
                }
            }
        }

        if !has_failed {
            self.clients.insert(leader, Some(client));
            return Ok(());
        }
        // The next client has the addresses of the new metadata.
        self.clients.remove(&leader);
        self.failed.insert(leader);
        self.find_leaders().await
    }

    async fn find_leaders(&mut self) -> Result<()> {
        for topic in &mut self.topics {
            let about = |error| Stop::from(error).about_input(&topic.name);
            let leaders = match self.remote.leaders(&topic.name).await {
                // The next failed fetch asks again.
                Err(ReadError::Client(error)) if is_temporary(&error) => continue,
                leaders => leaders.map_err(about)?,
            };
            topic.check_unchanged(&leaders)?;
            topic.leaders = leaders;
        }
        Ok(())
    }
}

impl Followed {
    pub fn check_unchanged(&self, leaders: &Leaders) -> Result<()> {
        if leaders.topic_id != self.leaders.topic_id {
            return Err(Stop::Changed(format!("the topic `{}` was created again", self.name)));
        }
        if leaders.partitions.len() != self.cursors.len() {
            return Err(Stop::Changed(format!("the topic `{}` has new partitions", self.name)));
        }
        Ok(())
    }
}
