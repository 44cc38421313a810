//! Fetches records ahead of the caller, with one outstanding request for each broker.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, TopicPartition};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::fetch_session::{FetchSession, Wanted};
use super::fetched::Fetched;
use super::read_replicas::ReadReplicas;
use super::{ConsumerOptions, ConsumerRecord, Position, Start};
use crate::cluster::{Cluster, Partition, millis};
use crate::connection::Connection;
use crate::error::{ClientError, check};

/// The last version of Fetch that uses topic names.
const FETCH_VERSION_MAX: i16 = 12;
/// How much longer than `wait_max` to wait for a response in one call.
const EXTRA_WAIT: Duration = Duration::from_millis(100);

/// A redirection lasts at least this long, so that the consumer reads from the follower even with
/// `metadata.max.age.ms=0`.
const REDIRECTION_MIN: Duration = Duration::from_secs(1);

/// Timeout for closing a fetch session. Without the request, the broker removes the session later.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The partitions of a fetch request with their fetch offsets.
type RequestedOffsets = Vec<(TopicPartition, i64)>;

/// The response of a broker and the request that it belongs to.
#[derive(Debug)]
struct FetchResult {
    broker: i32,
    requested: RequestedOffsets,
    response: Result<FetchResponse, ClientError>,
}

/// Fetches records ahead of the caller.
#[derive(Debug, Default)]
pub(super) struct Fetcher {
    /// Separate connections: a broker handles the requests of a connection in order, and a fetch may wait for new
    /// records.
    connections: HashMap<i32, Connection>,
    sessions: HashMap<i32, FetchSession>,
    requests: JoinSet<FetchResult>,
    /// Brokers with an outstanding request.
    outstanding: Vec<i32>,
    /// Number of brokers that serve the assigned partitions.
    brokers: usize,
    read_replicas: ReadReplicas,
    /// Fetched records, in the order in which they are returned.
    /// Records that do not start at the position of their partition are discarded.
    fetched: VecDeque<Fetched>,
}

impl Fetcher {
    /// Returns the records at the positions, waits if there are none, and advances the positions. It returns an error
    /// only if it has no records: the next fetch reports the error again.
    ///
    /// Cancelling this call loses nothing: positions change in the last step, which does not wait.
    pub(super) async fn poll(
        &mut self,
        cluster: &mut Cluster,
        options: &ConsumerOptions,
        positions: &mut BTreeMap<TopicPartition, Position>,
    ) -> Result<Vec<ConsumerRecord>, ClientError> {
        let deadline = Instant::now() + options.wait_max + EXTRA_WAIT;
        let sent = self.send_requests(cluster, options, positions).await;
        while let Some(result) = self.requests.try_join_next() {
            self.on_result(cluster, options, positions, result.ok())?;
        }

        if self.fetched.is_empty() {
            sent?;
            // A response that takes longer is used by a later call.
            if let Ok(Some(result)) = timeout_at(deadline, self.requests.join_next()).await {
                self.on_result(cluster, options, positions, result.ok())?;
            }
            // Fetch the next records while the caller handles these.
            // A call that has to wait for them reports any error.
            let _ = self.send_requests(cluster, options, positions).await;
        }

        self.take_records(options, positions)
    }

    /// Sends fetch requests to all brokers without an outstanding request.
    /// An unreachable broker is an error only if no other broker remains.
    async fn send_requests(
        &mut self,
        cluster: &mut Cluster,
        options: &ConsumerOptions,
        positions: &BTreeMap<TopicPartition, Position>,
    ) -> Result<(), ClientError> {
        if !self.outstanding.is_empty() && self.outstanding.len() >= self.brokers {
            return Ok(());
        }

        let mut unreachable = None;
        for (broker, wanted) in self.wanted(cluster, options, positions).await? {
            let connection = match self.connection(cluster, broker, options.wait_max).await {
                Ok(connection) => connection,
                Err(error) if error.is_retriable() => {
                    for tp in wanted.keys() {
                        cluster.forget(&tp.topic);
                    }
                    self.read_replicas.remove_broker(broker);
                    cluster.warn(unreachable.insert(error));
                    continue;
                }
                Err(error) => return Err(error),
            };

            let requested = wanted.iter().map(|(tp, wanted)| (tp.clone(), wanted.from)).collect();
            let session = self.sessions.entry(broker).or_default();
            let request = request(options, session.next(wanted, options.partition_bytes_max));
            self.outstanding.push(broker);
            self.requests.spawn(async move {
                let response = connection.call_up_to(&request, FETCH_VERSION_MAX).await;
                connection.throttle(response.as_ref().map_or(0, |response| response.throttle_time_ms));
                FetchResult { broker, requested, response }
            });
        }
        match unreachable {
            Some(error) if self.outstanding.is_empty() => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the partitions to fetch from each broker. Skips a broker while one of its partitions has enough fetched
    /// records. A request for only its other partitions could wait for `wait_max`, and would delay the next fetch of
    /// that partition.
    async fn wanted(
        &mut self,
        cluster: &mut Cluster,
        options: &ConsumerOptions,
        positions: &BTreeMap<TopicPartition, Position>,
    ) -> Result<BTreeMap<i32, BTreeMap<TopicPartition, Wanted>>, ClientError> {
        self.read_replicas.expire(
            Instant::now(),
            cluster.options().metadata_age_max.max(REDIRECTION_MIN),
            &self.outstanding,
        );

        let ahead = Ahead::of(&self.fetched, positions);
        let mut brokers = BTreeMap::<i32, BTreeMap<TopicPartition, Wanted>>::new();
        let mut postponed = BTreeSet::new();
        // The positions are sorted by topic, so one lookup serves all partitions of a topic.
        let mut known: (&str, Vec<Partition>) = ("", Vec::new());
        for (tp, position) in positions {
            let Position::At(position) = *position else { continue };
            if known.0 != &*tp.topic {
                known = (&*tp.topic, cluster.partitions(&tp.topic, options.creates_topics).await?);
            }
            let partition = known.1.iter().find(|known| known.partition == tp.partition);
            let partition = partition.ok_or_else(|| ClientError::refused(ErrorCode::UnknownTopicOrPartition))?;

            let broker = self.read_replicas.get(tp).unwrap_or(partition.leader);
            let wanted = brokers.entry(broker).or_default();
            if let Some(from) = ahead.next(tp, position, options) {
                wanted.insert(tp.clone(), Wanted { from, leader_epoch: partition.leader_epoch });
            } else {
                postponed.insert(broker);
            }
        }

        self.brokers = brokers.len();
        brokers.retain(|broker, _| !postponed.contains(broker) && !self.outstanding.contains(broker));
        Ok(brokers)
    }

    /// Closes the fetch sessions with all connected brokers.
    pub(super) async fn close(&mut self, cluster: &mut Cluster) {
        for (broker, session) in std::mem::take(&mut self.sessions) {
            let is_reached = self.connections.get(&broker).is_some_and(Connection::is_open);
            if is_reached && let Some(last) = session.end() {
                let _ = timeout(CLOSE_TIMEOUT, end(cluster, broker, &last)).await;
            }
        }
    }

    async fn connection(
        &mut self,
        cluster: &mut Cluster,
        broker: i32,
        wait_max: Duration,
    ) -> Result<Connection, ClientError> {
        if let Some(open) = self.connections.get(&broker).filter(|connection| connection.is_open()) {
            return Ok(open.clone());
        }

        let connection = cluster.connect_separately(broker, wait_max).await?;
        self.connections.insert(broker, connection.clone());
        Ok(connection)
    }

    /// Handles a response. `None` means that the request task failed.
    fn on_result(
        &mut self,
        cluster: &mut Cluster,
        options: &ConsumerOptions,
        positions: &mut BTreeMap<TopicPartition, Position>,
        result: Option<FetchResult>,
    ) -> Result<(), ClientError> {
        let Some(FetchResult { broker, requested, response }) = result else {
            // The broker of the failed task is unknown, so all sessions start again.
            self.outstanding.clear();
            for session in self.sessions.values_mut() {
                session.restart();
            }
            return Err(ClientError::refused(ErrorCode::UnknownServerError));
        };

        self.outstanding.retain(|other| *other != broker);
        if response.is_err() {
            self.read_replicas.remove_broker(broker);
        }
        if matches!(response, Err(ClientError::TimedOut { .. })) {
            // Otherwise the request for the new leader could wait for the same broker.
            cluster.disconnect(broker);
        }

        let response = self.sessions.entry(broker).or_default().on_response(response);
        let taken = response.and_then(|response| self.on_response(options, positions, &requested, response));
        if taken.is_err() && !self.fetched.is_empty() {
            // Return the records first. The next fetch reports the error.
            for tp in positions.keys() {
                cluster.forget(&tp.topic);
            }
            return Ok(());
        }
        taken
    }

    fn on_response(
        &mut self,
        options: &ConsumerOptions,
        positions: &mut BTreeMap<TopicPartition, Position>,
        requested: &RequestedOffsets,
        response: FetchResponse,
    ) -> Result<(), ClientError> {
        check(response.error_code, None)?;

        let requested: HashMap<&TopicPartition, i64> = requested.iter().map(|(tp, from)| (tp, *from)).collect();
        let mut result = Ok(());
        for topic in response.responses {
            for data in topic.partitions {
                let tp = TopicPartition::new(topic.topic.as_str(), data.partition_index);
                let Some(from) = requested.get(&tp).copied() else { continue };
                let outcome = match ErrorCode::from(data.error_code) {
                    ErrorCode::None if data.preferred_read_replica >= 0 => {
                        self.read_replicas.redirect(tp, data.preferred_read_replica, Instant::now());
                        Ok(())
                    }
                    ErrorCode::None => {
                        let fetched = Fetched::new(tp, from, options.read_committed, data);
                        if !fetched.is_empty() {
                            self.fetched.push_back(fetched);
                        }
                        Ok(())
                    }
                    // Only the leader decides whether the position must be reset.
                    _ if self.read_replicas.remove(&tp) => Err(ClientError::refused(ErrorCode::NotLeaderOrFollower)),
                    ErrorCode::OffsetOutOfRange => match positions.get_mut(&tp) {
                        Some(position) if *position == Position::At(from) => reset(options, &tp, position),
                        // The error is about an offset that is not the position.
                        _ => Ok(()),
                    },
                    code => Err(ClientError::refused_for(&tp.topic, code)),
                };
                // Keep the first error, and still handle the other partitions.
                result = result.and(outcome);
            }
        }
        result
    }

    /// Returns the next records and advances the positions.
    fn take_records(
        &mut self,
        options: &ConsumerOptions,
        positions: &mut BTreeMap<TopicPartition, Position>,
    ) -> Result<Vec<ConsumerRecord>, ClientError> {
        let mut found = Vec::new();
        while found.len() < options.poll_records_max {
            let Some(first) = self.fetched.front_mut() else { break };
            let here = positions.get_mut(&first.partition).filter(|here| **here == Position::At(first.next()));
            let Some(here) = here else {
                self.fetched.pop_front();
                continue;
            };

            let exhausted = first.take_records(&mut found, options.poll_records_max);
            *here = Position::At(first.next());
            let has_more = matches!(exhausted, Ok(false));
            if !has_more {
                self.fetched.pop_front();
            }

            match exhausted {
                Ok(_) => {}
                Err(error) if found.is_empty() => return Err(error),
                // Return the records first. The next fetch reports the error.
                Err(_) => break,
            }
        }
        Ok(found)
    }
}

/// For each partition, the end offset and the bytes of the fetched records that the caller has not read.
struct Ahead<'a> {
    by_partition: HashMap<&'a TopicPartition, (i64, usize)>,
    bytes: usize,
}

impl<'a> Ahead<'a> {
    fn of(fetched: &'a VecDeque<Fetched>, positions: &BTreeMap<TopicPartition, Position>) -> Ahead<'a> {
        let mut ahead = Ahead { by_partition: HashMap::new(), bytes: 0 };
        for fetched in fetched {
            let end = ahead.by_partition.get(&fetched.partition).map(|(end, _)| Position::At(*end));
            let expected = end.or(positions.get(&fetched.partition).copied());
            if expected != Some(Position::At(fetched.next())) {
                // The caller changed the position, so these records are not needed.
                continue;
            }

            let (end, bytes) = ahead.by_partition.entry(&fetched.partition).or_default();
            *end = fetched.end();
            *bytes += fetched.bytes();
            ahead.bytes += fetched.bytes();
        }
        ahead
    }

    /// Returns the next fetch offset of a partition, or `None` while enough records are buffered. Enough is more than
    /// `partition_bytes_max` for the partition, or more than half of `fetch_bytes_max` in total. This way the broker
    /// prepares the next response while the caller reads this one.
    fn next(&self, tp: &TopicPartition, position: i64, options: &ConsumerOptions) -> Option<i64> {
        let (end, bytes) = self.by_partition.get(tp).copied().unwrap_or((position, 0));
        let much = |bytes: usize, max: i32| bytes > usize::try_from(max).unwrap_or(0);
        let is_enough = much(bytes, options.partition_bytes_max) || much(self.bytes, options.fetch_bytes_max / 2);
        if is_enough { None } else { Some(end) }
    }
}

/// Closes a session on the shared connection: the connection for fetches may wait for records.
async fn end(cluster: &mut Cluster, broker: i32, last: &FetchRequest) -> Result<(), ClientError> {
    let connection = cluster.node(broker).await?;
    connection.call_up_to(last, FETCH_VERSION_MAX).await.map(drop)
}

fn request(options: &ConsumerOptions, partitions: FetchRequest) -> FetchRequest {
    FetchRequest {
        max_wait_ms: millis(options.wait_max),
        min_bytes: 1,
        max_bytes: options.fetch_bytes_max,
        isolation_level: i8::from(options.read_committed),
        rack_id: options.rack.clone(),
        ..partitions
    }
}

/// Sets the position according to the reset policy, after an offset outside of the log.
fn reset(options: &ConsumerOptions, tp: &TopicPartition, position: &mut Position) -> Result<(), ClientError> {
    let start = match (options.reset, *position) {
        (Start::Fail, Position::At(offset)) => {
            let topic = tp.topic.to_string();
            return Err(ClientError::OffsetOutOfRange { topic, partition: tp.partition, offset });
        }
        (Start::At(_), _) => Start::Latest,
        (start, _) => start,
    };
    *position = Position::Unresolved(start);
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protocol::Records;
    use protocol::compression::Compression;
    use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use protocol::records::BatchBuilder;

    use super::*;

    fn tp(partition: i32) -> TopicPartition {
        TopicPartition::new("t", partition)
    }

    fn data(partition: i32, code: ErrorCode, records: Bytes) -> PartitionData {
        PartitionData {
            partition_index: partition,
            error_code: code.code(),
            records: Records::Bytes(records),
            ..PartitionData::default()
        }
    }

    /// Creates a batch with one record of this size.
    fn batch(offset: i64, bytes: usize) -> Bytes {
        BatchBuilder::new(offset, Compression::None).append(1, None, Some(&vec![0; bytes]), &[]).build()
    }

    fn response(partitions: Vec<PartitionData>) -> FetchResponse {
        let topic = FetchableTopicResponse { topic: "t".to_owned(), partitions, ..Default::default() };
        FetchResponse { responses: vec![topic], ..FetchResponse::default() }
    }

    /// Returns a fetcher after a response with these partitions.
    fn answered(
        requested: &[(i32, i64)],
        partitions: Vec<PartitionData>,
        positions: &mut BTreeMap<TopicPartition, Position>,
    ) -> (Fetcher, Result<(), ClientError>) {
        let mut fetcher = Fetcher::default();
        let requested = requested.iter().map(|(partition, from)| (tp(*partition), *from)).collect();
        let taken = fetcher.on_response(&ConsumerOptions::default(), positions, &requested, response(partitions));
        (fetcher, taken)
    }

    fn offsets(fetcher: &mut Fetcher, positions: &mut BTreeMap<TopicPartition, Position>) -> Vec<(i32, i64)> {
        let found = fetcher.take_records(&ConsumerOptions::default(), positions).unwrap();
        found.into_iter().map(|record| (record.partition, record.offset)).collect()
    }

    #[test]
    fn fetched_records_are_returned_only_if_they_start_at_the_position() {
        let mut positions = BTreeMap::from([(tp(0), Position::At(5)), (tp(1), Position::At(8))]);
        let none = ErrorCode::None;
        let came = vec![data(0, none, batch(5, 1)), data(1, none, batch(7, 1)), data(2, none, batch(0, 1))];
        let (mut fetcher, taken) = answered(&[(0, 5), (1, 7), (2, 0)], came, &mut positions);
        assert!(taken.is_ok());
        assert_eq!(offsets(&mut fetcher, &mut positions), [(0, 5)]);
        assert_eq!(positions[&tp(0)], Position::At(6));
        assert!(fetcher.fetched.is_empty(), "unneeded records are discarded");
    }

    #[test]
    fn an_offset_out_of_range_is_reset_unless_the_caller_changed_the_position() {
        let mut positions = BTreeMap::from([(tp(0), Position::At(5)), (tp(1), Position::At(8))]);
        let gone = ErrorCode::OffsetOutOfRange;
        let came = vec![data(0, gone, Bytes::new()), data(1, gone, Bytes::new())];
        let (_, taken) = answered(&[(0, 5), (1, 7)], came, &mut positions);
        assert!(taken.is_ok());
        assert_eq!(positions[&tp(0)], Position::Unresolved(Start::Latest));
        assert_eq!(positions[&tp(1)], Position::At(8));
    }

    #[test]
    fn an_offset_out_of_range_at_a_follower_returns_the_consumer_to_the_leader() {
        let mut positions = BTreeMap::from([(tp(0), Position::At(5))]);
        let redirected = PartitionData { preferred_read_replica: 2, ..data(0, ErrorCode::None, Bytes::new()) };
        let (mut fetcher, _) = answered(&[(0, 5)], vec![redirected], &mut positions);
        assert_eq!(fetcher.read_replicas.get(&tp(0)), Some(2));
        let outside = response(vec![data(0, ErrorCode::OffsetOutOfRange, Bytes::new())]);
        let taken = fetcher.on_response(&ConsumerOptions::default(), &mut positions, &vec![(tp(0), 5)], outside);
        assert!(taken.unwrap_err().is_retriable());
        assert_eq!((fetcher.read_replicas.get(&tp(0)), positions[&tp(0)]), (None, Position::At(5)));
    }

    #[test]
    fn an_error_of_one_partition_does_not_block_the_records_of_another() {
        let mut positions = BTreeMap::from([(tp(0), Position::At(0)), (tp(1), Position::At(0))]);
        let came = vec![data(0, ErrorCode::NotLeaderOrFollower, Bytes::new()), data(1, ErrorCode::None, batch(0, 1))];
        let (mut fetcher, taken) = answered(&[(0, 0), (1, 0)], came, &mut positions);
        assert_eq!(taken.unwrap_err().code(), Some(ErrorCode::NotLeaderOrFollower));
        assert_eq!(offsets(&mut fetcher, &mut positions), [(1, 0)]);
    }

    #[test]
    fn the_next_fetch_starts_after_the_fetched_records_unless_there_are_enough() {
        let options = ConsumerOptions { partition_bytes_max: 1_000, ..ConsumerOptions::default() };
        let positions = BTreeMap::from([0, 1, 2].map(|partition| (tp(partition), Position::At(3))));
        let fetched = |partition, from, bytes| {
            Fetched::new(tp(partition), from, false, data(partition, ErrorCode::None, batch(from, bytes)))
        };
        let fetched = VecDeque::from([
            fetched(0, 3, 100),
            fetched(0, 4, 100),
            fetched(1, 3, 1_100),
            // The caller changed the position after this fetch.
            fetched(2, 7, 1_100),
        ]);
        let ahead = Ahead::of(&fetched, &positions);
        let next = |partition| ahead.next(&tp(partition), 3, &options);
        assert_eq!([next(0), next(1), next(2)], [Some(5), None, Some(3)]);
    }
}
