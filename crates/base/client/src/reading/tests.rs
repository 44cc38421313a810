use bytes::Bytes;
use protocol::compression::Compression;
use protocol::messages::ListOffsetsResponse;
use protocol::messages::fetch_response::{AbortedTransaction, FetchableTopicResponse, PartitionData};
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::records::{BatchBuilder, BatchHeader, end_txn_marker, read_end_txn};
use protocol::{Message, Reader, Records, Request, Uuid, Writer};

use super::*;
use crate::Partition;

fn record(offset: i64, producer_id: Option<i64>) -> Bytes {
    let mut builder = BatchBuilder::new(offset, Compression::None);
    if let Some(id) = producer_id {
        builder = builder.producer(id, 0, 0).transactional();
    }
    builder.append(1, Some(b"k"), Some(b"v"), &[]).build()
}

fn marker(offset: i64, producer_id: i64, committed: bool) -> Bytes {
    [&offset.to_be_bytes(), &end_txn_marker(1, producer_id, 0, committed, 0)[8..]].concat().into()
}

/// The transaction of producer 7 is open from offset 2. The offsets 0, 3, 4 and 8 are committed.
fn log() -> Vec<Bytes> {
    vec![
        record(0, Some(5)),
        record(1, Some(6)),
        record(2, Some(7)),
        record(3, None),
        record(4, Some(5)),
        marker(5, 5, true),
        record(6, Some(6)),
        marker(7, 6, false),
        record(8, Some(6)),
        marker(9, 6, true),
        record(10, Some(5)),
    ]
}

const EXTENT: Extent = Extent { start: 0, stable_end: 2, end: 11 };

fn leaders(leader_epoch: i32) -> Leaders {
    Leaders { topic_id: Uuid([1; 16]), partitions: vec![Partition { partition: 0, leader: 1, leader_epoch }] }
}

fn snapshot(extent: Extent) -> Snapshot {
    Snapshot { topic: "t".to_owned(), leaders: leaders(0), is_confirmed: true, extents: [(0, extent)].into() }
}

fn response(data: PartitionData) -> FetchResponse {
    let topic = FetchableTopicResponse { partitions: vec![data], ..Default::default() };
    FetchResponse { responses: vec![topic], ..Default::default() }
}

/// Answers as a leader that sends two batches at a time.
fn respond(log: &[Bytes], last_stable_offset: i64, request: &FetchRequest) -> FetchResponse {
    let from = request.topics[0].partitions[0].fetch_offset;
    let end = if request.isolation_level == 1 { last_stable_offset } else { i64::MAX };

    let mut sent = Vec::new();
    let mut first_offsets = BTreeMap::new();
    let mut aborted = Vec::new();
    let mut high_watermark = 0;
    for batch in log {
        let BatchHeader { producer_id, base_offset, .. } = BatchHeader::parse(batch).unwrap();
        let first_offset = *first_offsets.entry(producer_id).or_insert(base_offset);
        if let Some(marker) = read_end_txn(batch).unwrap() {
            first_offsets.remove(&producer_id);
            if !marker.committed && base_offset >= from {
                aborted.push(AbortedTransaction { producer_id, first_offset });
            }
        }
        if (from..end).contains(&base_offset) && sent.len() < 2 {
            sent.push(batch.clone());
        }
        high_watermark = base_offset + 1;
    }

    response(PartitionData {
        records: Records::Bytes(sent.concat().into()),
        aborted_transactions: Some(aborted),
        last_stable_offset,
        high_watermark,
        ..Default::default()
    })
}

/// A source whose leader epoch changes with each call of `leaders`, as far as `epochs` reaches.
#[derive(Default)]
struct Script {
    epochs: Vec<i32>,
    /// The leader reports the current epoch as each of its offsets.
    epoch: i32,
}

impl Source for Script {
    async fn confirm(&mut self, _: &str) -> Result<bool, ReadError> {
        Ok(true)
    }

    async fn leaders(&mut self, _: &str) -> Result<Leaders, ReadError> {
        self.epoch = self.epochs.pop().unwrap_or(self.epoch);
        Ok(leaders(self.epoch))
    }

    async fn send<R: Request>(&mut self, _: i32, _: &R) -> Result<R::Response, ClientError> {
        let partitions = vec![ListOffsetsPartitionResponse { offset: self.epoch.into(), ..Default::default() }];
        let topics = vec![ListOffsetsTopicResponse { name: "t".to_owned(), partitions }];
        let mut writer = Writer::new();
        ListOffsetsResponse { topics, ..Default::default() }.encode(&mut writer, 7)?;
        Ok(R::Response::decode(&mut Reader::new(writer.into_bytes()), 7)?)
    }

    fn patience(&self, _: &ClientError) -> Duration {
        Duration::MAX
    }
}

/// Returns the offsets of the committed records.
fn read(reading: &mut Reading, log: &[Bytes], last_stable_offset: i64) -> Vec<i64> {
    let mut offsets = Vec::new();
    while let Some((leader, request)) = reading.next_fetch() {
        let batches = reading.accept(leader, &request, respond(log, last_stable_offset, &request)).unwrap();
        for batch in batches.iter().filter(|batch| batch.is_visible()) {
            offsets.extend(batch.records().unwrap().map(|record| record.unwrap().offset));
        }
    }
    offsets
}

async fn lacks(reading: Reading) -> Vec<Lack> {
    reading.finish(&mut Script::default(), ()).await.unwrap().accept(|_| true).unwrap().1
}

#[tokio::test]
async fn the_markers_tell_the_committed_records_behind_an_open_transaction() {
    let mut reading = Reading::new(&snapshot(EXTENT));
    assert_eq!(read(&mut reading, &log(), 2), [0, 3, 4, 8]);
    assert_eq!(lacks(reading).await, [Lack::OpenTransaction { partition: 0, offset: 2, producer_id: 7 }]);
}

#[test]
fn a_transaction_that_commits_during_the_read_is_whole_or_absent() {
    let log = [log(), vec![record(11, Some(7)), marker(12, 7, true), marker(13, 5, false)]].concat();
    assert_eq!(read(&mut Reading::across_compaction(&snapshot(EXTENT)), &log, 14), [0, 3, 4, 8]);
    // Compaction has removed offset 0, perhaps in favor of offset 11.
    assert_eq!(read(&mut Reading::across_compaction(&snapshot(EXTENT)), &log[1..], 14), [2, 3, 4, 8, 11]);
}

#[tokio::test]
async fn parts_find_their_markers_in_later_parts_and_lack_the_rest() {
    for (start, is_limited) in [(0, false), (3, true)] {
        let mut reading = Reading::new(&snapshot(EXTENT));
        reading.select(|all| 9..all.end);
        assert!(read(&mut reading, &log(), 2).is_empty());
        reading.select(|_| start..9);
        assert!(read(&mut reading, &log(), 2).ends_with(&[3, 4, 8]));
        assert_eq!(lacks(reading).await.contains(&Lack::Limit), is_limited);
    }
}

#[tokio::test]
async fn a_damaged_marker_leaves_the_outcome_unknown() {
    let mut log = log();
    let mut damaged = log[7].to_vec();
    // The checksum starts at byte 17.
    damaged[17] ^= 1;
    log[7] = damaged.into();

    let mut reading = Reading::new(&snapshot(EXTENT));
    assert_eq!(read(&mut reading, &log, 2), [0]);
    assert_eq!(lacks(reading).await[0], Lack::UnknownOutcome { partition: 0, offset: 7 });
}

#[tokio::test]
async fn current_values_lack_a_record_that_compaction_removes_behind_an_ended_transaction() {
    let log = [record(0, Some(7)), record(2, None), record(3, Some(7)), marker(4, 7, true)];
    let mut reading = Reading::across_compaction(&snapshot(Extent { start: 0, stable_end: 0, end: 3 }));
    read(&mut reading, &log, 5);
    assert_eq!(lacks(reading).await[0], Lack::Removed { partition: 0, offset: 1 });
}

#[tokio::test]
async fn an_empty_response_proves_nothing_and_a_deleted_offset_is_a_lack() {
    let mut reading = Reading::new(&snapshot(EXTENT));
    let (leader, request) = reading.next_fetch().unwrap();
    for empty in [FetchResponse::default(), response(PartitionData::default())] {
        assert!(reading.accept(leader, &request, empty).unwrap_err().is_temporary(&Script::default(), Duration::ZERO));
        assert_eq!(reading.next_fetch(), Some((leader, request.clone())));
    }

    let deleted = PartitionData { error_code: ErrorCode::OffsetOutOfRange.code(), ..Default::default() };
    reading.accept(leader, &request, response(deleted)).unwrap();
    assert_eq!(reading.next_fetch(), None);
    assert_eq!(lacks(reading).await[0], Lack::Removed { partition: 0, offset: 0 });
}

#[tokio::test]
async fn the_offsets_of_a_former_leader_do_not_count() {
    let snapshot = Snapshot::take(&mut Script { epochs: vec![4, 3], epoch: 0 }, "t", None).await.unwrap();
    assert_eq!(snapshot.extents[&0].end, 4);

    let mut reading = Reading::new(&Snapshot { is_confirmed: false, ..snapshot });
    assert!(read(&mut reading, &[], 4).is_empty());
    assert_eq!(lacks(reading).await, [Lack::FormerLeader]);
}

#[tokio::test]
async fn a_reading_fails_if_another_topic_has_taken_the_name() {
    let earlier = Leaders { topic_id: Uuid([2; 16]), ..leaders(0) };
    let reading = Reading::new(&Snapshot { leaders: earlier, ..snapshot(EXTENT) });
    assert!(matches!(reading.finish(&mut Script::default(), ()).await, Err(ReadError::Deleted)));
}
