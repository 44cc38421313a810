//! Tests malicious input, with lengths and counts that exceed the input size.
#![allow(clippy::unwrap_used)]

#[path = "all/dispatch/mod.rs"]
mod dispatch;
#[path = "all/wire/mod.rs"]
mod wire;

use bytes::Bytes;
use peak_alloc::PeakAlloc;
use protocol::compression::Compression;
use protocol::messages::{
    ApiVersionsRequest, ConsumerGroupDescribeRequest, FetchRequest, MetadataRequest, ProduceRequest, RequestKind,
};
use protocol::records::{BatchBuilder, ClientRules, TimestampType, validate_records};
use protocol::{DecodeError, EncodeError, ErrorCode, Message, Reader, Records, Writer};
use wire::Source;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// Maximum memory for decoding a small frame: the budget of the reader and its overhead.
const SMALL_FRAME_BYTES_MAX: usize = 4 << 20;

/// Returns the peak memory that a function allocates, in bytes.
fn peak_bytes<T>(run: impl FnOnce() -> T) -> usize {
    ALLOCATOR.reset_peak_usage();
    let before = ALLOCATOR.current_usage();
    drop(run());
    ALLOCATOR.peak_usage().saturating_sub(before)
}

// A single test for all measurements, because tests that run in parallel would affect them.
// The other tests in this file allocate little.
#[test]
fn malicious_lengths_and_bombs_allocate_little_memory() {
    small_bodies_with_huge_counts();
    huge_values_in_every_length_field();
    small_elements_exceed_the_budget();
    a_large_valid_request_is_within_the_budget();
    bombs_are_checked_as_a_stream();
}

/// The batch decompresses to a thousand times its size. With the lower limit, one byte is too many.
fn bombs_are_checked_as_a_stream() {
    let value = vec![0; 64 << 20];
    let rules = ClientRules {
        compacted: false,
        timestamp_type: TimestampType::CreateTime,
        timestamp_before_max_ms: i64::MAX,
        timestamp_after_max_ms: i64::MAX,
        open_compressed: true,
        decompressed_bytes_max: 65 << 20,
    };
    for compression in Compression::ALL.into_iter().filter(|compression| *compression != Compression::None) {
        let mut builder = BatchBuilder::new(0, compression);
        builder.push(1, None, Some(&value), &[]);
        let bomb = builder.build();
        let peak = peak_bytes(|| validate_records(&bomb, &rules, 1).unwrap());
        assert!(peak < 1 << 20, "{}: {peak} bytes", compression.name());
        let strict = ClientRules { decompressed_bytes_max: 64 << 20, ..rules };
        assert_eq!(validate_records(&bomb, &strict, 1).unwrap_err().error, ErrorCode::MessageTooLarge);
    }
}

fn small_bodies_with_huge_counts() {
    for key in (0..i16::MAX).map(protocol::ApiKey) {
        let Some(versions) = key.versions() else { continue };
        for version in versions.iter() {
            for fill in [0x7f, 0xff, 0xfe, 0x80, 0x01, 0x00] {
                let body = Bytes::from(vec![fill; 29]);
                let peak = peak_bytes(|| RequestKind::decode(key.0, &mut Reader::new(body), version));
                assert!(peak < SMALL_FRAME_BYTES_MAX, "{key} v{version} took {peak} bytes for 29 of {fill:#x}");
            }
        }
    }
}

fn huge_values_in_every_length_field() {
    let huge_values: [&[u8]; 5] = [
        b"\x7f\xff\xff\xff",
        b"\xff\xff\xff\xff\x0f",
        b"\xff\xff\xff\x7f",
        b"\x00\xff\xff\xff",
        b"\x80\x80\x80\x80\x80",
    ];
    let mut source = Source(4);
    for (file, messages) in wire::tables() {
        for message in &messages {
            for version in message.versions.min..=message.versions.max {
                let seed = wire::random(message, version, &mut source);
                for &position in seed.lengths.iter().take(24) {
                    let huge = huge_values[source.below(huge_values.len())];
                    let mut bytes = seed.bytes[..position].to_vec();
                    bytes.extend_from_slice(huge);
                    bytes.extend_from_slice(&seed.bytes[position..]);
                    let peak = peak_bytes(|| dispatch::decode(file, message, bytes.into(), version).is_ok());
                    assert!(peak < SMALL_FRAME_BYTES_MAX, "{} v{version} took {peak} bytes", message.name);
                }
            }
        }
    }
}

/// An empty string needs 1 byte on the wire and 24 bytes in memory.
fn small_elements_exceed_the_budget() {
    let count: u32 = 4 << 20;
    let mut writer = Writer::new();
    writer.uvarint(count + 1);
    let mut body = writer.into_bytes().to_vec();
    body.resize(body.len() + count as usize, 1);
    body.extend([0, 0]);
    let body = Bytes::from(body);
    let mut result = None;
    let peak = peak_bytes(|| result = Some(ConsumerGroupDescribeRequest::decode(&mut Reader::new(body), 0)));
    assert_eq!(result, Some(Err(DecodeError::BudgetExceeded)));
    assert!(peak < SMALL_FRAME_BYTES_MAX, "{peak} bytes");
}

/// A request with hundreds of thousands of short names is valid.
fn a_large_valid_request_is_within_the_budget() {
    let topics = (0..300_000).map(|n| protocol::messages::metadata_request::MetadataRequestTopic {
        name: Some(format!("t{n}")),
        ..Default::default()
    });
    let request = MetadataRequest { topics: Some(topics.collect()), ..Default::default() };
    for version in [1, 9, 13] {
        let mut writer = Writer::new();
        request.encode(&mut writer, version).unwrap();
        let decoded = MetadataRequest::decode(&mut Reader::new(writer.into_bytes()), version).unwrap();
        assert_eq!(decoded.topics.map(|topics| topics.len()), Some(300_000));
    }
}

#[test]
fn null_in_a_field_that_is_not_nullable_is_an_error() {
    let mut reader = Reader::new(Bytes::from_static(b"\xff\xff\xff\xff"));
    assert_eq!(MetadataRequest::decode(&mut reader, 0), Err(DecodeError::UnexpectedNull));
    let request = MetadataRequest { topics: None, ..Default::default() };
    assert!(matches!(request.encode(&mut Writer::new(), 0), Err(EncodeError::UnexpectedNull { field: "topics", .. })));
    assert!(request.encode(&mut Writer::new(), 1).is_ok());
}

#[test]
fn only_ignorable_fields_may_be_dropped_in_old_versions() {
    let request = ApiVersionsRequest { client_software_name: "librdkafka".to_owned(), ..Default::default() };
    assert!(request.encode(&mut Writer::new(), 0).is_ok(), "the name is ignorable");

    let mut request = FetchRequest { session_id: 3, ..FetchRequest::default() };
    assert!(request.encode(&mut Writer::new(), 4).is_ok(), "the session is ignorable");
    request.replica_state.replica_id = 1;
    let refused = request.encode(&mut Writer::new(), 14);
    assert!(matches!(refused, Err(EncodeError::FieldNotInVersion { field: "replica_state", version: 14, .. })));
}

#[test]
fn records_are_not_copied_by_decoder_and_encoder() {
    let batch = Bytes::from(vec![7; 10_000]);
    let mut request = ProduceRequest::default();
    let mut topic = protocol::messages::produce_request::TopicProduceData::default();
    topic.partition_data.push(protocol::messages::produce_request::PartitionProduceData {
        index: 0,
        records: Records::Bytes(batch.clone()),
    });
    request.topic_data.push(topic);
    let mut writer = Writer::new();
    request.encode(&mut writer, 9).unwrap();
    let parts = writer.finish_frame().unwrap();
    let shared =
        parts.iter().filter(|part| matches!(part, protocol::Part::Bytes(bytes) if bytes.as_ptr() == batch.as_ptr()));
    assert_eq!(shared.count(), 1, "the batch is one of the parts and was not copied");

    let mut writer = Writer::new();
    request.encode(&mut writer, 9).unwrap();
    let frame = writer.into_bytes();
    let decoded = ProduceRequest::decode(&mut Reader::new(frame.clone()), 9).unwrap();
    let Records::Bytes(records) = &decoded.topic_data[0].partition_data[0].records else { panic!("{decoded:?}") };
    assert!(frame.as_ptr_range().contains(&records.as_ptr()), "the records are a slice of the frame");
    assert_eq!(decoded, request);
}
