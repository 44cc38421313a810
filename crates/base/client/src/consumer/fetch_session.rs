//! Fetch sessions (pure): the leader remembers the partitions of a consumer, so that each request contains only
//! changes. See
//! [KIP-227](https://cwiki.apache.org/confluence/display/KAFKA/KIP-227%3A+Introduce+Incremental+FetchRequests+to+Increase+Partition+Scalability).

use std::collections::BTreeMap;

use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use protocol::messages::{FetchRequest, FetchResponse};
use protocol::{ErrorCode, TopicPartition};

use crate::error::ClientError;

/// The epoch of a request that starts a new session and closes the session with its id.
const FIRST: i32 = 0;
/// The epoch of a request that closes its session.
const LAST: i32 = -1;

/// The fetch offset of a partition, and the leader epoch that the consumer knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) from: i64,
    pub(super) leader_epoch: i32,
}

/// The fetch session with one leader.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    /// The session id; 0 before the leader has assigned one.
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    /// The partitions that the leader remembers.
    known: BTreeMap<TopicPartition, Wanted>,
}

impl FetchSession {
    /// Creates a request for exactly these partitions.
    /// It contains all of them in a new session, and only the changes in an existing one.
    pub(super) fn next(&mut self, wanted: BTreeMap<TopicPartition, Wanted>, partition_bytes_max: i32) -> FetchRequest {
        let known = std::mem::replace(&mut self.known, wanted);
        let known = if self.epoch == FIRST { BTreeMap::new() } else { known };

        let mut request = FetchRequest { session_id: self.id, session_epoch: self.epoch, ..FetchRequest::default() };
        for (tp, wanted) in self.known.iter().filter(|(tp, wanted)| known.get(*tp) != Some(*wanted)) {
            add(&mut request.topics, tp, *wanted, partition_bytes_max);
        }
        for tp in known.keys().filter(|tp| !self.known.contains_key(*tp)) {
            forget(&mut request.forgotten_topics_data, tp);
        }
        request
    }

    /// Updates the session after a response. If the leader does not know the session, this is no error: the next
    /// request starts a new one.
    pub(super) fn on_response(
        &mut self,
        response: Result<FetchResponse, ClientError>,
    ) -> Result<FetchResponse, ClientError> {
        match response {
            Ok(response) if is_forgotten(&response) => {
                self.restart();
                Ok(FetchResponse::default())
            }
            Ok(response) if response.error_code == ErrorCode::None.code() => {
                self.advance(response.session_id);
                Ok(response)
            }
            other => {
                self.restart();
                other
            }
        }
    }

    /// Continues the session. The id 0 means that the leader has no room for a session, so the next request contains
    /// all partitions again.
    fn advance(&mut self, id: i32) {
        self.epoch = match (id, self.epoch) {
            (0, _) => FIRST,
            (_, epoch) => epoch.checked_add(1).unwrap_or(FIRST + 1),
        };
        self.id = id;
    }

    /// Starts a new session, after a request without a response.
    pub(super) fn restart(&mut self) {
        self.epoch = FIRST;
    }

    /// Returns the request that closes the session, if there is one.
    pub(super) fn end(&self) -> Option<FetchRequest> {
        if self.id == 0 {
            return None;
        }
        Some(FetchRequest { session_id: self.id, session_epoch: LAST, ..FetchRequest::default() })
    }
}

/// Whether the leader does not know the session or its epoch.
fn is_forgotten(response: &FetchResponse) -> bool {
    let code = ErrorCode::from(response.error_code);
    matches!(code, ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch)
}

fn add(topics: &mut Vec<FetchTopic>, tp: &TopicPartition, wanted: Wanted, partition_bytes_max: i32) {
    let data = FetchPartition {
        partition: tp.partition,
        current_leader_epoch: wanted.leader_epoch,
        fetch_offset: wanted.from,
        partition_max_bytes: partition_bytes_max,
        ..FetchPartition::default()
    };
    match topics.last_mut().filter(|last| last.topic == *tp.topic) {
        Some(last) => last.partitions.push(data),
        None => {
            topics.push(FetchTopic { topic: tp.topic.to_string(), partitions: vec![data], ..FetchTopic::default() });
        }
    }
}

fn forget(topics: &mut Vec<ForgottenTopic>, tp: &TopicPartition) {
    match topics.last_mut().filter(|last| last.topic == *tp.topic) {
        Some(last) => last.partitions.push(tp.partition),
        None => topics.push(ForgottenTopic {
            topic: tp.topic.to_string(),
            partitions: vec![tp.partition],
            ..ForgottenTopic::default()
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(partitions: &[(i32, i64)]) -> BTreeMap<TopicPartition, Wanted> {
        let wanted = |(partition, from): &(i32, i64)| {
            (TopicPartition::new("t", *partition), Wanted { from: *from, leader_epoch: 3 })
        };
        partitions.iter().map(wanted).collect()
    }

    /// Session id and epoch, the partitions of the request, and the partitions that it removes.
    type RequestSummary = ((i32, i32), Vec<(i32, i64)>, Vec<i32>);

    fn next(session: &mut FetchSession, partitions: &[(i32, i64)]) -> RequestSummary {
        let request = session.next(wanted(partitions), 1_000);
        let requested = request.topics.iter().flat_map(|topic| &topic.partitions);
        let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| topic.partitions.clone());
        let number = (request.session_id, request.session_epoch);
        (
            number,
            requested.map(|requested| (requested.partition, requested.fetch_offset)).collect(),
            forgotten.collect(),
        )
    }

    #[test]
    fn requests_of_an_existing_session_contain_only_changes() {
        let mut session = FetchSession::default();
        assert_eq!(next(&mut session, &[(0, 5), (1, 8)]), ((0, 0), vec![(0, 5), (1, 8)], vec![]));
        session.advance(7);
        assert_eq!(next(&mut session, &[(0, 6), (1, 8)]), ((7, 1), vec![(0, 6)], vec![]));
        session.advance(7);
        assert_eq!(next(&mut session, &[(0, 6), (2, 0)]), ((7, 2), vec![(2, 0)], vec![1]));
        session.advance(7);
        assert_eq!(next(&mut session, &[(0, 6), (2, 0)]), ((7, 3), vec![], vec![]));
    }

    #[test]
    fn a_new_leader_epoch_is_a_change() {
        let mut session = FetchSession::default();
        session.next(wanted(&[(0, 5)]), 1);
        session.advance(7);
        let newer = BTreeMap::from([(TopicPartition::new("t", 0), Wanted { from: 5, leader_epoch: 4 })]);
        let request = session.next(newer, 1);
        assert_eq!(request.topics[0].partitions[0].current_leader_epoch, 4);
    }

    #[test]
    fn without_a_session_each_request_contains_all_partitions() {
        let mut session = FetchSession::default();
        for _ in 0..2 {
            assert_eq!(next(&mut session, &[(0, 5)]), ((0, 0), vec![(0, 5)], vec![]));
            session.advance(0);
        }
        assert_eq!(session.end(), None);
    }

    #[test]
    fn a_new_session_closes_the_old_one_and_contains_all_partitions() {
        let mut session = FetchSession::default();
        session.next(wanted(&[(0, 5), (1, 8)]), 1);
        session.advance(7);
        session.restart();
        assert_eq!(next(&mut session, &[(0, 5)]), ((7, 0), vec![(0, 5)], vec![]));
        session.advance(9);
        let last = session.end().unwrap();
        assert_eq!((last.session_id, last.session_epoch), (9, -1));
    }

    #[test]
    fn the_session_epoch_wraps_to_one() {
        let mut session = FetchSession { id: 7, epoch: i32::MAX, ..FetchSession::default() };
        session.advance(7);
        assert_eq!(session.epoch, 1);
    }
}
