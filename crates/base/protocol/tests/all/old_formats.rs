//! Tests messages of formats 0 and 1. The segment in `fixtures/old-formats` contains all variants, and `dump.txt` is
//! the output of `kafka-dump-log` from Apache Kafka 4.4.0 for it.

use bytes::Bytes;
use proptest::prelude::*;
use protocol::ErrorCode;
use protocol::compression::Compression;
use protocol::records::{
    BatchError, BatchHeader, Batches, ClientRules, TimestampType, legacy_checksums, open_batch, records,
    validate_records, verify,
};

const SEGMENT: &[u8] = include_bytes!("../fixtures/old-formats/00000000000000000000.log");
const DUMP: &str = include_str!("../fixtures/old-formats/dump.txt");
const CAP: usize = 1 << 20;

fn batches() -> Vec<(BatchHeader, Bytes)> {
    Batches::new(SEGMENT).map(|batch| batch.expect("a batch")).map(|(h, b)| (h, Bytes::from(b))).collect()
}

/// Returns the value after a field name in a line.
fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let (_, rest) = line.split_once(name).expect("the line has the field");
    rest.split(' ').next().expect("a value")
}

#[test]
fn old_messages_are_read_like_apache_kafka_reads_them() {
    let expected = DUMP.lines().filter(|line| line.starts_with("| "));
    let found = batches().into_iter().flat_map(|(_, batch)| records(&batch, CAP).expect("records"));
    let mut count = 0;
    for (line, record) in expected.zip(found) {
        let record = record.expect("a record");
        let text = |bytes: &Option<Bytes>| bytes.as_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        assert_eq!(field(line, "| offset: "), record.offset.to_string());
        assert!(line.contains(&format!(": {} keySize", record.timestamp)), "{line}");
        assert_eq!(Some(field(line, " key: ").to_owned()), text(&record.key));
        assert_eq!(line.split_once("payload: ").map(|(_, value)| value.to_owned()), text(&record.value));
        count += 1;
    }
    assert_eq!(count, 16);
}

#[test]
fn old_messages_are_verified_with_their_checksum() {
    for (header, batch) in batches() {
        assert_eq!(verify(&batch), Ok(header));
        let mut changed = batch.to_vec();
        *changed.last_mut().expect("a byte") ^= 1;
        assert!(matches!(verify(&changed), Err(BatchError::CorruptCrc { .. })));
        if header.is_legacy() {
            let checksums = legacy_checksums(&batch, CAP).expect("messages");
            assert!(checksums.iter().all(|(crc, is_valid)| *is_valid && DUMP.contains(&format!("crc: {crc}"))));
        }
    }
}

#[test]
fn a_compressed_old_message_starts_at_the_log_end_offset() {
    let headers: Vec<BatchHeader> = batches().into_iter().map(|(header, _)| header).collect();
    let mut end = 0;
    for header in headers {
        let placed = header.following(end);
        assert_eq!((placed.base_offset, placed.last_offset()), (end, header.last_offset()));
        end = placed.next_offset();
    }
    assert_eq!(end, 16);
}

#[test]
fn an_opened_message_keeps_its_compression_and_timestamp_type() {
    let opened: Vec<BatchHeader> =
        batches().iter().map(|(header, batch)| open_batch(header, batch, CAP).expect("records").0).collect();
    let codecs: Vec<Compression> = opened.iter().map(|header| header.compression().expect("a codec")).collect();
    use Compression::{Gzip, Lz4, None, Snappy};
    assert_eq!(codecs, [None, Gzip, Lz4, None, Gzip, Snappy, Lz4, None, None]);
    let appended = |header: &&BatchHeader| header.timestamp_type() == TimestampType::LogAppendTime;
    let appended: Vec<i64> = opened.iter().filter(appended).map(|header| header.base_offset).collect();
    assert_eq!(appended, [6, 10]);
}

#[test]
fn old_messages_from_clients_are_rejected() {
    let rules = ClientRules {
        compacted: false,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        open_compressed: true,
        decompressed_bytes_max: CAP,
    };
    for (_, batch) in batches().iter().filter(|(header, _)| header.is_legacy()) {
        let refused = validate_records(batch, &rules, 0).expect_err("an old message");
        assert_eq!(refused.error, ErrorCode::InvalidRecord);
    }
}

proptest! {
    #[test]
    fn corrupt_old_messages_never_cause_a_panic(
        which in any::<prop::sample::Index>(),
        wrong in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..5),
        cut in prop::option::of(any::<prop::sample::Index>()),
    ) {
        let all = batches();
        let mut bytes = which.get(&all).1.to_vec();
        for (at, byte) in wrong {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        bytes.truncate(cut.map_or(bytes.len(), |cut| cut.index(bytes.len())));
        let _ = verify(&bytes);
        let _ = legacy_checksums(&bytes, CAP);
        if let Ok(found) = records(&bytes.into(), CAP) {
            prop_assert!(found.count() < 1_000);
        }
    }
}
