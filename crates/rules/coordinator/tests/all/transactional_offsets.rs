//! Tests every order of commits, deletions and transaction markers in a log.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use bytes::Bytes;
use coordinator::{CommittedOffset, Coordinator, GroupCoordinatorState, Loader, Record, Settings};
use protocol::Uuid;
use protocol::compression::Compression;
use protocol::records::{BatchBuilder, end_txn_marker};

const EVENTS_COUNT: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    Commit,
    Delete,
    /// A commit in a transaction of this producer.
    TransactionalCommit(i64),
    End {
        producer_id: i64,
        is_committed: bool,
    },
}

const EVENTS: [Event; 8] = [
    Event::Commit,
    Event::Delete,
    Event::TransactionalCommit(1),
    Event::TransactionalCommit(2),
    Event::End { producer_id: 1, is_committed: true },
    Event::End { producer_id: 1, is_committed: false },
    Event::End { producer_id: 2, is_committed: true },
    Event::End { producer_id: 2, is_committed: false },
];

/// Builds the batch of an event at this offset of the log. Each commit contains its own offset.
fn batch(position: i64, event: Event) -> Bytes {
    let builder = BatchBuilder::new(position, Compression::None);
    match event {
        Event::Commit => with_record(builder, Some(position)),
        Event::Delete => with_record(builder, None),
        Event::TransactionalCommit(producer_id) => {
            with_record(builder.producer(producer_id, 0, 0).transactional(), Some(position))
        }
        Event::End { producer_id, is_committed } => end_txn_marker(9, producer_id, 0, is_committed, 3),
    }
}

fn with_record(builder: BatchBuilder, offset: Option<i64>) -> Bytes {
    let value = offset.map(|offset| CommittedOffset {
        offset,
        leader_epoch: -1,
        metadata: String::new(),
        commit_timestamp_ms: 9,
        expire_timestamp_ms: None,
        topic_id: Uuid::ZERO,
    });
    let record =
        Record::Offset { group_id: "g".to_owned(), topic: "t".to_owned(), partition: 0, value, producer: None };
    let (key, value) = record.encode().unwrap();
    builder.append(9, Some(&key), value.as_deref(), &[]).build()
}

/// The rule of Apache Kafka: a transactional commit takes effect at its marker, unless the log contains a later commit.
/// A deletion also deletes the commits of open transactions.
fn expected(events: &[Event]) -> Option<i64> {
    let mut in_force = None;
    let mut pending = BTreeMap::new();
    for (position, event) in (0..).zip(events) {
        match event {
            Event::Commit => in_force = Some(position),
            Event::Delete => {
                in_force = None;
                pending.clear();
            }
            Event::TransactionalCommit(producer_id) => drop(pending.insert(*producer_id, position)),
            Event::End { producer_id, is_committed } => {
                let ended = pending.remove(producer_id).filter(|_| *is_committed);
                in_force = in_force.max(ended);
            }
        }
    }
    in_force
}

fn loaded(batches: &[Vec<Bytes>], choice: &[usize]) -> Option<i64> {
    let mut coordinator = Coordinator::new(GroupCoordinatorState::new(Settings::default()));
    let mut loader = Loader::new();
    for (position, event) in choice.iter().enumerate() {
        loader.feed(&mut coordinator, &batches[position][*event]).unwrap();
    }
    Some(coordinator.state().group("g")?.offsets.get("t", 0)?.offset)
}

#[test]
fn the_last_commit_in_the_log_wins_regardless_of_when_its_transaction_ends() {
    let of_place = |position| EVENTS.iter().map(|event| batch(position, *event)).collect();
    let batches: Vec<Vec<Bytes>> = (0..EVENTS_COUNT as i64).map(of_place).collect();
    for number in 0..EVENTS.len().pow(EVENTS_COUNT as u32) {
        let choice: Vec<usize> =
            (0..EVENTS_COUNT as u32).map(|position| number / EVENTS.len().pow(position) % EVENTS.len()).collect();
        let events: Vec<Event> = choice.iter().map(|event| EVENTS[*event]).collect();
        assert_eq!(loaded(&batches, &choice), expected(&events), "{events:?}");
    }
}
